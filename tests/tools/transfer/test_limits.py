"""Imports tables with states and times into a real node: no limit on a grant is lost unasked."""

from __future__ import annotations

import gzip
import json
import re
import shlex
from pathlib import Path

import pytest
import yaml

from ringward.tools.documents import text_file
from ringward.tools.transfer import importing
from tests.support.commands import Run
from tests.tools.transfer.input_files import empty, file, stored

__all__ = ("empty",)

ANN = "doc:1#viewer@user:ann"
BOB = "doc:1#viewer@user:bob"
TUPLE = {"object": "doc:1", "relation": "viewer", "user": "user:ann"}
OBJECTS = [*[TUPLE] * 30, TUPLE | {"user": "user:bob", "hr": "revoked"}]


def table(column: str, *cells: str) -> str:
    """A row for ann with each cell but the last, which is bob's."""
    rows = "".join(f"doc:1,viewer,user:ann,{cell}\n" for cell in cells[:-1])
    return f"entity,relation,subject,{column}\n{rows}doc:1,viewer,user:bob,{cells[-1]}\n"


LATE = table("hr", *[""] * 30, "revoked")
FORMS = {
    "a.csv": LATE.encode(),
    "a.tsv.gz": gzip.compress(LATE.replace(",", "\t").encode()),
    "a.json": json.dumps(OBJECTS, indent=1).encode(),
    "a.jsonl": "\n".join(map(json.dumps, OBJECTS)).encode(),
    "page.json": json.dumps({"tuples": OBJECTS}).encode(),
    "a.yaml": yaml.dump({"tuples": OBJECTS}).encode(),
    "a.rejected.csv": "".join(f"line,reason,{row}\n" for row in LATE.splitlines()).encode(),
}


@pytest.fixture
def tenant(empty: Run, monkeypatch: pytest.MonkeyPatch) -> Run:
    monkeypatch.setattr(importing, "BATCH_SIZE", 2)
    empty("schema", "write", "schema.perm")
    return empty


@pytest.mark.parametrize("name", FORMS)
def test_an_unused_column_stops_the_import_before_any_write(tenant: Run, name: str) -> None:
    Path(name).write_bytes(FORMS[name])
    for words in (["--dry-run"], []):
        assert "unused column 'hr'" in tenant("import", name, *words, code=2).stderr
    assert stored(tenant) == []
    assert "0 rejected, 1 skipped" in tenant("import", name, "--where=hr=").stderr
    assert stored(tenant) == [ANN]


def test_a_tuple_file_is_checked_before_the_schema_is_written(empty: Run) -> None:
    model = "model\n  schema 1.1\ntype user\ntype doc\n  relations\n    define viewer: [user]\n"
    store = file(yaml.dump({"model": model, "tuple_file": file(LATE, "late.csv")}), "store.yaml")
    assert "late.csv: unused column 'hr'" in empty("import", store, code=2).stderr
    assert "has no schema" in empty("import", "plain.csv", code=2).stderr


def test_a_stream_is_checked_before_any_write(tenant: Run) -> None:
    assert "nothing was written" in tenant("import", "-", stdin=LATE, code=2).stderr
    assert stored(tenant) == []


@pytest.mark.parametrize(
    ("column", "cell"), [("has_access", "false"), ("toegang", "ingetrokken"), ("active", "true"), ("note", "")]
)
def test_every_unused_column_must_be_named(tenant: Run, column: str, cell: str) -> None:
    objects = json.dumps([TUPLE | {"user": "user:bob", column: cell or None}])
    for rows in (file(table(column, cell)), file(objects, "rows.json")):
        assert f"--ignore-column {column}" in tenant("import", rows, code=2).stderr
        assert stored(tenant) == []
        assert "warning" not in tenant("import", rows, "--ignore-column", column).stderr
        assert stored(tenant) == [BOB]
        tenant("data", "delete", BOB)


