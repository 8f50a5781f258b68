"""What 0.5.0 added to the client: counts, narrowed reads, pages, Expand, all permissions, staleness and deadlines."""

import asyncio
import os
from datetime import UTC, datetime, timedelta

import pytest

from ringward_client import AsyncClient, CallFailed, Client

SCHEMA = """
entity user {}
entity team {
  relation lead @user
  relation member @user
  permission view = lead or member
  permission edit = lead
}
"""

authz = Client(os.environ["GRPC"], tenant="acme", timeout=60)
authz.write_schema(SCHEMA)
authz.write(
    "team:eu/sales#lead@user:ann",
    "team:eu/sales#member@user:bob",
    "team:eu/legal#member@user:bob",
    "team:us/sales#member@user:bob",
    not_after=timedelta(hours=1),
)
with pytest.raises(CallFailed) as raised:
    authz.write("team:late#lead@user:ann", not_after=datetime(2020, 1, 1, tzinfo=UTC))
assert raised.value.code.name == "DEADLINE_EXCEEDED"

assert authz.count("team") == 4
assert authz.count("team:eu/sales", ["lead", "member"]) == 2
assert authz.count("team", "member", id_prefix="eu/") == 2
assert {each.entity for each in authz.relationships("team", id_prefix="eu/")} == {"team:eu/sales", "team:eu/legal"}
with pytest.raises(CallFailed):
    authz.count("teem")
with pytest.raises(ValueError, match="prefix"):
    list(authz.relationships("team", id_prefix=""))

assert authz.permissions("user:bob", "team:eu/sales") == {"edit": False, "view": True}
tree = authz.expand("view", "team:eu/sales")
assert (tree.entity, tree.permission, tree.operator) == ("team:eu/sales", "view", "union")
assert [(each.operator, list(each.subjects)) for each in tree.children] == [
    ("subjects", ["user:ann"]),
    ("subjects", ["user:bob"]),
]

first = authz.entities_page("user:bob", "view", "team", size=2)
with Client(os.environ["GRPC"], tenant="acme", timeout=60) as other:
    last = other.entities_page("user:bob", "view", "team", size=2, cursor=first.cursor)
assert (sorted([*first.ids, *last.ids]), last.cursor) == (["eu/legal", "eu/sales", "us/sales"], "")
users = authz.subjects_page("user", "view", "team:eu/sales")
assert (sorted(users.ids), users.everyone, list(users.excluded), users.cursor) == (["ann", "bob"], False, [], "")

token = authz.current_token()
authz.delete("team:us/sales#member@user:bob", not_after=timedelta(hours=1))
assert authz.count("team", snap_token=token) == 4
assert len(list(authz.relationships("team:us/sales", snap_token=token))) == 1
assert authz.check("user:bob", "view", "team:us/sales", snap_token=token)
for bound in (0, 5, timedelta(seconds=5)):  # a stale answer still has the writes that this node acknowledged
    assert not authz.check("user:bob", "view", "team:us/sales", max_staleness=bound)


async def the_same():
    async with AsyncClient(os.environ["GRPC"], tenant="acme", timeout=60) as client:
        assert await client.count("team", snap_token=token) == 4
        assert await client.count("team", snap_token=await client.current_token()) == 3
        assert [each.subject async for each in client.relationships("team", ["lead"], id_prefix="eu/")] == ["user:ann"]
        assert await client.permissions("user:ann", "team:eu/sales") == {"edit": True, "view": True}
        assert list((await client.entities_page("user:ann", "edit", "team")).ids) == ["eu/sales"]
        assert (await client.expand("view", "team:eu/sales")).operator == "union"


asyncio.run(the_same())
