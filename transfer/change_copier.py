"""Applies the transactions of one node to a second system, which may be a Permify."""

from __future__ import annotations

import logging
import re
from collections.abc import Sequence

import grpc

from ringward.api.convert import attribute_from_proto, tuple_from_proto
from ringward.client.connection import CallFailed, NodeClient
from ringward.client.data_text import DataPattern, Stored
from ringward.client.pages import read_data, schema_versions
from ringward.client.retries import RetryingCaller
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.transfer.writing import BatchWriter, write_request

_log = logging.getLogger(__name__)

_SEPARATOR = re.compile("[@:|]")  # Permify cannot parse bundle text with one of these in an id
_REFUSALS = (grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.NOT_FOUND, grpc.StatusCode.OUT_OF_RANGE)
_DELETIONS_AT_ONCE = 1000


class ChangeCopier:
    """Copies transactions in order. refused: how many items the target has refused.

    Raises CallFailed at once unless the target is reachable, accepts the key and has a schema for the tenant.
    """

    def __init__(self, source: NodeClient, target: NodeClient) -> None:
        self.refused = 0
        self._source = source
        self._target = target
        self._caller = RetryingCaller(target)
        try:
            self._versions = schema_versions(target)
            self._is_ringward = target.is_ringward()
        except CallFailed as error:
            hint = "for a key or TLS, give --to the name of a saved connection (ringward context)"
            raise CallFailed(f"cannot copy to {target.address}: {error}; {hint}", error.code) from error
        if not self._versions:
            message = f"cannot copy to {target.address}: tenant {target.tenant!r} has no schema there"
            raise CallFailed(message, grpc.StatusCode.NOT_FOUND)

    def copy(self, transaction: base_pb2.DataChanges) -> None:
        """Delete, then write, what the transaction changed. Copying a transaction twice is harmless.

        Raises CallFailed if the target keeps failing for about a minute.
        """
        last: dict[object, tuple[Stored, bool]] = {}  # an attribute with a new value is deleted and written in one
        for change in transaction.data_changes:
            item = item_of(change)
            key = item if isinstance(item, RelationTuple) else item.key
            last[key] = item, change.operation == base_pb2.DataChange.OPERATION_CREATE
        try:
            self._delete([item for item, is_written in last.values() if not is_written], transaction.snap_token)
            self._write([item for item, is_written in last.values() if is_written])
        except CallFailed as error:
            raise CallFailed(f"cannot copy to {self._target.address}: {error}", error.code) from error

    def _delete(self, items: Sequence[Stored], snap_token: str) -> None:
        bundled = []
        for item in items:
            ids = item.entity_id + (item.subject_id if isinstance(item, RelationTuple) else "")
            if self._is_ringward or not _SEPARATOR.search(ids):
                bundled.append(item)
            else:
                self._delete_by_filter(item, snap_token)
        for start in range(0, len(bundled), _DELETIONS_AT_ONCE):
            BatchWriter(self._target).delete(bundled[start : start + _DELETIONS_AT_ONCE])

    def _delete_by_filter(self, item: Stored, snap_token: str) -> None:
        """Delete with Data.Delete. Its filter for ``group:a`` also matches ``group:a#member``, which is written again.

        Those usersets are read from the source, so that a run that ends between the two calls does not lose them.
        """
        if isinstance(item, RelationTuple):
            pattern = DataPattern(*item)
            usersets = list(read_data(self._source, pattern, snap_token=snap_token))
        else:
            pattern, usersets = DataPattern(item.entity_type, item.entity_id, attribute=item.name), []
        request = pb.DataDeleteRequest(
            tenant_id=self._target.tenant,
            tuple_filter=pattern.tuple_filter or base_pb2.TupleFilter(),
            attribute_filter=pattern.attribute_filter or base_pb2.AttributeFilter(),
        )
        self._caller.call("/base.v1.Data/Delete", request, pb.DataDeleteResponse)
        self._write(usersets)

    def _write(self, items: Sequence[Stored]) -> None:
        """Write under the latest schema, or else under an older version, which the application may have pinned."""
        if not items or not (refusal := self._try_write(items, "")):
            return
        if len(items) > 1:
            self._write(items[: len(items) // 2])
            self._write(items[len(items) // 2 :])
        elif all(self._try_write(items, version) for version in self._versions):
            self.refused += 1
            _log.warning(f"{self._target.address} refuses {items[0]}: {refusal}")

    def _try_write(self, items: Sequence[Stored], version: str) -> str:
        """Return why the target refuses the items; empty if they were written."""
        request = write_request(self._target.tenant, items)
        request.metadata.schema_version = version
        try:
            self._caller.call("/base.v1.Data/Write", request, pb.DataWriteResponse)
        except CallFailed as error:
            if error.code not in _REFUSALS:
                raise
            return str(error)
        return ""


def item_of(change: base_pb2.DataChange) -> Stored:
    """The relationship or attribute that a change writes or deletes."""
    if change.WhichOneof("type") == "tuple":
        return tuple_from_proto(change.tuple)
    return attribute_from_proto(change.attribute)