def test_a_long_stream_loses_no_row_by_the_check(tenant: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(text_file, "_BUFFER_BYTES", 4096)
    monkeypatch.setattr(text_file, "_SPOOL_BYTES", 4096)
    rows = "\n".join([json.dumps(TUPLE)] * 2000)
    assert "2000 read" in tenant("import", "-", "--dry-run", stdin=rows).stderr


def test_a_status_does_not_cover_another_of_the_same_name(tenant: Run) -> None:
    tenant("import", file(table("status,status", "active,revoked")), "--where=status=active", code=2)
    assert stored(tenant) == []


def test_all_columns_of_a_file_are_named_at_once(tenant: Run) -> None:
    report = tenant("import", file(table("Status,Offboarding,note", "1,,hi", ",6-May,")), code=2).stderr
    assert re.findall(r"--ignore-column (\w+)", report) == ["Status", "Offboarding", "note"]


@pytest.mark.slow
@pytest.mark.parametrize("column", ["Worker's exit", "", "a=b"])
def test_the_advised_options_work(tenant: Run, column: str) -> None:
    rows = file(table(f"{column},subject_relation", ",", "2099-01-01T09:00Z,"))
    ignore, where, *times, _template = re.findall(
        r"^  (--.+?)(?:  |$)", tenant("import", rows, code=2).stderr, re.MULTILINE
    )
    advice = [*times, where.removesuffix("VALUE"), ignore]
    ending, starting = (f"{BOB} {word} 2099-01-01T09:00:00Z" for word in ("until", "from"))
    results = [[ANN, ending], [ANN, starting], [starting], [ANN], [ANN, BOB]]
    for option, expected in zip(advice, results, strict=True):
        tenant("import", rows, *shlex.split(option))
        assert stored(tenant) == expected
        tenant("data", "delete", ANN, BOB)


def test_values_of_a_column_are_alternatives_and_all_columns_must_match(tenant: Run) -> None:
    rows = file(table("status,active", "Live,1", "trial,1", "gone,1", "live,0"))
    report = tenant("import", rows, "--where=status=live", "--where=Status = trial", "--where=active=1").stderr
    assert "2 written, 0 rejected, 2 skipped" in report
    assert "warning" not in report


def test_a_filtered_end_is_still_an_end(tenant: Run) -> None:
    tenant("import", file(table("expires_at", "", "2099-01-01T09:00Z")), "--where=expires_at!=")
    assert stored(tenant) == [f"{BOB} until 2099-01-01T09:00:00Z"]


def test_a_filter_is_never_ignored(tenant: Run) -> None:
    tenant("export", "all.jsonl")
    for name in ("all.jsonl", "relationships-alone.yaml", "plain.csv", file(ANN)):
        assert "no column" in tenant("import", name, "--where=status=live", code=2).stderr
    tenant("import", file(json.dumps([ANN])), "--where=status=live", code=2)
    assert "no key 'status'" in tenant("import", "list.json", "--where=status=live", code=2).stderr
    assert "COLUMN=VALUE" in tenant("import", "plain.csv", "--where=status", code=2).stderr
    assert stored(tenant) == []


def test_a_start_that_never_comes_grants_nothing(tenant: Run) -> None:
    rows = file(table("starts_at", "never", "Infinity", "no", str(2**63 - 1), "-infinity"))
    tenant("import", rows, code=1)
    assert stored(tenant) == [BOB]


def test_midnight_without_a_zone_is_a_date(tenant: Run) -> None:
    rows = file(table("end_date", "2099-03-01 00:00:00", "2099-03-01 00:00:00Z"))
    assert "adds no day" in tenant("import", rows, "--end-inclusive", "--time-zone=UTC").stderr
    assert stored(tenant) == [f"{ANN} until 2099-03-02T00:00:00Z", f"{BOB} until 2099-03-01T00:00:00Z"]


def test_an_ambiguous_date_is_rejected_until_its_format_is_given(tenant: Run) -> None:
    tenant("import", file(table("expires", "2099/03/01", "02/03/2099")), "--time-zone=UTC", code=1)
    reason = Path("rows.rejected.csv").read_text()
    assert "--date-format %d/%m/%Y" in reason
    assert "--ignore-column" not in reason
    tenant("import", "rows.rejected.csv", "--time-zone=UTC", "--date-format=%d/%m/%Y")
    assert stored(tenant) == [f"{ANN} until 2099-03-01T00:00:00Z", f"{BOB} until 2099-03-02T00:00:00Z"]


def test_a_filter_cannot_list_the_values_to_skip(tenant: Run) -> None:
    assert "values to import" in tenant("import", file(table("deleted", "t")), "--where=deleted!=true", code=2).stderr


def test_a_column_that_must_not_be_empty_is_still_unused(tenant: Run) -> None:
    assert "unused column" in tenant("import", file(table("status", "revoked")), "--where=status!=", code=2).stderr
    assert stored(tenant) == []


def test_a_filter_that_skips_every_row_fails(tenant: Run) -> None:
    assert "every row" in tenant("import", file(table("status", "active")), "--where=status=activ", code=2).stderr


@pytest.mark.parametrize("value", ["", "NULL", r"\N"])
def test_a_filter_takes_null_as_empty(tenant: Run, value: str) -> None:
    rows = file(table("deleted_at", "", "NULL", r"\N", "2020-01-01"))
    assert "3 written, 0 rejected, 1 skipped" in tenant("import", rows, f"--where=deleted_at={value}").stderr


def test_nested_keys_are_columns(tenant: Run) -> None:
    ann = TUPLE | {"employment": {"status": "active", "contract": {"end": "2099-01-01T09:00Z"}}}
    rows = file(json.dumps([ann, TUPLE | {"user": "user:bob", "employment": {"status": "terminated"}}]))
    assert "--where employment_status=VALUE" in tenant("import", rows, code=2).stderr
    words = ("import", rows, "--where=employment_status=active")
    assert "--end-column employment_contract_end" in tenant(*words, code=2).stderr
    tenant(*words, "--end-column=employment_contract_end")
    assert stored(tenant) == [f"{ANN} until 2099-01-01T09:00:00Z"]
    tenant(*words, "--ignore-column=employment")
    assert stored(tenant) == [ANN]


@pytest.mark.parametrize("words", [["expires_at"], ["valid_from"], ["hr", "--where=hr="]])
def test_a_row_that_ends_before_a_limit_stays_rejected(tenant: Run, words: list[str]) -> None:
    column, *options = words
    for name in (file(table(f"note,{column},more", "hi,", "hi")), "rows.rejected.csv"):
        tenant(
            "import", name, "--ignore-column=note", "--ignore-column=more", "--allow-rejected-bans", *options, code=1
        )
        assert stored(tenant) == [ANN]


@pytest.mark.parametrize("second", ["valid_from,expires_at", "Note,Deleted"])
def test_a_second_header_with_other_columns_stops_the_import(tenant: Run, second: str) -> None:
    rows = file(table("expires_at,valid_from", "2020-01-01T09:00Z,") + table(second, "2099-01-01T09:00Z,"))
    assert "rows:3: a second header" in tenant("import", rows, code=2).stderr
    assert stored(tenant) == []


def test_a_first_column_named_reason_is_checked(tenant: Run) -> None:
    assert "column 'reason'" in tenant("import", file(f"reason,relationship\nrevoked,{ANN}\n"), code=2).stderr
