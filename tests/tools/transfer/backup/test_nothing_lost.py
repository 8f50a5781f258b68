"""Imports, schema changes and deletions lose nothing silently, on both stores."""

import json
from itertools import permutations

import pytest

import ringward_client as sdk
from ringward.tools.transfer.backup.catalog import read_versions, write_version
from tests.support.extended import if_slow
from tests.support.filled_nodes import NEW, OLD, clear, command, rows_of
from tests.support.patience import PATIENCE_S

ANN = "doc:1#viewer@user:ann"
HEADER = "entity,relation,subject"
ROW = "doc:1,viewer,user:ann"
MODEL = """model: |
  model
    schema 1.1
  type user
  type page
    relations
      define guest: [user]
      define muted: [user]
      define barred: {}
      define read: guest but not barred
"""
TUPLES = "tuples:\n" + "".join(
    f"- {{user: 'user:eve', relation: {name}, object: 'page:1'}}\n" for name in ("guest", "barred")
)


@pytest.fixture(params=["embedded", *if_slow("postgres")])
def empty(nodes, request):
    return clear(nodes[request.param])


@pytest.fixture
def node(empty):
    write_version(empty, OLD)
    return empty


@pytest.fixture
def run(tmp_path):
    """Runs a command whose third word is a file with the given text; returns what it says, in one line."""

    def run(node, words, text, *options, code=0, name="rows.csv"):
        (tmp_path / name).write_text(text)
        return " ".join(command(node, *words.split(), tmp_path / name, *options, code=code).output.split())

    return run


@pytest.mark.parametrize("column", ["valid_thru", "ends_on", "End", "effective_from", "last_day", "gültig bis"])
def test_an_unmapped_column_with_dates_stops_the_import(node, run, column):
    table = f"{HEADER},{column}\ndoc:1,viewer,user:ben,\n{ROW},2099-03-31T00:00:00Z\n"
    assert f"unused column {column!r}" in run(node, "import", table, code=2)
    line = json.dumps({"relationship": ANN, column: "2099-03-31T00:00:00Z"})
    assert "unused column" in run(node, "import", line, code=2, name="rows.jsonl")
    assert rows_of(node) == ()
    run(node, "import", line, "--end-column", column, name="rows.jsonl")
    run(node, "import", table, "--end-column", column)
    assert rows_of(node) == (f"{ANN} until 2099-03-31T00:00:00Z", "doc:1#viewer@user:ben")
    run(node, "import", table, "--ignore-column", column)
    assert ANN in rows_of(node)


@pytest.mark.parametrize(
    ("cell", "options", "outcome"),
    [
        ("2099-07-01 12:00", ["--time-zone=Europe/Berlin"], "until 2099-07-01T10:00:00Z"),
        ("2099-07-01T12:00Z", ["--time-zone=Europe/Berlin"], "until 2099-07-01T12:00:00Z"),
        ("2099-07-01", ["--time-zone=-05:00"], "until 2099-07-01T05:00:00Z"),
        ("2099-07-01", ["--time-zone=utc", "--end-inclusive"], "until 2099-07-02T00:00:00Z"),
        ("9999-12-31", ["--time-zone=-05:00", "--end-inclusive"], "until 9999-12-30T05:00:00Z"),
        ("4000000000123", [], "until 2096-10-02T07:06:40Z"),
        ("2099-07-01", [], "--time-zone gives it one"),
        ("01/07/2099", ["--time-zone=UTC"], "is ambiguous"),
        ("2099-10-25 02:30", ["--time-zone=Europe/Berlin"], "skipped or repeated"),
    ],
)
def test_options_say_how_an_end_is_read(source, run, tmp_path, cell, options, outcome):
    write_version(source, OLD)
    is_read = outcome.startswith("until")
    run(source, "import", f"{HEADER},last\n{ROW},{cell}\n", "--end-column=last", *options, code=0 if is_read else 1)
    assert rows_of(source) == ((f"{ANN} {outcome}",) if is_read else ())
    assert is_read or outcome in (tmp_path / "rows.rejected.csv").read_text()


def test_unknown_columns_and_zones_are_named(node, run):
    table = f"{HEADER},last_day,created_at\n{ROW},,2021-01-01\n"
    assert "did you mean 'last_day'" in run(node, "import", table, "--end-column=lastday", code=2)
    assert "got 'Mars/Base'" in run(node, "import", table, "--time-zone=Mars/Base", code=2)
    run(node, "import", table, "--end-column=last_day", "--ignore-column=created_at")
    assert rows_of(node) == (ANN,)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("periods", "expected"),
    [
        ([(None, 2099), (None, 2021)], " until 2099-01-01T00:00:00Z"),
        ([(None, None), (None, 2021), (None, 2099), (2098, 2099)], ""),
        ([(None, 2097), (2096, 2099)], " until 2099-01-01T00:00:00Z"),
    ],
)
def test_an_import_only_adds_in_any_order(node, run, periods, expected):
    lines = [",".join([ROW, *(f"{year}-01-01T00:00Z" if year else "" for year in period)]) for period in periods]
    for order in permutations(lines):
        for files in ([order], [[line] for line in order]):
            for rows in files:
                run(node, "import", "\n".join([f"{HEADER},starts_at,expires_at", *rows, ""]))
            assert rows_of(node) == (ANN + expected,)
            command(node, "data", "delete", ANN, "--yes")


