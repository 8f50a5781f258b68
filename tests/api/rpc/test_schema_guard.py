"""A node stores no schema that lifts bans or revives grants, unless the caller asks for it."""

import asyncio
from contextlib import asynccontextmanager, suppress
from dataclasses import replace

import grpc
import pytest

from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1 import changes_pb2
from tests.support.client import TENANT, Client, explanation, tuple_message

SHEDS = """entity user {}
entity crew {
  relation member @user
}
entity shed {
  relation opener @user @crew#member
  relation guest @user
  relation barred @user @crew#member
  attribute sealed boolean
  permission open = (opener or guest) not barred not sealed
}"""
LOCKED = SHEDS.replace("barred", "locked")
NARROWED = SHEDS.replace("barred @user @crew", "barred @crew")
WITHOUT_GUESTS = SHEDS.replace("  relation guest @user\n", "").replace("(opener or guest)", "opener")
GRANT, BAN, ZOE = "shed:s1#opener@user:zoe", "shed:s1#barred@user:zoe", "shed:s1#open@user:zoe"


@pytest.fixture
def node_settings(node_settings, any_store):
    return replace(node_settings, database=any_store)


@pytest.fixture
async def client(channel):
    client = Client(channel)
    await client.write_schema(SHEDS)
    return client


@asynccontextmanager
async def refused(*texts, status=grpc.StatusCode.FAILED_PRECONDITION):
    with pytest.raises(grpc.aio.AioRpcError) as refusal:
        yield
    assert refusal.value.code() is status
    assert [text for text in texts if text not in explanation(refusal.value)] == []


def with_more(schema, name="later"):
    return f"{schema}\nentity {name} {{}}"


async def warning_of(client, schema):
    _, headers = await client.with_headers("Schema.Write", pb.SchemaWriteRequest(tenant_id=TENANT, schema=schema))
    return headers.get("ringward-warning")


@pytest.mark.parametrize(("schema", "rows"), [(LOCKED, "3 stored rows of shed#barred;"), (NARROWED, "2 stored rows")])
async def test_a_schema_that_orphans_bans_needs_the_header(client, schema, rows):
    await client.write(GRANT, BAN, "shed:s2#barred@user:zoe", "shed:s2#barred@crew:k#member")
    async with refused(rows, "renamed from", "ringward-allow: lifted-bans"):
        await client.write_schema(schema)
    async with refused("lifts bans"):
        await client.allowing("revived-grants").write_schema(schema)
    assert not await client.can(ZOE)
    await client.allowing("lifted-bans").write_schema(schema)
    assert await client.can(ZOE)


async def test_a_partial_write_is_refused_too(client):
    await client.write(GRANT, BAN)
    partials = {"shed": {"update": ["relation barred @crew#member"]}}
    async with refused("1 stored row of shed#barred@user"):
        await client.call(
            "Schema.PartialWrite", pb.SchemaPartialWriteRequest(tenant_id=TENANT, metadata={}, partials=partials)
        )


async def test_a_partial_write_on_an_older_version_keeps_the_exclusions_of_the_latest(client):
    def add_painters(client, version):
        partials = {"shed": {"write": ["relation painter @user"]}}
        request = pb.SchemaPartialWriteRequest(
            tenant_id=TENANT, metadata={"schema_version": version}, partials=partials
        )
        return client.call("Schema.PartialWrite", request)

    lenient = await client.write_schema(SHEDS.replace(" not barred", ""))
    strict = await client.write_schema(SHEDS)
    await client.write_schema(with_more(SHEDS))
    await client.write(GRANT, BAN)
    await add_painters(client, strict)
    async with refused("older version", "would no longer restrict shed#open"):
        await add_painters(client, lenient)
    assert not await client.can(ZOE)
    await add_painters(client.allowing("lifted-bans"), lenient)
    assert await client.can(ZOE)


async def test_a_late_clause_revives_grants_only_if_asked(client):
    await client.write("shed:s1#guest@user:zoe")
    forgotten = SHEDS.replace("guest", "visitor")
    late = forgotten.replace("visitor @user", "visitor @user renamed from guest")
    await client.write_schema(forgotten)
    async with refused("revives 1 stored row of shed#guest"):
        await client.write_schema(late)
    assert not await client.can(ZOE)
    await client.allowing("revived-grants").write_schema(late)
    assert await client.can(ZOE)


async def test_a_ban_that_starts_later_counts(client):
    ban = {"tuple": tuple_message(BAN), "starts_at": {"seconds": 4_000_000_000}}
    await client.call("Changes.Apply", changes_pb2.ApplyRequest(tenant_id=TENANT, relationships=[ban]))
    async with refused("1 stored row of shed#barred"):
        await client.write_schema(LOCKED)


async def test_a_guarded_version_is_stored_beside_temporary_relationships(client):
    grant = {"tuple": tuple_message(GRANT), "ends_at": {"seconds": 4_000_000_000}}
    await client.call("Changes.Apply", changes_pb2.ApplyRequest(tenant_id=TENANT, relationships=[grant]))
    await client.write_schema(LOCKED)
    assert await client.can(ZOE)


async def test_only_attributes_that_are_set_count(client):
    closed = SHEDS.replace("sealed", "closed")
    await client.write(attributes=["shed:s1$sealed|boolean:true", "shed:s2$sealed|boolean:false"])
    async with refused("1 stored row of shed$sealed", "renamed from sealed"):
        await client.write_schema(closed)
    await client.write(attributes=["shed:s1$sealed|boolean:false"])
    await client.write_schema(closed)


