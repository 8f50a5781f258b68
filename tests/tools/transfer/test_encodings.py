"""An import decodes its whole input before it writes, and names the cause if it cannot."""

from __future__ import annotations

import gzip
from pathlib import Path

import pytest

from tests.support.commands import SCHEMA, Run
from tests.tools.transfer.input_files import empty, stored

__all__ = ("empty",)

HEADER = "entity,relation,subject\n"
ROW = "document:1,owner,user:josé\n"
TABLE = HEADER + ROW


@pytest.fixture
def tenant(empty: Run) -> Run:
    """A tenant without bans, for which nothing else makes an import read to the end before it writes."""
    empty("schema", "write", "-", stdin=SCHEMA)
    return empty


@pytest.mark.parametrize(
    ("codec", "option"),
    [
        *((name, name) for name in ("cp1252", "latin-1", "cp850", "mac_roman", "utf-16-be", "utf-32-le")),
        *((name, option) for name in ("utf-8-sig", "utf-16") for option in ("", "cp1252", name)),
    ],
)
def test_a_byte_order_mark_or_else_the_option_names_the_encoding(tenant: Run, codec: str, option: str) -> None:
    Path("rows").write_bytes(TABLE.encode(codec))
    tenant("import", "rows", "--encoding", option)
    assert stored(tenant) == ["document:1#owner@user:josé"]


@pytest.mark.parametrize("name", ["cp12", "hex"])
def test_an_unknown_encoding_is_refused(tenant: Run, name: str) -> None:
    assert f"unknown encoding {name!r}" in tenant("import", "plain.csv", "--encoding", name, code=2).stderr


@pytest.mark.parametrize("source", ["rows", "rows.gz", "-"])
@pytest.mark.parametrize(
    ("head", "row"), [(HEADER, "document:{},owner,user:ann\n"), ("\n", '"document:{}#owner@user:ann"\n')]
)
@pytest.mark.parametrize("end", [b"\xe9\n", b"\xc3"])
def test_a_late_bad_byte_stops_the_import_before_its_first_write(
    tenant: Run, source: str, head: str, row: str, end: bytes
) -> None:
    content = (head + "".join(map(row.format, range(20_000)))).encode() + end
    Path("rows").write_bytes(content)
    Path("rows.gz").write_bytes(gzip.compress(content))
    report = tenant("import", source, stdin=content, code=2).stderr
    assert f"{'standard input' if source == '-' else source}: not UTF-8 text: see line 20002" in report
    assert "--encoding" in report
    assert stored(tenant) == []


@pytest.mark.parametrize("codec", ["utf-16-le", "utf-16-be", "utf-32", "utf-32-le", "utf-32-be"])
@pytest.mark.parametrize("above", ["", "\n", "\r\n"])
def test_utf_32_and_unmarked_utf_16_are_refused(tenant: Run, codec: str, above: str) -> None:
    Path("rows").write_bytes(f"{above}document:1,owner,user:ann\n".encode(codec))
    assert "--encoding" in tenant("import", "rows", "--columns", HEADER.strip(), code=2).stderr
    assert stored(tenant) == []


def test_a_schema_is_not_cut_off_at_a_nul(empty: Run) -> None:
    Path("cut.perm").write_text("entity user {}\n\0entity team {}\n")
    for words in (["import"], ["schema", "write"]):
        assert "line 2 has a NUL character" in empty(*words, "cut.perm", code=2).stderr


def test_an_unpaired_surrogate_in_json_rejects_its_row(tenant: Run) -> None:
    Path("rows").write_text(r'{"entity": "document:1", "attribute": "title", "value": "\ud800"}')
    tenant("import", "rows", "--allow-rejected-bans", code=1)
    assert "unpaired surrogate" in Path("rows.rejected.csv").read_text()
