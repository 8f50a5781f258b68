"""The readings of a growing database give the rate, the WAL and the checkpoints of each tenth of an import."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from ringward.bench.growth import TENTHS, GrowthReading, growth_figures, record_growth, tenth_figure
from ringward.bench.report.imports import growth_table
from ringward.tools.local.postgres_server import postgres_server
from tests.support.bench_results import row, sample

# The first half takes 5 s and 50 MB of WAL. The second takes 20 s and 500 MB, and a checkpoint begins near its start.
SLOWING = (
    GrowthReading(at_s=100, table_bytes=8_000, disk_bytes=40_000, wal_bytes=1e6, checkpoints=3),
    GrowthReading(at_s=105, table_bytes=58_000, disk_bytes=300_000, wal_bytes=51e6, checkpoints=3),
    GrowthReading(at_s=107, table_bytes=63_000, disk_bytes=350_000, wal_bytes=101e6, checkpoints=4),
    GrowthReading(at_s=125, table_bytes=108_000, disk_bytes=640_000, wal_bytes=551e6, checkpoints=4),
)


def test_each_tenth_has_its_own_figures() -> None:
    figures = growth_figures(SLOWING, rows=1_000)
    assert (figures["row_bytes"], figures["wal_mb"], figures["checkpoints"]) == (600, 550, 1)
    assert [figures[tenth_figure(each, "items_per_s")] for each in TENTHS] == pytest.approx([100] * 5 + [25] * 5)
    assert [figures[tenth_figure(each, "wal_mb")] for each in TENTHS] == pytest.approx([10] * 5 + [100] * 5)
    assert [figures[tenth_figure(each, "checkpoints")] for each in TENTHS] == [0, 0, 0, 0, 0, 1, 0, 0, 0, 0]


def test_tables_that_did_not_grow_give_only_totals() -> None:
    readings = (SLOWING[0], SLOWING[1]._replace(table_bytes=8_000, disk_bytes=40_000))
    assert growth_figures(readings, rows=10) == {"row_bytes": 0, "wal_mb": 50, "checkpoints": 0}


def test_the_table_has_a_line_for_each_tenth_of_an_import() -> None:
    imported = row("import", samples=[replace(sample(), figures=growth_figures(SLOWING, rows=1_000))], items=1_000)
    table = growth_table([row(), imported])
    assert table is not None
    assert len(table.rows) == 10
    assert table.rows[5] == ("import", "ringward", "600", "25", "100", "1")
    assert growth_table([row()]) is None


@pytest.mark.extended
async def test_the_disk_of_a_row_counts_every_table_and_index() -> None:
    with postgres_server() as server:
        server.execute("CREATE TABLE live (id int PRIMARY KEY); CREATE TABLE past (id int)")
        async with record_growth(server.uri()) as readings:
            await asyncio.to_thread(server.execute, "INSERT INTO live VALUES (1); INSERT INTO past VALUES (1)")
    # Each table and the index have got their first page.
    assert growth_figures(readings, rows=1)["row_bytes"] == 3 * 8_192
