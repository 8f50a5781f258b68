"""Asks a node who would gain and who would lose access by ``data apply`` or ``data delete``."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import grpc

from ringward.cli.ignored_options import warn_of_ignored
from ringward.cli.node_commands.command import FAILED, long_running
from ringward.cli.node_commands.impact import ACCESS_CHANGES, REFUSALS, ImpactOptions, failure_message, print_impacts
from ringward.cli.terminal import give_up, warn
from ringward.proto.ringward.v1 import preview_pb2 as pb
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest, DeleteRequest
from ringward.proto.ringward.v1.insight_pb2 import PermissionImpact
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.transfer.backup.catalog import read_latest_version

_FAULTS_OF_CHANGES = (grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.NOT_FOUND, grpc.StatusCode.FAILED_PRECONDITION)


def preview_change(
    node: NodeClient, change: ApplyRequest | DeleteRequest, options: ImpactOptions, *, is_needed: bool
) -> Sequence[PermissionImpact] | None:
    """Return the impact of a change on each permission.

    Args:
        is_needed: If False, and the node will not preview for this caller, this warns and returns None.

    Raises:
        CallFailed: The node would refuse the change. Any other failure ends the command.
    """
    is_apply = isinstance(change, ApplyRequest)
    request = (pb.PreviewApplyRequest if is_apply else pb.PreviewDeleteRequest).FromString(change.SerializeToString())
    request.time_limit_ms = options.time_limit_ms
    request.examples = options.examples or 0
    method = f"/ringward.v1.Preview/{'PreviewApply' if is_apply else 'PreviewDelete'}"
    options.ensure_known(_latest_schema(node))
    try:
        with long_running(node, "comparing access", if_cancelled="") as client:
            response = client.call(method, request, pb.PreviewResponse)
    except CallFailed as error:
        if error.code in _FAULTS_OF_CHANGES:
            raise
        if is_needed or error.code not in REFUSALS:
            give_up(failure_message(error), code=FAILED)
        warn(failure_message(error))
        return None
    if not response.snap_token:
        give_up(f"{node.address} gave an empty answer, so who gains or loses access is unknown", code=FAILED)
    return response.results


def guard_change(node: NodeClient, change: ApplyRequest | DeleteRequest, options: ImpactOptions) -> None:
    """End the command before a real change if a --fail-on option applies to it; raise as ``preview_change``."""
    if not options.may_fail:
        warn_of_ignored("examples", "time_limit", reason="without --dry-run, --fail-on-gain or --fail-on-loss")
        return
    impacts = preview_change(node, change, options, is_needed=True) or ()
    if violations := options.violations(impacts):
        print_impacts(impacts, options, is_error=True)
        give_up(*violations, "nothing was changed", code=ACCESS_CHANGES)


def _latest_schema(node: NodeClient) -> Iterator[CompiledSchema]:
    if latest := read_latest_version(node):
        yield compile_schema(latest.text)
