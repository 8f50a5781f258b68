"""A list of grants has the periods of relationships and their chains, and follows the clock."""

import grpc
import pytest

from tests.integration.timed.grants import apply, timed
from tests.integration.timed.nodes import channel, node
from tests.support.client import Client, explanation
from tests.support.grant_lists import grant_lines, grants_request

__all__ = ("channel", "node")

SCHEMA = """
entity user {}
entity doc {
    relation parent @doc
    relation viewer @user
    permission view = viewer or parent.view
}
"""


@pytest.fixture
async def client(channel):
    client = Client(channel)
    await client.write_schema(SCHEMA)
    await apply(
        client,
        timed("doc:1#parent@doc:old", end=10),
        timed("doc:1#parent@doc:new", start=20),
        timed("doc:old#parent@doc:top"),
        timed("doc:new#parent@doc:top", end=40),
        timed("doc:old#viewer@user:never", start=15),
        timed("doc:top#viewer@user:ann", end=30),
    )
    return client


async def test_a_row_is_listed_for_each_period_in_which_a_chain_reaches_it(client, clock):
    old = "grant doc:top#viewer@user:ann{} ..10 via doc:old doc:top"
    new = "grant doc:top#viewer@user:ann{}..30 via doc:new doc:top"
    for now, everyone, ann in (
        (9, [old.format(""), new.format(" 20")], [old.format(" required")]),
        (10, [new.format(" 20")], []),
        (20, [new.format(" ")], [new.format(" required ")]),
        (30, [], []),
    ):
        clock.set(now)
        # The first call finds the start or the end due, and later ones find it applied.
        for _ in range(3):
            assert await grant_lines(client, "doc:1#view") == everyone
            assert await grant_lines(client, "doc:1#view", "user:ann") == ann


async def test_a_further_page_shows_no_grant_that_has_ended_or_was_cancelled(client, clock):
    async def fails_after(change):
        first = await client.call("Grants.List", grants_request("doc:1#view", page_size=1))
        await change()
        with pytest.raises(grpc.aio.AioRpcError) as raised:
            await grant_lines(client, "doc:1#view", continuous_token=first.continuous_token)
        return "changed since the previous page" in explanation(raised.value)

    async def wait():
        clock.set(10)

    await apply(client, timed("doc:top#viewer@user:ben", start=25))
    assert await fails_after(wait)
    assert await fails_after(lambda: apply(client, timed("doc:top#viewer@user:ben", start=50)))
