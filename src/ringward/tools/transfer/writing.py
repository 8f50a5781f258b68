"""Writes and deletes batches, and splits a refused batch to find the items at fault."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

import grpc

from ringward.model.attributes import Attribute, EntityAttribute
from ringward.model.caller import Allowance
from ringward.model.periods import ALWAYS, Relationship
from ringward.model.tuples import RelationTuple
from ringward.model.undo import RowKey
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.changes_pb2 import ApplyResponse, ImportRelationshipsRequest
from ringward.tools.client.change_request import (
    ADD,
    APPLY,
    IMPORT,
    PatternChange,
    add_request,
    apply_request,
    joined,
    write_request,
)
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.data_text import DataItem, DataPattern, Stored
from ringward.tools.client.retries import RetryingCaller
from ringward.tools.transfer.ledger import epoch_of
from ringward.tools.transfer.plain_rows import PlainRows
from ringward.tools.transfer.source import Writable

REFUSALS = frozenset({
    grpc.StatusCode.INVALID_ARGUMENT,
    grpc.StatusCode.NOT_FOUND,
    grpc.StatusCode.FAILED_PRECONDITION,
    grpc.StatusCode.OUT_OF_RANGE,
})  # fmt: skip
"""The codes with which a node refuses what a write contains."""

TOO_MANY = "ERROR_CODE_MAX_DATA_PER_WRITE_EXCEEDED"
"""The reason with which a node refuses too many items."""

_NO_SCHEMA = "ERROR_CODE_SCHEMA_NOT_FOUND"
_NO_BUNDLE = "ERROR_CODE_BUNDLE_NOT_FOUND"
_SEPARATOR = re.compile("[@:|]")
_CHANGES_PER_CALL = 100  # each has several items, and by default a node accepts 1000 items

DELETION_BUNDLE = "ringward_import_deletions"
"""The temporary bundle that ``BatchWriter.run_as_bundle`` creates."""


class BatchOutcome(NamedTuple):
    """What became of a batch.

    Attributes:
        refused: The items that the node refused, each with its reason.
        tokens: The snap tokens of the transactions that wrote the others.
    """

    refused: Mapping[Writable, str] = {}
    tokens: Sequence[str] = ()

    def merged(self, other: BatchOutcome) -> BatchOutcome:
        """Return the outcome of both batches together."""
        return BatchOutcome({**self.refused, **other.refused}, [*self.tokens, *other.tokens])


class BatchWriter:
    """Adds and deletes relationships and attributes.

    It is thread-safe.

    Args:
        version_for: Returns the schema version to write an item under, empty for the latest; see ``VersionRules``.
    """

    def __init__(self, node: NodeClient, version_for: Callable[[DataItem], str] = lambda _: "") -> None:
        self._version_for = version_for
        self._node = node
        self._tenant = node.tenant
        self._caller = RetryingCaller(node)
        self._takes_text = True  # Permify does not

    def write(self, items: Sequence[Writable]) -> BatchOutcome:
        """Add the items, except for those that the node refuses.

        A ``PatternChange`` is never split. Writes are idempotent, so a call without an answer is retried.

        Raises:
            CallFailed: No attempt was answered, or the refusal is about the caller and not about an item.
        """
        by_version: defaultdict[str, list[DataItem]] = defaultdict(list)
        changes = []
        for item in items:
            if isinstance(item, PatternChange):
                changes.append(item)
            else:
                by_version[self._version_for(item)].append(item)
        outcome = BatchOutcome()
        for version, group in by_version.items():
            add = partial(write_items, self._caller, self._tenant, version=version, only_adds=True)
            outcome = outcome.merged(self._write(group, add))
        for start in range(0, len(changes), _CHANGES_PER_CALL):
            outcome = outcome.merged(self._write(changes[start : start + _CHANGES_PER_CALL], self._apply))
        return outcome

    def write_plain(self, rows: PlainRows) -> BatchOutcome | None:
        """Add all the rows in one call, raising as ``write``; return None if they have to be passed to ``write``."""
        version, *others = set(map(self._version_for, rows.samples.values()))
        if others or not self._takes_text:
            return None
        request = ImportRelationshipsRequest(tenant_id=self._tenant, schema_version=version, relationships=rows.texts)
        try:
            return BatchOutcome(tokens=[self._caller.call(IMPORT, request, ApplyResponse).snap_token])
        except CallFailed as error:
            if error.code is grpc.StatusCode.UNIMPLEMENTED:
                self._takes_text = False
            elif error.code not in REFUSALS:
                raise
            return None

    def _apply(self, changes: Sequence[PatternChange]) -> str:
        request = apply_request(self._tenant, joined(changes))
        return self._caller.call(APPLY, request, ApplyResponse).snap_token

    def _write[W: Writable](self, items: Sequence[W], send: Callable[[Sequence[W]], str]) -> BatchOutcome:
        try:
            token = send(items)
        except CallFailed as error:
            if error.code is grpc.StatusCode.UNIMPLEMENTED:
                raise CallFailed(f"importing times needs Ringward as the target: {error}", error.code) from error
            # Without a schema every item would be refused, so bisecting would not help.
            if error.code not in REFUSALS or error.reason == _NO_SCHEMA:
                raise
            if len(items) == 1:
                return BatchOutcome({items[0]: str(error)})
            middle = len(items) // 2
            return self._write(items[:middle], send).merged(self._write(items[middle:], send))
        return BatchOutcome(tokens=[token])

    def delete(self, items: Sequence[Stored]) -> None:
        """Delete exactly these items, in one transaction if the node accepts that many.

        A filter of Data.Delete that names ``group:a`` would match ``group:a#member`` as well, so this runs a bundle.
        The node skips an item that no schema version admits and that it lacks, and the client logs its warning.

        Raises:
            CallFailed: A call to the node failed.
        """
        try:
            self.run_as_bundle(deletion_of([item.key if isinstance(item, Attribute) else item for item in items]))
        except CallFailed as error:
            if error.reason != TOO_MANY or len(items) == 1:
                raise
            middle = len(items) // 2
            self.delete(items[:middle])
            self.delete(items[middle:])

    def run_as_bundle(self, *operations: base_pb2.Operation) -> str:
        """Run the operations in one transaction, and return its snap token or raise CallFailed."""
        tenant = self._tenant
        caller = RetryingCaller(copying(self._node))
        bundle = base_pb2.DataBundle(name=DELETION_BUNDLE, operations=operations)
        caller.call(
            "/base.v1.Bundle/Write", pb.BundleWriteRequest(tenant_id=tenant, bundles=[bundle]), pb.BundleWriteResponse
        )
        run = pb.BundleRunRequest(tenant_id=tenant, name=DELETION_BUNDLE, arguments={"braces": "{{"})
        response = caller.call("/base.v1.Data/RunBundle", run, pb.BundleRunResponse)
        if epoch_of(response.snap_token):  # Permify might answer the read from a replica that lags
            self._require_stored(bundle)
        try:
            self._caller.call(
                "/base.v1.Bundle/Delete",
                pb.BundleDeleteRequest(tenant_id=tenant, name=DELETION_BUNDLE),
                pb.BundleDeleteResponse,
            )
        except CallFailed as error:
            # The bundle is already gone if an earlier attempt deleted it and its answer was lost.
            if error.reason != _NO_BUNDLE:
                raise
        return response.snap_token

    def stop(self) -> None:
        """Stop retrying failed calls."""
        self._caller.stop()

    def _require_stored(self, bundle: base_pb2.DataBundle) -> None:
        """Raise CallFailed if a failover has brought back the previous deletion's bundle, which then ran instead."""
        request = pb.BundleReadRequest(tenant_id=self._tenant, name=bundle.name)
        if self._caller.call("/base.v1.Bundle/Read", request, pb.BundleReadResponse).bundle != bundle:
            message = f"a deletion is lost, since a failover or another copy has replaced the bundle {bundle.name!r}"
            raise CallFailed(f"{message}; resume the command", grpc.StatusCode.DATA_LOSS)


