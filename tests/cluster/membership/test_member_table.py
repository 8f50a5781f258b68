"""The member table combines the backend's view with each node's own reported state."""

from __future__ import annotations

from dataclasses import replace

import pytest

from ringward.cluster.member import Member
from ringward.cluster.membership.member_table import MemberTable
from ringward.cluster.peers.node_info import NodeInfo, NodeState, PeerRefused, Protocols
from ringward.model.snapshot import DatabaseId
from tests.cluster.membership.stage import SILENT, Stage, info, listed

JOINING, LEAVING = NodeState.JOINING, NodeState.LEAVING


@pytest.fixture
def stage() -> Stage:
    return Stage()


# Coming


def test_a_listed_node_enters_once_it_reports_serving(stage: Stage) -> None:
    stage.say(info("a"))
    stage.see(listed("me", "a"))
    assert stage.names == "me"
    stage.wait(0.3)
    assert stage.names == "a me"
    assert stage.published == [(0.3, frozenset({info("a").member, info("me").member}))]


def test_an_unresponsive_node_stays_out_and_is_probed_with_backoff(stage: Stage) -> None:
    stage.see(listed("a"))
    stage.wait(30.0)
    assert stage.names == "me"
    assert stage.times_asked("a") == [0.0, 0.5, 1.5, 3.5, 7.5, 12.5, 17.5, 22.5, 27.5]
    stage.say(info("a"))
    stage.wait(6.0)
    assert stage.names == "a me"


def test_a_joining_node_is_asked_again_until_it_serves(stage: Stage) -> None:
    stage.say(info("a", JOINING))
    stage.see(listed("a"))
    stage.wait(1.9)
    assert stage.times_asked("a") == [0.0, 0.5, 1.0, 1.5]
    assert stage.names == "me"
    stage.say(info("a"))
    stage.wait(0.5)
    assert stage.names == "a me"


OURS, RESTARTED = DatabaseId(1, "first"), DatabaseId(1, "second")


@pytest.mark.parametrize(
    ("database", "reason"), [(DatabaseId(2, "first"), "another database"), (RESTARTED, "another copy")]
)
def test_a_node_on_another_database_stays_out_until_it_uses_ours(stage: Stage, database, reason) -> None:
    stage.table.use_database(OURS, 0.0)
    stage.say(replace(info("a"), database=database), info("older"))
    stage.see(listed("a", "older"))
    stage.wait(10.0)
    assert (stage.names, stage.table.on_other_databases) == ("me older", ["a:5000"])
    assert stage.table.refused["a:5000"].startswith(f"it uses {reason}")
    stage.say(replace(info("a"), database=OURS))
    stage.wait(3.0)
    assert (stage.names, stage.table.refused) == ("a me older", {})


def test_after_a_failover_only_the_members_that_do_not_follow_leave(stage: Stage) -> None:
    stage.gather("a", "b")
    stage.say(*(replace(info(name), database=OURS) for name in "ab"))
    stage.table.use_database(RESTARTED, stage.now_s)
    stage.wait(2.0)
    stage.say(replace(info("a"), database=RESTARTED))
    stage.wait(2.0)
    assert (stage.names, len(stage.published)) == ("a me", 2)


def test_node_info_overrides_the_backend(stage: Stage) -> None:
    stage.say(info("a", zone="here", weight=3))
    stage.see({Member("a:5000", zone="there", weight=7, release="0.1")})
    stage.wait(1.0)
    assert info("a", zone="here", weight=3).member in stage.members


@pytest.mark.parametrize(
    ("stranger", "reason"),
    [
        (replace(info("a"), cluster="there"), "it is of cluster there, this node of cluster here"),
        (replace(info("a"), protocols=Protocols(7, 9)), "it speaks peer protocol 7 to 9, this node speaks 2"),
        (info("a", weight=101), "its weight is 101, not 1 to 100"),
        (info("me", weight=5), "it says that peers reach it at me:5000, as this node does"),
        (
            PeerRefused("a:5000 and me:5000 have different cluster keys"),
            "a:5000 and me:5000 have different cluster keys",
        ),
    ],
)
def test_a_foreign_node_is_refused_with_a_reason_and_rarely_probed(
    stage: Stage, stranger: NodeInfo | PeerRefused, reason: str
) -> None:
    stage.answers["a:5000"] = stranger
    stage.see(listed("a"))
    stage.wait(29.0)
    assert stage.names == "me"
    assert stage.table.refused == {"a:5000": reason}
    assert stage.times_asked("a") == [0.0]
    stage.say(info("a"))
    stage.wait(2.0)
    assert stage.names == "a me"
    assert not stage.table.refused


def test_a_refused_node_is_dropped_once_unlisted(stage: Stage) -> None:
    stage.answers["a:5000"] = PeerRefused("another key")
    stage.see(listed("a"))
    stage.see(listed())
    stage.wait(60.0)
    assert not stage.table.refused
    assert stage.times_asked("a") == [0.0]


