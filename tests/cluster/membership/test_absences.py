"""A node that starts, left, was replaced or was drained is no fault; one that stays silent without a reason is."""

import pytest

from ringward.cluster.membership.absences import GRACE_S
from tests.cluster.membership.stage import Stage, info, listed


@pytest.fixture
def stage():
    stage = Stage()
    stage.gather(*"abc")
    return stage


def unreachable(stage):
    return {address.split(":")[0]: each.kind for address, each in stage.table.unreachable(stage.now_s).items()}


def lost(stage):
    return "".join(sorted(member.address[0] for member in stage.table.lost))


def kill(stage, names, *, remaining):
    stage.hush(*names)
    stage.see(listed(*remaining))
    stage.wait(5)


def test_a_lost_member_is_overdue_after_the_grace_period(stage):
    kill(stage, "c", remaining="ab")
    assert unreachable(stage) == {"c": "recent"}
    stage.wait(GRACE_S)
    assert (unreachable(stage), lost(stage)) == ({"c": "overdue"}, "c")


def test_a_node_that_never_comes_up_is_overdue_but_not_lost(stage):
    stage.see(listed(*"abcd"))
    assert unreachable(stage) == {"d": "recent"}
    stage.wait(GRACE_S)
    assert (unreachable(stage), lost(stage)) == ({"d": "overdue"}, "")


def test_silent_members_that_stay_in_the_ring_become_overdue(stage):
    stage.hush(*"abc")
    stage.wait(60 + GRACE_S)
    assert stage.names == "a b c me"
    assert unreachable(stage) == dict.fromkeys("abc", "overdue")


def test_a_node_that_left_is_expected_back_while_it_is_listed(stage):
    stage.hush("c")
    stage.farewell("c")
    stage.wait(5)
    assert unreachable(stage) == {"c": "left"}
    stage.wait(GRACE_S)
    assert (unreachable(stage), lost(stage)) == ({"c": "stopped"}, "")
    stage.see(listed(*"ab"))
    assert not unreachable(stage)


def test_each_new_node_replaces_one_lost_member(stage):
    kill(stage, "bc", remaining="a")
    stage.gather(*"ad")
    stage.wait(1000)
    assert len(unreachable(stage)) == len(lost(stage)) == 1
    stage.gather(*"ade")
    assert (unreachable(stage), lost(stage)) == ({}, "")
    assert stage.table.vanished == {"b:5000", "c:5000"}, "an erasure has yet to reach their decision logs"


def test_a_member_is_replaced_once_unlisted_even_if_the_new_node_came_first(stage):
    stage.hush("c")
    stage.say(info("d"))
    stage.see(listed(*"abcd"))
    stage.wait(100)
    assert lost(stage) == "c"
    stage.see(listed(*"abd"))
    assert not unreachable(stage)


def test_a_member_is_replaced_by_the_next_node_under_its_listed_name(stage):
    stage.hush("c")
    stage.wait(100)
    stage.answers["c:5000"] = info("d")
    stage.wait(10)
    assert (stage.names, unreachable(stage)) == ("a b d me", {})


def test_a_node_that_joined_beside_a_member_does_not_replace_it(stage):
    stage.gather(*"abcd")
    kill(stage, "c", remaining="abd")
    assert lost(stage) == "c"


@pytest.mark.parametrize(("is_graceful", "down_s"), [(True, 5), (True, 1000), (False, 5), (False, 1000)])
def test_a_member_that_restarts_replaces_no_other(stage, is_graceful, down_s):
    if is_graceful:
        stage.farewell("b")
    kill(stage, "bc", remaining="a")
    stage.wait(down_s)
    stage.gather(*"ab")
    assert lost(stage) == "c"


def test_a_new_node_may_reuse_an_address_of_long_ago(stage):
    stage.farewell("b")
    kill(stage, "b", remaining="ac")
    stage.wait(1000)
    kill(stage, "c", remaining="a")
    stage.gather(*"ab")
    assert not lost(stage)


def test_a_new_node_replaces_a_member_of_its_own_zone_first(stage):
    stage.say(info("c", zone="west"), info("d", zone="west"))
    stage.wait(100)
    kill(stage, "bc", remaining="a")
    stage.see(listed(*"ad"))
    assert lost(stage) == "b"


def test_a_member_that_answers_under_another_name_is_not_lost(stage):
    stage.answers["twin:5000"] = info("c")
    stage.see(listed(*"abc", "twin"))
    kill(stage, ["twin"], remaining="abc")
    assert (unreachable(stage), lost(stage)) == ({}, "")


@pytest.mark.parametrize(("remaining", "expected"), [("ab", {}), ("abc", {"c": "left"})])
@pytest.mark.parametrize("after_s", [0, 1000])
def test_a_drained_node_is_no_fault_until_it_has_returned(stage, remaining, expected, after_s):
    kill(stage, "c", remaining=remaining)
    stage.wait(after_s)
    stage.table.dismiss("c:5000", stage.now_s)
    stage.wait(2 * GRACE_S)
    assert (stage.names, unreachable(stage), lost(stage)) == ("a b me", expected, "")
    stage.say(info("c"))
    stage.see(listed(*"abc"))
    stage.wait(10)
    kill(stage, "c", remaining="ab")
    assert lost(stage) == "c"


def test_dismissing_a_member_that_serves_changes_nothing(stage):
    assert not stage.table.dismiss("c:5000", stage.now_s)
    stage.wait(1)
    assert len(stage.published) == 1
    kill(stage, "c", remaining="ab")
    assert lost(stage) == "c"


def test_new_members_cause_a_bounded_rate_of_probes(stage):
    names = [f"n{number}" for number in range(60)]
    stage.say(*map(info, names))
    for size in range(60):
        stage.see(listed(*"abc", *names[:size]))
        stage.wait(0.1)
    assert len(stage.asked) < 250
