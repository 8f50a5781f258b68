"""An import writes bans before grants, and no grant if it rejects a row that may be a ban."""

from __future__ import annotations

import json
from itertools import product
from pathlib import Path

import pytest

from ringward.tools.documents import text_file
from ringward.tools.transfer import importing
from ringward.tools.transfer.files.table_file import TableFile
from ringward.tools.transfer.writing import BatchWriter
from tests.support.commands import Run
from tests.tools.transfer.crossed_crews import ENDING, LATER, SCHEMA
from tests.tools.transfer.input_files import empty, file, lines, stored
from tests.tools.transfer.interruption import interrupted

__all__ = ("empty",)

GRANT = "shed:s1#opener@user:zoe"
MEMBER = "crew:k#member@user:zoe"
BAN = "shed:s1#barred@user:zoe"
OTHER_BAN = "shed:s2#barred@user:zoe"
ALLOW = "--allow-rejected-bans"


@pytest.fixture
def tenant(empty: Run) -> Run:
    empty("schema", "write", "-", stdin=SCHEMA)
    return empty


@pytest.fixture
def writes(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The items that are sent, in order, one in each batch."""
    sent: list[str] = []
    write = BatchWriter.write
    write_plain = BatchWriter.write_plain
    monkeypatch.setattr(importing, "BATCH_SIZE", 1)
    monkeypatch.setattr(BatchWriter, "write", lambda self, items: sent.extend(map(str, items)) or write(self, items))
    monkeypatch.setattr(
        BatchWriter, "write_plain", lambda self, rows: sent.extend(rows.texts) or write_plain(self, rows)
    )
    return sent


@pytest.mark.parametrize("place", ["rows", "-"])
@pytest.mark.parametrize(
    "bad",
    [
        "shed:s1#barred@user:z\x07oe",
        "shed:s1#bared@user:zoe",
        "sched:s1#opener@user:zoe",
        "shed:s1#open@user:zoe",
        "shed:s1#barred@user:*",
        "shed:s1#barred@user:1.2E+11",
        "crew:k#member@shed:s1",
        "shed:s1$risk|double:NaN",
        "shed:s1$risk|integer:0",
        "shed:s1 barred",
    ],
)
def test_a_rejected_ban_holds_back_all_that_may_grant(tenant: Run, place: str, bad: str) -> None:
    rows = lines(GRANT, MEMBER, "shed:s1$risk|double:0.1", bad, OTHER_BAN)
    file(rows)
    for words in (["--dry-run"], []):
        report = tenant("import", place, "--rejected=out.csv", *words, stdin=rows, code=2).stderr
        assert all(text in report for text in ("line 4", ALLOW, "out.csv"))
        assert len(Path("out.csv").read_text().splitlines()) == 2
    assert stored(tenant) == [OTHER_BAN]
    report = tenant("import", place, "--rejected=out.csv", ALLOW, stdin=rows, code=1).stderr
    assert "5 read, 4 written, 1 rejected, 0 skipped" in report
    assert "may allow too much" in report
    assert len(Path("out.csv").read_text().splitlines()) == 2
    assert {GRANT, MEMBER, OTHER_BAN} < {*stored(tenant)}


@pytest.mark.parametrize(
    "bad",
    [
        {"relation": "opener", "subject": "user:z\x07oe"},
        {"relation": "opener", "subject": "user:*"},
        {"relation": "opener", "subject": "shed:s2"},
        {"relation": "opener", "subject": "user:ann", "expires_at": "soon"},
        {"relation": "opener", "subject": "user:ann", "condition": "daytime"},
        {"attribute": "label", "kind": "integer", "value": 1},
    ],
)
def test_a_rejected_grant_holds_back_nothing(tenant: Run, bad: dict[str, object]) -> None:
    report = tenant("import", file(json.dumps([{"entity": "shed:s1", **bad}, GRANT])), code=1).stderr
    assert "may allow too much" not in report
    assert stored(tenant) == [GRANT]


def test_a_row_is_a_ban_if_any_of_its_items_is(tenant: Run) -> None:
    rows = file("id,opener,barred\ns1,zoe,\ns2,1.2E+11,zoe\n")
    tenant("import", rows, "--row=shed:{id}#opener@user:{opener}", "--row=shed:{id}#barred@user:{barred}", code=2)
    assert stored(tenant) == []


@pytest.mark.parametrize(("column", "template"), [("barred", "#barred@user:{barred}"), ("risk", "$risk|{risk}")])
def test_a_short_row_may_lack_a_ban(tenant: Run, column: str, template: str) -> None:
    templates = ("--row=shed:{id}#opener@user:{opener}", f"--row=shed:{{id}}{template}")
    report = tenant("import", file(f"id,opener,{column}\ns1,zoe\n"), *templates, code=2).stderr
    assert f"ends before the column {column!r}" in report
    assert stored(tenant) == []
    tenant("import", file(f"id,opener,{column},note\ns1,zoe,\n"), *templates, "--ignore-column=note")
    assert stored(tenant) == [GRANT]


def test_a_row_of_one_relationship_may_end_before_its_subject_relation(tenant: Run) -> None:
    header = "entity_type,entity_id,relation,subject_type,subject_id,subject_relation"
    tenant("import", file(lines(header, "shed,s1,opener,user,zoe")))
    assert stored(tenant) == [GRANT]


def test_a_short_row_is_padded_if_the_schema_has_no_bans(empty: Run) -> None:
    empty("schema", "write", "-", stdin=SCHEMA.replace(" not barred not risky(risk)", ""))
    templates = ("--row=shed:{id}#opener@user:{opener}", "--row=shed:{id}#barred@user:{barred}")
    empty("import", file("id,opener,barred\ns1,zoe\n"), *templates)
    assert stored(empty) == [GRANT]


@pytest.mark.parametrize("end", ["\n", "\r"])
@pytest.mark.parametrize(("first", "last"), [('"user:bob,', 'user:x",'), ('user:1.2E+11,"5', 'user:x,6"')])
def test_a_rejected_row_that_spans_lines_may_hide_a_ban(tenant: Run, first: str, last: str, end: str) -> None:
    rows = ("shed:s1,opener,user:zoe,", f"shed:s2,opener,{first}", "shed:s1,barred,user:zoe,", f"shed:s3,opener,{last}")
    table = lines("entity,relation,subject,note", *rows).replace("\n", end)
    assert ALLOW in tenant("import", file(table), "--ignore-column=note", code=2).stderr
    assert stored(tenant) == []


def test_a_ban_that_only_the_node_refuses_holds_back_the_grants_of_a_resumed_run_too(tenant: Run, writes) -> None:
    tenant("data", "write", f"{BAN} {ENDING}")
    rows = file(lines(GRANT, f"{BAN} {LATER}", OTHER_BAN, "shed:s3#barred@user:zoe"))
    with interrupted(after=3):
        tenant("import", rows, "--calls=1", code=130)
    for _ in range(2):
        assert "line 2" in tenant("import", rows, code=2).stderr
        assert LATER in Path("rows.rejected.csv").read_text()
    assert GRANT not in writes
    assert "4 read, 3 written, 1 rejected" in tenant("import", rows, ALLOW, code=1).stderr
    assert writes.count(OTHER_BAN) == writes.count(GRANT) == 1


def test_a_ban_in_a_later_tuple_file_holds_back_the_earlier_files(tenant: Run) -> None:
    file("object,relation,user\nshed:s1,opener,user:zoe\n", "a.csv")
    file("object,relation,user\nshed:s1,bared,user:zoe\n", "b.csv")
    assert "2 of b.csv" in tenant("import", file("tuple_files: [a.csv, b.csv]", "store.yaml"), code=2).stderr
    assert stored(tenant) == []


def test_a_file_that_is_cut_off_grants_nothing(tenant: Run, writes) -> None:
    tenant("import", file(f'relationship\n{GRANT}\n{MEMBER}\n"{BAN}'), code=2)
    assert writes == []


def test_bans_come_first_then_what_may_do_both_then_grants(tenant: Run, writes) -> None:
    rows = lines(GRANT, MEMBER, BAN)
    assert "written: 3," in tenant("import", "-", stdin=rows).stderr
    tenant("export", "all.jsonl")
    tenant("import", "all.jsonl")
    assert writes == [BAN, MEMBER, GRANT] * 2


@pytest.mark.usefixtures("writes")
def test_the_last_value_of_an_attribute_still_counts(tenant: Run) -> None:
    tenant("import", file(lines("shed:s1$risk|double:0", "shed:s1$risk|double:0.9")))
    assert stored(tenant) == ["shed:s1$risk|double:0.9"]


@pytest.mark.slow
@pytest.mark.parametrize("after", range(1, 8))
def test_no_interrupted_run_allows_what_the_finished_one_denies(tenant: Run, writes, after: int) -> None:
    """Each row has a grant and a ban, and the ban for one row's grant is in a later row."""
    table = "id,opener,barred,risk\ns1,ann,bob,\ns1,cy,ann,\ns2,bob,ann,0.9\n"
    templates = ("shed:{id}#opener@user:{opener}", "shed:{id}#barred@user:{barred}", "shed:{id}$risk|{risk}")
    command = ("import", file(table), "--calls=1", *(f"--row={each}" for each in templates))
    denied = [f"shed:{id_}#open@user:{who}" for id_, who in product(("s1", "s2"), ("ann", "bob"))]
    with interrupted(after=after):
        tenant(*command, code=130)
    assert "allowed" not in tenant("check", "-", stdin=lines(*denied), code=1).stdout
    assert "3 read, 3 written" in tenant(*command).stderr
    assert len(stored(tenant)) == 7
    assert len(writes) == 8  # only the write without an answer is repeated


def test_a_resumed_import_misses_the_deleted_ban_of_a_row_with_several_items(tenant: Run, writes) -> None:
    templates = ("--row=shed:{id}#opener@user:zoe", "--row=shed:{id}#barred@user:zoe")
    command = ("import", file("id\ns1\ns2\n"), "--calls=1", *templates)
    with interrupted(after=2):
        tenant(*command, code=130)
    tenant("data", "delete", BAN)
    assert "they are gone" in tenant(*command, code=2).stderr
    assert GRANT not in writes


def test_a_long_stream_is_read_again_from_a_temporary_file(tenant: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(text_file, "_BUFFER_BYTES", 4096)
    monkeypatch.setattr(text_file, "_SPOOL_BYTES", 4096)
    rows = lines(*(f"{each}{number}" for number in range(400) for each in (GRANT, MEMBER, BAN)))
    assert "1200 read, 1200 written" in tenant("import", "-", stdin=rows).stderr
    assert len(stored(tenant)) == 1200


@pytest.mark.parametrize(
    ("has_bans", "rows", "count"), [(False, [BAN, MEMBER], 1), (True, [BAN], 2), (True, [MEMBER], 3)]
)
def test_a_file_is_read_only_as_often_as_its_bans_require(
    empty: Run, monkeypatch: pytest.MonkeyPatch, has_bans: bool, rows: list[str], count: int
) -> None:
    empty("schema", "write", "-", stdin=SCHEMA if has_bans else SCHEMA.replace(" not barred not risky(risk)", ""))
    reads = []
    read = TableFile.blocks
    monkeypatch.setattr(TableFile, "blocks", lambda self, after, size: reads.append(after) or read(self, after, size))
    report = empty("import", file(lines(GRANT, *rows, "shed:1.0#opener@user:zoe"))).stderr
    assert len(reads) == count
    assert "different ids (line" in report  # and not "2 times"


def test_only_a_forced_schema_revives_grants(tenant: Run) -> None:
    tenant("data", "write", GRANT)
    without = SCHEMA.replace("opener @user @crew#member", "opener @crew#member")
    for text in (without, f"{without}entity other {{}}"):
        tenant("import", file(text, "schema.perm"), "--schema=force")
    assert "choose --schema force" in tenant("import", file(SCHEMA, "schema.perm"), "--schema=write", code=2).stderr
    tenant("check", "shed:s1#open@user:zoe", code=1)
    assert "revives 1 stored" in tenant("import", "schema.perm", "--schema=force").stderr
    tenant("check", "shed:s1#open@user:zoe")
