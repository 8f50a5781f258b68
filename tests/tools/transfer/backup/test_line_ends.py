"""An export survives what Git and editors do to text, and nothing else."""

import pytest

from ringward.tools.documents.documents import UnusableFile
from ringward.tools.documents.text_file import TextFile
from ringward.tools.transfer.backup.export_file import ExportFile

ROWS = ("document:1#owner@user:ann", "document:2#owner@user:bob", "document:1$size|integer:3")

HARMLESS = {
    "CRLF": lambda text: text.replace("\n", "\r\n"),
    "CR": lambda text: text.replace("\n", "\r"),
    "converted twice": lambda text: text.replace("\n", "\r\r\n"),
    "mixed": lambda text: text.replace("\n", "\r\n", 2),
    "blank lines at the end": lambda text: text + "\n \r\n" * 300,
    "blank lines at the start": lambda text: "\r\n\n" + text,
    "no last line end": str.rstrip,
    "trailing spaces": lambda text: text.replace("\n", " \t\n"),
    "byte-order mark": lambda text: "\ufeff" + text.replace("\n", "\r\n"),
}
DAMAGES = {
    "another id": lambda text: text.replace("bob", "bod"),
    "a space in an id": lambda text: text.replace("bob", "bob "),
    "a blanked row": lambda text: text.replace(f'"{ROWS[0]}"', ""),
    "a broken row": lambda text: text.replace("bob", "b\rob"),
    "no trailer": lambda text: text[: text.index('{"sha256"')],
    "a row after the trailer": lambda text: f'{text}\n"{ROWS[0]}"\n',
    "two exports": lambda text: text * 2,
}


@pytest.fixture
def exported(ringward):
    ringward("data", "write", *ROWS)
    return ringward("export", "-").stdout


@pytest.mark.parametrize("change", HARMLESS)
def test_changed_line_ends_are_accepted_and_hide_no_damage(ringward, exported, tmp_path, change):
    file = tmp_path / "export.jsonl"
    file.write_bytes(HARMLESS[change](exported).encode())
    ringward("data", "delete", "document", "--yes")
    ringward("import", str(file))
    assert tuple(ringward("data", "read").stdout.split()) == ROWS
    for damage in DAMAGES.values():
        file.write_bytes(HARMLESS[change](damage(exported)).encode())
        with pytest.raises(UnusableFile, match="it is not whole"):
            ExportFile(TextFile(str(file)))
