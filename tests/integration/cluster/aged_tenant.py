"""A tenant with a long past: four deleted rows for each live one, a row that changed often, many schema versions."""

from dataclasses import dataclass

from ringward.convert import tuple_from_proto
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.cluster_load import SCHEMA, client_of

TENANT = "aged"
_ROUNDS = 40  # each writes a schema version and five documents, and deletes four of them
_VIEWERS = 100  # of each document
_HOT_ROW = "doc:hot#viewer@user:hot"
_REWRITES = 5  # of the hot row, in each round


@dataclass(frozen=True)
class PastState:
    snap_token: str
    schema_version: str
    rows: frozenset[str]


class AgedTenant:
    """Fills the tenant, and remembers what every node must answer about it.

    Attributes:
        changes: For each row, its writes (+) and deletions (-) in order.
    """

    def __init__(self):
        self.changes = {}
        self._states = []

    async def fill(self, address):
        async with client_of(address) as client:
            await client.call("Tenancy.Create", pb.TenantCreateRequest(id=TENANT, name=TENANT))
            for number in range(_ROUNDS):
                await self._add_round(client, number)
        self.changes[_HOT_ROW] = "+-" * _REWRITES * _ROUNDS

    async def ensure_whole(self, address):
        """The node has every schema version, the live rows, and the rows that old snap tokens see."""
        async with client_of(address) as client:
            versions = await _pages(client, "Schema.List", pb.SchemaListRequest(tenant_id=TENANT), "schemas")
            assert sorted(each.version for each in versions) == sorted(each.schema_version for each in self._states)
            live = {row for row, signs in self.changes.items() if signs.endswith("+")}
            assert await _rows_at(client, "") == live
            assert not await client.can("doc:hot#view@user:hot", tenant=TENANT)
            for number in (0, _ROUNDS // 2):
                state = self._states[number]
                assert await _rows_at(client, state.snap_token) == state.rows
                question = f"doc:r{number}-1#view@user:v0"
                then = {"snap_token": state.snap_token, "schema_version": state.schema_version}
                assert await client.at_snapshot().can(question, tenant=TENANT, **then)
                assert not await client.can(question, tenant=TENANT)

    async def _add_round(self, client, number):
        version = await client.write_schema(f"{SCHEMA}entity extra_{'x' * (number + 1)} {{}}\n", TENANT)
        kept, *deleted = documents = [f"r{number}-{each}" for each in range(5)]
        rows = {name: [f"doc:{name}#viewer@user:v{each}" for each in range(_VIEWERS)] for name in documents}
        for name in documents:
            token = await client.write(*rows[name], tenant=TENANT)
            self.changes |= dict.fromkeys(rows[name], "+")
        live = frozenset(row for row, signs in self.changes.items() if signs.endswith("+"))
        self._states.append(PastState(token, version, live))

        await _delete(client, deleted)
        self.changes |= {row: "+-" for name in rows if name != kept for row in rows[name]}
        for _ in range(_REWRITES):
            await client.write(_HOT_ROW, tenant=TENANT)
            await _delete(client, ["hot"])


async def _delete(client, documents):
    chosen = {"entity": {"type": "doc", "ids": documents}}
    await client.call("Data.Delete", pb.DataDeleteRequest(tenant_id=TENANT, tuple_filter=chosen, attribute_filter={}))


async def _rows_at(client, snap_token):
    request = pb.RelationshipReadRequest(
        tenant_id=TENANT, metadata={"snap_token": snap_token}, filter={"entity": {"type": "doc"}}
    )
    return {str(tuple_from_proto(row)) for row in await _pages(client, "Data.ReadRelationships", request, "tuples")}


async def _pages(client, method, request, field):
    request.page_size = 100
    found = []
    while True:
        page = await client.call(method, request)
        found += getattr(page, field)
        if not page.continuous_token:
            return found
        request.continuous_token = page.continuous_token
