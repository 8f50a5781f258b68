"""Calls the Undo service, and joins each stream into one response with all rows and the summary."""

from __future__ import annotations

from copy import deepcopy

import grpc

from ringward.proto.ringward.v1 import undo_pb2 as pb
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.plans import receive_joined

_ACTIONS = {pb.UNDO_ACTION_RESTORE, pb.UNDO_ACTION_REMOVE, pb.UNDO_ACTION_LEAVE, pb.UNDO_ACTION_ENDED}


def plan_undo(node: NodeClient, selection: pb.UndoRequest) -> pb.UndoResponse:
    """Return what an undo of the selected changes would do, or raise CallFailed."""
    plan = receive_joined(node, "/ringward.v1.Undo/Plan", selection, pb.UndoResponse)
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
    return receive_joined(node, "/ringward.v1.Undo/Apply", request, pb.UndoResponse)
