from __future__ import annotations

from collections.abc import Callable

import pytest

from ringward.proto.base.v1.base_pb2 import CHECK_RESULT_ALLOWED, CHECK_RESULT_DENIED, CHECK_RESULT_UNSPECIFIED
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.tools.client.connection import NodeAccess, connected
from ringward.tools.replay.comparison import AccessChange, ReplayComparison, ReplayedBatch, change_between
from ringward.tools.replay.record_reader import LoggedCheck
from tests.tools.replay.insight_node import InsightNode

ALLOWED, DENIED, NONE = CHECK_RESULT_ALLOWED, CHECK_RESULT_DENIED, CHECK_RESULT_UNSPECIFIED
QUESTION = "document:plan#view@user:ann"
OLD, NEW = "", "new"


def logged(can: int = ALLOWED, **more: object) -> LoggedCheck:
    fields = {"entity": "document:plan", "permission": "view", "subject": "user:ann", "schema_version": "v1"}
    return LoggedCheck(pb.Decision(tenant_id="t1", can=can, **fields, **more))


def compared(node: InsightNode, *checks: LoggedCheck, against: InsightNode | None = None) -> ReplayedBatch:
    with connected(NodeAccess(node.address)) as original, connected(NodeAccess((against or node).address)) as other:
        asked = other if against else original
        return ReplayComparison(asked, original, schema=NEW, wants_reason=lambda *_: True).compare(checks)


@pytest.mark.parametrize(
    ("before", "after", "change"),
    [
        (ALLOWED, ALLOWED, None),
        (ALLOWED, DENIED, AccessChange.LOST),
        (ALLOWED, NONE, AccessChange.FAILS),
        (DENIED, ALLOWED, AccessChange.GAINED),
        (DENIED, NONE, AccessChange.FAILS),
        (NONE, ALLOWED, AccessChange.GAINED),
        (NONE, DENIED, None),
        (NONE, NONE, None),
    ],
)
def test_changes_between_outcomes_are_classified(before: int, after: int, change: AccessChange | None) -> None:
    assert change_between(before, after) is change


def test_replay_at_the_recorded_snapshot_compares_with_the_recorded_answer(insight_node: InsightNode) -> None:
    batch = compared(insight_node, logged(ALLOWED), logged(DENIED))
    (flip,) = batch.flips
    assert (flip.change, flip.before, flip.after) == (AccessChange.LOST, ALLOWED, DENIED)
    assert flip.reason == f"because of {QUESTION}"
    assert [request.schema for request in insight_node.requests] == [NEW, NEW]  # the second for the reason
    assert batch.counts.at_present == 0


def test_replay_on_current_data_evaluates_both_schemas(insight_node: InsightNode) -> None:
    insight_node.present = True
    # ann was removed since: her record differs from the new answer, and no schema is to blame
    assert compared(insight_node, logged(ALLOWED)).flips == []
    # she was added since, and the new schema would deny her as the record does
    insight_node.replies = {(OLD, QUESTION): ALLOWED}
    batch = compared(insight_node, logged(DENIED))
    assert [flip.change for flip in batch.flips] == [AccessChange.LOST]
    assert (batch.counts.at_present, batch.counts.by_record) == (1, 0)


def test_a_masked_check_is_judged_only_if_the_node_confirms_independence(insight_node: InsightNode) -> None:
    batch = compared(insight_node, logged(ALLOWED, masked=True), logged(DENIED, masked=True))
    assert (batch.flips, batch.counts.unjudged) == ([], 2)
    insight_node.independent = (NEW,)
    assert [flip.change for flip in compared(insight_node, logged(ALLOWED, masked=True)).flips] == [AccessChange.LOST]
    insight_node.present = True  # now the old schema must answer, too
    assert compared(insight_node, logged(ALLOWED, masked=True)).counts.unjudged == 1


def test_a_check_that_needs_the_masked_part_is_not_judged(insight_node: InsightNode) -> None:
    insight_node.replies = {
        (OLD, QUESTION): "failed to evaluate: no hour",
        (NEW, QUESTION): "failed to evaluate: no day",
    }
    batch = compared(insight_node, logged(ALLOWED, masked=True))
    assert (batch.flips, batch.counts.unjudged, batch.counts.by_record) == ([], 1, 0)
    insight_node.replies[NEW, QUESTION] = "there is no such permission"
    insight_node.independent = (NEW,)
    batch = compared(insight_node, logged(ALLOWED, masked=True))
    assert [flip.change for flip in batch.flips] == [AccessChange.FAILS]


def test_a_failed_check_is_reevaluated_under_the_old_schema(insight_node: InsightNode) -> None:
    insight_node.replies = {(OLD, QUESTION): ALLOWED, (NEW, QUESTION): ALLOWED}
    assert compared(insight_node, logged(NONE, error="ERROR_CODE_CANCELLED")).flips == []
    insight_node.replies = {(OLD, QUESTION): "no such permission", (NEW, QUESTION): ALLOWED}
    assert [flip.change for flip in compared(insight_node, logged(NONE)).flips] == [AccessChange.GAINED]


def test_the_recorded_answer_is_used_if_the_old_schema_is_gone(insight_node: InsightNode) -> None:
    insight_node.present = True
    insight_node.replies = {(OLD, QUESTION): "no such version"}
    batch = compared(insight_node, logged(ALLOWED))
    assert [flip.change for flip in batch.flips] == [AccessChange.LOST]
    assert batch.counts.by_record == 1


def test_two_nodes_are_compared_with_each_other(insight_nodes: Callable[[], InsightNode]) -> None:
    first, second = insight_nodes(), insight_nodes()
    second.present = True
    second.replies = {(NEW, QUESTION): ALLOWED}
    assert [flip.change for flip in compared(first, logged(ALLOWED), against=second).flips] == [AccessChange.GAINED]
    first.replies = {(OLD, QUESTION): ALLOWED}
    assert compared(first, logged(DENIED), against=second).flips == []


def test_a_batch_that_times_out_is_split(insight_node: InsightNode) -> None:
    insight_node.most = 3
    batch = compared(insight_node, *(logged(ALLOWED) for _ in range(10)))
    assert len(batch.flips) == 10
    assert {len(request.decisions) for request in insight_node.requests} == {10, 5, 2, 3}
