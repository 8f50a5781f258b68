"""Checks are placed by subject, and also by entity if the subject is hot."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from math import inf
from types import SimpleNamespace

import pytest

from ringward.cluster.hashring.ring import Ring
from ringward.cluster.invoker.routing.placement import Placement, routing_key
from ringward.cluster.invoker.routing.subject_spread import SubjectSpread
from ringward.cluster.member import Member
from ringward.model.check import Question
from ringward.model.tuples import EntityRef, SubjectRef

DOCUMENTS = [f"d{number}" for number in range(2_000)]
TENANTS = [f"tenant-{number}" for number in range(5_000)]
NEWCOMER = "newcomer:5000"


class Node:
    """A node's view of the ring, in a cluster whose only tenant is t1."""

    def __init__(self, members: Iterable[Member]) -> None:
        self.ring = Ring.of(members)
        self.placement = Placement(self)
        for _ in range(20_000):
            self.placement.count_unrouted("t1")

    def places(self, user: str, documents: Iterable[str] = DOCUMENTS) -> list[str]:
        """Who is asked about documents."""
        return [self.placement.place("t1", question(user, document))[0] for document in documents]

    def owner(self, user: str, document: str) -> str:
        """Who owns a question, without anybody asking."""
        return self.placement.owner("t1", question(user, document), self.ring)

    def meets(self, user: str, *, one_in: int) -> None:
        """Get many requests, one in so many of them about a user."""
        for number in range(20_000):
            self.places(f"other {number}" if number % one_in else user, [f"d{number}"])


def question(user: str, document: str) -> Question:
    return Question(EntityRef("document", document), "view", SubjectRef("user", user))


def members(many: int) -> list[Member]:
    return [Member(f"node-{number}:5000") for number in range(many)]


def test_all_questions_about_a_subject_have_one_owner() -> None:
    node = Node(members(10))
    assert len(set(node.places("ann", DOCUMENTS[:100]))) == 1
    assert len({node.owner(f"u{number}", "d1") for number in range(200)}) == 10


@pytest.mark.parametrize("many", [3, 10])
@pytest.mark.slow
def test_a_subject_that_half_of_all_requests_are_about_is_spread_evenly(many: int) -> None:
    node = Node(members(many))
    node.meets("robot", one_in=2)
    asked = Counter(node.places("robot"))
    assert len(asked) == many
    assert max(asked.values()) < 1.3 * len(DOCUMENTS) / many


def test_a_subject_just_above_the_bound_is_spread_over_two_nodes_and_others_stay_whole() -> None:
    node = Node(members(10))
    first = node.owner("robot", "d1")
    node.meets("robot", one_in=50)
    owners = Counter(node.owner("robot", document) for document in DOCUMENTS)
    assert len(owners) == 2
    assert 0.4 < owners[first] / len(DOCUMENTS) < 0.6
    assert len(set(node.places("ann", DOCUMENTS[:100]))) == 1


@pytest.mark.slow
def test_equal_questions_have_one_owner_however_busy_the_subject_is() -> None:
    one, other = Node(members(10)), Node(reversed(members(10)))
    for node in (one, other):
        node.meets("robot", one_in=3)
    assert one.places("robot") == one.places("robot") == other.places("robot")


@pytest.mark.slow
def test_nodes_that_divide_a_subject_differently_still_agree_on_many_questions() -> None:
    one, other = Node(members(30)), Node(members(30))
    one.meets("robot", one_in=90)
    other.meets("robot", one_in=33)
    pairs = [(one.owner("robot", document), other.owner("robot", document)) for document in DOCUMENTS]
    assert len({owner for owner, _ in pairs}) < len({owner for _, owner in pairs})
    assert sum(a == b for a, b in pairs) > 0.4 * len(pairs)


def test_a_newcomer_takes_questions_about_a_busy_subject_and_moves_none_between_others() -> None:
    node = Node(members(9))
    node.meets("robot", one_in=2)
    before = {document: node.owner("robot", document) for document in DOCUMENTS}
    node.ring = Ring.of([*members(9), Member(NEWCOMER)])
    moved = {document for document in DOCUMENTS if node.owner("robot", document) != before[document]}
    assert {node.owner("robot", document) for document in moved} == {NEWCOMER}
    assert len(moved) < 1.3 * len(DOCUMENTS) / 10


