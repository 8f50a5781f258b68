"""Runs the commands of the tutorial and the guides, taken from the pages."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.docs.session import Session, toolchain_session
from tests.support.page_steps import Command, File, matches, steps_of
from tests.support.programs import ROOT

DOCS = ROOT / "docs"
PAGES = [*sorted(DOCS.glob("tutorial*.md")), *sorted(DOCS.glob("guides/*.md")), DOCS / "reference/validation-files.md"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "page",
    [
        pytest.param(page, id=page.stem, marks=() if page.stem == "tutorial" else pytest.mark.extended)
        for page in PAGES
        if "```" in page.read_text("utf-8") and page.stem != "clients"  # see test_languages.py
    ],
)
def test_commands_do_what_the_page_says(page: Path, tmp_path: Path, request: pytest.FixtureRequest) -> None:
    steps = steps_of(page.read_text("utf-8"))
    needs_database = any("$DATABASE" in step.script for step in steps if isinstance(step, Command))
    variables = {"DATABASE": request.getfixturevalue("database")} if needs_database else {}
    start = toolchain_session if page.stem in {"tutorial-go", "tutorial-typescript"} else Session
    with start(tmp_path, variables) as session:
        for step in steps:
            session.do(step)


def test_only_marked_shell_blocks_are_left_out() -> None:
    page = (
        "<!-- setup\none\n-->\n```sh\ntwo\n```\n<!-- not run: needs Kubernetes -->\n```sh\nthree\n```\n"
        "1. ```yaml``` is text\n\n   ```console\n   $ four \\\n     4\n   out\n   $ five\n   ```\n"
        "<!-- file: a.csv -->\n```csv\na\n```\n```yaml\nb: 1\n```\n"
    )
    assert steps_of(page) == [
        Command("one\n"),
        Command("two\n"),
        Command("four \\\n  4", "out\n"),
        Command("five", ""),
        File("a.csv", "a\n"),
    ]


@pytest.mark.parametrize(
    "script", ["ringward check --address other:3478", "curl -s other:80/x", "psql postgres://u@other"]
)
def test_a_command_for_another_host_is_refused(script: str) -> None:
    with pytest.raises(ValueError, match="'other'"):
        steps_of(f"```sh\n{script}\n```\n")


def test_an_ellipsis_stands_for_any_text() -> None:
    assert matches("took … ms\n…\nend", "took  4 ms\na\nb\nend\n")
    assert not matches("took … ms", "took 4 ms\nwarning")


@pytest.mark.parametrize("step", [Command("false\ntrue"), Command("echo denied", "allowed"), Command("exit 2", "")])
def test_a_failing_command_or_other_output_fails_the_page(step: Command, tmp_path: Path) -> None:
    with Session(tmp_path, {}) as session, pytest.raises(AssertionError, match="exit code"):
        session.do(step)
