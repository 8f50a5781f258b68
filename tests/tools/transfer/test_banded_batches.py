"""Batches of one band each give the same result as writing the rows one by one."""

from __future__ import annotations

import csv
import random
import shutil
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Condition, Event
from unittest.mock import Mock, patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.model.attributes import Attribute
from ringward.model.periods import Period, Relationship
from ringward.storage.stripes import BANDS, MAX_STRIPES, band_of, stripe_of
from ringward.tools.client.change_request import PatternChange
from ringward.tools.client.data_text import parse_item
from ringward.tools.client.pace import JobPace
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer import batch_queue, import_log, importing
from ringward.tools.transfer.batch_queue import BatchQueue, RowChunk
from ringward.tools.transfer.import_log import ImportLog
from ringward.tools.transfer.importing import import_rows
from ringward.tools.transfer.journal import BatchJournal
from ringward.tools.transfer.source import Rejected, Row, RowRules, has_ended
from ringward.tools.transfer.writing import BatchOutcome
from tests.support.patience import PATIENCE_S

FUTURE = 4_000_000_000


def owner(number):
    return parse_item(f"document:{number}#owner@user:ann")


def size(number, value):
    return parse_item(f"document:{number}$size|integer:{value}")


def rows_of(items_by_row):
    return [Row(line, items, [str(line)]) for line, items in enumerate(items_by_row, 1)]


class ListedRows:
    columns = ("text",)

    def __init__(self, rows, *, then=lambda: None):
        self._rows = rows
        self._then = then
        self.read = 0

    def rows(self, after):
        for row in self._rows[after:]:
            self.read = row.position
            yield row
        self._then()


class ModelNode:
    """Stores items as a node does, and refuses the ids and values that are multiples of 13."""

    def __init__(self):
        self.stored = {}
        self.batches = []

    def write(self, items):
        self.batches.append(items)
        refused = {}
        for item in items:
            if is_refused(item):
                refused[item] = "refused"
            elif isinstance(item, PatternChange):
                self.stored[item] = True
            elif isinstance(item, Attribute):
                self.stored[item.key] = item.value
            else:
                self.stored[item.key] = item.period.union(self.stored.get(item.key, item.period))
        return BatchOutcome(refused)

    def takes_bands(self):
        return True

    def stop(self):
        pass


def is_refused(item):
    if isinstance(item, PatternChange):
        return False
    return (item.value.value if isinstance(item, Attribute) else int(item.key.entity_id)) % 13 == 0


class SlowNode(ModelNode):
    """Lets a backlog grow: it writes only while the reading waits, and then applies the open calls in random order."""

    def __init__(self, seed=0):
        super().__init__()
        self._random = random.Random(seed)
        self._changed = Condition()
        self._is_held = True
        self._open = set()

    @contextmanager
    def pacing(self):
        wait = importing._ImportRun.wait_for_oldest

        def waiting(run):
            self.hold(is_held=False)
            wait(run)
            self.hold(is_held=True)

        self.hold(is_held=True)
        with patch.object(importing._ImportRun, "wait_for_oldest", waiting):
            yield

    def hold(self, *, is_held):
        with self._changed:
            self._is_held = is_held
            self._changed.notify_all()

    def write(self, items):
        with self._changed:
            turn = self._random.random()
            self._open.add(turn)
            self._changed.notify_all()
            # Give another call the chance to overtake this one.
            self._changed.wait_for(lambda: len(self._open) > 1, 0.0005)
            assert self._changed.wait_for(lambda: not self._is_held and turn == min(self._open), PATIENCE_S)
            self._open.remove(turn)
            self._changed.notify_all()
            return super().write(items)

    def stop(self):
        self.hold(is_held=False)


@contextmanager
def small_batches(*, batch_size, bands):
    with ExitStack() as stack:
        stack.enter_context(patch.multiple(importing, BATCH_SIZE=batch_size, MAX_BACKLOG=2 * bands, MIN_BACKLOG=1))
        stack.enter_context(patch.object(batch_queue, "band_of", lambda key: band_of(key) % bands))
        stack.enter_context(patch.object(import_log, "_SAVE_EVERY_S", -1))
        yield


def run(source, node, folder, *, calls=4, on_progress=lambda _: None, pace=None):
    with patch.dict("os.environ", XDG_STATE_HOME=str(folder)), ExitStack() as stack:
        if isinstance(node, SlowNode):
            stack.enter_context(node.pacing())
        log = ImportLog(["a"], 1, folder / "rejected.csv")
        log.resume()
        journal = BatchJournal(folder / "journal", Mock(checkpoint=""), "id")
        journal.resume(log.progress.position)
        log.before_save = journal.mark_complete
        import_rows(
            source,
            RowRules(None),
            node,
            log,
            calls=calls,
            on_progress=lambda: on_progress(log.progress),
            journal=journal,
            pace=pace,
        )
    return log.progress


def rejected_lines(folder):
    if not (folder / "rejected.csv").exists():
        return []
    with (folder / "rejected.csv").open(newline="") as file:
        return [int(row["line"]) for row in csv.DictReader(file)]


