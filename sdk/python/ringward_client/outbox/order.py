"""Orders the changes of different entities, so that no mix of old and new rows allows what the tables never did.

A check reads its own entity and the *linked* ones: those that are subjects, such as a folder or a group. One request
changes any entities at once, but a backlog needs many. Changes are then written in stages, and a stage waits until each
change that is no later has passed the stages before it. Entities that are not linked never wait for each other, since
no check reads two of them.

An entity that must wait keeps its marks, with the stage in ``due_at``. ``tables.is_next`` tells when they are due.
"""
# ruff: noqa: S608 - constants

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from enum import IntEnum
from math import inf
from typing import NamedTuple

from .denials import Denials
from .tables import (
    BATCH_SIZE,
    IS_OF_ENTITY,
    Database,
    Mark,
    Transaction,
    batches,
    oldest_of_stage,
    places,
    qualified,
)

_PAUSES_S = (0, 0.002, 0.005, 0.01, 0.015, 0.02)
_LAST_TIME = 1e11  # later than any change, but not the horizon of none
_HAS_START = "entity LIKE ? ESCAPE '!'"
_FEW = BATCH_SIZE // 10


class DeliveryStage(IntEnum):
    """When a change is written. A *mixed* row can both deny and allow access, like the link to a folder with bans."""

    RESTRICT = 0  # bans and revocations, which never wait
    ADD_MIXED = 1
    REMOVE_MIXED = 2
    ALLOW = 3  # new grants, and lifted bans


class _ChangeTimes(NamedTuple):
    """The times of an entity's oldest and newest change, and of the newest change that it must follow."""

    oldest: float = -inf
    newest: float = -inf
    follows: float = -inf


class Turns:
    """Tells which stages the entities of a delivery may write.

    Args:
        horizons: For the entities that are not linked, and for those that are: the time of the oldest change that
            keeps them from each stage.
    """

    def __init__(
        self, spans: Mapping[str, _ChangeTimes], horizons: Mapping[bool, list[float]], denials: Denials
    ) -> None:
        self._spans = spans
        self._horizons = {is_linked: [*times] for is_linked, times in horizons.items()}
        self._denials = denials
        self.waiting: dict[str, DeliveryStage] = {}

    def admits(self, entity: str, stage: DeliveryStage, *, is_urgent: bool) -> bool:
        """Return whether an entity may write a change, and otherwise make it wait. Ask in the order of the stages.

        Args:
            is_urgent: Whether the change waits only for the rest of the entity's newest transaction.
        """
        is_linked = self._denials.is_linked(entity)
        span = self._spans.get(entity, _ChangeTimes())
        horizon = self._horizons[is_linked][stage]
        if horizon > span.follows or (is_urgent and horizon < span.newest):
            return True
        self.waiting.setdefault(entity, stage)
        for times in self._horizons.values() if is_linked else [self._horizons[True]]:
            times[stage + 1 :] = [min(each, span.oldest) for each in times[stage + 1 :]]
        return False


class Order:
    """The place of one delivery among the other changes in the outbox.

    Args:
        transaction: The snapshot in which the delivery reads the application's rows.
        marks: Those of the leased entities, by id.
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
        is_loaded: bool,
    ) -> None:
        self._database = database
        self._denials = denials
        self._is_loaded = is_loaded
        self._marks = marks
        self._spans = _spans_of(transaction, marks.values())
        self._names = sorted({qualified(each.entity, transaction.tenant) for each in marks.values()})
        self.is_alone = is_loaded and not self._has_others(transaction)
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
            <= self._spans.get(each, _ChangeTimes()).follows
            for each in entities
        )

    def turns(self) -> Turns:
        """Begin to decide what is written."""
        return Turns(self._spans, self._horizons, self._denials)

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
        return horizons

    def _oldest_by_stage(self, transaction: Transaction, kinds: Collection[str]) -> list[float]:
        """Return the time of the oldest other mark of some types, for each stage but the last."""
        of_kinds, patterns = of_types(transaction, kinds)
        oldest = (oldest_of_stage(each, "others") for each in range(DeliveryStage.ALLOW))
        ((*times,),) = transaction.execute(
            "WITH others AS NOT MATERIALIZED (SELECT * FROM ringward_outbox"
            f" WHERE {of_kinds} AND entity NOT IN ({places(self._names)})) SELECT {', '.join(oldest)}",
            [*patterns, *self._names],
        )
        return [inf if each is None else each for each in times]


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


def marks_of_waiting(waiting: Mapping[str, DeliveryStage], marks: Iterable[Mark]) -> Iterator[Mark]:
    """Yield the marks that replace those of entities that wait."""
    own = [each for each in marks if each.entity in waiting]
    own += (Mark(entity, None) for entity in waiting.keys() - {each.entity for each in own})
    yield from dict.fromkeys(each._replace(due_at=-float(waiting[each.entity]), error="") for each in own)


def _spans_of(transaction: Transaction, marks: Collection[Mark]) -> dict[str, _ChangeTimes]:
    """Return the times of each entity.

    A transaction that began later may have committed earlier. So in a backlog, a new mark follows all others, and the
    mark that replaces it is queued behind them. Without a backlog, that would only delay it for the next arrivals.
    But SQLite always needs it, since its marks have the time of their statement, and not of their transaction.
    """
    fresh = {each.entity for each in marks if not each.due_at}
    backlog = f"SELECT 1 FROM ringward_outbox WHERE due_at = 0 LIMIT 1 OFFSET {_FEW}"
    if fresh and not (transaction.is_sqlite or transaction.execute(backlog)):
        fresh.clear()
    spans: dict[str, _ChangeTimes] = {}
    for mark in marks:
        if mark.changed_at is not None:
            at = mark.changed_at
            oldest, newest, _ = spans.get(mark.entity, (at, at, at))
            newest = max(newest, at)
            spans[mark.entity] = _ChangeTimes(min(oldest, at), newest, _LAST_TIME if mark.entity in fresh else newest)
    return spans
