"""The limits of Expand and LookupSubject: the request's depth, and the node's two settings."""

from contextlib import asynccontextmanager
from dataclasses import replace

import grpc
import pytest

from ringward.config.loading import load_configuration, node_settings
from ringward.node.node import open_node
from ringward.node.settings import DatabaseSettings
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.client import TENANT, Client

SCHEMA = """
entity user {}
entity group { relation member @user @group#member }
entity shelf {
  relation above @shelf
  relation reader @user
  attribute load integer
  permission read = reader or above.read
  permission light = is_light(load)
  permission lift = light
  permission carry = lift
  permission move = carry
}
rule is_light(load integer) { load < 9 }
"""
ROWS = [
    *(f"shelf:{number}#above@shelf:{number - 1}" for number in (1, 2, 3)),
    *(f"shelf:0#reader@user:{name}" for name in ("ann", "bob")),
    *(f"group:{number}#member@group:{(number + 1) % 4}#member" for number in range(4)),
]


@asynccontextmanager
async def client_of(**limits):
    flags = {f"service.permission.{name}": [str(limit)] for name, limit in limits.items()}
    settings = node_settings(load_configuration(flags=flags, file=None, environment={}))
    settings = replace(settings, grpc_port=0, http=None, grace_s=0.1, database=DatabaseSettings())
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        client = Client(channel)
        await client.write_schema(SCHEMA)
        await client.write(*ROWS)
        yield client


async def outcome(client, method, place, depth=0, **more):
    kind, entity_id, permission = place.split()
    fields = {"entity": {"type": kind, "id": entity_id}, "permission": permission, "metadata": {"depth": depth}}
    try:
        request = getattr(pb, f"Permission{method}Request")(tenant_id=TENANT, **fields, **more)
        await client.call(f"Permission.{method}", request)
    except grpc.aio.AioRpcError as error:
        return f"{error.code().name} {error.details()}"
    return "OK"


async def test_expand_needs_a_level_of_depth_for_each_relation_permission_and_rule_below_the_first():
    async with client_of() as client:
        for place in ("shelf 2 read", "shelf 0 carry", "group 0 member"):
            assert await outcome(client, "Expand", place, 3) == "OK"
        for place in ("shelf 3 read", "shelf 0 move"):
            outcomes = [await outcome(client, "Expand", place, depth) for depth in (3, 4, 0)]
            assert outcomes == ["INVALID_ARGUMENT ERROR_CODE_DEPTH_NOT_ENOUGH", "OK", "OK"]
        for depth in (2, -1):
            assert "greater than or equal to 3" in await outcome(client, "Expand", "shelf 0 reader", depth)


@pytest.mark.parametrize(("place", "size"), [("shelf 1 read", 6), ("shelf 0 lift", 3), ("group 0 member", 9)])
async def test_the_size_of_a_tree_counts_its_visits_and_the_subjects_of_its_leaves(place, size):
    refused = "INVALID_ARGUMENT ERROR_CODE_MAX_EXPAND_TREE_SIZE_EXCEEDED"
    for limit, expected in [(size - 1, refused), (size, "OK"), (0, "OK")]:
        async with client_of(max_expand_tree_size=limit) as client:
            assert await outcome(client, "Expand", place) == expected


@pytest.mark.parametrize(
    ("limit", "expected"), [(7, "INVALID_ARGUMENT ERROR_CODE_MAX_TRAVERSAL_NODES_EXCEEDED"), (8, "OK"), (0, "OK")]
)
async def test_a_lookup_of_subjects_visits_a_limited_number_of_relations_and_permissions(limit, expected):
    async with client_of(max_traversal_nodes=limit) as client:
        assert await outcome(client, "LookupSubject", "shelf 3 read", 9, subject_reference={"type": "user"}) == expected