class NoWriter:
    """A writer for dry runs, which accepts everything and writes nothing."""

    def write(self, items: Sequence[Writable]) -> BatchOutcome:  # noqa: ARG002 - as the protocol has it
        """Return no refusals."""
        return BatchOutcome()

    def write_plain(self, rows: PlainRows) -> BatchOutcome:  # noqa: ARG002 - as the protocol has it
        """Return no refusals."""
        return BatchOutcome()

    def stop(self) -> None:
        """Do nothing."""


def copying(node: NodeClient) -> NodeClient:
    """Return a client for a restore or a copy, which stores what its source stored even where that lifts a ban."""
    return node.allowing(*Allowance)


def write_items(
    caller: NodeClient | RetryingCaller,
    tenant: str,
    items: Sequence[DataItem],
    version: str = "",
    *,
    only_adds: bool = False,
) -> str:
    """Write items in one transaction, and return its snap token or raise CallFailed.

    It uses ``base.v1`` unless an item has times.

    Args:
        only_adds: Whether to merge times with the stored ones instead of replacing them.
    """
    if any(item.period != ALWAYS for item in items if isinstance(item, Relationship)):
        change = add_request(tenant, items) if only_adds else apply_request(tenant, PatternChange(write=items))
        change.schema_version = version
        return caller.call(ADD if only_adds else APPLY, change, ApplyResponse).snap_token
    return caller.call("/base.v1.Data/Write", write_request(tenant, items, version), pb.DataWriteResponse).snap_token


def delete_by_pattern(caller: NodeClient | RetryingCaller, tenant: str, pattern: DataPattern) -> str:
    """Delete by a pattern with ``base.v1``, which reports no count, and return the snap token."""
    request = pb.DataDeleteRequest(
        tenant_id=tenant,
        tuple_filter=pattern.tuple_filter or base_pb2.TupleFilter(),
        attribute_filter=pattern.attribute_filter or base_pb2.AttributeFilter(),
    )
    return caller.call("/base.v1.Data/Delete", request, pb.DataDeleteResponse).snap_token


def fits_any_bundle(key: RowKey) -> bool:
    """Return whether Permify, too, reads the ids of a row as they stand in the text of a bundle."""
    return not _SEPARATOR.search(key.entity_id + (key.subject_id if isinstance(key, RelationTuple) else ""))


def deletion_of(keys: Sequence[RowKey]) -> base_pb2.Operation:
    """Return the operation of a bundle that deletes exactly these rows."""
    return base_pb2.Operation(
        relationships_delete=dict.fromkeys(_template_of(key) for key in keys if isinstance(key, RelationTuple)),
        attributes_delete=dict.fromkeys(  # the syntax requires a value, which is ignored
            f"{_template_of(key)}|boolean:true" for key in keys if isinstance(key, EntityAttribute)
        ),
    )


def _template_of(key: RowKey) -> str:
    """Return the text of a row, in which an id opens no placeholder; ``run_as_bundle`` supplies the argument."""
    return str(key).replace("{{", "{{.braces}}")
