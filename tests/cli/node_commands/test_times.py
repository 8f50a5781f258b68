"""Commands write, show, export and import the times of relationships."""

import json
import time
from types import SimpleNamespace

import pytest

from ringward.model.periods import parse_relationship

ANN, BOB, EVE = (f"document:1#owner@user:{name}" for name in ("ann", "bob", "eve"))
START, END = "2098-01-01T00:00:00Z", "2099-01-01T00:00:00Z"
ROWS = [f"{ANN} until {END}", EVE, f"{BOB} from {START} until {END}"]


def stored(ringward):
    return ringward("data", "read").stdout.splitlines()


def test_options_give_times_and_a_plain_write_clears_them(ringward):
    began = int(time.time())
    assert " until " in ringward("data", "write", ANN, "--for", "1d8h").stdout
    assert began <= parse_relationship(*stored(ringward)).period.ends_at - 32 * 3600 <= time.time()
    ringward("data", "write", BOB, "--from", "2098-01-01T01:00+01:00", "--for", "365d")
    ringward("data", "write", ANN)
    assert stored(ringward) == [ANN, ROWS[2]]
    assert f"+ {ROWS[2]}  by" in ringward("history").stdout
    assert ringward("data", "delete", "document:1", "--dry-run").stdout.splitlines() == [ANN, ROWS[2]]
    ringward("data", "apply", "--delete", BOB, "--write", ROWS[0])
    assert stored(ringward) == ROWS[:1]


@pytest.mark.parametrize("command", [("write",), ("apply", "--write")])
def test_a_row_whose_end_has_passed_is_deleted_with_a_warning(ringward, command):
    assert "has passed" not in ringward("data", *command, ROWS[0]).stderr
    warning = ringward("data", *command, f"{ANN} until 2001-01-01T00:00Z").stderr
    assert f"the end of {ANN} has passed" in warning
    assert stored(ringward) == []


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("--for", "8"), "such as 90m"),
        (("--for", "0s"), "at least 1s"),
        (("--for", "1h", "--until", END), "either --until or --for"),
        (("--until", "2001-01-01T00:00Z"), "has passed"),
        (("--from", END, "--until", START), "later than the start"),
        (("--from", "9999-12-31T00:00Z", "--for", "2d"), "out of range"),
        (("document:1$public|boolean:true", "--for", "1h"), "are for relationships"),
    ],
)
def test_invalid_times_write_nothing(ringward, words, message):
    assert message in ringward("data", "write", ANN, *words, code=2).stderr
    assert stored(ringward) == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "command"),
    [
        ("rows.txt", ("data", "read")),
        ("rows.json", ("data", "read", "--output", "json")),
        ("export.jsonl", ()),
        ("export.yaml", ()),
    ],
)
def test_what_commands_print_is_imported_with_its_times(ringward, tmp_path, name, command):
    ringward("data", "write", *ROWS)
    if command:
        (tmp_path / name).write_text(ringward(*command).stdout)
    else:
        ringward("export", str(tmp_path / name))
    ringward("data", "delete", "document:1", "--yes")
    ringward("import", str(tmp_path / name), "--schema", "keep")
    assert stored(ringward) == ROWS


def test_compare_sees_times(ringward, tmp_path):
    path = tmp_path / "export.jsonl"
    ringward("data", "write", *ROWS)
    ringward("export", str(path))
    ringward("compare", str(path))
    ringward("data", "write", ANN)
    assert f"missing {ROWS[0]}" in ringward("compare", str(path), code=1).stdout


@pytest.fixture
def in_2100(monkeypatch):
    """The clock of `compare` alone, so the node keeps its relationships."""
    monkeypatch.setattr("ringward.cli.transfer_commands.compare.time", SimpleNamespace(time=lambda: 4_102_444_800))


@pytest.mark.usefixtures("in_2100")
def test_compare_does_not_miss_what_has_ended_since_the_export(ringward, tmp_path):
    path = str(tmp_path / "export.jsonl")
    ringward("data", "write", *ROWS)
    ringward("export", path)
    ringward("data", "delete", "document:1", "--yes")
    missing = [line for line in ringward("compare", path, code=1).stdout.splitlines() if "missing" in line]
    assert [line.split("missing ")[1] for line in missing] == [EVE]
    ringward("data", "write", EVE)
    result = ringward("compare", path)
    assert "equal (schema versions: 1, rows: 1," in result.stdout
    assert "relationships that have ended, and that the node lacks: 2" in " ".join(result.stderr.split())


@pytest.mark.usefixtures("in_2100")
def test_a_clock_that_is_ahead_hides_no_grant_of_the_node_from_compare(ringward, tmp_path):
    path = str(tmp_path / "export.jsonl")
    ringward("data", "write", ROWS[0])
    ringward("export", path)
    result = ringward("compare", path)
    assert "rows: 1," in result.stdout
    assert not result.stderr
    ringward("data", "write", ROWS[2])
    assert f"surplus {ROWS[2]}" in ringward("compare", path, code=1).stdout


def test_import_reads_columns_with_times(ringward, tmp_path):
    path = tmp_path / "rows.csv"
    path.write_text(
        "relationship,Valid From,expiresAt\n"
        f"{ANN},NULL,{START}\n{ANN},,2099-01-01 01:00:00+01\n{EVE},,never\n{BOB},{START},{END}\n"
        "document:1#owner@user:past,,2001-01-01T00:00:00Z\ndocument:1#owner@user:vague,,2099-01-01\n"
    )
    assert "has ended" in ringward("import", str(path), code=1).stderr
    assert stored(ringward) == ROWS
    assert "expiresAt: expected a time with its zone" in next(tmp_path.glob("*rejected*")).read_text()


def test_import_reads_the_expirations_of_spicedb(ringward, tmp_path):
    schema = "use expiration\ndefinition user {}\ndefinition document { relation owner: user with expiration }"
    path = tmp_path / "store.yaml"
    path.write_text(f"schema: {json.dumps(schema)}\nrelationships: |-\n  {ANN}[expiration:{END}]\n")
    ringward("import", str(path), "--schema", "write")
    assert stored(ringward) == ROWS[:1]
