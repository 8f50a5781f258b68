"""Handles the Data and Changes services: writes, reads and deletes tuples and attributes."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import lru_cache, partial
from math import inf
from typing import TypeVar

import structlog

from ringward.api.atomic_change import (
    admit_filter,
    ensure_can_match,
    filter_from_proto,
    filters_to_delete,
    periods_of,
    precondition_from_proto,
)
from ringward.api.bundle_changes import changes_of, count_changes, mistyped_results
from ringward.api.headers import WRITE_LOCKS
from ringward.api.rpc.author import current_author
from ringward.api.rpc.bundle import find_bundle, warn_of_lists
from ringward.api.rpc.earlier_repairs import ensure_no_twin_deleted
from ringward.api.rpc.pages import copying, fill_page, page_request
from ringward.api.rpc.reads import read_rows
from ringward.cluster.invoker.invoker import Invoker
from ringward.cluster.invoker.state.snapshot_resolver import latest_version
from ringward.cluster.invoker.state.state import TokenUse
from ringward.convert import (
    attribute_filter_from_proto,
    attribute_from_proto,
    attribute_to_proto,
    fill_tuple,
    relationship_from_proto,
    time_from_proto,
    tuple_filter_from_proto,
    tuple_from_proto,
)
from ringward.engine.plan import Plan
from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.current_call import current_call
from ringward.model.errors import DeadlineExceeded, ErrorCode, InvalidRequest, NotFound
from ringward.model.periods import ALWAYS, Relationship
from ringward.model.snapshot import Snapshot, encode_snap_token
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.model.turns import in_slices
from ringward.proto.base.v1 import base_pb2 as pb
from ringward.proto.base.v1.service_pb2 import (
    AttributeReadRequest,
    AttributeReadResponse,
    BundleRunRequest,
    BundleRunResponse,
    DataDeleteRequest,
    DataDeleteResponse,
    DataWriteRequest,
    DataWriteResponse,
    RelationshipDeleteRequest,
    RelationshipDeleteResponse,
    RelationshipReadRequest,
    RelationshipReadResponse,
    RelationshipWriteRequest,
    RelationshipWriteResponse,
)
from ringward.proto.ringward.v1.changes_pb2 import AddRequest, ApplyRequest, ApplyResponse, DeleteRequest
from ringward.schema.admission import admit_attribute, admit_tuple
from ringward.schema.compiled import CompiledSchema
from ringward.schema.warnings import is_undeclared_wildcard, plain_id_warning
from ringward.storage.atomic import size_of
from ringward.storage.base import AtomicChange, Changeset, RequiredSchema, Storage
from ringward.storage.reads import AttributeFilter, TupleFilter
from ringward.storage.renames.twins import names_in, names_in_change

log = structlog.get_logger(__name__)

M = TypeVar("M")
T = TypeVar("T")

_ITEMS_PER_SLICE = 100
_MAX_SMALL_WRITE = 100


class DataService:
    """Reads and writes the data of one store.

    Args:
        max_data_per_write: The limit on the tuples and attributes of one write together.
    """

    def __init__(self, storage: Storage, invoker: Invoker, max_data_per_write: int) -> None:
        self._storage = storage
        self._invoker = invoker
        self._max_data_per_write = max_data_per_write

    async def write(self, request: DataWriteRequest) -> DataWriteResponse:
        """Write tuples and attributes in one transaction; nothing is written unless the schema admits everything.

        A tuple given twice counts once; of several values for an attribute the first counts.
        """
        version = request.metadata.schema_version
        token = await self._write(request.tenant_id, version, request.tuples, request.attributes)
        return DataWriteResponse(snap_token=token)

    async def write_relationships(self, request: RelationshipWriteRequest) -> RelationshipWriteResponse:
        """Write tuples alone, otherwise as ``write``."""
        token = await self._write(request.tenant_id, request.metadata.schema_version, request.tuples, ())
        return RelationshipWriteResponse(snap_token=token)

    async def read_relationships(self, request: RelationshipReadRequest) -> RelationshipReadResponse:
        """Return a page of tuples, in order of writing."""
        read = partial(self._relationships, request)
        token = request.metadata.snap_token
        names = [*names_in(tuple_filter_from_proto(request.filter))]
        use = TokenUse.CURRENT_ROWS
        return await read_rows(self._invoker, request.tenant_id, read, snap_token=token, use=use, names=names)

    async def read_attributes(self, request: AttributeReadRequest) -> AttributeReadResponse:
        """Return a page of attributes, in order of writing."""
        read = partial(self.attributes_at, request)
        token = request.metadata.snap_token
        names = [*names_in(attribute_filter_from_proto(request.filter))]
        return await read_rows(self._invoker, request.tenant_id, read, snap_token=token, names=names)

    async def _relationships(self, request: RelationshipReadRequest, snapshot: Snapshot) -> RelationshipReadResponse:
        read = partial(self._storage.read_tuples, request.tenant_id, snapshot, tuple_filter_from_proto(request.filter))
        response = RelationshipReadResponse()
        page = page_request(request.page_size, request.continuous_token)
        response.continuous_token = await fill_page(response.tuples, read, page, fill_tuple)
        return response

    async def attributes_at(self, request: AttributeReadRequest, snapshot: Snapshot) -> AttributeReadResponse:
        """Return a page of attributes at a snapshot, whatever the request's snap token."""
        where = attribute_filter_from_proto(request.filter)
        read = partial(self._storage.read_attributes, request.tenant_id, snapshot, where)
        response = AttributeReadResponse()
        page = page_request(request.page_size, request.continuous_token)
        response.continuous_token = await fill_page(response.attributes, read, page, copying(attribute_to_proto))
        return response

    async def delete(self, request: DataDeleteRequest) -> DataDeleteResponse:
        """Delete what either filter matches; an empty filter matches nothing here, and at least one must be set."""
        applied = await self._apply(request.tenant_id, deletion_of(request))
        return DataDeleteResponse(snap_token=applied.snap_token)

    async def delete_relationships(self, request: RelationshipDeleteRequest) -> RelationshipDeleteResponse:
        """Delete the tuples that the filter matches; it must not be empty."""
        applied = await self._apply(request.tenant_id, deletion_of(request))
        return RelationshipDeleteResponse(snap_token=applied.snap_token)

    async def run_bundle(self, request: BundleRunRequest) -> BundleRunResponse:
        """Apply the operations of a bundle in one transaction, one after another, each in the order of a Changeset.

        Writes are checked against the latest schema, as in ``write``; deletes are not. Of several values for an
        attribute the last counts. Raises NotFound (BUNDLE_NOT_FOUND), otherwise as ``changes_of`` and ``write`` do;
        max_data_per_write bounds the changes, including deletes.
        """
        tenant = request.tenant_id
        bundle = await find_bundle(self._storage.bundles, tenant, request.name)
        self._ensure_within_limit(count_changes(bundle))
        changesets = changes_of(bundle, request.arguments)
        warn_of_lists(tenant, bundle.name, mistyped_results(changesets))

        change = AtomicChange(writes=changesets)

        async def commit(schema: CompiledSchema, required: RequiredSchema) -> ApplyResponse:
            await self._admit(tenant, schema, change)
            return await self._apply(tenant, change, schema=required, bundle=bundle.name)

        if any(changes.tuples_written or changes.attributes_written for changes in changesets):
            return BundleRunResponse(snap_token=(await self._under_schema(tenant, "", commit)).snap_token)
        return BundleRunResponse(snap_token=(await self._apply(tenant, change, bundle=bundle.name)).snap_token)

    async def apply(self, request: ApplyRequest) -> ApplyResponse:
        """Test preconditions, delete by filter and write, in one transaction.

        Raises FailedPrecondition, as ``filter_from_proto`` and ``admit_filter`` for a filter, and otherwise as
        ``write``. Filters count against max_data_per_write, too.
        """
        tenant = request.tenant_id
        preconditions = [precondition_from_proto(message) for message in request.preconditions]
        deletes = [filter_from_proto(message) for message in request.deletes]
        writes, relationships = await self._timed_changeset(request)
        writes = replace(writes, periods=periods_of(relationships))
        change = AtomicChange(preconditions, deletes, [writes])
        filters = [*(precondition.where for precondition in change.preconditions), *change.deletes]
        written = len(writes.tuples_written) + len(writes.attributes_written)
        self._ensure_within_limit(written + sum(map(size_of, filters)), "tuples, attributes and ids of filters")
        not_after = _not_after_of(request)

        async def commit(schema: CompiledSchema, required: RequiredSchema) -> ApplyResponse:
            with self._naming_renames(tenant, change):
                for where in filters:
                    admit_filter(schema, where)
            ensure_no_twin_deleted(schema, change.deletes)
            await ensure_can_match(self._storage.schemas, tenant, schema, change.deletes)
            await self._admit(tenant, schema, change)
            # From here on the store enforces not_after, since only it knows whether the commit has begun.
            limit.reschedule(None)
            return await self._apply(tenant, change, schema=required, not_after=not_after)

        try:
            async with asyncio.timeout(not_after - time.time() if not_after < inf else None) as limit:
                return await self._under_schema(tenant, request.schema_version, commit)
        except TimeoutError as error:
            raise DeadlineExceeded("not_after has passed; nothing was written") from error

    async def add(self, request: AddRequest) -> ApplyResponse:
        """Write relationships without shortening the period of any.

        Raises as ``write`` and ``schedule.with_additions``.
        """
        changes, relationships = await self._timed_changeset(request)
        # Without times a plain write does the same, and does not lock out nodes of earlier releases.
        if any(each.period != ALWAYS for each in relationships):
            changes = replace(changes, additions=relationships)
        self._ensure_within_limit(len(request.relationships) + len(changes.attributes_written))

        async def commit(schema: CompiledSchema, required: RequiredSchema) -> ApplyResponse:
            change = AtomicChange(writes=[changes])
            await self._admit(request.tenant_id, schema, change)
            return await self._apply(request.tenant_id, change, schema=required)

        return await self._under_schema(request.tenant_id, request.schema_version, commit)

    async def delete_matching(self, request: DeleteRequest) -> ApplyResponse:
        """Delete by filters of any breadth, in one transaction.

        Raises NotFound for a filter that cannot match.
        """
        tenant = request.tenant_id
        filters = filters_to_delete(request)
        await ensure_can_match(
            self._storage.schemas, tenant, (await self._invoker.resolver.plan(tenant, "")).schema, filters
        )
        return await self._apply(tenant, AtomicChange(deletes=filters))

    async def _write(
        self, tenant: str, version: str, tuple_messages: Sequence[pb.Tuple], attribute_messages: Sequence[pb.Attribute]
    ) -> str:
        async def commit(schema: CompiledSchema, required: RequiredSchema) -> ApplyResponse:
            # Convert only here, so that a missing schema is reported before any error in the data.
            tuples = await _converted(tuple_messages, tuple_from_proto)
            changes = await self._changeset(tuples, attribute_messages)
            change = AtomicChange(writes=[changes])
            await self._admit(tenant, schema, change)
            return await self._apply(tenant, change, schema=required)

        return (await self._under_schema(tenant, version, commit)).snap_token

    async def _apply(
        self,
        tenant: str,
        change: AtomicChange,
        *,
        schema: RequiredSchema | None = None,
        bundle: str = "",
        not_after: float = inf,
    ) -> ApplyResponse:
        """Apply a change to the store; all RPCs of this class that change data end here."""
        author = current_author()._replace(bundle=bundle)
        async with self._invoker.writes.writing(tenant):
            snapshot, deleted = await self._storage.apply(
                tenant, change, schema=schema, author=author, not_after=not_after
            )
        # Small writes are spared the cost of the header.
        written = sum(len(each.tuples_written) + len(each.attributes_written) for each in change.writes)
        if self._storage.locks_stripes and written > _MAX_SMALL_WRITE:
            current_call().set_header(WRITE_LOCKS, "stripes")
        return ApplyResponse(snap_token=encode_snap_token(snapshot, self._storage.mark), deleted=deleted)

    async def _admit(self, tenant: str, schema: CompiledSchema, change: AtomicChange) -> None:
        with self._naming_renames(tenant, change):
            await _admit_rows(tenant, schema, change)

    @contextmanager
    def _naming_renames(self, tenant: str, change: AtomicChange) -> Iterator[None]:
        """Replace the error for a name that the schema lacks, if a rename has dropped a name of the change.

        The known head may be outdated in the first attempt of ``_under_schema``, but not in the second.
        """
        try:
            yield
        except NotFound:
            if known := self._invoker.tenants.head(tenant):
                known.renames.ensure_not_dropped(names_in_change(change))
            raise

    async def _timed_changeset(self, request: ApplyRequest | AddRequest) -> tuple[Changeset, Sequence[Relationship]]:
        relationships = await _converted(request.relationships, relationship_from_proto)
        return await self._changeset((each.key for each in relationships), request.attributes), relationships

    async def _changeset(self, tuples: Iterable[RelationTuple], messages: Sequence[pb.Attribute]) -> Changeset:
        first_values: dict[EntityAttribute, Attribute] = {}
        for attribute in await _converted(messages, attribute_from_proto):
            first_values.setdefault(attribute.key, attribute)
        changes = Changeset(tuple(dict.fromkeys(tuples)), tuple(first_values.values()))
        self._ensure_within_limit(len(changes.tuples_written) + len(changes.attributes_written))
        return changes

    async def _under_schema(
        self, tenant: str, version: str, commit: Callable[[CompiledSchema, RequiredSchema], Awaitable[ApplyResponse]]
    ) -> ApplyResponse:
        """Call ``commit`` to admit and write changes under a schema version, by default the latest; return its result.

        The first attempt reads no head: it assumes that the schema is unchanged, and the transaction verifies that. A
        rejection may come from an outdated schema, so only that of the second attempt counts.
        """
        known = self._invoker.tenants.head(tenant)
        if assumed := version or (known.schema_version if known else ""):
            # Nothing was written after these errors, so the second attempt is safe.
            with suppress(InvalidRequest, NotFound):
                plan = await self._invoker.resolver.plan(tenant, assumed)
                required = _pinned(version, plan) if version else RequiredSchema(assumed, must_be_latest=True)
                return await commit(plan.schema, required)
        if version:
            plan = await self._invoker.resolver.plan_for_write(tenant, version)
            return await commit(plan.schema, _pinned(version, plan))
        # This version was the latest at some time after the call arrived. That is enough, so the transaction does not
        # require it to be the latest still.
        (head,) = await self._invoker.tenants.read_heads(tenant)
        version = latest_version(tenant, head)
        plan = await self._invoker.resolver.plan(tenant, version)
        return await commit(plan.schema, RequiredSchema(version))

    def _ensure_within_limit(self, items: int, kinds: str = "tuples and attributes") -> None:
        if items > self._max_data_per_write:
            message = f"{items} {kinds} in one write; at most {self._max_data_per_write} are accepted"
            raise InvalidRequest(message, ErrorCode.MAX_DATA_PER_WRITE_EXCEEDED)


