"""Delivers one round of the marks that are due: those of each tenant together, whatever their types."""

from __future__ import annotations

import logging
import time
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import groupby
from math import inf
from typing import Any

import grpc

from ringward.api.rpc.tenancy import check_tenant_id
from ringward.model.errors import InvalidRequest
from ringward.sdk.declarations import members_of
from ringward.sdk.errors import CallFailed
from ringward.sdk.outbox import tables
from ringward.sdk.outbox.catch_up import BACKLOG, catch_up, overtake, overtake_newest
from ringward.sdk.outbox.denials import members_in
from ringward.sdk.outbox.leases import Heartbeat
from ringward.sdk.outbox.order import OF_WHOLE_TENANT
from ringward.sdk.outbox.remaining_marks import MAX_REASON
from ringward.sdk.outbox.tables import BATCH_SIZE, batches, qualified, unqualified
from ringward.sdk.outbox.watches import UNPLACED, parts_of
from ringward.tools.client.connection import NodeClient
from ringward.tools.sync.connections import SCHEMA, StatementFailed
from ringward.tools.sync.database import SyncDatabase
from ringward.tools.sync.delivery import SyncDelivery, marks_by_transaction, rows_of_tenant
from ringward.tools.sync.installation import IS_LOADED, OTHER_FILE
from ringward.tools.sync.placement import named_tenants, placed_marks

_log = logging.getLogger(__name__)

_MAX_REASON = MAX_REASON - len(OF_WHOLE_TENANT)
_MAX_PLACED = 10 * BATCH_SIZE
_ROUND_S = 0.2  # then the remaining tenants wait, so that new marks are seen
_SCHEMA_AGE_S = 2.0
_RETRY_CATCH_UP_S = 0.02
_REST_PER_ATTEMPT = 5  # the pause after a failed catch-up, as a multiple of its duration
_RETRY_TYPE_S = 1.0
_REPORT_TYPE_S = 5.0
_MAX_RETRY_TENANT_S = 60.0
_OF_TENANT = (
    grpc.StatusCode.FAILED_PRECONDITION,
    grpc.StatusCode.INVALID_ARGUMENT,
    grpc.StatusCode.NOT_FOUND,
    grpc.StatusCode.PERMISSION_DENIED,
    grpc.StatusCode.RESOURCE_EXHAUSTED,
)