def test_a_member_replaced_by_a_foreign_node_is_removed(stage: Stage) -> None:
    stage.gather("a", "b")
    stage.answers["a:5000"] = PeerRefused("another key")
    stage.see(listed("b"))
    stage.wait(1.0)
    assert stage.names == "b me"


def test_this_node_is_not_asked_and_not_met_twice_under_another_name(stage: Stage) -> None:
    stage.answers["10.0.0.1:5000"] = info("me")
    stage.see({*listed("me"), Member("10.0.0.1:5000")})
    stage.wait(10.0)
    assert stage.names == "me"
    assert not stage.table.refused
    assert stage.asked == [(0.0, "10.0.0.1:5000")]


def test_a_node_listed_under_two_names_is_one_member_by_the_name_it_gives_itself(stage: Stage) -> None:
    stage.say(info("a"))
    stage.answers["10.0.0.2:5000"] = info("a")
    stage.see({*listed("a"), Member("10.0.0.2:5000")})
    stage.wait(1.0)
    assert stage.names == "a me"
    stage.see({Member("10.0.0.2:5000")})
    stage.hush("a")
    stage.wait(5.0)
    assert stage.names == "a me", "it still answers under its other name"


# Together


def test_a_burst_of_views_makes_one_new_set(stage: Stage) -> None:
    stage.say(*map(info, "abcd"))
    for size in range(1, 5):
        stage.see(listed(*"abcd"[:size]))
        stage.wait(0.1)
    stage.wait(5.0)
    assert [members for _, members in stage.published] == [stage.members]
    assert stage.names == "a b c d me"
    assert stage.published[0][0] == pytest.approx(0.6)


def test_a_burst_without_end_becomes_effective_within_a_second(stage: Stage) -> None:
    names = [f"n{number}" for number in range(20)]
    stage.say(*map(info, names))
    for size in range(1, 20):
        stage.see(listed(*names[:size]))
        stage.wait(0.1)
    assert stage.published[0][0] == pytest.approx(1.0)


def test_a_leave_and_rejoin_within_the_debounce_changes_nothing(stage: Stage) -> None:
    stage.gather("a", "b")
    so_far = len(stage.published)
    stage.say(info("a", JOINING))
    stage.see({*listed("b"), Member("a:5000", release="2")})
    stage.wait(0.2)
    stage.say(info("a"))
    stage.see({*listed("b"), Member("a:5000", release="3")})
    stage.wait(5.0)
    assert len(stage.published) == so_far


# Going


def test_a_member_gone_from_the_view_leaves_when_it_does_not_answer_twice(stage: Stage) -> None:
    stage.gather("a", "b")
    stage.hush("a")
    gone_at_s = stage.now_s
    stage.see(listed("b"))
    stage.wait(0.4)
    assert stage.names == "a b me", "once is not enough"
    stage.wait(0.5)
    assert stage.names == "b me"
    assert stage.times_asked("a")[-2:] == [gone_at_s, gone_at_s + 0.5]


def test_one_lost_answer_does_not_cost_a_member_its_place(stage: Stage) -> None:
    stage.gather("a")
    stage.hush("a")
    stage.see(listed())
    stage.say(info("a"))
    stage.wait(20.0)
    assert stage.names == "a me"


def test_a_member_gone_from_the_view_that_serves_stays_and_is_asked_again_each_few_seconds(stage: Stage) -> None:
    stage.gather("a")
    so_far = len(stage.asked)
    stage.see(listed())
    stage.wait(10.0)
    assert stage.names == "a me"
    assert len(stage.asked) == so_far + 4
    stage.hush("a")
    stage.wait(4.0)
    assert stage.names == "me"


def test_a_member_gone_from_the_view_that_says_it_leaves_is_out(stage: Stage) -> None:
    stage.gather("a", "b")
    stage.say(info("a", LEAVING))
    stage.see(listed("b"))
    stage.wait(0.3)
    assert stage.names == "b me"


def test_a_leave_notice_takes_effect_at_once_and_alone(stage: Stage) -> None:
    stage.gather("a", "b")
    stage.say(info("c"))
    stage.see(listed("a", "b", "c"))
    stage.say(info("a", LEAVING))
    stage.farewell("a")
    assert stage.names == "b me", "the newcomer's entry has yet to settle"
    stage.wait(0.3)
    assert stage.names == "b c me"


def test_node_info_older_than_a_leave_notice_is_ignored(stage: Stage) -> None:
    stage.gather("a")
    stage.table.suspect("a:5000", stage.now_s)
    assert stage.table.advance(stage.now_s).probe == {"a:5000"}
    stage.farewell("a")
    stage.table.answered("a:5000", info("a"), stage.now_s + 0.1)
    stage.hush("a")
    stage.wait(10.0)
    assert stage.names == "me"


