"""A node with the records of AuthZEN's certification, and requests to it."""

from __future__ import annotations

from contextlib import asynccontextmanager
from dataclasses import replace

import grpc

from ringward.api.settings import RestSettings
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from tests.support.client import Client
from tests.support.rest import client_of

NODE = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, http=RestSettings(port=0))
SCHEMA = """
entity user {}

entity record {
  relation reader @user
  relation writer @user
  relation admin @user
  attribute status string

  permission read = reader or writer
  permission write = (writer not archived(status)) or (archived(status) and (admin or acts_as_admin()))
  permission delete = writer and is_soft()
}

entity doc {
  relation viewer @user @user:*
  relation banned @user
  permission view = viewer not banned
  permission pay = viewer and is_cheap()
}

rule archived(status string) {
  (has(context.data.resource_status) ? context.data.resource_status : status) == "archived"
}
rule acts_as_admin() { has(context.data.subject_role) && context.data.subject_role == "admin" }
rule is_soft() { has(context.data.action_soft) && context.data.action_soft == true }
rule is_cheap() { context.data.amount + 1.0 < 10.0 }
"""
ROWS = (
    "record:record-1#writer@user:alice",
    "record:record-1#reader@user:bob",
    "record:record-2#writer@user:alice",
    "record:record-2#admin@user:bob",
)
ATTRIBUTES = ("record:record-1$status|string:active", "record:record-2$status|string:archived")


def entity(text, **properties):
    kind, _, name = text.partition(":")
    return {"type": kind, **({"id": name} if name else {}), **({"properties": properties} if properties else {})}


def ask(subject, action, resource, **others):
    """A request; its parts are texts such as ``user:alice``, or objects."""
    parts = {
        "subject": entity(subject) if isinstance(subject, str) else subject,
        "action": {"name": action} if isinstance(action, str) else action,
        "resource": entity(resource) if isinstance(resource, str) else resource,
    }
    return {**{name: part for name, part in parts.items() if part is not None}, **others}


class Pdp:
    """Calls a node's AuthZEN endpoints. client: writes its data."""

    def __init__(self, node, rest, client):
        self.node, self.rest, self.client = node, rest, client

    async def post(self, endpoint, body, base="", **options):
        return await self.rest.post(f"{base}/access/v1/{endpoint}", body, **options)

    async def ok(self, endpoint, body, **options):
        answer = await self.post(endpoint, body, **options)
        assert (answer.status, answer.headers["content-type"]) == (200, "application/json"), answer.body
        return answer.body

    async def found(self, searched, body):
        return [each.get("id") or each["name"] for each in (await self.ok(f"search/{searched}", body))["results"]]


@asynccontextmanager
async def serving(**settings):
    async with (
        open_node(replace(NODE, **settings)) as node,
        grpc.aio.insecure_channel(node.grpc_address) as channel,
        client_of(node.rest_url) as rest,
    ):
        client = Client(channel)
        await client.write_schema(SCHEMA)
        await client.write(*ROWS, attributes=ATTRIBUTES)
        yield Pdp(node, rest, client)