def _pinned(version: str, plan: Plan) -> RequiredSchema:
    return RequiredSchema(version, names=plan.schema, era=plan.era)


def _not_after_of(request: ApplyRequest) -> float:
    """Return the request's ``not_after`` as a Unix time, or infinity without one.

    Raises DeadlineExceeded if it has passed.
    """
    if not request.HasField("not_after"):
        return inf
    not_after = time_from_proto(request.not_after)
    now = datetime.now(UTC)
    if not_after <= now:
        raise DeadlineExceeded(f"not_after is {not_after:%FT%TZ}, and the node's clock shows {now:%FT%T.%fZ}")
    return not_after.timestamp()


def deletion_of(request: DataDeleteRequest | RelationshipDeleteRequest) -> AtomicChange:
    """Return the change that deletes by the request's filters that are not empty.

    Raises InvalidRequest if all are empty.
    """
    filters: list[TupleFilter | AttributeFilter]
    if isinstance(request, DataDeleteRequest):
        filters = [tuple_filter_from_proto(request.tuple_filter), attribute_filter_from_proto(request.attribute_filter)]
    else:
        filters = [tuple_filter_from_proto(request.filter)]
    if not (deletes := [where for where in filters if not where.is_empty]):
        raise InvalidRequest("a delete needs a filter that restricts something", ErrorCode.VALIDATION)
    return AtomicChange(deletes=deletes)


