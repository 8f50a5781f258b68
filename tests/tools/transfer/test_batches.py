"""Concurrent batches give the same result as writing the rows one by one."""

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
from ringward.tools.client.change_request import PatternChange
from ringward.tools.client.data_text import parse_item
from ringward.tools.client.pace import JobPace
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.transfer import import_log, importing
from ringward.tools.transfer.batches import BatchQueue, RowChunk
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
def small_batches(batch_size):
    with patch.object(importing, "BATCH_SIZE", batch_size), patch.object(import_log, "_SAVE_EVERY_S", -1):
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
    """Return rows in runs of a few kinds each."""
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
    calls=st.integers(1, 5),
    killed_at=st.integers(0, 60),
    max_items=st.none() | st.integers(1, 5),
)
def test_a_killed_and_resumed_import_equals_writing_row_by_row(seed, batch_size, calls, killed_at, max_items):
    # Checks come and go, so only some batches are cut.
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

    with TemporaryDirectory() as scratch, small_batches(batch_size):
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
    with small_batches(8):
        with pytest.raises(KeyboardInterrupt):
            run(ListedRows(rows, then=Mock(side_effect=KeyboardInterrupt)), node, tmp_path)
        progress = run(ListedRows(rows), node, tmp_path)
    assert sum(map(len, node.batches)) == progress.written + progress.rejected == 600
    assert rejected_lines(tmp_path) == list(range(1, 601, 13))


@pytest.mark.parametrize(("count", "calls"), [(160, 4), (2_000, 1), (2_000, 4)])
def test_batches_have_consecutive_rows(tmp_path, count, calls):
    items = [owner(number) for number in range(count)]
    node = SlowNode()
    with patch.object(importing, "BATCH_SIZE", 20):
        run(ListedRows(rows_of([item] for item in items)), node, tmp_path, calls=calls)
    batches = node.batches if calls == 1 else sorted(node.batches, key=lambda batch: int(batch[0].key.entity_id))
    assert batches == [items[start : start + 20] for start in range(0, count, 20)]


def test_the_position_lags_by_a_bounded_number_of_rows(tmp_path):
    source = ListedRows(rows_of([owner(number)] for number in range(1_000)))
    lags = []
    with patch.object(importing, "BATCH_SIZE", 10):
        run(source, SlowNode(), tmp_path, on_progress=lambda progress: lags.append(source.read - progress.position))
    assert max(lags) == 80


def test_a_backlog_is_written_while_the_source_blocks(tmp_path):
    is_complete = Event()

    class CountingNode(SlowNode):
        def write(self, items):
            refused = super().write(items)
            if sum(map(len, self.batches)) == 80:
                is_complete.set()
            return refused

    def block():
        node.hold(is_held=False)
        assert is_complete.wait(PATIENCE_S)

    node = CountingNode()
    with patch.object(importing, "BATCH_SIZE", 10):
        progress = run(ListedRows(rows_of([owner(number)] for number in range(85)), then=block), node, tmp_path)
    assert progress.read == 85


def test_the_backlog_before_an_unreadable_line_is_written(tmp_path):
    def fail():
        raise UnusableFile("cut off")

    node = SlowNode()
    with patch.object(importing, "BATCH_SIZE", 10), pytest.raises(UnusableFile, match="cut off"):
        run(ListedRows(rows_of([owner(number)] for number in range(400)), then=fail), node, tmp_path)
    assert sum(map(len, node.batches)) == 400


def batch_of(*items_by_row):
    queue = BatchQueue()
    queue.add(RowChunk(rows=rows_of(items_by_row), size=sum(map(len, items_by_row))))
    return queue.take()


def test_a_batch_waits_only_for_one_with_the_same_attribute_or_timed_relationship():
    early, late = (Relationship(owner(1).key, Period(start, start + 1)) for start in (FUTURE, FUTURE + 5))
    first = batch_of([owner(2), size(1, 1)], [early])
    assert batch_of([size(1, 2)]).must_follow(first)
    assert batch_of([late]).must_follow(first)
    assert not batch_of([owner(2)], [size(2, 1)], [late._replace(key=owner(3).key)]).must_follow(first)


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
