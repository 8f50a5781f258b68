"""Imports tables with states and times into a real node: no limit on a grant is lost unasked."""

from __future__ import annotations

import gzip
import json
import re
import shlex
from pathlib import Path

import pytest
import yaml

from ringward.text import text_file
from ringward.transfer import importing
from tests.support.commands import Run
from tests.transfer.input_files import empty, file, stored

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
def test_a_state_in_the_last_row_stops_the_import_before_any_write(tenant: Run, name: str) -> None:
    Path(name).write_bytes(FORMS[name])
    for words in (["--dry-run"], []):
        assert "column 'hr' holds states, such as 'revoked'" in tenant("import", name, *words, code=2).stderr
    assert stored(tenant) == []
    assert "0 rejected, 1 skipped" in tenant("import", name, "--where=hr=").stderr
    assert stored(tenant) == [ANN]


def test_a_tuple_file_is_checked_before_the_schema_is_written(empty: Run) -> None:
    model = "model\n  schema 1.1\ntype user\ntype doc\n  relations\n    define viewer: [user]\n"
    store = file(yaml.dump({"model": model, "tuple_file": file(LATE, "late.csv")}), "store.yaml")
    assert "late.csv: line 32" in empty("import", store, code=2).stderr
    assert "has no schema" in empty("import", "plain.csv", code=2).stderr


def test_a_stream_is_checked_before_any_write(tenant: Run) -> None:
    assert "nothing was written" in tenant("import", "-", stdin=LATE, code=2).stderr
    assert stored(tenant) == []


def with_states(form: str, *states: str | None) -> str:
    """A row for each state; None leaves out the key."""
    if form == "csv":
        return table("status", *(each or "" for each in states))
    rows = [TUPLE | ({} if each is None else {"status": each}) for each in states]
    return yaml.dump({"tuples": rows}) if form == "yaml" else "\n".join(map(json.dumps, rows))


@pytest.mark.slow
@pytest.mark.parametrize("form", ["csv", "json", "yaml"])
@pytest.mark.parametrize("place", ["rows", "-"])
def test_a_status_passes_only_if_it_grants_in_every_row(tenant: Run, form: str, place: str) -> None:
    def run(states: list[str | None], *words: str, code: int = 0) -> str:
        file(content := with_states(form, *states))
        return tenant("import", place, *words, stdin=content, code=code).stderr

    granting = ["active", "Enabled"] * 15
    for other in ("", None, "NULL", "trial", "inactive"):
        assert "--where status=VALUE" in run([*granting, other], code=2)
        run([*[other] * 30, "active"], code=2)
    run([*granting, ""], "--dry-run", code=2)
    run(granting, "--strict", code=2)
    run(granting, "--dry-run")
    assert stored(tenant) == []
    assert "30 read, 30 written" in run(granting)
    assert "2 read, 2 written" in run(["", None])


