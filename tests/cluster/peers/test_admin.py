"""Admin requests, responses and errors cross the peer port unchanged."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from ringward.cluster.invoker.cache import CacheCounts
from ringward.cluster.invoker.routing.router import RoutingCounts
from ringward.cluster.member import Member, MembershipCounts
from ringward.cluster.peers.admin import (
    KeyOwners,
    NodeCounts,
    NodeReport,
    RemoteClusterAdmin,
    UnreachableNode,
    admin_methods,
    places_of,
    reports_from_proto,
    rings_of,
)
from ringward.cluster.peers.breaker import BreakerState
from ringward.cluster.peers.node_info import PROTOCOLS, NodeInfo, NodeState
from ringward.cluster.peers.peer import PeerState
from ringward.model.check import Question
from ringward.model.errors import NotFound
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.proto.dispatch.v1 import dispatch_pb2 as pb
from ringward.proto.ringward.v1.inspect_pb2 import NodeLoad

QUESTION = Question(EntityRef("doc", "1"), "view", SubjectRef("group", "g", "member"), ("10", "x"))
MEMBERS = (Member("a:1", "east", 1, "1.0"), Member("b:1", "east", 3, "1.1"), Member("c:1", "west", 2, ""))


def description(member: Member) -> NodeReport:
    """One in which no two figures are equal, so that none can stand for another."""
    return NodeReport(
        info=NodeInfo("digest", PROTOCOLS, member, NodeState.LEAVING),
        is_zonal=True,
        places=places_of(MEMBERS, is_zonal=True),
        refused={"d:1": "another key", "e:1": "an old one"},
        counts=NodeCounts(
            CacheCounts(11, 12, 13, 14),
            RoutingCounts(21, 22, 23, 24),
            MembershipCounts(31, 32, 33),
            answered_for_peers=41,
        ),
        peers=(PeerState("b:1", True, BreakerState.HALF_OPEN, 51, 52, 53, 54, 55, "it broke"),),
        load=NodeLoad(cache_hits=61) if member.release else None,
    )


class FakeAdmin:
    """Says what it was asked, or what it was told to say."""

    def __init__(self) -> None:
        self.drained: list[str] = []
        self.tenants: list[str] = []
        self.asked: list[tuple[str, str, Question]] = []

    async def describe(self, *, with_others: bool, tenants=(), search="") -> Sequence[NodeReport | UnreachableNode]:
        self.tenants, self.search = list(tenants), search
        others: list[NodeReport | UnreachableNode] = [description(MEMBERS[2]), UnreachableNode("b:1", "nobody there")]
        return [description(MEMBERS[0]), *(others if with_others else [])]

    async def owners(self, tenant: str, schema_version: str, question: Question) -> KeyOwners:
        if tenant == "none":
            raise NotFound("tenant 'none' has no schema")
        self.asked.append((tenant, schema_version, question))
        return KeyOwners("v7", MEMBERS[1:])

    async def drain(self, address: str, *, force: bool = False) -> bool:
        if address == "nobody:1":
            raise NotFound("nobody:1 is none of the members")
        self.drained.append(address)
        return not (force and address == "lost:1")

    async def dismiss(self, address: str) -> bool:
        return address == "lost:1"


class Wired(RemoteClusterAdmin):
    """Asks what answers in this process, byte for byte as over a wire."""

    def __init__(self, admin: FakeAdmin) -> None:
        self._rpcs = admin_methods(admin)

    async def _request(self, rpc: str, request: bytes, *, answering_s: float) -> bytes:  # noqa: ARG002
        return await self._rpcs[rpc](request)


async def test_descriptions_arrive_whole_the_asked_node_first_and_the_others_in_order() -> None:
    wired = Wired(FakeAdmin())
    assert await wired.describe(with_others=False) == [description(MEMBERS[0])]
    assert await wired.describe(with_others=True) == [
        description(MEMBERS[0]),
        UnreachableNode("b:1", "nobody there"),
        description(MEMBERS[2]),
    ]


async def test_describe_passes_the_tenant_filter() -> None:
    admin = FakeAdmin()
    await Wired(admin).describe(with_others=False, tenants=["t1", "acme-*"], search="eu")
    assert admin.search == "eu"
    assert admin.tenants == ["t1", "acme-*"]


async def test_a_question_arrives_whole_and_so_do_its_owners() -> None:
    admin = FakeAdmin()
    assert await Wired(admin).owners("t1", "v1", QUESTION) == KeyOwners("v7", MEMBERS[1:])
    assert admin.asked == [("t1", "v1", QUESTION)]


async def test_a_drain_names_the_node() -> None:
    admin = FakeAdmin()
    await Wired(admin).drain("b:1")
    await Wired(admin).drain("")
    assert admin.drained == ["b:1", ""]


async def test_the_caller_learns_whether_a_drained_node_was_unreachable() -> None:
    wired = Wired(FakeAdmin())
    assert [await wired.drain(address, force=True) for address in ("b:1", "lost:1")] == [True, False]
    assert [await wired.dismiss(address) for address in ("b:1", "lost:1")] == [False, True]


async def test_remote_errors_are_raised_at_the_caller() -> None:
    wired = Wired(FakeAdmin())
    with pytest.raises(NotFound, match="tenant 'none' has no schema"):
        await wired.owners("none", "", QUESTION)
    with pytest.raises(NotFound, match="nobody:1 is none of the members"):
        await wired.drain("nobody:1")


def test_an_empty_describe_response_is_rejected() -> None:
    with pytest.raises(ValueError, match="not enough values"):
        reports_from_proto(pb.DescribeResponse())


def test_shares_are_of_the_cluster_or_of_each_zone() -> None:
    together = {place.member: place.share_ratio for place in places_of(MEMBERS, is_zonal=False)}
    assert sum(together.values()) == pytest.approx(1)
    assert together[MEMBERS[1]] == pytest.approx(1 / 2, rel=0.15)
    apart = {place.member: place.share_ratio for place in places_of(MEMBERS, is_zonal=True)}
    assert apart[MEMBERS[2]] == pytest.approx(1)
    assert apart[MEMBERS[0]] + apart[MEMBERS[1]] == pytest.approx(1)
    assert list(apart) == list(MEMBERS)


def test_zones_that_share_keys_by_themselves_have_a_ring_each() -> None:
    assert [len(ring) for ring in rings_of(MEMBERS, is_zonal=True)] == [2, 1]
    assert [len(ring) for ring in rings_of(reversed(MEMBERS), is_zonal=False)] == [3]


def test_shares_are_computed_again_only_for_other_members() -> None:
    places = places_of(MEMBERS, is_zonal=False)
    assert places_of(reversed(MEMBERS), is_zonal=False) is places
    assert len(places_of(MEMBERS[1:], is_zonal=False)) == 2
