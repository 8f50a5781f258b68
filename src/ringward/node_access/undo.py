"""Calls the Undo service, and joins each stream into one response with all rows and the summary."""

from __future__ import annotations

import math
import time
from copy import deepcopy

import grpc

from ringward.node_access.connection import CallFailed, NodeClient
from ringward.proto.ringward.v1 import undo_pb2 as pb
from ringward.sdk.errors import Unavailable
from ringward.sdk.steps import Call, Receive

_ACTIONS = {pb.UNDO_ACTION_RESTORE, pb.UNDO_ACTION_REMOVE, pb.UNDO_ACTION_LEAVE, pb.UNDO_ACTION_ENDED}


def plan_undo(node: NodeClient, selection: pb.UndoRequest) -> pb.UndoResponse:
    """Return what an undo of the selected changes would do, or raise CallFailed."""
    plan = _receive_all(node, "/ringward.v1.Undo/Plan", selection)
    # Nobody can agree to a plan that is shown in part.
    if unknown := {row.action for row in plan.rows} - _ACTIONS:
        text = f"{node.address} plans the unknown action {min(unknown)}; use the command of the node's release"
        raise CallFailed(text, grpc.StatusCode.UNIMPLEMENTED)
    return plan


def apply_undo(node: NodeClient, selection: pb.UndoRequest, plan: pb.UndoSummary) -> pb.UndoResponse:
    """Take back the changes of a plan, and return what was done.

    Raises:
        CallFailed: The call failed. Unless the node refused it, the undo may have been committed.
    """
    request = deepcopy(selection)
    request.plan_id = plan.plan_id
    request.plan_token = plan.plan_token
    request.since.CopyFrom(plan.since)
    request.until.CopyFrom(plan.until)
    return _receive_all(node, "/ringward.v1.Undo/Apply", request)


def _receive_all(node: NodeClient, method: str, request: pb.UndoRequest) -> pb.UndoResponse:
    """Read a stream to its end.

    Unlike ``NodeClient.stream``, this keeps to the client's timeout, and to the keepalive of ``without_timeout``.
    """
    timeout_s = node.access.timeout_s
    deadline = time.monotonic() + timeout_s
    step = Receive(Call(method, request, pb.UndoResponse))
    joined = pb.UndoResponse()
    try:
        while True:
            step.idle_s = None if timeout_s == math.inf else deadline - time.monotonic()
            message = node.perform(step)
            if message is None:
                break
            joined.MergeFrom(message)
    except CallFailed as error:
        if error.code is grpc.StatusCode.UNIMPLEMENTED:
            text = f"{node.address} cannot undo changes; use the gRPC port of a node newer than 0.5.0"
            raise CallFailed(text, error.code) from error
        # The connection's own message would speak of a heartbeat.
        if time.monotonic() >= deadline:
            text = f"{node.address} gave no complete answer within {timeout_s:g} s"
            raise Unavailable(text, grpc.StatusCode.DEADLINE_EXCEEDED) from error
        raise
    finally:
        step.cancel()
    if not joined.HasField("summary"):
        raise Unavailable(f"{node.address} ended its answer without a summary", grpc.StatusCode.DATA_LOSS)
    return joined