@pytest.mark.parametrize("words", [[], ["--ignore-column=status"]])
def test_a_long_stream_loses_no_row_by_the_check(
    tenant: Run, words: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(text_file, "_BUFFER_BYTES", 4096)
    monkeypatch.setattr(text_file, "_SPOOL_BYTES", 4096)
    rows = table("status", *["active"] * 2000)
    assert "2000 read" in tenant("import", "-", "--dry-run", *words, stdin=rows).stderr


def test_a_skipped_row_needs_no_status(tenant: Run) -> None:
    tenant("import", file(table("site,status", "b,", "a,active", "b,revoked")), "--where=site=a")
    assert stored(tenant) == [ANN]


def test_a_status_does_not_cover_another_of_the_same_name(tenant: Run) -> None:
    tenant("import", file(table("status,status", "active,active", "active,")), code=2)


def test_all_columns_of_a_file_are_named_at_once(tenant: Run) -> None:
    report = tenant("import", file(table("Status,Offboarding,note", "1,,hi", ",6-May,")), code=2).stderr
    assert re.findall(r"column '(\w+)'", report) == ["Status", "Offboarding"]


@pytest.mark.slow
@pytest.mark.parametrize("column", ["Worker's exit", "", "a=b"])
def test_the_advised_options_work(tenant: Run, column: str) -> None:
    rows = file(table(f"{column},note", "", "2099-01-01T09:00Z"))
    advice = re.findall(r"^.*?  (--\S+ .+?)  ", tenant("import", rows, code=2).stderr, re.MULTILINE)
    ending, starting = (f"{BOB} {word} 2099-01-01T09:00:00Z" for word in ("until", "from"))
    results = [[ANN, ending], [ANN, starting], [starting], [ANN], [ANN, BOB]]
    for option, expected in zip(advice, results, strict=True):
        tenant("import", rows, *shlex.split(option))
        assert stored(tenant) == expected
        tenant("data", "delete", ANN, BOB)


@pytest.mark.parametrize(("column", "cell"), [("note", "hi"), ("note", ""), ("active", "true")])
def test_strict_stops_at_every_column(tenant: Run, column: str, cell: str) -> None:
    rows = file(table(column, cell))
    assert f"--ignore-column {column}" in tenant("import", rows, "--strict", code=2).stderr
    tenant("import", rows, "--strict", "--ignore-column", column)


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
    tenant("import", file(json.dumps([ANN])), "--where=status=live", code=1)
    assert "no key 'status'" in tenant("import", "list.json", "--where=status=live", code=2).stderr
    assert "COLUMN=VALUE" in tenant("import", "plain.csv", "--where=status", code=2).stderr
    assert stored(tenant) == []


@pytest.mark.parametrize("column", ["starts_at", "contract_start_date"])
def test_a_start_that_never_comes_grants_nothing(tenant: Run, column: str) -> None:
    rows = file(table(column, "never", "Infinity", "no", str(2**63 - 1), "-infinity"))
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


@pytest.mark.parametrize(
    ("column", "cell", "code"), [("active", "0", 1), ("status", "revoked", 2), ("Offboarding", "2020-01-01", 2)]
)
def test_a_column_that_must_not_be_empty_is_still_checked(tenant: Run, column: str, cell: str, code: int) -> None:
    tenant("import", file(table(column, cell)), f"--where={column}!=", code=code)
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


@pytest.mark.parametrize("words", [["expires_at"], ["valid_from"], ["deleted"], ["hr", "--where=hr="]])
def test_a_row_that_ends_before_a_limit_stays_rejected(tenant: Run, words: list[str]) -> None:
    column, *options = words
    for name in (file(table(f"note,{column},more", "hi,", "hi")), "rows.rejected.csv"):
        tenant("import", name, *options, code=1)
        assert stored(tenant) == [ANN]


@pytest.mark.parametrize("content", [table("active", "", r"\N"), json.dumps(TUPLE | {"active": None})])
def test_an_empty_cell_is_not_active(tenant: Run, content: str) -> None:
    tenant("import", file(content), code=1)
    assert stored(tenant) == []


@pytest.mark.parametrize("second", ["valid_from,expires_at", "Note,Deleted"])
def test_a_second_header_with_other_columns_stops_the_import(tenant: Run, second: str) -> None:
    rows = file(table("expires_at,valid_from", "2020-01-01T09:00Z,") + table(second, "2099-01-01T09:00Z,"))
    assert "rows:3: a second header" in tenant("import", rows, code=2).stderr
    assert stored(tenant) == []


def test_a_first_column_named_reason_is_checked(tenant: Run) -> None:
    assert "column 'reason'" in tenant("import", file(f"reason,relationship\nrevoked,{ANN}\n"), code=2).stderr


@pytest.mark.parametrize("column", ["last_login", "lastSignInAt", "last_seen_at", "Last Login Date", "date_of_birth"])
def test_a_past_event_limits_nothing(tenant: Run, column: str) -> None:
    tenant("import", file(table(column, "2020-01-01")))


@pytest.mark.parametrize("column", ["not_revoked", "isNotDeleted", "not_expired", "unexpired"])
def test_a_negated_column_grants_only_if_true(tenant: Run, column: str) -> None:
    tenant("import", file(table(column, "true", "false")), code=1)
    assert stored(tenant) == [ANN]


@pytest.mark.parametrize("flags", [(True, None), (None, True), (True, True), (None, None)])
def test_objects_of_which_only_some_say_that_they_are_active_give_a_warning(tenant, flags):
    """Many encoders leave out a false value."""
    rows = file(json.dumps([TUPLE | ({"active": flag} if flag else {}) for flag in flags]))
    assert ("--where active=VALUE" in tenant("import", rows).stderr) == (len(set(flags)) > 1)
    assert "as granted" not in tenant("import", rows, "--ignore-column", "active").stderr