@dataclass(slots=True)
class SyncTarget:
    """Delivers from a database to a node. Several threads may share it.

    Attributes:
        database: Replaced when the tables or the installed file change.
        reached: The tenant of the last delivery that succeeded.
    """

    database: SyncDatabase
    node: NodeClient
    heartbeat: Heartbeat
    reached: str | None = None
    # The types whose tables could not be read, each with the time and the reason.
    _unreadable: dict[str, tuple[float, str]] = field(default_factory=dict)
    _definitions: dict[str, tuple[float, Collection[Any]]] = field(default_factory=dict)
    # The tenants that may have waiting changes, each with the time at which to look again.
    _behind: dict[str, float] = field(default_factory=dict)
    # Those whose last catch-up has failed, each with the time of the next one and the reason.
    _stalled: dict[str, tuple[float, str]] = field(default_factory=dict)
    _loaded_stamp: str | None = None
    _recorded: set[str] = field(default_factory=set)

    def delivery(self, tenant: str) -> SyncDelivery:
        """Return the delivery to a tenant, which is empty unless the tables name it."""
        stored = rows_of_tenant(self.node, tenant)
        return SyncDelivery(replace(self.database, tenant=tenant), stored, heartbeat=self.heartbeat)

    def unreadable_types(self) -> list[str]:
        """Return why the changes of some types are not delivered. Another worker may have delivered older ones."""
        recent = time.monotonic() - _REPORT_TYPE_S
        return [reason for since, reason in self._unreadable.copy().values() if since > recent]

    def stalled_tenants(self) -> list[str]:
        """Return why the waiting changes of some tenants are not delivered."""
        return [reason for _, reason in self._stalled.copy().values()]

    def find_waiting(self) -> None:
        """Note the tenants with waiting changes, which another worker may have left."""
        tenant = "substring(entity FROM ':([^/]*)/')" if self.database.mapping.file.has_tenants else "''"
        with self.database.transaction() as transaction:
            found = transaction.execute(f"SELECT DISTINCT {tenant} FROM ringward_outbox WHERE due_at < 0")  # noqa: S608
        for (each,) in found:
            self._behind.setdefault(each, 0.0)

    def next_catch_up_s(self) -> float:
        """Return the seconds until ``catch_up`` has something to try."""
        return max(0.0, min(self._behind.copy().values(), default=inf) - time.monotonic())

    def catch_up(self) -> int:
        """Deliver some waiting changes, and return as ``deliver`` does. Only one thread may call it."""
        began = time.monotonic()
        changed = 0
        for tenant, due_at in sorted(self._behind.copy().items(), key=lambda each: each[1]):
            if due_at <= began and time.monotonic() < began + _ROUND_S:
                changed += self._catch_up(tenant)
        return changed

    def due_marks(self, *, wait_s: float) -> list[str]:
        """Return the names of some marks that are due and not being delivered, as soon as there are any."""
        now = time.monotonic()
        skipped = [kind for kind, (since, _) in self._unreadable.copy().items() if now < since + _RETRY_TYPE_S]
        with self.database.transaction() as transaction:
            found = transaction.execute(f"SELECT {SCHEMA}.due(?, ?, ?)", [BATCH_SIZE, skipped, wait_s])
        return [each for (each,) in found]

    def deliver(self, names: Sequence[str]) -> int:
        """Deliver marks, and return the number of relationships and attributes that have changed.

        Raises CallFailed and SyncFailed, unless only one tenant or one type is concerned.
        """
        has_tenants = self.database.mapping.file.has_tenants
        # Each tenant costs calls of its own. So in a backlog, find enough of its marks to fill them.
        fills = has_tenants and len(names) > BATCH_SIZE // 2
        unplaced = [each for each in names if parts_of(each)[1] == UNPLACED]
        # Place first, so that the rows of a transaction are delivered together, also if some of them name no tenant.
        placed = self._place({*unplaced, *(self._due_under(f"/{UNPLACED}:", _MAX_PLACED) if fills else ())})
        by_tenant = defaultdict(set)
        for name in (each for old in names for each in placed.get(old, [old]) if not parts_of(each)[1]):
            tenant, entity = split_name(name, has_tenants=has_tenants)
            by_tenant[tenant].add(entity)
        changed = 0
        deadline = time.monotonic() + _ROUND_S
        for tenant, entities in by_tenant.items():
            if fills:
                entities.update(
                    unqualified(each, tenant) for each in self._due_under(f":{tenant}/", BATCH_SIZE - len(entities))
                )
            changed += sum(self._deliver(tenant, sorted(each)) for each in batches(entities))
            if time.monotonic() > deadline:
                break
        return changed

    def record_tenant(self, tenant: str, *, is_forced: bool = False) -> None:
        """Record that a tenant has been reached, so that it is compared even if the tables no longer name it.

        Args:
            is_forced: Record it although this process has done so before, since a comparison may have removed it.
        """
        self.reached = tenant
        if tenant and (is_forced or tenant not in self._recorded):
            with self.database.transaction() as transaction:
                transaction.execute("INSERT INTO ringward_tenants VALUES (?) ON CONFLICT DO NOTHING", [tenant])
            self._recorded.add(tenant)

    def _catch_up(self, tenant: str) -> int:
        """Deliver a batch of a tenant's waiting changes, and decide when to go on."""
        began = time.monotonic()
        # Remove the tenant first, since another thread may add it meanwhile.
        del self._behind[tenant]
        pause_s: float | None = _RETRY_TYPE_S
        rests_until, _ = self._stalled.get(tenant, (0.0, ""))
        try:
            delivery = self._informed(tenant)
            if began < rests_until and overtake_newest(delivery):
                return 0
            result = catch_up(delivery)
            if result is BACKLOG:
                overtake_newest(delivery)
            else:
                pause_s = None if result is None else 0.0 if result.marked else _RETRY_CATCH_UP_S
        except (CallFailed, StatementFailed) as error:
            if not (is_of_tenant(error) if isinstance(error, CallFailed) else error.sqlstate != OTHER_FILE):
                raise
            now = time.monotonic()
            reason = f"{tenant}{tenant and ': '}grants and mixed rows are not delivered: {error}"
            self._stalled[tenant] = max(rests_until, now + _REST_PER_ATTEMPT * (now - began)), reason
            return 0
        finally:
            if pause_s is not None:
                self._behind[tenant] = time.monotonic() + pause_s
        if result is None or result.marked:
            self._stalled.pop(tenant, None)
        return len(result.differences) if result else 0

    def _informed(self, tenant: str) -> SyncDelivery:
        delivery = self.delivery(tenant)
        return replace(delivery, definitions=self._definitions_of(delivery), is_loaded=self._is_loaded())

    def _deliver(self, tenant: str, entities: Sequence[str]) -> int:
        by_type = {kind: [*same] for kind, same in groupby(entities, lambda each: parts_of(each)[0])}
        delivery = self.delivery(tenant)
        # An earlier file had these types. What it has produced stays in Ringward.
        if removed := [
            each for kind in by_type.keys() - delivery.database.declarations.keys() for each in by_type[kind]
        ]:
            return self._drop(delivery, removed) + self._deliver(tenant, sorted({*entities} - {*removed}))
        try:
            informed = self._informed(tenant)
            result = informed.deliver_batch(entities) if entities else None
            if result and result.waiting:
                self._behind.setdefault(tenant, 0.0)
                overtake(informed, result.urgent)
        except StatementFailed as error:
            if len(by_type) > 1:
                return sum(self._deliver(tenant, each) for each in by_type.values())
            self._skip(next(iter(by_type)), error)
            return 0
        except CallFailed as error:
            if not (tenant and is_of_tenant(error)):
                raise
            self._refuse(delivery, entities, str(error))
            return 0
        for kind in by_type:
            self._unreadable.pop(kind, None)
        if result is None or not result.marked:
            return 0
        self.record_tenant(tenant)
        return len(result.differences)

    def _definitions_of(self, delivery: SyncDelivery) -> Collection[Any]:
        """Return the entity definitions of the tenant's schema. Only a fresh schema is a reason to refuse a row."""
        read_at, definitions = self._definitions.get(delivery.database.tenant, (-inf, ()))
        needed = members_of(delivery.database.declarations.values())
        if time.monotonic() > read_at + _SCHEMA_AGE_S or not members_in(definitions).issuperset(needed):
            definitions = delivery.stored.definitions()
            self._definitions[delivery.database.tenant] = time.monotonic(), definitions
        return definitions

    def _is_loaded(self) -> bool:
        database = self.database
        if self._loaded_stamp != database.stamp:
            with database.transaction() as transaction:
                if not transaction.execute(f"SELECT 1 WHERE {IS_LOADED}"):
                    return False
            self._loaded_stamp = database.stamp
        return True

    def _skip(self, kind: str, error: StatementFailed) -> None:
        if error.sqlstate == OTHER_FILE:
            raise error
        self._unreadable[kind] = time.monotonic(), f"the changes of {kind} are not delivered: {error.cause}"

    def _drop(self, delivery: SyncDelivery, entities: Collection[str]) -> int:
        with delivery.database.transaction(is_snapshot=True) as transaction:
            marks = tables.marks_of(transaction, entities)
        with delivery.database.transaction() as transaction:
            tables.remove_marks(transaction, marks)
        _log.warning(f"{len(entities)} changed entities, such as {min(entities)!r}, are of a type that the file lacks")
        return 0

    def _refuse(self, delivery: SyncDelivery, entities: Collection[str], reason: str) -> None:
        """Postpone the marks of a tenant, but only briefly at first: a new tenant may be about to get its schema."""
        now = time.time()
        tenant = delivery.database.tenant
        with delivery.database.transaction() as transaction:
            marks = tables.take_marks(transaction, entities)
            try:
                check_tenant_id(tenant)
            except InvalidRequest as error:
                reason = str(error)
                # Nothing is stored under such an id, so nothing is left to deliver once no row names it.
                if tenant not in named_tenants(transaction, delivery.database):
                    return
            refused = marks_by_transaction(
                {each.entity: reason[:_MAX_REASON] + OF_WHOLE_TENANT for each in marks}, marks
            )
            waits = ((each, min(max(now - (each.changed_at or now), 1), _MAX_RETRY_TENANT_S)) for each in refused)
            tables.add_marks(transaction, (each._replace(due_at=now + wait_s) for each, wait_s in waits))

    def _due_under(self, infix: str, limit: int) -> list[str]:
        """Return the names of some due marks that begin with a type and a text."""
        statement = (
            "SELECT entity FROM ringward_outbox WHERE entity > ? AND entity < ? AND due_at + 0 = 0"
            " ORDER BY entity LIMIT ?"
        )
        after = infix[:-1] + chr(ord(infix[-1]) + 1)
        names: list[str] = []
        with self.database.transaction(is_snapshot=True) as transaction:
            for kind in self.database.declarations.keys() - self._unreadable.keys():
                values = [kind + infix, kind + after, limit - len(names)]
                names += (each for (each,) in transaction.execute(statement, values))
        return names

    def _place(self, names: Collection[str]) -> Mapping[str, Sequence[str]]:
        """Replace unplaced marks by marks with tenants, and return the new names for each old one."""
        database = self.database
        placed = defaultdict(list)
        for kind, same in groupby(sorted(names), lambda each: parts_of(each)[0]):
            try:
                with database.transaction() as transaction:
                    transaction.execute(database.file_check)
                    taken = [mark for part in batches(same) for mark in tables.take_marks(transaction, part)]
                    marks = [
                        (name, mark._replace(entity=qualified(mark.entity, tenant)))
                        for name, tenant, mark in placed_marks(transaction, database.declarations.get(kind), taken)
                    ]
                    tables.add_marks(transaction, (mark for _, mark in marks))
            except StatementFailed as error:
                self._skip(kind, error)
            else:
                for name, mark in marks:
                    placed[name].append(mark.entity)
        return placed


def is_of_tenant(error: CallFailed) -> bool:
    """Return whether a call may have failed because of its tenant, so that those of other tenants may succeed."""
    return error.code in _OF_TENANT


def split_name(name: str, *, has_tenants: bool) -> tuple[str, str]:
    """Return the tenant and the entity of a mark."""
    if not has_tenants:
        return "", name
    kind, _, rest = name.partition(":")
    tenant, _, key = rest.partition("/")
    return tenant, f"{kind}:{key}"
