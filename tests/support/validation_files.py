"""Writes validation files and runs ``ringward validate`` on them."""

from __future__ import annotations

from pathlib import Path

from click.testing import CliRunner, Result

from ringward.cli.validation_commands.validate import validate

SMALL = """
schema: |
  entity user {}
  entity doc {
    relation viewer @user
    permission view = viewer
  }
relationships:
  - doc:1#viewer@user:1
scenarios:
  - name: people
    checks:
      - entity: doc:1
        subject: user:1
        assertions: {view: true}
"""


def run(*sources: Path | str) -> Result:
    return CliRunner().invoke(validate, [str(source) for source in sources], catch_exceptions=False)


def write(folder: Path, text: str) -> Path:
    path = folder / "f.yaml"
    path.write_text(text, encoding="utf-8")
    return path
