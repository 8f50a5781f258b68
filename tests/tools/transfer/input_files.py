"""Fixtures and helpers for tests that import files."""

from __future__ import annotations

import shutil
from pathlib import Path
from uuid import uuid4

import pytest
from click.testing import Result

from tests.support.commands import Run

INPUTS = Path(__file__).with_name("inputs")


@pytest.fixture
def empty(run: Run, address: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Runs commands on a new tenant, in a copy of the inputs."""
    monkeypatch.chdir(shutil.copytree(INPUTS, tmp_path / "inputs"))
    at = ("--address", address, "--tenant", uuid4().hex)

    def command(*words: str, code: int = 0, stdin: str | None = None) -> Result:
        result = run(*words, *at, stdin=stdin)
        assert result.exit_code == code, result.output
        assert not isinstance(result.exception, Exception)
        return result

    return command


def stored(tenant: Run) -> list[str]:
    return sorted(tenant("data", "read").stdout.splitlines())


def file(content: str, name: str = "rows") -> str:
    Path(name).write_text(content)
    return name


def lines(*rows: str) -> str:
    return "".join(f"{row}\n" for row in rows)
