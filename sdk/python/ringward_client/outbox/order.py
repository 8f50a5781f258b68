"""Orders the changes of different entities, so that a mix of old and new rows allows only what the tables did.

A check reads its own entity and the *linked* ones: those that are subjects, such as a folder or a group. One request
changes any entities at once, but a backlog needs many. Changes are then written in stages, and a stage waits until each
change that is no later has passed the stages before it. Entities that are not linked never wait for each other, since
no check reads two of them. An entity that must wait keeps its marks, with the stage in ``due_at``.

Mixed rows have no safe order among themselves, so they also wait for each other, and are then written in the groups of
mixed_changes.py. An *urgent* one only takes access away (groups.py), and so overtakes earlier transactions.
docs/adr/0022 has the limits of both.
"""
# ruff: noqa: S608 - constants

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from enum import IntEnum
from math import inf
from typing import NamedTuple

from .change_times import ChangeSpan, ChangeTimes
from .denials import Denials
from .tables import (
    BATCH_SIZE,
    IS_OF_ENTITY,
    OLDEST_OF_STAGE,
    Database,
    Mark,
    Transaction,
    batches,
    places,
    qualified,
    unqualified,
)

_PAUSES_S = (0, 0.002, 0.005, 0.01, 0.015, 0.02)
_HAS_START = "entity LIKE ? ESCAPE '!'"
_FEW = BATCH_SIZE // 10


class DeliveryStage(IntEnum):
    """When a change is written. A *mixed* row can both deny and allow access, like the link to a folder with bans."""

    RESTRICT = 0  # bans and revocations, which never wait
    ADD_MIXED = 1
    REMOVE_MIXED = 2
    ALLOW = 3  # new grants, and lifted bans

    @property
    def is_mixed(self) -> bool:
        """Whether it is a stage of mixed rows."""
        return self.RESTRICT < self < self.ALLOW


class TurnClaim(NamedTuple):
    """The place of a change in the order.

    Attributes:
        owner: The entity on whose behalf it is delivered.
        is_urgent: Whether it waits only for the rest of its newest transaction.
    """

    owner: str
    span: ChangeSpan
    is_urgent: bool


class Turns:
    """Tells which changes a delivery may write.

    Args:
        horizons: For the entities that are not linked, and for those that are: the time of the oldest change that
            keeps them from each stage.
    """

    def __init__(self, horizons: Mapping[bool, list[float]], denials: Denials) -> None:
        self._horizons = {is_linked: [*times] for is_linked, times in horizons.items()}
        self._denials = denials
        self._is_together = False
        self._deferred = set[TurnClaim]()
        self.waiting: dict[str, DeliveryStage] = {}

    def keep_together(self, mixed: Collection[TurnClaim]) -> None:
        """Make changes of mixed rows wait for all such changes that are no later. Call it before ``admits``."""
        self._is_together = True
        # Newest first, since a change that waits holds back those that are no earlier.
        left = sorted(mixed, key=lambda each: -each.span.follows)
        while True:
            admitted = []
            for claim in left:
                if self.is_turn_of(claim, DeliveryStage.ADD_MIXED):
                    admitted.append(claim)
                else:
                    self._hold_back(claim, DeliveryStage.ALLOW)
            if admitted == left:
                return
            left = admitted

    def defer(self, mixed: Iterable[TurnClaim]) -> None:
        """Make some changes of mixed rows wait for a later delivery. Call it in place of ``keep_together``."""
        self._deferred.update(mixed)

    def admits(self, claim: TurnClaim, stage: DeliveryStage) -> bool:
        """Return whether a change may be written, and otherwise make its owner wait. Ask in the order of the stages."""
        if self.is_turn_of(claim, stage):
            return True
        self.waiting.setdefault(claim.owner, stage)
        self._hold_back(claim, stage + 1)
        return False

    def is_turn_of(self, claim: TurnClaim, stage: DeliveryStage) -> bool:
        """Return whether a change may be written, as far as is known now."""
        if stage.is_mixed and claim in self._deferred:
            return False
        times = self._horizons[self._denials.is_linked(claim.owner)]
        # The horizon of the last stage is the oldest change that may still have a mixed row.
        horizons = (times[stage], times[DeliveryStage.ALLOW] if stage.is_mixed and self._is_together else inf)
        return all(each > claim.span.follows or (claim.is_urgent and each < claim.span.newest) for each in horizons)

    def _hold_back(self, claim: TurnClaim, first: int) -> None:
        """Keep what must follow a change from a stage, and from the later ones."""
        for times in self._horizons.values() if self._denials.is_linked(claim.owner) else [self._horizons[True]]:
            times[first:] = [min(each, claim.span.oldest) for each in times[first:]]


