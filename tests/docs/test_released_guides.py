"""Runs the tutorials and guides of the newest release on the current code, after the changelog's upgrade steps."""

import shutil
import subprocess

import pytest

from tests.docs.session import Session, toolchain_session
from tests.support.page_steps import Command, steps_of
from tests.support.programs import ROOT
from tests.support.releases import NEWEST, RELEASES, source_of

_LISTING = ["git", "ls-tree", "--name-only", RELEASES[NEWEST], "docs/", "docs/guides/"]
PAGES = [
    page
    for page in subprocess.run(_LISTING, cwd=ROOT, capture_output=True, text=True, check=False).stdout.split()
    if page.startswith(("docs/tutorial", "docs/guides/"))
]

STEPS = {}
"""For each page: the words of upgrade steps in the changelog, each with the texts that a reader then replaces."""


def upgraded(page):
    """Return the text of a released page, with the upgrade steps applied."""
    text = (source_of(NEWEST) / page).read_text("utf-8")
    text = text.partition("\n## Generate a client")[0]  # test_languages.py generates them from today's files
    unreleased = (ROOT / "CHANGELOG.md").read_text("utf-8").partition(f"\n## {NEWEST} ")[0]
    for step, replacements in STEPS.get(page, {}).items():
        assert step in unreleased
        for old, new in replacements:
            assert old in text
            text = text.replace(old, new)
    return text


@pytest.mark.parametrize(
    "page",
    [
        pytest.param(page, marks=pytest.mark.slow if page == "docs/tutorial.md" else pytest.mark.extended)
        for page in PAGES
    ],
)
def test_commands_do_what_the_released_page_says(page, tmp_path, request):
    steps = steps_of(upgraded(page))
    needs_database = any("$DATABASE" in step.script for step in steps if isinstance(step, Command))
    variables = {"DATABASE": request.getfixturevalue("database")} if needs_database else {}
    start = toolchain_session if page.endswith(("-go.md", "-typescript.md")) else Session
    with start(tmp_path, variables) as session:
        shutil.copytree(source_of(NEWEST) / "examples", tmp_path / "examples", dirs_exist_ok=True)
        for step in steps:
            session.do(step)
