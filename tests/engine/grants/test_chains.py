"""A grant is listed with each chain that may work for someone for whom the other chains don't."""

from itertools import pairwise

import pytest

from ringward.engine.grants import chains
from ringward.engine.grants.listing import list_grants
from ringward.engine.grants.values import GrantsRequest
from ringward.engine.plan import Plan
from ringward.model.attributes import Attribute
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.schema.compiler import compile_schema
from tests.support.memory_reader import MemoryReader

SCHEMA = """
entity user {}
entity doc {
  relation parent @doc
  relation viewer @user
  relation banned @user
  relation pardoned @user
  relation member @user
  attribute inherits boolean
  permission blocked = banned or parent.blocked
  permission view = VIEW
}
"""
DIAMOND = ["x#parent@doc:a", "x#parent@doc:b", "a#parent@doc:top", "b#parent@doc:top"]
BANS = "(viewer or parent.view) not banned"
INHERITS = ["x$inherits|boolean:true", "b$inherits|boolean:true"]


async def chains_to_ann(view, facts):
    facts = [f"doc:{each}" for each in (*facts, "top#viewer@user:ann")]
    reader = MemoryReader(
        [RelationTuple.parse(each) for each in facts if "#" in each],
        [Attribute.parse(each) for each in facts if "$" in each],
    )
    plan = Plan(compile_schema(SCHEMA.replace("VIEW", view)))
    request = GrantsRequest("t1", EntityRef("doc", "x"), "view")
    found = await list_grants(reader, plan, Snapshot.at_commit(1), request, schedule=None)
    links = [each.chain.links() for each in found.grants if each.name == "viewer"]
    return ["".join(link.rpartition(":")[2] for link in chain[:-1]) for chain in links]


@pytest.mark.parametrize(
    ("view", "facts", "through"),
    [
        (BANS, [], ["a"]),
        (BANS, ["a#banned@user:ann"], ["b"]),
        (BANS, ["b#banned@user:ann"], ["a"]),
        (BANS, ["a#banned@user:ann", "b#banned@user:eve"], ["a", "b"]),
        (BANS, ["x#banned@user:eve", "top#banned@user:eve"], ["a"]),
        ("(viewer or parent.view) not blocked", ["top#banned@user:eve"], ["a"]),
        ("(viewer or parent.view) not parent.banned", ["top#banned@user:eve"], ["a"]),
        (
            "(viewer or parent.view) not (blocked not pardoned)",
            ["a#banned@user:ann", "b#banned@user:ann", "b#pardoned@user:ann"],
            ["a", "b"],
        ),
        ("viewer or (parent.view and inherits)", INHERITS, ["b"]),
        ("viewer or (parent.view and inherits)", [*INHERITS, "a$inherits|boolean:true"], ["a"]),
        (
            "viewer or (parent.view and member)",
            ["x#member@user:ann", "a#member@user:eve", "b#member@user:ann"],
            ["a", "b"],
        ),
        (
            "(viewer not banned) or (viewer not member) or parent.view",
            ["top#banned@user:a", "top#member@user:b"],
            ["a"],
        ),
    ],
)
async def test_a_chain_is_listed_unless_another_passes_no_further_ban_or_condition(view, facts, through):
    assert await chains_to_ann(view, [*DIAMOND, *facts]) == through


async def test_stacked_diamonds_with_bans_on_both_sides_give_a_bounded_list():
    levels = ["x", *(f"m{number}" for number in range(20)), "top"]
    facts = [
        fact
        for below, above in pairwise(levels)
        for side in (f"{below}l", f"{below}r")
        for fact in (f"{below}#parent@doc:{side}", f"{side}#parent@doc:{above}", f"{side}#banned@user:eve")
    ]
    assert len(await chains_to_ann(BANS, facts)) == chains.MAX_ALTERNATIVES