class Order:
    """The place of one delivery among the other changes in the outbox.

    Args:
        transaction: The snapshot in which the delivery reads the application's rows.
        marks: Those of the leased entities, by id.
        later: Further marks of those entities, which the delivery leaves to a later one.
        is_loaded: Whether Ringward has the rows that are older than the outbox. Until then, it may lack any ban.

    Attributes:
        is_alone: Whether the outbox has neither an earlier change of another entity nor any refusal.
    """

    def __init__(
        self,
        database: Database,
        transaction: Transaction,
        denials: Denials,
        marks: Mapping[int, Mark],
        *,
        later: Collection[Mark],
        is_loaded: bool,
    ) -> None:
        self._database = database
        self._denials = denials
        self._is_loaded = is_loaded
        self._marks = marks
        self._later_at = min((each.changed_at or inf for each in later), default=inf)
        follows_all = _follows_all(transaction, marks)
        self.times = ChangeTimes(marks.values(), database.watches, denials.is_linked, follows_all=follows_all)
        self._spans = self.times.by_entity
        self._names = sorted({qualified(each.entity, transaction.tenant) for each in marks.values()})
        self.is_alone = is_loaded and not later and not self._has_others(transaction)
        self._horizons = {each: [inf] * len(DeliveryStage) for each in (False, True)}

    def look_ahead(self, entities: Collection[str]) -> None:
        """Find the changes that some entities must follow."""
        if entities and not self.is_alone and (self._spans or not self._is_loaded):
            self._horizons = self._read_horizons({*map(self._denials.is_linked, entities)})

    def wait_briefly(self, entities: Collection[str], *, allowing: Collection[str]) -> None:
        """Give other deliveries the time to write those changes, unless there is a backlog.

        Args:
            allowing: The entities that have only the last stage to write, so that later changes need not wait for them.
        """
        if len(entities) >= _FEW or not self._is_loaded:
            return
        for ids in batches(key for key, each in self._marks.items() if each.entity in allowing and not each.due_at):
            with self._database.transaction() as transaction:
                transaction.execute(
                    f"UPDATE ringward_outbox SET due_at = {-DeliveryStage.ALLOW} WHERE id IN ({places(ids)})", ids
                )
        for pause_s in _PAUSES_S:
            self._database.sleep(pause_s)
            self.look_ahead(entities)
            if not self.is_behind(entities):
                return

    def is_behind(self, entities: Iterable[str]) -> bool:
        """Return whether a change of one of the entities could have to wait for another delivery."""
        return not self.is_alone and any(
            self._horizons[self._denials.is_linked(each)][DeliveryStage.ALLOW]
            <= self._spans.get(each, ChangeSpan()).follows
            for each in entities
        )

    def turns(self, mixed: Collection[TurnClaim], split_until: Callable[[], float | None]) -> Turns:
        """Begin to decide what is written.

        Args:
            mixed: The changes of mixed rows.
            split_until: Returns what the function of that name in mixed_changes.py does.
        """
        turns = Turns(self._horizons, self._denials)
        may_write = not self.is_alone and any(turns.is_turn_of(each, DeliveryStage.ADD_MIXED) for each in mixed)
        if may_write and (until := split_until()) is not None:
            later = (each for each in mixed if self._spans.get(each.owner, ChangeSpan()).oldest > until)
            turns.defer(each for each in later if not each.is_urgent)
        else:
            turns.keep_together(mixed)
        return turns

    def _has_others(self, transaction: Transaction) -> bool:
        start = f"SELECT 1 FROM ringward_outbox WHERE {IS_OF_ENTITY} AND"
        statement = f"{start} due_at > 0 AND error <> ''"
        values: list[object] = []
        if self._spans:
            # ``+ 0`` keeps PostgreSQL from looking for the stages in an index of times.
            is_earlier = f"due_at BETWEEN {1 - DeliveryStage.ALLOW} AND 0 AND changed_at + 0 <= ?"
            statement = f"{start} {is_earlier} AND entity NOT IN ({places(self._names)}) UNION ALL {statement}"
            values = [max(each.follows for each in self._spans.values()), *self._names]
        return bool(transaction.execute(f"{statement} LIMIT 1", values))

    def _read_horizons(self, needed: Collection[bool]) -> dict[bool, list[float]]:
        horizons = {each: [inf, *[inf if self._is_loaded else -inf] * DeliveryStage.ALLOW] for each in (False, True)}
        declared = self._database.declarations.keys()
        kinds = {True: declared, False: declared & self._denials.linked}
        if asked := [each for each in needed if kinds[each] and self._is_loaded]:
            with self._database.transaction(is_snapshot=True) as transaction:
                for each in asked:
                    if each or _has_marks_of(transaction, kinds[each]):
                        oldest = self._oldest_by_stage(transaction, kinds[each])
                        horizons[each] = [min(oldest[:stage], default=inf) for stage in DeliveryStage]
        for times in horizons.values():
            times[DeliveryStage.REMOVE_MIXED :] = [
                min(each, self._later_at) for each in times[DeliveryStage.REMOVE_MIXED :]
            ]
        return horizons

    def _oldest_by_stage(self, transaction: Transaction, kinds: Collection[str]) -> list[float]:
        """Return the time of the oldest other mark of some types, for each stage but the last."""
        of_kinds, patterns = of_types(transaction, kinds)
        oldest = (OLDEST_OF_STAGE.format(source="others", stage=each) for each in range(DeliveryStage.ALLOW))
        ((*times,),) = transaction.execute(
            "WITH others AS NOT MATERIALIZED (SELECT * FROM ringward_outbox"
            f" WHERE {of_kinds} AND entity NOT IN ({places(self._names)})) SELECT {', '.join(oldest)}",
            [*patterns, *self._names],
        )
        return [inf if each is None else each for each in times]


