"""The commands that the console names exist."""

import re
from pathlib import Path

from click.testing import CliRunner

from ringward.cli.main import main

SOURCE = Path(__file__).parents[2] / "console" / "src"


def test_every_command_that_the_console_names_exists():
    texts = (path.read_text(encoding="utf-8") for path in SOURCE.rglob("*.ts*"))
    named = {found for text in texts for found in re.findall(r"\bringward((?: [a-z]+){1,2})", text)}
    assert " key create" in named
    assert [words for words in sorted(named) if CliRunner().invoke(main, f"{words} --help").exit_code != 0] == []
