"""Delivers the marks of a transaction right after its commit, unless Ringward is known to be down."""

from __future__ import annotations

import logging
import time
from collections.abc import Collection
from typing import NamedTuple

from ..declarations import InvalidDeclaration
from ..errors import CallFailed, Unavailable
from .catch_up import BACKLOG, catch_up, overtake
from .delivery import Delivery
from .receipts import Receipt
from .resolution import resolve
from .tables import BATCH_SIZE, Database, receipted_entities

log = logging.getLogger("ringward_client")

_WAIT_FOR_LEASE_S = 2.0  # then the changes are left to the worker
_PAUSE_S = 0.005
_PROBE_TIMEOUT_S = 0.25
_PAUSE_PER_FAILURE = 10  # the pause after a failed probe, as a multiple of that probe's duration
_MAX_PAUSE_S = 30.0
_FORGET_OUTAGE_S = 300.0  # then a full attempt is made, since a distant node may never answer a probe in time


class _Outage(NamedTuple):
    began: float
    next_probe: float


_outages: dict[tuple[str, str], _Outage] = {}  # by address and tenant


def deliver_committed(delivery: Delivery, receipts: Collection[Receipt]) -> None:
    """Deliver the marks that some receipts identify.

    A failure is logged instead of raised, since the commit has succeeded. During an outage, each delivery starts with a
    probe: one short call without retries. Probes take at most a tenth of the time.
    """
    target = delivery.stored.target
    began = time.monotonic()
    outage = _outages.get(target)
    if outage and began < outage.next_probe:
        return
    try:
        if outage and began < outage.began + _FORGET_OUTAGE_S:
            # Postpone the next probe first, so that other threads don't wait for one of their own.
            _outages[target] = outage._replace(next_probe=began + _PROBE_TIMEOUT_S)
            delivery.stored.probe(_PROBE_TIMEOUT_S)
        else:
            outage = None
        _outages.pop(target, None)
        _deliver(delivery, receipts)
    except Unavailable as error:
        now = time.monotonic()
        if outage:
            _outages[target] = outage._replace(next_probe=now + min(_PAUSE_PER_FAILURE * (now - began), _MAX_PAUSE_S))
        else:
            _outages[target] = _Outage(now, now)
            log.warning("changes are left to the worker until Ringward answers again: %s", error)
    except Exception as error:
        _outages.pop(target, None)
        is_expected = isinstance(error, CallFailed | InvalidDeclaration)
        log.warning("changes are left to the worker: %s", error, exc_info=not is_expected)


def _deliver(delivery: Delivery, receipts: Collection[Receipt]) -> None:
    """Deliver the marks of some receipts, and catch up for those that wait, unless there is a backlog."""
    database = delivery.database
    deadline = time.monotonic() + _WAIT_FOR_LEASE_S
    results = [*delivery.deliver_waiting(_entities_of(database, receipts), wait_s=_WAIT_FOR_LEASE_S)]
    if busy := sum(len(each.busy) for each in results):
        log.warning("%d changes are left to the worker: another delivery has them", busy)
    for each in results:
        overtake(delivery, each.urgent)
    waiting = {entity for each in results for entity in each.waiting}
    while waiting := waiting and waiting.intersection(_entities_of(database, receipts)):
        result = catch_up(delivery, [*waiting][:BATCH_SIZE], is_brief=True) if time.monotonic() < deadline else BACKLOG
        if result is BACKLOG:
            log.warning("%d changes are left to the worker: they must follow earlier ones", len(waiting))
            return
        if result is None:
            return
        database.sleep(0 if result.marked else _PAUSE_S)


def _entities_of(database: Database, receipts: Collection[Receipt]) -> list[str]:
    """Return the entities of the marks that the receipts identify, after resolving those marks."""

    def marked() -> list[str]:
        with database.transaction() as transaction:
            return receipted_entities(transaction, receipts)

    found = marked()
    if resolve(database, found):
        # Resolving has replaced marks. The new ones keep their time, so the same receipts find them.
        found = marked()
    return [each for each in found if each.partition(":")[0] in database.declarations]