@pytest.mark.slow
def test_a_subject_on_a_low_weight_node_is_spread_sooner() -> None:
    node = Node([Member("heavy:5000", weight=9), Member("light:5000")])
    users = [f"u{number}" for number in range(100)]
    heavy, light = (
        next(user for user in users if node.owner(user, "d1") == who) for who in ("heavy:5000", "light:5000")
    )
    for user in (heavy, light):
        node.meets(user, one_in=20)
    assert set(node.places(heavy)) == {"heavy:5000"}
    assert Counter(node.places(light))["light:5000"] < 0.2 * len(DOCUMENTS)


def nodes_of(node: Node, tenant: str) -> set[str]:
    return {node.placement.owner(tenant, question(f"u{number}", "d1"), node.ring) for number in range(100)}


def test_a_small_tenant_is_held_by_its_three_owners_only() -> None:
    node = Node(members(20))
    sizes: Counter[int] = Counter()
    for tenant in TENANTS[:50]:
        holders = {one.address for one in members(20) if node.placement.is_placed_here(tenant, me=one.address)}
        assert holders == nodes_of(node, tenant)
        sizes[len(holders)] += 1
    assert max(sizes) == sizes.most_common()[0][0] == 3


@pytest.mark.parametrize("zones", ["aabb", "aaabb", "abcabcabc"])
def test_a_tenant_is_in_several_zones(zones: str) -> None:
    node = Node(Member(f"node-{number}:5000", zone) for number, zone in enumerate(zones))
    assert all(len(set(map(node.ring.zone, nodes_of(node, tenant)))) > 1 for tenant in TENANTS[:60])


@pytest.mark.parametrize("zones", ["aaaaaa", "abcabc", "aaaaab"])
@pytest.mark.slow
def test_small_tenants_load_nodes_by_weight(zones: str) -> None:
    node = Node(Member(f"node-{number}:5000", zone, 1 + number % 2) for number, zone in enumerate(zones))
    asked = Counter(node.placement.place(tenant, question("ann", "d1"))[0] for tenant in TENANTS)
    for member in node.ring.members:
        assert asked[member.address] / len(TENANTS) == pytest.approx(node.ring.fair_share(member.address), rel=0.15)


def test_a_newcomer_moves_no_small_tenant_between_others() -> None:
    node, asked = Node(members(9)), question("ann", "d1")
    after = Ring.of([*members(9), Member(NEWCOMER)])
    before = [node.placement.place(tenant, asked)[0] for tenant in TENANTS]
    predicted = [node.placement.owner(tenant, asked, after) for tenant in TENANTS]
    node.ring = after
    assert [node.placement.place(tenant, asked)[0] for tenant in TENANTS] == predicted
    assert {new for old, new in zip(before, predicted, strict=True) if old != new} == {NEWCOMER}


def test_a_tenant_spreads_with_its_share_of_requests() -> None:
    node = Node(members(30))
    holders = [nodes_of(node, "t2")]
    for requests in (400, 2_000):
        for number in range(requests):
            node.placement.place("t2", question(f"other {number}", "d1"))
        holders.append({one.address for one in members(30) if node.placement.is_placed_here("t2", me=one.address)})
    assert holders[0] < holders[1]
    assert len(holders[1]) <= 6
    assert len(holders[2]) == 30


@pytest.mark.parametrize(("many", "tenant"), [(3, "small"), (10, "t1")])
def test_a_tenant_on_all_nodes_is_divided_by_subject(many: int, tenant: str) -> None:
    node = Node(members(many))
    for asked in (question(f"u{number}", "d1") for number in range(100)):
        assert node.placement.place(tenant, asked)[0] == node.ring.owner(routing_key(tenant, asked.subject))


def test_a_tenant_is_placed_here_while_peers_send_it() -> None:
    node = Node(members(10))
    me = min({one.address for one in members(10)} - nodes_of(node, "t2"))
    node.placement.count_received("t2")
    assert node.placement.is_placed_here("t2", me=me)
    for _ in range(40_000):
        node.placement.count_received("t1")
    assert not node.placement.is_placed_here("t2", me=me)


def test_without_a_bound_a_subject_is_never_spread() -> None:
    node = Node(members(10))
    node.placement = Placement(node, SubjectSpread(largest_part=inf))
    node.meets("robot", one_in=2)
    assert len(set(node.places("robot"))) == 1


def test_a_placement_names_the_rule_that_chose_the_owner():
    placement = Placement(SimpleNamespace(ring=Ring.of(members(6))))
    reasons = [placement.place("t1", question(str(number), "d1"))[1] for number in range(2000)]
    reasons += [placement.place("t1", question("ann", str(number)))[1] for number in range(1000)]
    assert [*dict.fromkeys(reasons)] == ["owner", "busy_tenant", "busy_subject"]
