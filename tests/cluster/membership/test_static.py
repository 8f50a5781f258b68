"""Tests the static membership backend."""

from __future__ import annotations

import asyncio
from contextlib import aclosing

import pytest

from ringward.cluster.member import Member
from ringward.cluster.membership.static import StaticMembership
from ringward.model.errors import Misconfigured


async def test_configured_members_are_the_only_view() -> None:
    async with aclosing(StaticMembership.of("static://a:5000,[fd00::1]:5001,a:5000").views()) as views:
        assert await anext(views) == {Member("a:5000"), Member("[fd00::1]:5001")}
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.02):
                await anext(views)


async def test_addresses_without_a_port_have_that_of_the_cluster() -> None:
    async with aclosing(StaticMembership.of("static://a,[fd00::1],b:5001", peer_port=5000).views()) as views:
        assert await anext(views) == {Member("a:5000"), Member("[fd00::1]:5000"), Member("b:5001")}


async def test_announcing_waits_to_be_cancelled() -> None:
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.02):
            await StaticMembership.of("static://a:5000").announce(Member("b:5000"))


@pytest.mark.parametrize(
    ("url", "quoted"),
    [
        ("static://", "''"),
        ("static://a:5000,", "''"),
        ("static://a:5000,b", "'b'"),
        ("static://a:5000,b:0", "'b:0'"),
        ("static://a:5000/b:5000", "static://a:5000/b:5000"),
        ("static://a:5000?b=c", "'b'"),
        ("static://:secret@a:5000", "static://a:5000"),
    ],
)
def test_a_malformed_list_is_rejected(url: str, quoted: str) -> None:
    with pytest.raises(Misconfigured) as told:
        StaticMembership.of(url)
    assert quoted in str(told.value)
