"""Records which rows each acknowledged batch of an import had, so that a resumed import sends only the others.

Only ``import_log.py`` says at which position an import goes on. But batches end out of order, and a failover may lose
some. The journal is a file of JSON lines that only grows. Its first line has the import's request id and the position
at which the journal began. Each further line has a batch, a checkpoint, the tokens of lost writes, or a position up to
which no batch is missing. That last kind reveals progress saved without a journal, as up to 0.6.0.

A batch with rows of which only a part was written (see ``bans/bans_first.py``) has another key, and the part's name.
"""

from __future__ import annotations

import json
import zlib
from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import accumulate
from operator import attrgetter, sub
from pathlib import Path
from threading import Lock
from typing import Any, NamedTuple

from ringward.model.attributes import Attribute
from ringward.text.limits import parse_json
from ringward.tools.transfer.ledger import WriteLedger, WriteReceipt, epoch_of
from ringward.tools.transfer.plain_rows import PlainRows
from ringward.tools.transfer.source import Row, RowPart


class _WrittenBatch(NamedTuple):
    """A batch that the node has acknowledged.

    Attributes:
        first: The lowest position of its rows.
        last: The highest.
        steps: The differences between all their positions, compressed.
        refusals: The position and the reason of each item that the node refused.
        written: The number of the other items.
    """

    tokens: Sequence[str]
    first: int
    last: int
    steps: str
    refusals: Sequence[tuple[int, str]]
    written: int


class EarlierRows:
    """Tells which rows were sent by earlier runs, while a source is read from any position onwards.

    Attributes:
        last: The highest position of such a row; 0 if there is none.
    """

    def __init__(self, batches: Sequence[_WrittenBatch]) -> None:
        self.last = max((batch.last for batch in batches), default=0)
        # The batches that the reading has not reached, the next one last, and the rows of the others.
        self._ahead = sorted(batches, key=attrgetter("first"), reverse=True)
        self._reached: dict[int, Sequence[str]] = {}

    def refusals(self, position: int) -> Sequence[str] | None:
        """Return None if a row has to be sent, or else why the node refused any of its items.

        Call it with ascending positions.
        """
        while self._ahead and self._ahead[-1].first <= position:
            batch = self._ahead.pop()
            if batch.last < position:
                continue
            self._reached |= dict.fromkeys(_unpacked(batch.steps), ())
            for refused, reason in batch.refusals:
                self._reached[refused] = (*self._reached[refused], reason)
        return self._reached.pop(position, None)


