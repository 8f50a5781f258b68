"""Output escapes terminal control sequences and CI workflow commands in user text."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.cli.terminal import say, say_json, say_line
from ringward.text.escapes import printable
from tests.support.workflow_commands import commands_in

hostile = st.lists(st.sampled_from(["::", "error", "##[", "]", " ", "\n", "\r", "\x1b[31m", "\x9b", "a", "\u2028"]))


@pytest.mark.parametrize(
    ("text", "printed"),
    [
        ("plain, größer, 文書, 👩‍💻", "plain, größer, 文書, 👩‍💻"),
        ("two\nlines\tof ours", "two\nlines\tof ours"),
        ("\x1b]0;title\x07\x9b31m\r", r"\x1b]0;title\x07\x9b31m\r"),
        ("a\u2028b\u202ec\udcff", r"a\u2028b\u202ec\udcff"),
        ("  ::error file=a::b", r"  \x3a:error file=a::b"),
        ("a\n::debug::", "a\n\\x3a:debug::"),
        ("a ##[error]b", r"a #\x23[error]b"),
        ("::1 and a::b::c", "::1 and a::b::c".replace("::1", r"\x3a:1")),
        ("::1:5000  east", "::1:5000  east"),
    ],
)
def test_terminal_escapes_and_workflow_commands_are_escaped(text: str, printed: str) -> None:
    assert printable(text) == printed


@given(hostile.map("".join))
def test_printable_output_contains_no_workflow_command(text: str) -> None:
    assert commands_in(printable(text)) == []


def test_all_output_functions_escape_their_text(capsys: pytest.CaptureFixture[str]) -> None:
    say("a\x1b[2J\n::error::b")
    say_line("a\nb", is_error=True)
    say_json({"a": "##[error]b\x1b\x9b\u202eü\n"})
    out, err = capsys.readouterr()
    text, _, document = out.partition("{")
    assert text == "a\\x1b[2J\n\\x3a:error::b\n"
    assert err == "a\\nb\n"
    assert commands_in(document) == []
    assert "\x9b" not in document
    assert json.loads("{" + document) == {"a": "##[error]b\x1b\x9b\u202eü\n"}
