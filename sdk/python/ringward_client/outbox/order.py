"""Tells whether a delivery may give access, so that Ringward allows only what some commit of the application allowed.

Ringward's rows are always those of one snapshot of the tables, less some access. A ban or a revocation keeps it so, and
never waits. Any other change moves Ringward to the delivery's own snapshot. That needs every change in the snapshot
that a check could read along with it, unless that change is a mere grant. The mark of such a change is *blocking*.

A check reads its own entity and the *linked* ones: those that are subjects, such as a folder or a group. So entities
that are not linked never block each other. A blocked change *waits*: its mark stays, with its stage in ``due_at``, and
catch_up.py delivers it.
"""
# ruff: noqa: S608 - constants

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Sequence
from enum import IntEnum
from typing import NamedTuple

from ..rows import CHANGES_PER_CALL, Difference
from .denials import Denials
from .leases import GATE
from .tables import (
    HAS_START,
    IS_OF_ENTITY,
    Database,
    Mark,
    Transaction,
    marks_where,
    of_types,
    qualified,
    unqualified,
)
from .watches import parts_of

OF_WHOLE_TENANT = "; this concerns the whole tenant"
"""Ends the reason of a refusal that says nothing about the entity's rows. Its mark is still blocking."""

_FEW = 200  # blocking marks
_LATE_S = 1.0


class DeliveryStage(IntEnum):
    """When a change is written. A *mixed* row can both deny and allow access, like the link to a folder with bans."""

    RESTRICT = 0  # bans and revocations
    MIXED = 1
    ALLOW = 2  # new grants, and lifted bans


type Admits = Callable[[Difference, DeliveryStage], bool]
"""Returns whether a change may be written now."""

_IS_BLOCKING = f"due_at BETWEEN -{DeliveryStage.MIXED} AND 0 AND changed_at IS NOT NULL"
_IS_REFUSED = "due_at > 0 AND error <> ''"


class Order(NamedTuple):
    """What a delivery's snapshot has besides the changes that it delivers. The default blocks nothing.

    Attributes:
        blocking: The types that have blocking marks.
        behind: Those of the delivery's own entities that have a mark which waits.
        is_gated: Whether a catch-up is under way, which may have an older snapshot.
        is_loaded: Whether Ringward has the rows that are older than the outbox. Until then, it may lack any ban.
        is_late: Whether the blocking marks are many or old, so that a catch-up may not come soon.
        has_refusals: Whether the outbox may have a refused mark.
    """

    blocking: Collection[str] = ()
    behind: Collection[str] = ()
    is_gated: bool = False
    is_loaded: bool = True
    is_late: bool = False
    has_refusals: bool = True

    def admits(
        self, changes: Sequence[tuple[str, Difference]], denials: Denials, *, emptied: Collection[str]
    ) -> Admits | None:
        """Return which of some changes may be written; None if all may.

        Args:
            changes: Each with the entity on whose behalf it is delivered.
            emptied: The deleted entities for which the tables produce no row.
        """
        is_stopped = self.is_gated or not self.is_loaded
        if not changes or not (is_stopped or self.blocking or self.behind or len(changes) > CHANGES_PER_CALL):
            return None
        of_linked = [each for owner, each in changes if denials.is_linked(owner)]
        has_mixed = any(each.is_of(denials.mixed) for each in of_linked)
        # A large transaction is left to a catch-up, which keeps no revocation from being delivered meanwhile.
        is_large = has_mixed and sum(each.is_of(denials.mixed) for _, each in changes) > CHANGES_PER_CALL
        blocks_linked = bool(self.blocking) or is_large
        blocks_all = is_stopped or not denials.linked.isdisjoint(self.blocking) or (blocks_linked and has_mixed)
        blocked = {
            each[:6]
            for owner, each in changes
            if (blocks_all or (blocks_linked if denials.is_linked(owner) else owner in self.behind))
            # No check reads another entity along with one that has no rows left.
            and (owner not in emptied or self.is_gated or denials.is_linked(owner))
        }
        return (lambda change, stage: stage is DeliveryStage.RESTRICT or change[:6] not in blocked) if blocked else None