def test_a_second_period_after_a_gap_is_rejected(node, run, tmp_path):
    table = (
        f"{HEADER},starts_at,ends_at\n{ROW},2098-01-01T00:00Z,\n{ROW},,2097-01-01T00:00Z\n{ROW},,2001-01-01T00:00Z\n"
    )
    assert "3 read, 1 written, 1 rejected, 1 skipped" in run(node, "import", table, code=1)
    assert rows_of(node) == (f"{ANN} until 2097-01-01T00:00:00Z",)
    assert "only one period" in (tmp_path / "rows.rejected.csv").read_text()


@pytest.mark.parametrize(
    ("before", "after", "orphan"),
    [
        ("[user]", "[user] or muted", "page#barred,"),
        ("[user] or muted", "[user]", "page#barred_direct,"),
        ("[user] or muted", "[user] or muted\n      define barred_direct: [user]", "page#barred_direct,"),
    ],
)
def test_an_import_does_not_lift_bans_by_changing_the_schema(empty, run, before, after, orphan):
    run(empty, "import", MODEL.format(before) + TUPLES, name="before.fga.yaml")
    for options in ((), ("--dry-run",)):
        said = run(empty, "import", MODEL.format(after), "--schema=write", *options, code=2, name="after.fga.yaml")
        assert f"orphans 1 stored relationships {orphan}" in said
    command(empty, "check", "page:1#read@user:eve", code=1)
    run(empty, "import", MODEL.format(after) + TUPLES, "--schema=force", name="after.fga.yaml")
    assert len(read_versions(empty)) == 2
    command(empty, "check", "page:1#read@user:eve", code=1)


def test_restoring_another_schema_does_not_lift_bans(source, target, tmp_path):
    write_version(source, NEW)
    write_version(target, OLD)
    command(target, "data", "write", "doc:1#banned@user:ann")
    command(source, "export", tmp_path / "acme.jsonl")
    assert "doc#banned" in command(target, "import", tmp_path / "acme.jsonl", "--schema=write", code=2).stderr
    assert len(read_versions(target)) == 1


def test_schema_write_names_rows_that_stop_counting_and_can_refuse(node, run):
    command(node, "data", "write", "doc:1#banned@user:ann from 2099-01-01T00:00Z")
    named = "orphaned: 1 stored relationships doc#banned, such as doc:1#banned@user:ann"
    assert named in run(node, "schema write", NEW, "--fail-on-orphans", code=1)
    assert len(read_versions(node)) == 1
    assert named in run(node, "schema write", NEW)
    assert len(read_versions(node)) == 2


def test_schema_write_can_skip_an_unchanged_text(empty, run):
    options = ("--skip-unchanged", "--fail-on-orphans")
    version = run(empty, "schema write", OLD, *options).split()[-1]
    assert version in run(empty, "schema write", OLD.replace("\n", "\r\n") + "\n", *options)
    assert len(read_versions(empty)) == 1
    assert version not in run(empty, "schema write", NEW, *options)


def test_a_tenant_that_an_import_filled_can_be_deleted(empty, run):
    run(empty, "import", MODEL.format("[user]") + TUPLES, name="store.fga.yaml")
    with sdk.Client(empty.address, tenant=empty.tenant) as client:
        assert client.check("user:eve", "guest", "page:1")
    clear(empty)
    assert (rows_of(empty), read_versions(empty)) == ((), [])


def test_deletions_say_how_many_rows_they_removed(node):
    command(node, "data", "write", ANN, "doc:1$tags|string[]:a", "doc:2#viewer@user:ann from 2099-01-01T00:00Z")
    command(node, "data", "write", "doc:3#viewer@user:ben", "doc:4#banned@user:ben")
    assert command(node, "data", "delete", "doc:1", "#@user:ann").stdout.startswith("deleted: 3, snap token ")
    assert json.loads(command(node, "data", "delete", "doc:1", "--output=json").stdout)["deleted"] == 0
    assert command(node, "data", "apply", "--delete", "doc:3").stdout.startswith("applied, deleted: 1, snap token ")
    write_version(node, NEW)
    assert command(node, "data", "delete", "doc#banned").stdout.startswith("deleted: 1,")  # of an older version


@pytest.mark.parametrize(
    ("pattern", "reason"),
    [
        ("@user:ann", "for a subject write #@user:ann"),
        ("doc@user:ann", "for a subject write doc#@user:ann"),
        (f"{ANN} until 2099-01-01T00:00Z", "SPACE"),
        ("dok:1", "unknown entity type 'dok'"),
        ("doc:1#view", "unknown relation 'view'"),
        ("doc:1$tag", "unknown attribute 'tag'"),
        ("doc:1#viewer@doc:2", "the relation takes user"),
    ],
)
def test_a_pattern_that_cannot_match_is_refused_and_nothing_is_deleted(node, pattern, reason):
    command(node, "data", "write", ANN)
    for words in (("delete", ANN, pattern), ("apply", "--delete", ANN, "--delete", pattern)):
        assert reason in " ".join(command(node, "data", *words, code=2).stderr.split())
    assert rows_of(node) == (ANN,)


def test_the_client_deletes_an_entity_with_its_attributes(node):
    command(node, "data", "write", ANN, "doc:1$tags|string[]:a", "doc:2$tags|string[]:b")
    with sdk.Client(node.address, tenant=node.tenant, timeout=PATIENCE_S) as client:
        with pytest.raises(sdk.PreconditionFailed):
            client.apply(must_not_exist=[sdk.Match("doc:2")])
        assert [client.delete(sdk.Match("doc:1")).deleted for _ in range(2)] == [2, 0]
    assert rows_of(node) == ("doc:2$tags|string[]:b",)