def test_a_node_can_rejoin_after_a_leave_notice(stage: Stage) -> None:
    stage.gather("a")
    stage.farewell("a")
    stage.wait(3.0)
    assert stage.names == "a me"


def test_a_leave_notice_from_an_unknown_node_is_ignored(stage: Stage) -> None:
    stage.gather("a")
    so_far = len(stage.published)
    stage.farewell("x")
    stage.farewell("me")
    stage.wait(1.0)
    assert len(stage.published) == so_far


def test_a_restarted_member_is_asked_when_its_announcement_changes(stage: Stage) -> None:
    stage.gather("a")
    stage.say(info("a", weight=4))
    stage.see({Member("a:5000", weight=4)})
    stage.wait(0.3)
    assert info("a", weight=4).member in stage.members


def test_members_are_probed_periodically(stage: Stage) -> None:
    stage.gather("a")
    stage.say(info("a", weight=4))
    stage.wait(61.0)
    assert stage.times_asked("a") == [0.0, 60.0]
    assert info("a", weight=4).member in stage.members


# Silence of those the engine has alive


def test_a_suspected_member_is_removed_after_three_timeouts(stage: Stage) -> None:
    stage.gather("a", "b")
    stage.hush("a")
    stage.table.suspect("a:5000", stage.now_s)
    stage.wait(1.4)
    assert stage.names == "a b me", "two silences are borne"
    stage.wait(0.5)
    assert stage.names == "b me"
    stage.say(info("a"))
    stage.wait(6.0)
    assert stage.names == "a b me"


def test_no_member_is_removed_while_all_peers_are_unreachable(stage: Stage) -> None:
    stage.gather("a", "b")
    stage.hush("a", "b")
    stage.table.suspect("a:5000", stage.now_s)
    stage.wait(600.0)
    assert stage.names == "a b me"
    stage.say(info("b"))
    stage.wait(10.0)
    assert stage.names == "b me", "one that is heard is proof that the other is not"


def test_a_suspected_member_that_answers_stays(stage: Stage) -> None:
    stage.gather("a", "b")
    stage.table.suspect("a:5000", stage.now_s)
    stage.wait(30.0)
    assert stage.names == "a b me"
    assert stage.times_asked("a") == [0.0, 1.0]


# The engine lost


def test_losing_the_engine_freezes_the_ring(stage: Stage) -> None:
    stage.gather("a", "b", "c")
    stage.lose()
    stage.hush("a", "b")
    stage.table.suspect("a:5000", stage.now_s)
    stage.wait(3600.0)
    assert stage.names == "a b c me"


def test_a_member_missing_when_the_engine_is_lost_stays_until_it_is_back(stage: Stage) -> None:
    stage.gather("a", "b")
    stage.hush("a")
    stage.see(listed("b"))
    stage.lose()
    stage.wait(600.0)
    assert stage.names == "a b me"
    stage.see(listed("b"))
    stage.wait(6.0)
    assert stage.names == "b me"


def test_node_reports_still_apply_while_the_backend_is_lost(stage: Stage) -> None:
    stage.gather("a", "b")
    stage.say(info("c", JOINING))
    stage.see(listed("a", "b", "c"))
    stage.lose()
    stage.say(info("a", LEAVING), info("c"))
    stage.farewell("a")
    stage.wait(1.0)
    assert stage.names == "b c me"
    stage.say(info("a"))
    stage.wait(5.0)
    assert stage.names == "a b c me"


def test_an_empty_view_after_backend_recovery_keeps_the_members(stage: Stage) -> None:
    stage.gather("a", "b")
    stage.lose()
    stage.see(listed())
    stage.wait(600.0)
    assert stage.names == "a b me"


# Coming and going


def go_and_come(stage: Stage, stays_s: float) -> float:
    """Have a member leave, and how long it takes to be in again; then let it stay so long."""
    stage.farewell("a")
    left_at_s = stage.now_s
    while "a" not in stage.names:
        stage.wait(0.5)
    entered_s = stage.now_s - left_at_s
    stage.wait(stays_s)
    return entered_s


def test_a_flapping_member_is_held_out_for_longer_and_longer_up_to_a_bound(stage: Stage) -> None:
    stage.gather("a", "b")
    pauses_s = [go_and_come(stage, stays_s=5.0) for _ in range(8)]
    assert pauses_s[0] < 3.0
    assert [round(pause_s, -1) for pause_s in pauses_s[1:]] == [10, 20, 40, 80, 120, 120, 120]


def test_a_stable_minute_resets_the_flapping_backoff(stage: Stage) -> None:
    stage.gather("a")
    assert [go_and_come(stage, stays_s=70.0) < 3.0 for _ in range(6)] == [True] * 6


