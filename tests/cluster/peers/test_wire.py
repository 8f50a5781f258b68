"""Errors and node information arrive as they were sent."""

import pytest

from ringward.cluster.member import Member
from ringward.cluster.peers.node_info import NodeInfo, NodeState, Protocols, node_info_from_proto, node_info_to_proto
from ringward.cluster.peers.wire import error_from_proto, error_to_proto
from ringward.model.errors import (
    Conflict,
    ErrorCode,
    InvalidRequest,
    LimitExceeded,
    NotFound,
    OutsideSchema,
    RuleFailed,
    SnapshotExpired,
    TokenFault,
    Unavailable,
)
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb


@pytest.mark.parametrize(
    ("sent", "kind"),
    [
        (NotFound, NotFound),
        (OutsideSchema, OutsideSchema),
        (RuleFailed, RuleFailed),
        (SnapshotExpired, InvalidRequest),
        (LimitExceeded, LimitExceeded),
        (Conflict, Unavailable),
    ],
)
def test_errors_keep_their_kind_code_and_text(sent, kind):
    arrived = error_from_proto(error_to_proto(sent("bad \udc00 id", ErrorCode.VALIDATION)))
    assert (type(arrived), arrived.code, str(arrived)) == (kind, ErrorCode.VALIDATION, "bad ? id")


def test_an_error_keeps_the_fault_of_its_token():
    assert (
        error_from_proto(error_to_proto(InvalidRequest("", token_fault=TokenFault.LOST))).token_fault is TokenFault.LOST
    )


@pytest.mark.parametrize("state", NodeState)
def test_node_information_arrives_unchanged(state):
    info = NodeInfo("0123456789abcdef", Protocols(1, 3), Member("a:5000", "north", 7, "1.2.3"), state)
    assert node_info_from_proto(node_info_to_proto(info)) == info


def test_an_unknown_state_is_refused():
    with pytest.raises(ValueError, match="no state of a node: 9"):
        node_info_from_proto(pb.CardResponse(state=9))
