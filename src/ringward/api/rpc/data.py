"""Handles the Data and Changes services: writes, reads and deletes tuples and attributes."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from math import inf

from ringward.api.atomic_change import (
    admit_filter,
    filter_from_proto,
    filters_to_delete,
    periods_of,
    precondition_from_proto,
)
from ringward.api.bundle_changes import changes_of, count_changes, delete_templates, deletes_in, mistyped_results
from ringward.api.rpc.author import current_author
from ringward.api.rpc.bundle import find_bundle, report_skipped, warn_of_lists
from ringward.api.rpc.pages import copying, fill_page, page_request
from ringward.api.rpc.reads import read_rows
from ringward.api.rpc.writes.dry_run import DryRun, dry_run
from ringward.api.rpc.writes.grant_deletes import GrantDeletes
from ringward.api.rpc.writes.unmatched_deletes import UnmatchedDeletes
from ringward.api.rpc.writes.write_schemas import WriteSchemas, under_schemas
from ringward.api.validation import check_fields
from ringward.cluster.invoker.invoker import Invoker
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
    tuple_to_proto,
)
from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.errors import DeadlineExceeded, ErrorCode, InvalidRequest, NotFound
from ringward.model.periods import ALWAYS
from ringward.model.snapshot import Snapshot, encode_snap_token
from ringward.model.tuples import RelationTuple, plain_tuple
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
from ringward.proto.ringward.v1.changes_pb2 import (
    AddRequest,
    ApplyRequest,
    ApplyResponse,
    ChangePart,
    DeleteRequest,
    ImportRelationshipsRequest,
    RelationshipWrite,
)
from ringward.storage.atomic import size_of
from ringward.storage.base import AtomicChange, Bundle, Changeset, Storage
from ringward.storage.reads import AttributeFilter, DataFilter, TupleFilter
from ringward.storage.renames.twins import names_in, names_in_change

_ITEMS_PER_SLICE = 100

type _Finish[T] = Callable[[WriteSchemas, AtomicChange], Awaitable[T]]
"""The last step of a change: ``_apply``, or ``_dry_run``."""


class DataService:
    """Reads and writes the data of one store.

    Args:
        max_data_per_write: The limit on the tuples and attributes of one write together.
    """

    def __init__(self, storage: Storage, invoker: Invoker, max_data_per_write: int) -> None:
        self._storage = storage
        self._invoker = invoker
        self._max_data_per_write = max_data_per_write
        self._unmatched = UnmatchedDeletes(storage)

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
        """Delete what either filter matches; an empty filter matches nothing here, and at least one must be set.

        Raises NotFound for a filter that cannot match.
        """
        applied = await self._delete(request.tenant_id, deletion_of(request).deletes, self._apply)
        return DataDeleteResponse(snap_token=applied.snap_token)

    async def delete_relationships(self, request: RelationshipDeleteRequest) -> RelationshipDeleteResponse:
        """Delete the tuples that the filter matches; it must not be empty. Raises as ``delete``."""
        applied = await self._delete(request.tenant_id, deletion_of(request).deletes, self._apply)
        return RelationshipDeleteResponse(snap_token=applied.snap_token)

    async def run_bundle(self, request: BundleRunRequest) -> BundleRunResponse:
        """Apply the operations of a bundle in one transaction, one after another, each in the order of a Changeset.

        Writes are checked against the latest schema, as in ``write``. Of several values for an attribute the last
        counts. Raises NotFound (BUNDLE_NOT_FOUND), otherwise as ``changes_of``, ``_skipped_deletes`` and ``write`` do;
        max_data_per_write bounds the changes, including deletes.
        """
        tenant = request.tenant_id
        bundle = await find_bundle(self._storage.bundles, tenant, request.name)
        self._ensure_within_limit(count_changes(bundle))
        changesets = changes_of(bundle, request.arguments)
        warn_of_lists(tenant, bundle.name, mistyped_results(changesets))

        async def commit(schemas: WriteSchemas) -> ApplyResponse:
            skipped = await self._skipped_deletes(schemas, bundle, changesets)
            grants = GrantDeletes(self._storage, schemas)
            change = AtomicChange(writes=[await grants.extended(changes) for changes in changesets])
            applied = await self._apply(schemas, change, bundle=bundle.name)
            report_skipped(tenant, bundle.name, skipped)
            return applied

        try:
            return BundleRunResponse(snap_token=(await under_schemas(self._invoker, tenant, commit)).snap_token)
        except NotFound as error:
            head = await self._storage.head(tenant)
            if head.schema_version or any(each.tuples_written or each.attributes_written for each in changesets):
                raise
            # A tenant without a schema has no rows, so all deletes are skipped.
            report_skipped(tenant, bundle.name, [error] * count_changes(bundle))
            return BundleRunResponse(snap_token=encode_snap_token(head.snapshot, self._storage.mark))

    async def apply(self, request: ApplyRequest) -> ApplyResponse:
        """Test preconditions, delete by filter and write, in one transaction.

        Raises FailedPrecondition, as ``filter_from_proto`` and ``admit_filter`` for a filter, and otherwise as
        ``write`` and ``delete``. Filters count against max_data_per_write, too.
        """
        not_after = _not_after_of(request)
        change = await self._limited_change(request)
        finish = partial(self._apply, not_after=not_after)
        return await self._atomic(
            request.tenant_id, change, finish, version=request.schema_version, not_after=not_after
        )

    async def apply_parts(self, request: ChangePart) -> ApplyResponse:
        """Apply the merged parts of a change as ``apply`` does, however many rows they have."""
        if request.has_more:
            raise InvalidRequest("the last part of the change is missing; nothing was written", ErrorCode.VALIDATION)
        not_after = _not_after_of(request)
        deletes = await _converted(request.deletes, filter_from_proto)
        writes = await _changeset_of(request.attributes, written=request.relationships, added=request.additions)
        change = AtomicChange(deletes=deletes, writes=[writes])
        finish = partial(self._apply, not_after=not_after)
        return await self._atomic(request.tenant_id, change, finish, not_after=not_after)

    async def dry_run(self, request: ApplyRequest | DeleteRequest) -> DryRun:
        """Return the change that ``apply`` or ``delete_matching`` would make now, or raise as they would."""
        if isinstance(request, ApplyRequest):
            change = await self._limited_change(request)
            return await self._atomic(
                request.tenant_id,
                change,
                self._dry_run,
                version=request.schema_version,
                not_after=_not_after_of(request),
            )
        return await self._delete(request.tenant_id, filters_to_delete(request), self._dry_run)

    async def add(self, request: AddRequest) -> ApplyResponse:
        """Write relationships without shortening the period of any.

        Raises as ``write`` and ``schedule.with_additions``.
        """
        changes = await _changeset_of(request.attributes, added=request.relationships)
        self._ensure_within_limit(len(request.relationships) + len(changes.attributes_written))
        commit = partial(self._apply, change=AtomicChange(writes=[changes]))
        return await under_schemas(self._invoker, request.tenant_id, commit, version=request.schema_version)

    async def import_relationships(self, request: ImportRelationshipsRequest) -> ApplyResponse:
        """Write tuples that are given in their text form, otherwise as ``write``."""
        self._ensure_within_limit(len(request.relationships), "relationships")
        changes = await _changeset(await _converted(request.relationships, _tuple_from_text), ())
        commit = partial(self._apply, change=AtomicChange(writes=[changes]))
        return await under_schemas(self._invoker, request.tenant_id, commit, version=request.schema_version)

    async def delete_matching(self, request: DeleteRequest) -> ApplyResponse:
        """Delete by filters of any breadth, in one transaction. Raises as ``delete``."""
        return await self._delete(request.tenant_id, filters_to_delete(request), self._apply)

    async def _limited_change(self, request: ApplyRequest) -> AtomicChange:
        preconditions = [precondition_from_proto(message) for message in request.preconditions]
        deletes = await _converted(request.deletes, filter_from_proto)
        writes = await _changeset_of(request.attributes, written=request.relationships)
        change = AtomicChange(preconditions, deletes, [writes])
        size = len(writes.tuples_written) + len(writes.attributes_written) + sum(map(size_of, _filters_of(change)))
        self._ensure_within_limit(size, "tuples, attributes and ids of filters")
        return change

    async def _atomic[T](
        self, tenant: str, change: AtomicChange, finish: _Finish[T], *, version: str = "", not_after: float
    ) -> T:
        periods = (each for writes in change.writes for each in writes.periods.items())
        ending = [key for key, period in periods if period.ends_at is not None]

        async def commit(schemas: WriteSchemas) -> T:
            with _naming_renames(schemas, change):
                await _converted(_filters_of(change), partial(admit_filter, schemas.names))
            whole = await self._with_grants(schemas, change, ending=ending)
            # From here on the store enforces not_after, since only it knows whether the commit has begun.
            limit.reschedule(None)
            return await finish(schemas, whole)

        try:
            async with asyncio.timeout(not_after - time.time() if not_after < inf else None) as limit:
                return await under_schemas(self._invoker, tenant, commit, version=version)
        except TimeoutError as error:
            raise DeadlineExceeded("not_after has passed; nothing was written") from error

    async def _write(
        self, tenant: str, version: str, tuple_messages: Sequence[pb.Tuple], attribute_messages: Sequence[pb.Attribute]
    ) -> str:
        async def commit(schemas: WriteSchemas) -> ApplyResponse:
            # Convert only here, so that a missing schema is reported before any error in the data.
            tuples = await _converted(tuple_messages, tuple_from_proto)
            changes = await _changeset(tuples, attribute_messages)
            self._ensure_within_limit(len(changes.tuples_written) + len(changes.attributes_written))
            return await self._apply(schemas, AtomicChange(writes=[changes]))

        return (await under_schemas(self._invoker, tenant, commit, version=version)).snap_token

    async def _delete[T](self, tenant: str, filters: Sequence[DataFilter], finish: _Finish[T]) -> T:
        async def commit(schemas: WriteSchemas) -> T:
            return await finish(schemas, await self._with_grants(schemas, AtomicChange(deletes=filters)))

        return await under_schemas(self._invoker, tenant, commit)

    async def _with_grants(
        self, schemas: WriteSchemas, change: AtomicChange, *, ending: Sequence[RelationTuple] = ()
    ) -> AtomicChange:
        """Return a change whose filters also delete grants; raise NotFound for a filter that can match nothing.

        Args:
            ending: Relationships that the change gives an end. They replace their grants, which would outlast it.
        """
        if not (revoked := [*change.deletes, *ending]):
            return change
        with _naming_renames(schemas, change):
            await self._unmatched.ensure_none(schemas, change.deletes)
        grants = await GrantDeletes(self._storage, schemas).filters(revoked, change.tuples_written)
        return replace(change, deletes=[*change.deletes, *grants])

    async def _skipped_deletes(
        self, schemas: WriteSchemas, bundle: Bundle, changesets: Sequence[Changeset]
    ) -> Sequence[NotFound]:
        """Return why each of a run's deletes that can match nothing cannot.

        Raises NotFound instead if an argument is at fault, and no other revocation would wait for its correction.
        """
        deletes = [where for changes in changesets for where in deletes_in(changes)]
        reasons = {where: error async for where, error in self._unmatched.find(schemas, deletes)}
        if reasons and reasons.keys() >= set(deletes) and not _writes_ban(schemas, changesets):
            templates = [where for _, where in delete_templates(bundle)]
            misspelt = {where async for where, _ in self._unmatched.find(schemas, templates)}
            for where, template in zip(deletes, templates, strict=True):
                if template not in misspelt:
                    raise reasons[where]
        return list(reasons.values())

    async def _apply(
        self, schemas: WriteSchemas, change: AtomicChange, *, bundle: str = "", not_after: float = inf
    ) -> ApplyResponse:
        """Validate the rows that a change writes, and apply it; all RPCs of this class that change data end here."""
        await _admit(schemas, change)
        author = current_author()._replace(bundle=bundle)
        async with self._invoker.writes.writing(schemas.tenant):
            snapshot, deleted = await self._storage.apply(
                schemas.tenant, change, schema=schemas.required, author=author, not_after=not_after
            )
        return ApplyResponse(snap_token=encode_snap_token(snapshot, self._storage.mark), deleted=deleted)

    async def _dry_run(self, schemas: WriteSchemas, change: AtomicChange) -> DryRun:
        await _admit(schemas, change)
        return await dry_run(self._storage, self._invoker, schemas, change)

    def _ensure_within_limit(self, items: int, kinds: str = "tuples and attributes") -> None:
        if items > self._max_data_per_write:
            message = f"{items} {kinds} in one write; at most {self._max_data_per_write} are accepted"
            raise InvalidRequest(message, ErrorCode.MAX_DATA_PER_WRITE_EXCEEDED)


def _filters_of(change: AtomicChange) -> Sequence[DataFilter]:
    return [*(precondition.where for precondition in change.preconditions), *change.deletes]


async def _changeset(tuples: Iterable[RelationTuple], attributes: Sequence[pb.Attribute]) -> Changeset:
    first_values: dict[EntityAttribute, Attribute] = {}
    for attribute in await _converted(attributes, attribute_from_proto):
        first_values.setdefault(attribute.key, attribute)
    return Changeset(tuple(dict.fromkeys(tuples)), tuple(first_values.values()))


async def _changeset_of(
    attributes: Sequence[pb.Attribute],
    *,
    written: Sequence[RelationshipWrite] = (),
    added: Sequence[RelationshipWrite] = (),
) -> Changeset:
    """Return the changeset in which some relationships replace their stored periods, and others join them."""
    replacing = await _converted(written, relationship_from_proto)
    joining = await _converted(added, relationship_from_proto)
    changes = await _changeset((each.key for each in (*replacing, *joining)), attributes)
    # Without times, a plain write does the same as an addition.
    has_times = any(each.period != ALWAYS for each in joining)
    return replace(changes, periods=periods_of(replacing), additions=joining if has_times else ())


async def _admit(schemas: WriteSchemas, change: AtomicChange) -> None:
    with _naming_renames(schemas, change):
        await schemas.admit(change)


def _writes_ban(schemas: WriteSchemas, changesets: Sequence[Changeset]) -> bool:
    may_be_ban = schemas.latest.restrictions.may_be_ban
    return any(
        any(map(may_be_ban, changes.tuples_written)) or any(map(may_be_ban, changes.attributes_written))
        for changes in changesets
    )


@contextmanager
def _naming_renames(schemas: WriteSchemas, change: AtomicChange) -> Iterator[None]:
    """Replace the error for a name that the schema lacks, if a rename has dropped a name of the change."""
    try:
        yield
    except NotFound:
        schemas.renames.ensure_not_dropped(names_in_change(change))
        raise


def _not_after_of(request: ApplyRequest | ChangePart) -> float:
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


def _tuple_from_text(text: str) -> RelationTuple:
    """Parse a tuple, and raise InvalidRequest for names and ids that its message could not have."""
    if row := plain_tuple(text):
        return row
    row = RelationTuple.parse(text)
    try:
        check_fields(tuple_to_proto(row))
    except InvalidRequest as error:
        raise InvalidRequest(f"{text!r}: {error}", error.code) from error
    return row


async def _converted[M, T](messages: Sequence[M], convert: Callable[[M], T]) -> Sequence[T]:
    items: list[T] = []
    async for some in in_slices(messages, _ITEMS_PER_SLICE):
        items += map(convert, some)
    return items


class ChangesService:
    """The methods of ``DataService`` that serve ``ringward.v1.Changes``; both services have a Delete."""

    def __init__(self, data: DataService) -> None:
        self.apply = data.apply
        self.apply_parts = data.apply_parts
        self.add = data.add
        self.import_relationships = data.import_relationships
        self.delete = data.delete_matching