def test_a_flapping_member_is_listed_as_refused_with_the_reason(stage: Stage) -> None:
    stage.gather("a")
    go_and_come(stage, stays_s=5.0)
    stage.farewell("a")
    stage.wait(5.0)
    assert stage.table.refused == {"a:5000": "has come and gone 2 times within 60 s; held out"}
    assert stage.table.held_out == {"a:5000"}


def test_leaving_the_view_in_between_does_not_shorten_the_pause(stage: Stage) -> None:
    stage.gather("a")
    go_and_come(stage, stays_s=5.0)
    stage.farewell("a")
    stage.see(listed())
    stage.wait(3.0)
    stage.see(listed("a"))
    stage.wait(5.0)
    assert stage.names == "me"
    stage.wait(5.0)
    assert stage.names == "a me"


def test_views_that_come_and_go_move_nothing_while_the_member_answers(stage: Stage) -> None:
    stage.gather("a", "b")
    so_far = len(stage.published)
    for _ in range(20):
        stage.see(listed("b"))
        stage.wait(1.0)
        stage.see(listed("a", "b"))
        stage.wait(1.0)
    assert len(stage.published) == so_far


# Ourselves


def test_a_leaving_node_is_in_its_ring_only_without_other_members(stage: Stage) -> None:
    stage.gather("a")
    stage.table.leave()
    stage.turn()
    assert stage.names == "a"
    stage.hush("a")
    stage.see(listed())
    stage.wait(5.0)
    assert stage.names == "me"


def test_the_only_member_stays_in_the_ring_when_leaving() -> None:
    table = MemberTable(info("me"), lambda: 0.5)
    table.leave()
    assert table.advance(0.0).members is None


def test_settled_means_that_everyone_was_asked_and_the_rest_is_effective(stage: Stage) -> None:
    assert not stage.table.is_settled
    stage.answers |= {"b:5000": SILENT, "c:5000": PeerRefused("another key")}
    stage.say(info("a"))
    stage.table.listed(listed("a", "b", "c"), 0.0)
    assert not stage.table.is_settled
    stage.turn()
    assert not stage.table.is_settled, "the newcomer is decided upon and not effective"
    stage.wait(0.3)
    assert stage.table.is_settled


def test_an_unsolicited_probe_result_is_ignored(stage: Stage) -> None:
    stage.table.answered("x:5000", info("x"), 0.0)
    stage.table.timed_out("x:5000", 0.0)
    stage.table.rejected("x:5000", "why not", 0.0)
    stage.gather("a")
    stage.table.answered("a:5000", info("a", LEAVING), stage.now_s)
    stage.wait(1.0)
    assert stage.names == "a me"
    assert not stage.table.refused


# Absent nodes


def absent(stage: Stage) -> dict[str, str]:
    return {address.split(":")[0]: one.reason for address, one in stage.table.absent(stage.now_s).items()}


def test_listed_nodes_outside_the_ring_are_absent_unless_refused(stage: Stage) -> None:
    stage.say(info("a"), info("starting", JOINING))
    stage.answers |= {"alias:5000": info("me"), "twin:5000": info("a"), "stranger:5000": PeerRefused("another key")}
    stage.see(listed("me", "a", "starting", "down", "alias", "twin", "stranger"))
    stage.wait(1.0)
    assert absent(stage) == {"starting": "", "down": "it is listed, but does not answer"}


def test_a_crashed_node_is_absent_for_as_long_as_it_is_listed(stage: Stage) -> None:
    stage.gather("a", "b")
    stage.hush("a")
    stage.wait(100.0)
    assert stage.names == "b me"
    assert absent(stage) == {"a": "no answer for 41 s; it announced no shutdown"}
    stage.wait(4000.0)
    assert absent(stage) == {"a": "no answer for 67 min; it announced no shutdown"}
    stage.say(info("a"))
    stage.wait(6.0)
    assert absent(stage) == {}


@pytest.mark.parametrize("returns", [True, False])
def test_a_node_that_vanishes_from_the_list_is_absent_for_an_hour(stage: Stage, returns: bool) -> None:
    stage.gather("a", "b")
    stage.hush("a")
    stage.see(listed("b"))
    stage.wait(3000.0)
    assert absent(stage) == {"a": "no answer for 50 min; it announced no shutdown"}
    stage.gather("a", "b") if returns else stage.wait(601.0)
    assert absent(stage) == {}


def test_a_node_that_left_is_absent_only_while_it_is_listed(stage: Stage) -> None:
    stage.gather("a", "b")
    stage.hush("a")
    stage.farewell("a")
    stage.wait(5.0)
    assert absent(stage) == {"a": "it left the cluster, but is still listed"}
    stage.see(listed("b"))
    assert absent(stage) == {}
    stage.wait(10.0)
    assert absent(stage) == {}