def marked_entities(database: Database, *, until: float = inf) -> dict[str, float]:
    """Return the entities whose changes up to a time are neither delivered nor refused, each with its newest's time."""
    with database.transaction(is_snapshot=True) as transaction:
        of_kinds, patterns = of_types(transaction, database.declarations)
        rows = transaction.execute(
            f"SELECT entity, max(changed_at) FROM ringward_outbox WHERE due_at <= 0 AND changed_at <= ? AND {of_kinds}"
            " GROUP BY entity ORDER BY min(id)",
            [until, *patterns],
        )
    return {unqualified(name, transaction.tenant): newest for name, newest in rows}


def _has_marks_of(transaction: Transaction, kinds: Collection[str]) -> bool:
    """Return whether some types have a mark that others may wait for. It looks by name, past a backlog of others."""
    _, patterns = of_types(transaction, kinds)
    is_blocking = f"due_at + 0 BETWEEN {1 - DeliveryStage.ALLOW} AND 0 AND {IS_OF_ENTITY}"
    one = f"SELECT 1 FROM ringward_outbox WHERE {_HAS_START} AND {is_blocking}"
    return bool(transaction.execute(f"{' UNION ALL '.join([one] * len(patterns))} LIMIT 1", patterns))


def of_types(transaction: Transaction, kinds: Collection[str]) -> tuple[str, list[str]]:
    """Return a condition for the marks of some types that may be of the transaction's tenant, and its values."""
    starts = [each for kind in sorted(kinds) for each in (qualified(f"{kind}:", transaction.tenant), f"{kind}/")]
    condition = " OR ".join([_HAS_START] * len(starts))
    return f"({condition}) AND {IS_OF_ENTITY}", [re.sub("[!%_]", r"!\g<0>", each) + "%" for each in starts]


def _follows_all(transaction: Transaction, marks: Mapping[int, Mark]) -> bool:
    """Return whether new marks follow all others, and not only those that are no later.

    A transaction that began later may have committed earlier. So in a backlog they do, and the marks that replace them
    are queued behind the others. Without a backlog, that would only delay them for the next arrivals.
    But SQLite always needs it, since its marks have the time of their statement, and not of their transaction.
    """
    backlog = f"SELECT 1 FROM ringward_outbox WHERE due_at = 0 LIMIT 1 OFFSET {_FEW}"
    has_new = any(not each.due_at for each in marks.values())
    return has_new and (transaction.is_sqlite or bool(transaction.execute(backlog)))
