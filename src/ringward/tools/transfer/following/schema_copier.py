"""Copies a tenant's schema versions, with their ids, and its bundles from one node to another.

The feed names only the latest version, and no bundles. So a report of the feed is only a reason to look: the versions
themselves come from the source's list, which has them all, in order.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager

import grpc

from ringward.convert import time_from_proto
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.base.v1.base_pb2 import DataBundle
from ringward.proto.ringward.v1 import backup_pb2 as backup
from ringward.proto.ringward.v1.bundles_pb2 import BundleListRequest, BundleListResponse
from ringward.sdk.steps import Call
from ringward.storage.base import SchemaRecord
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.retries import RetryingCaller
from ringward.tools.transfer.backup.catalog import restore_versions, schema_writer
from ringward.tools.transfer.backup.rename_history import may_rename
from ringward.tools.transfer.backup.schema_versions import is_same_schema
from ringward.tools.transfer.refusals import if_schema_exists
from ringward.tools.transfer.writing import DELETION_BUNDLE, write_items

_log = logging.getLogger(__name__)

_START_OVER = "delete the tenant there and import a new export, or copy without --schemas"


class SchemaCopier:
    """Keeps the target's list of schema versions equal to the source's.

    It only appends, so the target's list must be the beginning of the source's. Its key is tested at once, so that a
    missing role does not show only at the next schema change.

    Attributes:
        versions: The ids of the versions that both sides had after the last ``copy``, oldest first.
        former_bundles: See ``WrittenDefinitions``.

    Raises:
        CallFailed: The target cannot store versions by id, or its key lacks a role.
    """

    def __init__(self, source: NodeClient, target: NodeClient) -> None:
        self.versions: list[str] = []
        self.former_bundles: dict[str, DataBundle | None] = {}
        self._source = source
        self._target = target
        self._may_rename = False
        with _failing_as(f"cannot copy schemas to {target.address}"):
            self._test_roles()

    def copy(self) -> list[str]:
        """Copy the versions that the target lacks, then the bundles; return the ids of those versions, oldest first.

        Raises:
            CallFailed: The target has a version that the source lacks, or a call kept failing for about a minute.
        """
        with _failing_as(f"cannot copy schemas from {self._source.address} to {self._target.address}"):
            # A deleted tenant lists no bundles, which must not delete the target's. Its versions, read later, tell.
            bundles = _bundles(self._source)
            # Read the target first: if another copy runs, it cannot then seem to be ahead of the source.
            stored = self._new_versions(self._target)
            wanted = self._new_versions(self._source)
            self._require_same_beginning(stored, wanted)
            missing = wanted[len(stored) :]
            # A rename ends with a version that has no clause, so earlier versions count too.
            self._may_rename |= any(may_rename(record.text) for record in wanted)
            with schema_writer(self._target, has_steps=self._may_rename and bool(missing)) as writer:
                restore_versions(writer, missing)
            self.versions += [record.version for record in wanted]
            self._store_bundles(bundles)
        return [record.version for record in missing]

    def _test_roles(self) -> None:
        """Send an empty write of schemas and one of data."""
        target = self._target
        request = backup.BackupWriteSchemasRequest(tenant_id=target.tenant)
        response = target.call("/ringward.v1.Backup/WriteSchemas", request, backup.BackupWriteSchemasResponse)
        with if_schema_exists():
            write_items(target, target.tenant, [])
        if response.times_replaced:
            _log.warning(
                f"the key for {target.address} lacks the role admin, so copied schema versions get the present time,"
                " which `ringward compare` reports as a difference"
            )

    def _new_versions(self, node: NodeClient) -> list[SchemaRecord]:
        """Return a node's versions that came after ``versions``, oldest first."""
        last_shared = self.versions[-1] if self.versions else ""
        request = backup.BackupListSchemasRequest(tenant_id=node.tenant)
        found: list[SchemaRecord] = []
        listing = Call("/ringward.v1.Backup/ListSchemas", request, backup.BackupListSchemasResponse)
        for page in RetryingCaller(node).pages(listing):
            for each in page.versions:
                if each.version == last_shared:
                    return found[::-1]
                found.append(SchemaRecord(each.version, each.schema, time_from_proto(each.created_at)))
        if last_shared:
            message = f"tenant {node.tenant!r} at {node.address} has lost the version {last_shared}"
            raise CallFailed(f"{message}; was it deleted, or its database restored?", grpc.StatusCode.NOT_FOUND)
        return found[::-1]

    def _require_same_beginning(self, stored: Sequence[SchemaRecord], wanted: Sequence[SchemaRecord]) -> None:
        for number, record in enumerate(stored):
            if number >= len(wanted):
                problem = f"the version {record.version}, which the source lacks"
            elif record.version != wanted[number].version:
                problem = f"the version {record.version} where the source has {wanted[number].version}"
            elif not is_same_schema(record.text, wanted[number].text):
                problem = f"another text for the version {record.version}"
            else:
                continue
            message = f"the schemas have diverged: tenant {self._target.tenant!r} at the target has {problem}"
            raise CallFailed(f"{message}; {_START_OVER}", grpc.StatusCode.FAILED_PRECONDITION)

    def _store_bundles(self, wanted: Mapping[str, DataBundle]) -> None:
        tenant = self._target.tenant
        caller = RetryingCaller(self._target)
        stored = _bundles(self._target)
        # One call for each, since together they may exceed the size of a request.
        for name, bundle in wanted.items():
            if stored.get(name) != bundle:
                write = pb.BundleWriteRequest(tenant_id=tenant, bundles=[bundle])
                caller.call("/base.v1.Bundle/Write", write, pb.BundleWriteResponse)
                self.former_bundles[name] = stored.get(name)
                _log.info(f"copied the bundle {name!r}")
        for name in sorted(stored.keys() - wanted.keys()):
            delete = pb.BundleDeleteRequest(tenant_id=tenant, name=name)
            try:
                caller.call("/base.v1.Bundle/Delete", delete, pb.BundleDeleteResponse)
            except CallFailed as error:
                # The bundle is already gone if an earlier attempt deleted it and its answer was lost.
                if error.code is not grpc.StatusCode.NOT_FOUND:
                    raise
            self.former_bundles[name] = stored[name]
            _log.info(f"deleted the bundle {name!r}, which the source lacks")


@contextmanager
def _failing_as(summary: str) -> Iterator[None]:
    """Begin the message of a failed call with the summary."""
    try:
        yield
    except CallFailed as error:
        problem = str(error)
        if error.code is grpc.StatusCode.UNIMPLEMENTED:
            problem = f"--schemas needs Ringward on both sides, to keep the ids of versions ({error})"
        raise CallFailed(f"{summary}: {problem}", error.code) from error


def _bundles(node: NodeClient) -> dict[str, DataBundle]:
    listing = Call("/ringward.v1.Bundles/List", BundleListRequest(tenant_id=node.tenant), BundleListResponse)
    return {
        each.name: each
        for page in RetryingCaller(node).pages(listing)
        for each in page.bundles
        if each.name != DELETION_BUNDLE
    }
