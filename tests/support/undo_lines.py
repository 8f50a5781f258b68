"""Reads the ``to undo:`` lines of commands, and compares them with the history."""

import json
import re
import shlex


def undo_commands(stderr):
    """The words after ``ringward`` of each printed command."""
    return [shlex.split(text) for text in re.findall(r"^to undo: ringward (.*)$", stderr, re.MULTILINE)]


def printed_id(stderr):
    """The request id of the only printed command."""
    [words] = undo_commands(stderr)
    return words[2]


def changes_under(run, words):
    """How many changes of data the history has for the id, node and tenant of a printed command."""
    kinds = ("--kind", "relationship", "--kind", "attribute")
    result = run("history", *words[1:], *kinds, "--limit", "0", "--json")
    assert result.exit_code == 0, result.output
    return len(json.loads(result.stdout))