def read_order(
    database: Database, transaction: Transaction, entities: Collection[str], left: Collection[Mark], *, is_loaded: bool
) -> Order:
    """Return the order for a delivery of some entities.

    Args:
        left: The marks of those entities that it does not deliver.
    """
    names = [GATE, *(qualified(each, transaction.tenant) for each in entities)]
    rows = transaction.execute(
        f"SELECT * FROM (SELECT entity, changed_at FROM ringward_outbox WHERE {_IS_BLOCKING} AND {IS_OF_ENTITY}"
        f" AND {_is_none_of(names)} ORDER BY due_at, changed_at LIMIT {_FEW}) AS blocking"
        f" UNION ALL SELECT * FROM (SELECT '', due_at FROM ringward_outbox WHERE {_IS_REFUSED} LIMIT 1) AS refused"
        # Also one that has expired, since its holder may still renew it.
        f" UNION ALL SELECT '{GATE}', ends_at FROM ringward_leases WHERE entity = ?",
        [*names, qualified(GATE, transaction.tenant)],
    )
    found = {name for name, _ in rows}
    others = [(name, at) for name, at in rows if name not in ("", GATE)]
    mixed = [each for each in left if each.due_at == -DeliveryStage.MIXED]
    blocking = {parts_of(each.entity)[0] for each in mixed}
    for kind in database.declarations.keys() - blocking:
        starts = qualified(f"{kind}:", transaction.tenant), f"{kind}/"
        if any(name.startswith(starts) for name, _ in others) or (
            len(others) == _FEW and _has_blocking_marks(transaction, kind, without=names)
        ):
            blocking.add(kind)
    if "" in found:
        refused = _refused_with_tenant(transaction, database.declarations)
        blocking.update(parts_of(each.entity)[0] for each in refused if each.entity not in entities)
    oldest = min([time.time(), *(at for _, at in others), *(each.changed_at or 0.0 for each in mixed)])
    is_late = len(others) == _FEW or oldest < time.time() - _LATE_S
    return Order(blocking, {each.entity for each in left}, GATE in found, is_loaded, is_late, "" in found)


def blocking_marks(transaction: Transaction, kinds: Collection[str]) -> list[Mark]:
    """Return all blocking marks of some types, the new ones first."""
    if not kinds:
        return []
    of_kinds, patterns = of_types(transaction, kinds)
    marks = marks_where(transaction, f"{_IS_BLOCKING} AND {of_kinds} ORDER BY due_at DESC, changed_at DESC", patterns)
    return [*marks.values(), *_refused_with_tenant(transaction, kinds)]


def marked_entities(database: Database, *, until: float) -> dict[str, float]:
    """Return the entities whose changes up to a time are neither delivered nor refused, each with its newest's time."""
    with database.transaction(is_snapshot=True) as transaction:
        of_kinds, patterns = of_types(transaction, database.declarations)
        rows = transaction.execute(
            f"SELECT entity, max(changed_at) FROM ringward_outbox WHERE due_at <= 0 AND changed_at <= ? AND {of_kinds}"
            " GROUP BY entity ORDER BY min(id)",
            [until, *patterns],
        )
    return {unqualified(name, transaction.tenant): newest for name, newest in rows}


def _is_none_of(entities: Collection[str]) -> str:
    # PostgreSQL hashes such rows. With a plain list of parameters, it may compare each mark with each entity.
    return f"entity NOT IN (VALUES {', '.join(['(?)'] * len(entities))})"


def _refused_with_tenant(transaction: Transaction, kinds: Collection[str]) -> Collection[Mark]:
    of_kinds, patterns = of_types(transaction, kinds)
    condition = f"{_IS_REFUSED} AND error LIKE ? AND {of_kinds}"
    return marks_where(transaction, condition, [f"%{OF_WHOLE_TENANT}", *patterns]).values()


def _has_blocking_marks(transaction: Transaction, kind: str, *, without: Sequence[str]) -> bool:
    """Return whether a type has a blocking mark that is not refused. It looks by name, past a backlog of others."""
    _, patterns = of_types(transaction, [kind])
    # ``+ 0`` keeps PostgreSQL from choosing the index of the stages.
    is_blocking = f"{_IS_BLOCKING.replace('due_at', 'due_at + 0')} AND {IS_OF_ENTITY}"
    one = f"SELECT 1 FROM ringward_outbox WHERE {HAS_START} AND {is_blocking} AND {_is_none_of(without)}"
    values = [value for each in patterns for value in (each, *without)]
    return bool(transaction.execute(f"{one} UNION ALL {one} LIMIT 1", values))
