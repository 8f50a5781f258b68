"""Admin requests, responses and errors cross the peer port unchanged."""

from __future__ import annotations

import pytest

from ringward.cluster.invoker.cache import CacheCounts
from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.invoker.routing.router import RoutingCounts
from ringward.cluster.member import Member, MembershipCounts
from ringward.cluster.peers.admin import NodeCounts, NodeReport, RemotePeerAdmin, admin_methods, places_of, rings_of
from ringward.cluster.peers.breaker import BreakerState
from ringward.cluster.peers.node_info import PROTOCOLS, NodeInfo, NodeState
from ringward.cluster.peers.peer import PeerState
from ringward.model.errors import NotFound
from ringward.proto.ringward.v1.inspect_pb2 import NodeLoad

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
        peers=(PeerState("b:1", True, BreakerState.HALF_OPEN, 51, 52, 53, 54, 55, "it broke", 56),),
        load=NodeLoad(cache_hits=61),
    )


class FakeAdmin:
    """The node a:1, which is also the client that calls it, byte for byte as over a wire."""

    is_stopped = False

    async def request(self, _address: str, method: str, message: bytes, **_: float) -> bytes:
        return await admin_methods(self)[method](message)

    async def report(self, tenants=(), search="") -> NodeReport:
        self.tenants, self.search = list(tenants), search
        return description(MEMBERS[0])

    async def stop(self, address: str) -> None:
        if address != "a:1":
            raise NotFound(f"{address} was not drained")
        self.is_stopped = True

    async def dismiss(self, address: str) -> bool:
        return address == "lost:1"


async def test_a_report_and_its_tenant_filter_arrive_whole() -> None:
    admin = FakeAdmin()
    assert await RemotePeerAdmin(admin, "a:1").report(["t1", "acme-*"], "eu") == description(MEMBERS[0])
    assert (admin.tenants, admin.search) == (["t1", "acme-*"], "eu")


async def test_a_stop_names_the_node_and_its_error_is_raised_at_the_caller() -> None:
    admin = FakeAdmin()
    with pytest.raises(NotFound, match="b:1 was not drained"):
        await RemotePeerAdmin(admin, "a:1").stop("b:1")
    await RemotePeerAdmin(admin, "a:1").stop("a:1")
    assert admin.is_stopped


async def test_the_caller_learns_whether_a_dismissed_node_was_unreachable() -> None:
    remote = RemotePeerAdmin(FakeAdmin(), "a:1")
    assert [await remote.dismiss(address) for address in ("b:1", "lost:1")] == [False, True]


async def test_an_empty_report_is_no_answer() -> None:
    class Mute:
        async def request(self, *_: object) -> bytes:
            return b""

    with pytest.raises(NoAnswer, match="cannot be read"):
        await RemotePeerAdmin(Mute(), "a:1").report()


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
