"""A list of grants has the periods of relationships and their chains, and follows the clock."""

import grpc
import pytest

from ringward.engine import timeline
from tests.integration.timed.grants import apply, timed
from tests.integration.timed.nodes import channel, node
from tests.support.client import Client, explanation
from tests.support.database_clock import START
from tests.support.grant_lists import grant_lines, grants_request, line_of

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


GROUPS = """
entity user { relation trainer @user }
entity team { relation member @user @team#member }
entity doc {
    relation viewer @user @team#member
    relation banned @user @team#member
    permission view = viewer not banned
    permission edit = viewer or @user.trainer
}
"""
SHARE, TEAM, BAN = "doc:x#viewer@user:kim", "doc:x#viewer@team:all#member", "doc:x#banned@team:all#member"
NESTED, MEMBER = "team:all#member@team:dev#member", "team:dev#member@user:kim"
# The rows with their times, the permission, the lines for Kim, and when her answer changes.
ENDS = [
    ({TEAM: (), MEMBER: (None, 10)}, "view", [f"grant {TEAM} direct bannable required ..10"], 10),
    (
        {TEAM: (), MEMBER: (), SHARE: (None, 10)},
        "view",
        [f"grant {SHARE} direct bannable ..10", f"grant {TEAM} direct bannable remains..10"],
        None,
    ),
    (
        {TEAM: (), MEMBER: (None, 10), SHARE: ()},
        "view",
        [f"grant {SHARE} direct bannable remains..10", f"grant {TEAM} direct bannable ..10"],
        None,
    ),
    (
        {TEAM: (), MEMBER: (None, 10), "team:all#member@user:kim": (10, 30)},
        "view",
        [f"grant {TEAM} direct bannable required ..30"],
        30,
    ),
    ({SHARE: (), BAN: (), MEMBER: (20, None)}, "view", [f"grant {SHARE} direct bannable required ..20"], 20),
    ({SHARE: (), BAN: (), MEMBER: (None, 20)}, "view", [f"ban {BAN} direct ..20"], 20),
    (
        {SHARE: (), "user:kim#trainer@user:kim": (None, 10)},
        "edit",
        [f"grant {SHARE} direct remains..10", "grant doc:x @user.trainer direct ..10"],
        None,
    ),
]


async def listed_for_kim(channel, rows, permission="view"):
    client = Client(channel)
    await client.write_schema(GROUPS)
    await apply(client, timed(NESTED), *(timed(row, *times) for row, times in rows.items()))
    return await client.call("Grants.List", grants_request(f"doc:x#{permission}", "user:kim"))


@pytest.mark.parametrize(("rows", "permission", "lines", "until"), ENDS)
async def test_the_ends_for_a_subject_count_its_memberships_and_coming_bans(channel, rows, permission, lines, until):
    page = await listed_for_kim(channel, rows, permission)
    assert [*map(line_of, (*page.grants, *page.bans))] == lines
    assert (page.until.seconds, page.until_unknown) == (START + until if until else 0, False)


async def test_ends_beyond_a_limit_are_unknown(channel, monkeypatch):
    monkeypatch.setattr(timeline, "MAX_PENDING", 0)
    page = await listed_for_kim(channel, {TEAM: (), MEMBER: (), SHARE: (), BAN: (20, None)})
    assert [page.until_unknown, *((each.end_unknown, each.remains_unknown) for each in page.grants)] == [
        True,
        *[(True, True)] * 2,
    ]
