"""Checks that the product still has the messages that the runbook quotes, and that 0.9.0's alerts lead to it.

Each line of a ``text`` block is a message. Its parts between ``…`` must occur, in order, in one string of the source.
"""

import ast
import re
import subprocess
from collections.abc import Iterator

import pytest

from tests.support.needs import NotOnThisMachine
from tests.support.programs import ROOT
from tests.support.releases import NEWEST, NO_HISTORY, RELEASES

PACKAGES = ["src/ringward", "cluster", "engine", "storage", "sdk/python/ringward_client"]
OTHER_SOURCES = [".ci/ensure-venv", "helm/ringward/templates/_checks.tpl"]
LISTED = re.findall(r"^\|.* `([0-9a-f]{7,40})` \|", (ROOT / "CHANGELOG.md").read_text("utf-8"), re.MULTILINE)


def strings_in(node: ast.AST) -> Iterator[str]:
    """Yield the string literals of Python code, without docstrings, and with ``…`` for the fields of f-strings."""
    match node:
        case ast.Expr(value=ast.Constant()):
            pass
        case ast.Constant(value=str(text)):
            yield text
        case _:
            if isinstance(node, ast.JoinedStr):
                yield "".join(str(part.value) if isinstance(part, ast.Constant) else "…" for part in node.values)
            for child in ast.iter_child_nodes(node):
                yield from strings_in(child)


def occurs(message: str, source: str) -> bool:
    """Whether one line of the source has all parts of the message."""
    parts = message.strip("… ").split("…")
    return re.search(".*".join(map(re.escape, parts)), source) is not None


@pytest.mark.slow
def test_every_quoted_message_occurs_in_the_source():
    page = (ROOT / "docs/reference/alerts.md").read_text("utf-8")
    messages = "".join(re.findall(r"^```text\n(.*?)^```$", page, re.DOTALL | re.MULTILINE)).splitlines()
    modules = [path for package in PACKAGES for path in (ROOT / package).rglob("*.py")]
    texts = [text for path in modules for text in strings_in(ast.parse(path.read_bytes()))]
    source = "\n".join(texts + [(ROOT / name).read_text("utf-8") for name in OTHER_SOURCES])
    assert messages
    assert [message for message in messages if not occurs(message, source)] == []


def test_a_message_may_be_split_across_lines_but_not_across_strings():
    code = '"""no such key"""\nfail(f"tenant {name} has "\n  "no schema", "at all")'
    source = "\n".join(strings_in(ast.parse(code)))
    assert occurs("tenant … has no schema", source)
    assert not occurs("tenant … at all", source)
    assert not occurs("no such key", source)


def test_the_tests_know_each_release_that_the_changelog_lists():
    assert {commit[:7] for commit in LISTED} == {commit[:7] for commit in RELEASES.values()}


def runbook_urls(commit: str) -> set[str]:
    command = ["git", "show", f"{commit}:helm/ringward/files/alerts.yaml"]
    shown = subprocess.run(command, cwd=ROOT, capture_output=True, encoding="utf-8", check=False)
    if shown.returncode:
        raise NotOnThisMachine(NO_HISTORY)
    urls = set(re.findall(r"runbook_url: (\S+)", shown.stdout))
    assert urls, f"no alerts in {commit}: {shown.stderr}"
    return urls


@pytest.mark.slow
def test_the_alerts_of_the_latest_release_link_to_existing_headings():
    for url in sorted(runbook_urls(RELEASES[NEWEST])):
        path, anchor = url.split("#")
        headings = re.findall(r"^#+ (\w+)$", (ROOT / path).read_text("utf-8").lower(), re.MULTILINE)
        assert anchor in headings, url