async def test_other_rows_of_the_relation_dont_count(client):
    await client.write(GRANT, "shed:s1#barred@crew:k#member")
    await client.write(BAN)
    await client.call(
        "Data.Delete",
        pb.DataDeleteRequest(
            tenant_id=TENANT,
            tuple_filter={"entity": {"type": "shed"}, "relation": "barred", "subject": {"type": "user"}},
            attribute_filter={},
        ),
    )
    assert await warning_of(client, NARROWED) is None


async def test_a_rename_and_the_removal_of_the_exclusion_pass(client):
    await client.write(GRANT, BAN)
    await client.write_schema(
        LOCKED.replace("@user @crew#member\n  attr", "@user @crew#member renamed from barred\n  attr")
    )
    await client.write_schema(LOCKED)
    assert not await client.can(ZOE)
    await client.write_schema(LOCKED.replace("  relation locked @user @crew#member\n", "").replace(" not locked", ""))
    assert await client.can(ZOE)


async def test_a_schema_that_revives_grants_needs_the_header(client):
    await client.write("shed:s1#guest@user:zoe")
    await client.write_schema(WITHOUT_GUESTS)
    await client.write_schema(with_more(WITHOUT_GUESTS))
    async with refused("revives 1 stored row of shed#guest", "ringward-allow: revived-grants"):
        await client.write_schema(SHEDS)
    assert not await client.can(ZOE)
    await client.allowing("Revived-Grants", " lifted-bans").write_schema(SHEDS)
    assert await client.can(ZOE)


async def test_a_wildcard_does_not_revive_a_row_of_that_id(client):
    wildcard = SHEDS.replace("opener @user", "opener @user @user:*")
    await client.write("shed:s1#opener@user:*", "shed:s1#opener@user:ann")
    async with refused("revives 1 stored row of shed#opener@user:*"):
        await client.write_schema(wildcard)


async def test_orphans_that_a_rename_has_copied_are_not_revived(client):
    await client.write("shed:s1#opener@crew:k#member", "crew:k#member@user:zoe")
    direct = SHEDS.replace("opener @user @crew#member", "opener @user")
    renamed = direct.replace("opener", "keyholder")
    for schema in (direct, renamed.replace("keyholder @user", "keyholder @user renamed from opener"), renamed):
        await client.write_schema(schema)
    async with refused("revives 1 stored row of shed#keyholder@crew#member"):
        await client.write_schema(SHEDS.replace("opener", "keyholder"))


async def test_going_back_reports_what_it_lifts_and_revives(client):
    await client.write("shed:s1#guest@user:zoe")
    later = WITHOUT_GUESTS.replace("barred", "locked")
    for schema in (later, later, f"// again\n{later}"):
        await client.write_schema(schema)
    await client.write("shed:s1#locked@user:zoe")
    assert await warning_of(client, f"// back\n{SHEDS}") == (
        "this version goes back to the previous one; it lifts bans, since it ignores 1 stored row of shed#locked;"
        " it revives 1 stored row of shed#guest"
    )
    assert await client.can(ZOE)


async def test_an_unknown_effect_is_refused(client):
    async with refused("'lift-bans'", status=grpc.StatusCode.INVALID_ARGUMENT):
        await client.allowing("lift-bans").write_schema(SHEDS)


async def test_a_schema_that_can_neither_orphan_nor_revive_a_row_reads_none(client, monkeypatch):
    await client.write(GRANT, BAN)
    for module in ("sqlite.catalog", "postgres.write.new_versions"):
        monkeypatch.setattr(f"ringward.storage.{module}.read_groups", None)
    edited = SHEDS.replace("(opener or guest)", "(opener and guest)")
    wider = edited.replace("guest @user", "guest @user @crew#member\n  relation painter @user\n  attribute lit boolean")
    versions = [await client.write_schema(schema) for schema in (SHEDS, edited, wider, with_more(wider))]
    assert len(set(versions)) == len(versions)


async def test_a_ban_and_a_schema_that_orphans_it_never_both_succeed(channel):
    async def succeeds(call, after_s):
        await asyncio.sleep(after_s)
        with suppress(grpc.aio.AioRpcError):
            return await call
        return None

    client = Client(channel)
    outcomes = set()
    for number in range(30):
        tenant = f"race{number}"
        version = await client.write_schema(SHEDS, tenant)
        await client.write(GRANT, tenant=tenant)
        pinned = version if number % 2 else ""
        *bans, schema = await asyncio.gather(
            *(
                succeeds(client.write(BAN, tenant=tenant, schema_version=pinned), (number + each) / 2000)
                for each in range(3)
            ),
            succeeds(client.write_schema(NARROWED, tenant), 0),
        )
        outcomes.add((any(bans), bool(schema)))
    assert outcomes <= {(True, False), (False, True)}


async def test_of_two_racing_schemas_the_second_is_compared_with_the_first(client):
    await client.write("shed:s1#guest@user:zoe")
    first, second = await asyncio.gather(
        client.write_schema(WITHOUT_GUESTS), client.write_schema(with_more(SHEDS)), return_exceptions=True
    )
    assert isinstance(first, str)
    # If the second came last, it would have revived the guest.
    assert not await client.can(ZOE), second
