from __future__ import annotations

import csv
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from ringward.model.attributes import Attribute
from ringward.model.tuples import RelationTuple
from ringward.tools.client.data_text import DataItem, parse_item
from ringward.tools.transfer.import_log import ImportLog
from ringward.tools.transfer.importing import import_rows
from ringward.tools.transfer.source import Rejected, Row, RowRules
from ringward.tools.transfer.writing import BatchOutcome


class Rows:
    """A source of so many relationships. ends: raises KeyboardInterrupt behind this position."""

    columns = ("text",)

    def __init__(self, count: int, *, ends: int = 0) -> None:
        self.count = count
        self.ends = ends

    def schemas(self) -> Sequence[str]:
        return ()

    def share_read(self) -> float | None:
        return None

    def rows(self, after: int) -> Iterator[Row]:
        for number in range(after + 1, self.count + 1):
            text = f"document:{number}#owner@user:a"
            yield Row(number, [Rejected("seventh") if number % 7 == 0 else parse_item(text)], ["=" + text])
            if number == self.ends:
                raise KeyboardInterrupt


class Store:
    """Keeps what is written. refused: ids; broken: from which id on it fails."""

    def __init__(self, *, refused: Sequence[int] = (), broken: int | None = None) -> None:
        self.items: dict[object, DataItem] = {}
        self.refused = refused
        self.broken = broken

    def write(self, items: Sequence[DataItem]) -> BatchOutcome:
        if self.broken is not None and any(int(item.key.entity_id) >= self.broken for item in items):
            raise ConnectionError
        self.items |= {item.key: item for item in items}
        return BatchOutcome({item: "no" for item in items if int(item.key.entity_id) in self.refused})

    def stop(self) -> None:
        pass

    def ids(self) -> set[int]:
        return {int(key.entity_id) for key in self.items if isinstance(key, RelationTuple)}


@pytest.fixture(autouse=True)
def _state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))


def run(source: Rows, store: Store, tmp_path: Path) -> ImportLog:
    log = ImportLog(["a"], 1, tmp_path / "rejected.csv")
    log.resume()
    import_rows(source, RowRules(None), store, log, calls=3, on_progress=lambda: None)
    log.finish()
    return log


def rejected_lines(tmp_path: Path) -> list[int]:
    with (tmp_path / "rejected.csv").open(newline="") as file:
        return [int(row["line"]) for row in csv.DictReader(file)]


def wanted(count: int) -> set[int]:
    return {number for number in range(1, count + 1) if number % 7}


@pytest.mark.parametrize("ends", [1, 999, 5_000, 12_345])
def test_an_interrupted_import_resumes(tmp_path: Path, ends: int) -> None:
    store = Store()
    with pytest.raises(KeyboardInterrupt):
        run(Rows(20_000, ends=ends), store, tmp_path)
    log = run(Rows(20_000), store, tmp_path)
    assert store.ids() == wanted(20_000)
    assert log.progress.written == len(store.items)
    assert rejected_lines(tmp_path) == list(range(7, 20_001, 7))


def test_progress_does_not_advance_past_a_failure(tmp_path: Path) -> None:
    store = Store(broken=4_321)
    with pytest.raises(ConnectionError):
        run(Rows(20_000), store, tmp_path)
    store.broken = None
    run(Rows(20_000), store, tmp_path)
    assert store.ids() == wanted(20_000)
    assert rejected_lines(tmp_path) == list(range(7, 20_001, 7))


def test_rejected_rows_are_listed_in_order_and_escaped_for_spreadsheets(tmp_path: Path) -> None:
    log = run(Rows(30), Store(refused=[3, 29]), tmp_path)
    assert rejected_lines(tmp_path) == [3, 7, 14, 21, 28, 29]
    assert (log.progress.written, log.progress.rejected) == (24, 6)
    assert "3,no,'=document:3#owner@user:a" in (tmp_path / "rejected.csv").read_text()


def test_the_last_value_of_an_attribute_counts(tmp_path: Path) -> None:
    class Values(Rows):
        def rows(self, after: int) -> Iterator[Row]:
            for number in range(after + 1, self.count + 1):
                yield Row(number, [parse_item(f"document:{number % 700}$size|integer:{number}")], [])

    store = Store()
    run(Values(10_000), store, tmp_path)
    sizes = [item.value.value for item in store.items.values() if isinstance(item, Attribute)]
    assert sorted(sizes, key=str) == sorted(range(9_301, 10_001), key=str)