async def _converted(messages: Sequence[M], convert: Callable[[M], T]) -> Sequence[T]:
    items: list[T] = []
    async for some in in_slices(messages, _ITEMS_PER_SLICE):
        items += map(convert, some)
    return items


async def _admit_rows(tenant: str, schema: CompiledSchema, change: AtomicChange) -> None:
    """Raise for the first tuple, or else attribute, that the schema does not admit."""
    admitted: set[tuple[str, str, str, str]] = set()
    async for rows in in_slices(change.tuples_written, _ITEMS_PER_SLICE):
        for row in rows:
            entity_type, entity_id, relation, subject_type, subject_id, subject_relation = row
            # Ids matter only in a wildcard, and where entity and subject may be the same. Other rows are alike.
            if subject_id not in (WILDCARD, entity_id):
                names = (entity_type, relation, subject_type, subject_relation)
                if names in admitted:
                    continue
                admitted.add(names)
            admit_tuple(schema, row)
            if row.looks_like_wildcard and is_undeclared_wildcard(schema, row):
                _warn_of_plain_id(tenant, row._replace(entity_id="…"))
    async for attributes in in_slices([each for w in change.writes for each in w.attributes_written], _ITEMS_PER_SLICE):
        for attribute in attributes:
            admit_attribute(schema, attribute)


@lru_cache(1024)
def _warn_of_plain_id(tenant: str, row: RelationTuple) -> None:
    """Log once for each relation: the contract's responses have no field for warnings."""
    log.warning("the schema does not declare a written wildcard", tenant=tenant, reason=plain_id_warning(row))


class ChangesService:
    """The methods of ``DataService`` that serve ``ringward.v1.Changes``; both services have a Delete."""

    def __init__(self, data: DataService) -> None:
        self.apply = data.apply
        self.add = data.add
        self.delete = data.delete_matching
