"""Bulk commands give way to checks, and no other command does."""

import re
import sqlite3
from contextlib import closing

import pytest

from ringward.model.periods import Period
from ringward.tools.client.change_request import IMPORT
from ringward.tools.client.pace import JobPace
from ringward.tools.transfer.backup.catalog import write_version
from ringward.tools.transfer.batches import BatchQueue, RowChunk
from ringward.tools.transfer.source import Row, plain_relationship
from tests.support.commands import SCHEMA
from tests.support.filled_nodes import command, serving
from tests.support.patience import NEVER_S
from tests.support.programs import RINGWARD
from tests.tools.transfer.paced_calls import GIVING_WAY, READ, answered_calls, marked_methods, write_sizes

ROWS = [f"document:{number}#owner@user:ann" for number in range(250)]


@pytest.fixture
def table(tmp_path):
    file = tmp_path / "rows.txt"
    file.write_text("\n".join(ROWS))
    return str(file)


def cut_sizes(items_by_row, max_items):
    queue = BatchQueue()
    rows = [Row(position, items, ()) for position, items in enumerate(items_by_row)]
    queue.add(RowChunk(rows=rows, size=sum(map(len, items_by_row))))
    sizes = []
    while queue:
        sizes.append(len(queue.take(max_items).items))
    return sizes


def test_a_row_is_never_cut():
    item = plain_relationship(ROWS[0])
    assert cut_sizes([[item] * count for count in (2, 2, 1, 5, 1)], 3) == [2, 3, 5, 1]


def test_the_periods_of_one_relationship_stay_in_one_write():
    timed, other = map(plain_relationship, ROWS[:2])
    first, gap, last = (timed._replace(period=Period(start, start + 1)) for start in (1, 2, 3))
    assert cut_sizes([[other], [first], [last], [other], [gap], [other]], 2) == [1, 4, 1]


def test_the_size_follows_the_last_answer():
    pace = JobPace(is_marked=True)
    for header, size in (("300", 300), (None, None), ("0", 1), ("many", 100), (None, None)):
        pace.record_answer({"ringward-batch-size": header} if header else {})
        assert (pace.max_items(), pace.is_giving_way()) == (size, bool(header))


def test_a_rate_spaces_writes_evenly_even_after_a_stall():
    pace = JobPace(rate=200)
    assert [pace.reserve(100, now_s=now_s) for now_s in (0, 0, 0.25, 60, 60)] == [0, 0.5, 0.75, 0, 0.5]
    assert [JobPace(rate=rate).max_items() for rate in (1, 200, 1000, 5000, 20_000)] == [1, 20, 100, 100, 400]


@pytest.mark.parametrize(
    ("asked", "options", "sizes"),
    [
        (None, [], [100, 150]),
        (60, [], [100, 60, 60, 30]),
        (60, ["--full-speed"], [250]),
        (60, ["--full-speed", "--rate=5000"], [100, 100, 50]),
    ],
)
def test_an_import_begins_small_and_then_sends_what_the_node_asks_for(ringward, table, asked, options, sizes):
    with answered_calls(asked) as calls:
        result = ringward("import", table, "--calls=1", *options)
    assert write_sizes(calls) == sizes
    assert marked_methods(calls) == (set() if options else {IMPORT})
    assert result.stderr.count(GIVING_WAY) == bool(asked and not options)


def test_an_interrupt_ends_the_pause_and_no_written_row_is_sent_again(ringward, table, monkeypatch):
    pauses = [NEVER_S, 0]

    def reserve(*_, **__):
        if not pauses:
            raise KeyboardInterrupt
        return pauses.pop()

    with answered_calls() as calls:
        with monkeypatch.context() as patch:
            patch.setattr(JobPace, "reserve", reserve)
            ringward("import", table, "--rate=1000", "--calls=2", code=130)
        assert "250 written" in ringward("import", table, "--full-speed").stderr
    assert write_sizes(calls) == [100, 150]


def test_options_without_effect_warn_and_bad_rates_are_refused(ringward, table):
    assert ringward("import", table, "--dry-run", "--rate=1", "--full-speed").stderr.count("is ignored") == 2
    assert "is ignored" in ringward("export", "-", "--full-speed").stderr
    for rate in ("0", "-1", "nan", "0.5", "9" * 400):
        ringward("import", table, f"--rate={rate}", code=2)


def test_exports_comparisons_and_restores_mark_only_their_rows(ringward, tmp_path):
    ringward("data", "write", ROWS[0])
    file = str(tmp_path / "all.jsonl")
    reads = {READ, "/base.v1.Data/ReadAttributes"}
    for verb, methods in (("export", reads), ("compare", reads), ("import", {IMPORT})):
        with answered_calls(100) as calls:
            ringward(verb, file, "--full-speed")
            assert not marked_methods(calls)
            assert GIVING_WAY in ringward(verb, file).stderr
            assert marked_methods(calls) == methods


@pytest.mark.slow
def test_other_commands_mark_nothing(ringward, table, tmp_path):
    since = ringward("data", "token").stdout.strip()
    undo = re.findall(r"ringward undo (\S+ \S+) .*?--tenant (\S+)", " ".join(ringward("import", table).stderr.split()))
    request, tenant = undo[0]
    database = tmp_path / "app.db"
    with closing(sqlite3.connect(database)) as connection:
        connection.execute("CREATE TABLE documents AS SELECT 1 AS id")
    with serving(tmp_path) as target, answered_calls(100) as calls:
        target.tenant = tenant
        ringward("undo", *request.split(), "--yes")
        ringward("data", "write", ROWS[0])
        ringward("data", "read")
        ringward("data", "delete", ROWS[0])
        ringward(
            "reconcile",
            str(database),
            "--query=SELECT id FROM documents",
            "--row=document:{id}#owner@user:ann",
            "--repair",
            "--settle=0s",
        )
        ringward("data", "watch", "--once", "--since", since, "--schemas", "--to", target.address)
        ringward("export", "-")
    assert write_sizes(calls)
    assert not marked_methods(calls)


@pytest.mark.extended
def test_a_node_with_checks_makes_an_import_give_way(table, tmp_path):
    code = f"import ringward.model.pacer as pacer; pacer.RECENT_S = {NEVER_S}; {RINGWARD}"
    with serving(tmp_path, code=code) as node:
        write_version(node, SCHEMA)
        assert GIVING_WAY not in command(node, "import", table).stderr
        command(node, "check", "document:1#view@user:ann")
        assert GIVING_WAY in command(node, "import", table).stderr
        assert GIVING_WAY in command(node, "export", tmp_path / "all.jsonl").stderr