class BatchJournal:
    """Keeps the batches of an import in a file, and passes their tokens to a ledger.

    Attributes:
        start: The position at which it began; 0 unless progress was saved without a journal, as up to 0.6.0.
        written: The number of items in the batches that ``resume`` found.
    """

    def __init__(self, file: Path, ledger: WriteLedger, request_id: str) -> None:
        self.start = 0
        self.written = 0
        self._file = file
        self._ledger = ledger
        self._request_id = request_id
        self._lock = Lock()  # keeps the file in the order of the ledger, on which checkpoints rely
        self._checkpoint = ""
        self._is_writable = True
        self._batches: Sequence[tuple[str, _WrittenBatch]] = ()  # each with its part; "" for whole rows

    @property
    def is_complete(self) -> bool:
        """Whether it goes back to the first row."""
        return not self.start

    def begin(self, position: int) -> None:
        """Replace the file with one that has no batches."""
        self.delete()
        self.start = position
        self.written = 0
        self._batches = ()
        self._ledger.receipts = []
        self._append({"request_id": self._request_id, "position": position})

    def resume(self, position: int) -> None:
        """Load the batches of earlier runs, or begin if the file does not belong to the progress at this position."""
        with suppress(OSError, LookupError, TypeError, AttributeError):
            entries = list(self._entries())
            is_ours = entries[0]["request_id"] == self._request_id
            if is_ours and any(entry.get("position") == position for entry in entries):
                self._load(entries)
                return
        self.begin(position)

    def earlier_rows(self, part: str) -> EarlierRows:
        """Return the rows that ``resume`` found written, wholly or in this part, for one pass over the source."""
        return EarlierRows([batch for name, batch in self._batches if name in ("", part)])

    def record(self, rows: Sequence[Row], tokens: Sequence[str], refused: Mapping[Any, str], *, part: str) -> None:
        """Record a batch, with the reason for each refused item; raise as ``WriteLedger.add``."""
        with self._lock:
            self._save_checkpoint()
            try:
                self._ledger.add(tokens)
            except BaseException:
                # The next run repeats the lost batches. An attribute's last value counts, so these must follow them.
                rows = [row for row in rows if Attribute not in map(type, row.items)]
                raise
            finally:
                if not isinstance(rows, PlainRows) and RowPart in map(type, rows):
                    self._append({"part": part, "of_rows": _batch_of(rows, tokens, refused)})
                elif rows:
                    self._append({"batch": _batch_of(rows, tokens, refused)})
            self._save_checkpoint()

    def mark_complete(self, position: int) -> None:
        """Record that the file has all batches up to a position, which the import's log is about to save."""
        with self._lock:
            self._append({"position": position})

    def record_loss(self, receipts: Iterable[WriteReceipt]) -> None:
        """Have ``resume`` leave out the batches with these writes."""
        self._append({"lost": [each.token for each in receipts]})

    def delete(self) -> None:
        """Delete the file."""
        with suppress(OSError):
            self._file.unlink()

    def _load(self, entries: Sequence[Mapping[str, Any]]) -> None:
        lost = {token for entry in entries for token in entry.get("lost", ())}
        batches = []
        receipts = []
        for entry in entries:
            if "checkpoint" in entry:
                receipts.append(WriteReceipt(entry["checkpoint"], is_checkpoint=True))
            elif "batch" in entry or "part" in entry:
                batch = _WrittenBatch(*entry["of_rows" if "part" in entry else "batch"])
                if lost.isdisjoint(batch.tokens):
                    batches.append((entry.get("part", ""), batch))
                    receipts += map(WriteReceipt, filter(epoch_of, batch.tokens))
        self.start = entries[0]["position"]
        self.written = sum(batch.written for _, batch in batches)
        self._batches = batches
        self._ledger.receipts = receipts

    def _save_checkpoint(self) -> None:
        if self._ledger.checkpoint != self._checkpoint:
            self._checkpoint = self._ledger.checkpoint
            self._append({"checkpoint": self._checkpoint})

    def _entries(self) -> Iterator[Any]:
        with self._file.open(encoding="utf-8", errors="replace") as lines:
            for line in lines:
                with suppress(ValueError):  # a run was killed while it wrote this line
                    yield parse_json(line)

    def _append(self, entry: Mapping[str, object]) -> None:
        if not self._is_writable:
            return
        try:
            with self._file.open("a", encoding="utf-8") as out:
                out.write(f"\n{json.dumps(entry)}")  # the line break comes first, to end a line that was cut off
        except OSError:
            # Leave no gap. The next run then misses its position here, and says that it cannot verify.
            self._is_writable = False


def _batch_of(rows: Sequence[Row], tokens: Sequence[str], refused: Mapping[Any, str]) -> _WrittenBatch:
    if isinstance(rows, PlainRows):
        positions = rows.positions
        size = len(rows)
    else:
        positions = [row.position for row in rows]
        size = sum(len(row.items) for row in rows)
    steps = json.dumps([*map(sub, positions, [0, *positions], strict=False)])
    refusals = []
    if refused:
        refusals = [(row.position, refused[item]) for row in rows for item in row.items if item in refused]
    return _WrittenBatch(
        tokens=tokens,
        first=positions[0],
        last=positions[-1],
        steps=b64encode(zlib.compress(steps.encode(), 1)).decode(),
        refusals=refusals,
        written=size - len(refusals),
    )


def _unpacked(steps: str) -> Iterator[int]:
    return accumulate(parse_json(zlib.decompress(b64decode(steps)).decode()))
