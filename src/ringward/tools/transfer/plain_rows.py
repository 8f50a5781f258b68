"""Holds the ordinary rows of a file in blocks, so that an import needs no Python objects or calls for each of them.

A row is *plain* if it is one line with one permanent relationship, whose ids are valid and in ASCII. Plain rows that
differ only in their ids have the same *shape*. So a step of the import examines one sample of each shape, with the same
code that it has for any row.

A block is only a shortcut, and never has a rejection or a warning. It is a sequence of ``Row``, which it reads in the
general way on demand. A step that cannot pass a whole block unchanged goes through these rows instead.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import compress
from typing import Protocol, cast, overload, runtime_checkable

from ringward.model.identifiers import ASCII_ID, NAME
from ringward.model.periods import Relationship
from ringward.tools.transfer.source import ALREADY_WRITTEN, ImportSource, Row, RowRules, plain_relationship

Shape = tuple[str, ...]
"""The names of a relationship, and whether its subject is ``*``."""

_shapes_in = re.compile(rf"\n({NAME}):{ASCII_ID}(#{NAME}@{NAME}):(?:{ASCII_ID}|(\*))(#{NAME})?(?=\n)").findall


@dataclass(frozen=True, slots=True)
class PlainRows(Sequence[Row]):
    """Plain rows of one source, in its order.

    Attributes:
        lines: The line of each row, as ``read_row`` takes it.
        texts: The text form of each row's relationship.
        samples: The first relationship of each shape. A slice keeps those of the whole.
        read_row: Reads the row at a position from its line, in the general way.
    """

    positions: Sequence[int]
    lines: Sequence[str]
    texts: Sequence[str]
    shapes: Sequence[Shape]
    samples: Mapping[Shape, Relationship]
    read_row: Callable[[int, str], Row]

    def __len__(self) -> int:
        """Return the number of rows."""
        return len(self.texts)

    def __iter__(self) -> Iterator[Row]:
        """Read the rows in the general way."""
        return map(self.read_row, self.positions, self.lines, strict=True)

    @overload
    def __getitem__(self, index: int) -> Row: ...
    @overload
    def __getitem__(self, index: slice) -> PlainRows: ...
    def __getitem__(self, index: int | slice) -> Row | PlainRows:
        """Read one row in the general way, or return a slice."""
        if isinstance(index, int):
            return self.read_row(self.positions[index], self.lines[index])
        return PlainRows(
            self.positions[index], self.lines[index], self.texts[index], self.shapes[index], self.samples, self.read_row
        )

    def followed_by(self, later: PlainRows) -> PlainRows:
        """Return these rows and later ones of the same source."""
        return PlainRows(
            [*self.positions, *later.positions],
            [*self.lines, *later.lines],
            [*self.texts, *later.texts],
            [*self.shapes, *later.shapes],
            {**later.samples, **self.samples},
            self.read_row,
        )

    def where(self, is_wanted: Callable[[Relationship], bool]) -> PlainRows:
        """Return the rows of the shapes whose samples pass a test."""
        samples = {shape: sample for shape, sample in self.samples.items() if is_wanted(sample)}
        if len(samples) == len(self.samples):
            return self
        kept = [*map(samples.__contains__, self.shapes)] if samples else []
        return PlainRows(
            [*compress(self.positions, kept)],
            [*compress(self.lines, kept)],
            [*compress(self.texts, kept)],
            [*compress(self.shapes, kept)],
            samples,
            self.read_row,
        )

    def follow(self, rules: RowRules) -> bool:
        """Return whether no row has a fault."""
        if any(map(rules.fault_of, self.samples.values())):
            return False
        # Valid ids matter only where the subject may be the entity's own relation.
        return not any(map(rules.fault_of, map(_relationship, self.where(_may_be_own_subject).texts)))


@dataclass(frozen=True, slots=True)
class PlainBlock:
    """Consecutive rows of a source that are all plain.

    Attributes:
        positions: Those of all its rows.
        rows: The rows to write; a stage of an import leaves out those of the other stages.
    """

    positions: Sequence[int]
    rows: PlainRows

    def __iter__(self) -> Iterator[Row]:
        """Read the rows in the general way; those that were left out are ``ALREADY_WRITTEN``."""
        kept = dict(zip(self.rows.positions, self.rows, strict=True))
        return (kept.get(position) or Row(position, ALREADY_WRITTEN, ()) for position in self.positions)

    def where(self, is_wanted: Callable[[Relationship], bool]) -> PlainBlock:
        """Return the block with only the rows to write whose samples pass a test."""
        return replace(self, rows=self.rows.where(is_wanted))


@runtime_checkable
class BlockSource(Protocol):
    """A source of an import that can find its plain rows."""

    columns: Sequence[str]

    def blocks(self, after: int, size: int) -> Iterator[Row | PlainBlock]:
        """Yield what ``ImportSource.rows`` does, with blocks of up to ``size`` in place of plain rows."""
        ...


def blocks_of(source: ImportSource | BlockSource, after: int, size: int) -> Generator[Row | PlainBlock]:
    """Yield the rows of any source after a position, in blocks if it can."""
    yield from source.blocks(after, size) if isinstance(source, BlockSource) else source.rows(after)


def keep_blocks(parts: Iterable[Row | PlainBlock], is_kept: Callable[[PlainRows], bool]) -> Iterator[Row | PlainBlock]:
    """Yield rows and blocks, but in place of a block that fails a test its rows."""
    for part in parts:
        if isinstance(part, PlainBlock) and not is_kept(part.rows):
            yield from part
        else:
            yield part


def plain_block(
    positions: Sequence[int], lines: Sequence[str], texts: Sequence[str], read_row: Callable[[int, str], Row]
) -> PlainBlock | None:
    """Return the block of some rows, or None unless there is a text for each, and all are plain.

    Args:
        texts: What would be the text form of each row's relationship if the row is plain, without line feeds.
    """
    shapes = _shapes_in("\n".join(["", *texts, ""]))
    if not len(shapes) == len(texts) == len(lines):
        return None
    samples = {shape: _relationship(texts[shapes.index(shape)]) for shape in dict.fromkeys(shapes)}
    return PlainBlock(positions, PlainRows(positions, lines, texts, shapes, samples, read_row))


def _relationship(text: str) -> Relationship:
    return cast("Relationship", plain_relationship(text))


def _may_be_own_subject(item: Relationship) -> bool:
    key = item.key
    return key.entity_type == key.subject_type and key.relation == key.subject_relation
