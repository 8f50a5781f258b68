"""Writes the differences of a delivery, and withholds the new grants of an entity that may lack a ban.

An entity may lack a ban if Ringward refuses a row that can deny access, or if the meaning of a row is unknown. Its
revocations and its other bans are still written. So are its rows that can both deny and allow, such as the link to a
folder that has bans: withholding one of those could lift a ban that is known. But if such a link is itself refused,
the entity keeps its other links. It may have moved, and would otherwise be under the bans of neither folder.

The changes of an entity normally share one transaction, so that none is applied if one is refused. Only then does
the schema matter, and the changes are made in two steps: those that may restrict, and then the rest.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import NamedTuple

from ..periods import RowPeriod
from ..rows import Difference, Row, StoredRows
from .denials import Denials, member_of

LACKS_BAN = "the entity may lack a ban, so its new grants are withheld"
"""Ends the reason of such an entity's refusal."""

Repair = Callable[..., Iterable[tuple[Difference, str]]]
"""``StoredRows.repair``, with its required keywords given."""


class Unwritten(NamedTuple):
    """The changes that a delivery has not made.

    Attributes:
        refused: Those that Ringward refused, each with the reason.
        held: The entities that may lack a ban.
    """

    refused: dict[Difference, str]
    withheld: Sequence[Difference] = ()
    held: Collection[str] = ()


def write_or_withhold(
    found: Sequence[Difference], faults: Collection[Row], *, stored: StoredRows, denials: Denials, repair: Repair
) -> Unwritten:
    """Write the differences, which must be in order of entity, except for those that are withheld."""
    faulty = {row[:2] for row in faults}
    failed = dict(repair([each for each in found if each[:2] not in faulty], splits_entities=False))
    rest = [each for each in found if each in failed or each[:2] in faulty]
    if not (rest or faults):
        return Unwritten({})
    bans = denials.bans
    # A relation that the schema lacks may have been meant as a ban too.
    granting = stored.members() - {*bans, *denials.mixed}
    doubted = {(*row[:2], *row[3:5]) for row in faults}

    def first_step(change: Difference) -> Difference | None:
        if change.is_of(bans) or change.is_of(granting):
            return _restricting_part(change, is_ban=change.is_of(bans))
        # The row whose meaning is unknown may be the very ban that seems to be gone.
        return None if change.subject_type and (*change[:2], *change[3:5]) in doubted else change

    def is_link(row: Row | Difference) -> bool:
        return member_of(row) in denials.mixed and denials.is_link(row)

    unlinking = {each for each in rest if each.wanted is None and is_link(each) and first_step(each)}
    parts = {each: None if each in unlinking else first_step(each) for each in rest}
    refused = dict(repair([*filter(None, parts.values())]))
    # An unknown value is harmless if its attribute can deny nothing.
    held = {row[:2] for row in faults if row[3] or member_of(row) not in granting}
    held |= {each[:2] for each in refused if not (each.is_removal or each.is_of(granting))}
    unlinked = {row[:2] for row in faults if is_link(row)} | {each[:2] for each in refused if is_link(each)}
    is_withheld = {
        each: each[:2] in (unlinked if each in unlinking else held) for each, part in parts.items() if part != each
    }
    refused |= repair([each for each in is_withheld if not is_withheld[each]])
    return Unwritten(refused, [each for each in is_withheld if is_withheld[each]], {":".join(each) for each in held})


def _restricting_part(change: Difference, *, is_ban: bool) -> Difference | None:
    """Return as much of a change of a ban or a grant as takes access away; None if it only allows more."""
    if change.wanted is None or change.stored is None or not change.subject_type:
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
