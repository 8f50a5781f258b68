"""Writes the differences of a delivery, and withholds the new grants of an entity that may lack a ban.

An entity may lack a ban if Ringward refuses a row that can deny access, or if the meaning of a row is unknown. Its
revocations and its other bans are still written.

The changes of an entity normally share one transaction, so that none is applied if one is refused. Only then does
the schema matter, and the changes are made in steps: those that restrict, those that may be bans, and the rest.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import NamedTuple

from ..periods import RowPeriod
from ..rows import Difference, Row, StoredRows

Repair = Callable[..., Iterable[tuple[Difference, str]]]
"""``StoredRows.repair``, with its required keywords given."""


class Unwritten(NamedTuple):
    """The changes that a delivery has not made.

    Attributes:
        refused: Those that Ringward refused, each with the reason.
    """

    refused: dict[Difference, str]
    withheld: Sequence[Difference] = ()


def write_or_withhold(
    found: Sequence[Difference], faults: Collection[Row], *, stored: StoredRows, repair: Repair
) -> Unwritten:
    """Write the differences, which must be in order of entity, except for those that are withheld."""
    faulty = {row[:2] for row in faults}
    failed = dict(repair([each for each in found if each[:2] not in faulty], splits_entities=False))
    rest = [each for each in found if each in failed or each[:2] in faulty]
    if not rest:
        return Unwritten({})
    bans, mixed = stored.bans()
    granting = _members_of(stored) - {*bans, *mixed}
    # An unknown value is harmless if its attribute can deny nothing.
    held = {row[:2] for row in faults if row[3] or f"{row[0]}.{row[2]}" not in granting}
    doubted = {(*row[:2], *row[3:5]) for row in faults}
    refused: dict[Difference, str] = {}

    def write(changes: Sequence[Difference]) -> None:
        refused.update(repair(changes))
        held.update(each[:2] for each in refused if not (each.is_removal or each.is_of(granting)))

    parts = {each: _restricting_part(each, bans=bans, mixed=mixed) for each in rest}
    # The row whose meaning is unknown may be the very ban that seems to be gone.
    parts |= {each: None for each in rest if each.is_of(mixed) and (*each[:2], *each[3:5]) in doubted}
    write([*filter(None, parts.values())])
    allowing = [each for each, part in parts.items() if part != each]
    # A relation that the schema lacks may have been meant as a ban too.
    may_ban = [each for each in allowing if not (each.is_removal or each.is_of(granting) or each.is_of(bans))]
    done = set[Difference]()
    for changes in (may_ban, allowing):
        step = [each for each in changes if each[:2] not in held and each not in done]
        write(step)
        done.update(step)
    return Unwritten(refused, [each for each in allowing if each not in done])


def _restricting_part(change: Difference, *, bans: Collection[str], mixed: Collection[str]) -> Difference | None:
    """Return as much of a change as may take access away; None if it only allows more.

    The removal of a row that can both deny and allow counts as a revocation, and so does any value that a rule reads.
    """
    is_ban = change.is_of(bans)
    if not change.subject_type:
        return change if change.is_of(mixed) or change.is_removal != is_ban else None
    if change.wanted is None or change.stored is None:
        return change if change.is_removal != is_ban else None
    old = RowPeriod.parse(change.stored)
    new = RowPeriod.parse(change.wanted)
    if is_ban:
        period = RowPeriod(min(old.start, new.start), max(old.end, new.end))
    else:
        period = RowPeriod(max(old.start, new.start), min(old.end, new.end))
    if period == old:
        return None
    return change._replace(wanted=period.text if period.start < period.end else None)


def _members_of(stored: StoredRows) -> set[str]:
    """Return the relations and attributes of the newest schema, as ``type.name``."""
    definitions = stored.schema().entity_definitions.values()
    return {f"{each.name}.{name}" for each in definitions for name in (*each.relations, *each.attributes)}