def random_rows(choose, count):
    """Return rows in runs of a few kinds each, since one row can keep a whole chunk from being divided."""
    items_by_row = []

    def timed():
        # All periods overlap, so their union does not depend on the order.
        period = Period(FUTURE - choose.randint(1, 9), FUTURE + choose.randint(1, 9))
        return Relationship(owner(choose.randrange(30)).key, period)

    def attribute():
        # The ids move on, so that values from all parts of the file are last values.
        return size(len(items_by_row) // 20 + choose.randrange(3), 13 * choose.randrange(1000) + 1)

    kinds = [
        lambda: [owner(choose.randrange(200))],
        lambda: [attribute()],
        lambda: [timed()],
        lambda: [owner(choose.randrange(200)), owner(choose.randrange(200))],
        lambda: [owner(choose.randrange(200)), attribute()],
        lambda: [timed(), timed()],
        lambda: [PatternChange(write=(owner(choose.randrange(200, 220)),))],
        lambda: [attribute(), Rejected("bad")],
        lambda: [Relationship(owner(1).key, Period(None, 1))],
        list,
    ]
    while len(items_by_row) < count:
        some = choose.sample(kinds, choose.randint(1, 3)) + kinds[:2]
        items_by_row += [choose.choice(some)() for _ in range(choose.randint(1, 60))]
    return rows_of(items_by_row[:count])


@pytest.mark.slow
@settings(deadline=None)
@given(
    seed=st.integers(0, 2**32),
    batch_size=st.integers(2, 9),
    bands=st.integers(2, 4),
    calls=st.integers(1, 5),
    killed_at=st.integers(0, 60),
    max_items=st.none() | st.integers(1, 5),
)
def test_a_killed_and_resumed_import_equals_writing_row_by_row(seed, batch_size, bands, calls, killed_at, max_items):
    # Checks come and go, so banded batches are cut too.
    pace = JobPace()
    pace.max_items = partial(random.Random(seed).choice, [None, None, None, max_items])
    rows = random_rows(random.Random(seed), 300)
    model = ModelNode()
    written = skipped = 0
    rejected = []
    for row in rows:
        if any(isinstance(item, Rejected) for item in row.items):
            rejected.append(row.position)
        elif all(map(has_ended, row.items)):
            skipped += 1
        else:
            refused = model.write(row.items).refused
            written += sum(item not in refused for item in row.items)
            rejected += [row.position] if refused else []

    with TemporaryDirectory() as scratch, small_batches(batch_size=batch_size, bands=bands):
        first = Path(scratch, "first")
        left = Path(scratch, "left")
        first.mkdir()
        node = SlowNode(seed)

        def kill(_progress):
            # A killed process cleans nothing up, so the next run gets the files as they are now.
            if len(node.batches) >= killed_at and not left.exists():
                shutil.copytree(first, left)
                raise KeyboardInterrupt

        with suppress(KeyboardInterrupt):
            run(ListedRows(rows), node, first, calls=calls, on_progress=kill, pace=pace)
        folder = left if left.exists() else first
        progress = run(ListedRows(rows), node, folder, calls=calls, pace=pace)
        assert node.stored == model.stored
        assert rejected_lines(folder) == rejected
    assert (progress.read, progress.written, progress.skipped) == (len(rows), written, skipped)
    assert progress.rejected == len(rejected)
    batches = [{item.key for item in batch if not isinstance(item, PatternChange)} for batch in node.batches]
    for row in rows:
        if len(row.items) > 1 and not isinstance(row.items[1], Rejected):
            assert any(batch >= {item.key for item in row.items} for batch in batches)


def test_a_resumed_import_sends_no_acknowledged_row_again(tmp_path):
    rows = rows_of([owner(number)] for number in range(600))
    node = SlowNode()
    with small_batches(batch_size=8, bands=4):
        with pytest.raises(KeyboardInterrupt):
            run(ListedRows(rows, then=Mock(side_effect=KeyboardInterrupt)), node, tmp_path)
        progress = run(ListedRows(rows), node, tmp_path)
    assert sum(map(len, node.batches)) == progress.written + progress.rejected == 600
    assert rejected_lines(tmp_path) == list(range(1, 601, 13))


def test_a_backlog_is_written_in_sorted_batches_that_lock_few_stripes(tmp_path):
    node = SlowNode()
    with patch.object(importing, "BATCH_SIZE", 64):
        run(ListedRows(rows_of([owner(number)] for number in range(4_000))), node, tmp_path)
    banded = [batch for batch in node.batches if len(batch) > 50 and len({band_of(item.key) for item in batch}) == 1]
    assert len(banded) >= BANDS
    assert sum(map(len, node.batches)) == 4_000
    for batch in banded:
        assert len(batch) <= 64
        assert len({stripe_of(item.key) for item in batch}) <= MAX_STRIPES
        assert batch == sorted(batch)


def test_bands_do_not_run_out_while_the_reading_keeps_up():
    queue = BatchQueue(64)
    chunks = (chunk_of(*([owner(number)] for number in range(start, start + 64))) for start in range(0, 10**6, 64))
    for _ in range(100):
        while len(queue) < importing.MAX_BACKLOG:
            queue.add(next(chunks))
        batch = queue.take()
        assert batch.band is not None
        assert 50 < len(batch.items) <= 64


@pytest.mark.parametrize(("count", "calls", "takes_bands"), [(160, 4, True), (2_000, 1, True), (2_000, 4, False)])
def test_without_a_use_for_bands_batches_have_consecutive_rows(tmp_path, count, calls, takes_bands):
    items = [owner(number) for number in range(count)]
    node = SlowNode()
    node.takes_bands = lambda: takes_bands
    with patch.object(importing, "BATCH_SIZE", 20):
        run(ListedRows(rows_of([item] for item in items)), node, tmp_path, calls=calls)
    batches = node.batches if calls == 1 else sorted(node.batches, key=lambda batch: int(batch[0].key.entity_id))
    assert batches == [items[start : start + 20] for start in range(0, count, 20)]


@pytest.mark.parametrize(("cell", "chunks"), [("", 2 * BANDS + 9), ("x" * 1000, 11)], ids=["narrow", "wide"])
def test_the_position_lags_by_a_bounded_number_of_rows_behind_a_rare_band(tmp_path, cell, chunks):
    items = [owner(number) for number in range(4_000)]
    items = [item for number, item in enumerate(items) if band_of(item.key) or number < 500]
    source = ListedRows([row._replace(cells=[cell]) for row in rows_of([item] for item in items)])
    lags = []
    with patch.multiple(importing, BATCH_SIZE=10, MAX_BACKLOG_CHARACTERS=100_000):
        run(source, SlowNode(), tmp_path, on_progress=lambda progress: lags.append(source.read - progress.position))
    assert 10 * (chunks - 2) < max(lags) <= 10 * chunks


def test_a_backlog_is_written_while_the_source_blocks(tmp_path):
    is_complete = Event()

    class CountingNode(SlowNode):
        def write(self, items):
            refused = super().write(items)
            if sum(map(len, self.batches)) == 400:
                is_complete.set()
            return refused

    def block():
        node.hold(is_held=False)
        assert is_complete.wait(PATIENCE_S)

    node = CountingNode()
    with patch.object(importing, "BATCH_SIZE", 10):
        progress = run(ListedRows(rows_of([owner(number)] for number in range(405)), then=block), node, tmp_path)
    assert progress.read == 405


def test_the_backlog_before_an_unreadable_line_is_written(tmp_path):
    def fail():
        raise UnusableFile("cut off")

    node = SlowNode()
    with patch.object(importing, "BATCH_SIZE", 10), pytest.raises(UnusableFile, match="cut off"):
        run(ListedRows(rows_of([owner(number)] for number in range(400)), then=fail), node, tmp_path)
    assert sum(map(len, node.batches)) == 400


def chunk_of(*items_by_row):
    chunk = RowChunk(rows=rows_of(items_by_row), size=sum(map(len, items_by_row)))
    chunk.divide()
    return chunk


def test_a_band_does_not_overtake_a_row_of_several_items_with_its_attribute():
    queue = BatchQueue(2)
    for chunk in (chunk_of([size(1, 1)]), chunk_of([owner(1), size(1, 2)]), chunk_of([size(1, 3)])):
        queue.add(chunk)
    first, second, third = (queue.take() for _ in range(3))
    assert [first.items, second.items, third.items] == [[size(1, 1)], [owner(1), size(1, 2)], [size(1, 3)]]
    assert third.must_follow(second)


def test_periods_of_neighbouring_rows_stay_in_one_batch_where_they_are_merged():
    early, late = (Relationship(owner(1).key, Period(start, start + 1)) for start in (FUTURE, FUTURE + 5))
    queue = BatchQueue(2)
    queue.add(chunk_of([late, owner(2)], [early]))
    assert queue.take().items == [late, owner(2), early]


def test_the_position_does_not_pass_a_rejected_row_that_could_not_be_listed(tmp_path):
    rows = rows_of([[owner(1)], [Rejected("bad")], *([owner(number)] for number in range(14, 26))])
    failing = patch.object(ImportLog, "_write_rejected", side_effect=UnusableFile("disk full"))
    with patch.object(importing, "BATCH_SIZE", 2):
        node = SlowNode()
        # The first batch is written last, so that later ones are done when its recording fails.
        node._random.random = iter([0.9, 0.1, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7]).__next__
        with failing, pytest.raises(UnusableFile, match="disk full"):
            run(ListedRows(rows), node, tmp_path)
        run(ListedRows(rows), ModelNode(), tmp_path)
    assert rejected_lines(tmp_path) == [2]


def test_batches_of_different_attributes_do_not_wait_for_each_other():
    queue = BatchQueue(1)
    for number in (1, 2):
        queue.add(RowChunk(rows=rows_of([[size(number, 1)]]), size=1))
    first, second = (queue.take() for _ in range(2))
    assert not second.must_follow(first)
