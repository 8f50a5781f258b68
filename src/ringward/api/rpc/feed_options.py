"""Applies the options of a Feed request: the start message, the filter, and reports of schema versions."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf
from typing import Any

from ringward.cluster.invoker.invoker import Invoker
from ringward.convert import ensure_names
from ringward.model.renames.log import NO_RENAMES, RenameLog
from ringward.model.renames.names import DataName, NameUse
from ringward.model.snapshot import Snapshot
from ringward.proto.ringward.v1.feed_pb2 import FeedRequest, FeedResponse
from ringward.schema.compiled import CompiledSchema
from ringward.storage.base import Head, Storage

_SCHEMA_POLL_S = 1.0  # a schema is stored outside the change feed, so nothing announces it


class FeedOptions:
    """The options of one Feed stream.

    Attributes:
        poll_s: How often ``new_version`` should be called while there is no commit.
    """

    def __init__(self, storage: Storage, invoker: Invoker, request: FeedRequest) -> None:
        """Read the options; raise InvalidRequest for an empty name."""
        self._storage = storage
        self._invoker = invoker
        self._request = request
        self._types = frozenset(request.entity_types)
        self._relations = frozenset(request.relations)
        ensure_names("entity_types", self._types)
        ensure_names("relations", self._relations)
        self._head: Head | None = None
        self.has_filter = bool(self._types or self._relations)
        self.poll_s = _SCHEMA_POLL_S if request.with_schemas else inf

    async def start(self, token: str) -> FeedResponse | None:
        """Return the first message; None if the request has no option."""
        request = self._request
        tenant = self._request.tenant_id
        if not (request.send_start or request.with_schemas or self.has_filter):
            return None
        self._head = await self._storage.head(tenant)
        version = self._head.schema_version
        warnings = []
        if not version:
            warnings = [f"tenant {tenant!r} has no schema, so nothing can be written to it; check the tenant's id"]
        elif self.has_filter:
            schema = (await self._invoker.resolver.plan(tenant, version)).schema
            warnings = [*self._unknown_names(schema, self._head.renames)]
        reported = version if request.with_schemas else ""
        if reported or warnings:
            # The schema may have been written or deleted while the stream was waiting to open.
            await self._wait_until_visible()
        return FeedResponse(changes={"snap_token": token}, start={"warnings": warnings}, schema_version=reported)

    async def new_version(self, commit: Snapshot | None) -> str:
        """Return the latest schema version if it has changed and the client wants to know, else an empty string.

        Args:
            commit: The snapshot of the commit that is sent next, if any.
        """
        last = self._head
        if not self._request.with_schemas or last is None or (commit and last.snapshot.covers(commit)):
            return ""
        self._head = await self._storage.head(self._request.tenant_id)
        if self._head.schema_version == last.schema_version:
            return ""
        await self._wait_until_visible()
        return self._head.schema_version

    async def ensure_not_dropped(self, before: Snapshot, after: Snapshot) -> None:
        """Raise NotFound if a rename has dropped a relation of the filter between two positions of the stream.

        The client would take the deletions of the relation's rows for revocations, and miss all later changes.
        """
        if not self._relations or before == after:
            return
        renames = await self._renames_up_to(after)
        for era in range(renames.era_of(before), renames.era_of(after)):
            step = renames.steps[era]
            for change in step.dropped:
                if not self._watches(change.name):
                    continue
                # A filter that has the new name too may need the old one for another type.
                if self._watches(change.twin):
                    schema = (await self._invoker.resolver.plan(self._request.tenant_id, step.version)).schema
                    if change.name.name in self._watched_relations(schema):
                        continue
                # Use the log of that time, since a later version may have declared the name again.
                NO_RENAMES.followed_by(*renames.steps[: era + 1]).ensure_not_dropped([change.name])

    def admits(self, change: Any) -> bool:
        """Return whether a ``FeedChange`` or ``DataChange`` passes the filter."""
        is_tuple = change.HasField("tuple")
        item = change.tuple if is_tuple else change.attribute
        if self._relations and not (is_tuple and item.relation in self._relations):
            return False
        return not self._types or item.entity.type in self._types

    def _watches(self, name: DataName) -> bool:
        is_of_watched_type = not self._types or name.entity_type in self._types
        return is_of_watched_type and name.use is NameUse.RELATION and name.name in self._relations

    def _watched_relations(self, schema: CompiledSchema) -> set[str]:
        """Return the relations of the watched types, with the old names of those that are being renamed."""
        watched = self._types or schema.entities.keys()
        known = {relation for each in schema.entities.values() if each.name in watched for relation in each.relations}
        return known.union(each.old for each in schema.renames if each.entity_type in watched)

    async def _renames_up_to(self, snapshot: Snapshot) -> RenameLog:
        """Return a log with at least the steps that a snapshot sees.

        It comes from the node's head of the tenant, so that all streams share one read for a commit.
        """
        tenants = self._invoker.tenants
        tenant = tenants.head(self._request.tenant_id)
        known = tenant.reading.head.snapshot if tenant else None
        if tenant and known and known.epoch == snapshot.epoch and known.covers(snapshot):
            return tenant.renames
        (tenant,) = await tenants.read_heads(self._request.tenant_id)
        return tenant.renames

    async def _wait_until_visible(self) -> None:
        """Wait until the exact answers of all nodes use the schema version that has just been read."""
        await self._invoker.tenants.commit_wait.wait()

    def _unknown_names(self, schema: CompiledSchema, renames: RenameLog) -> Iterator[str]:
        """Yield a warning for each name in the filter that the schema lacks.

        These are not errors: a stream must be able to resume after its schema has changed. But a relation that a
        rename has dropped raises NotFound, since its changes go on under another name.
        """
        for name in sorted(self._types - schema.entities.keys()):
            yield f"the schema has no entity type {name[:200]!r}, which the filter names"
        watched = self._types or schema.entities.keys()
        for name in sorted(self._relations - self._watched_relations(schema)):
            renames.ensure_not_dropped(DataName(NameUse.RELATION, entity_type, name) for entity_type in watched)
            yield f"no watched type of the schema has the relation {name[:200]!r}, which the filter names"
