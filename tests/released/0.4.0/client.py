"""What 0.4.0 added to the client: reading attributes and schemas, managing tenants, and detail codes."""

import asyncio
import math
import os
from datetime import datetime

import pytest

from ringward_client import AsyncClient, Attribute, CallFailed, Client, Tenant, errors

SCHEMA = "entity user {}\n// A text.\nentity doc { relation owner @user  attribute public boolean }\n"

root = Client(os.environ["GRPC"], timeout=60)
root.create_tenant("acme", name="Acme")
(tenant,) = (each for each in root.tenants() if each.id == "acme")
assert isinstance(tenant, Tenant)
assert tenant.name == "Acme"
assert isinstance(tenant.created_at, datetime)

authz = root.using(tenant="acme")
with pytest.raises(CallFailed) as raised:
    authz.check("user:ann", "owner", "doc:1")
assert (raised.value.code.name, raised.value.detail_code) == ("NOT_FOUND", "OTHER")
assert not errors.is_outside_schema(raised.value)

first = authz.write_schema(SCHEMA)
authz.write_schema(SCHEMA + "entity team {}\n")
assert authz.read_schema(version=first) == SCHEMA
assert authz.read_schema() == SCHEMA + "entity team {}\n"
with pytest.raises(CallFailed) as raised:
    authz.check("user:ann", "fly", "doc:1")
assert (raised.value.code.name, raised.value.detail_code) == ("NOT_FOUND", "OUTSIDE_SCHEMA")
assert errors.is_outside_schema(raised.value)

authz.write(Attribute("doc:1", "public", value=True), Attribute("doc:2", "public", value=False))
assert list(authz.attributes("doc:1")) == [Attribute("doc:1", "public", value=True)]
assert sorted(each.value for each in authz.attributes("doc")) == [False, True]
with pytest.warns(Warning, match="tenant"):
    assert authz.using(tenant=None).read_schema() == authz.read_schema()

root.using(timeout=math.inf).delete_tenant("acme")
assert "acme" not in [each.id for each in root.tenants()]


async def the_same():
    async with AsyncClient(os.environ["GRPC"], tenant="globex", timeout=60) as client:
        await client.create_tenant("globex")
        assert "globex" in [each.id async for each in client.tenants()]
        await client.write_schema(SCHEMA)
        assert await client.read_schema() == SCHEMA
        await client.write(Attribute("doc:1", "public", value=True))
        assert [each.name async for each in client.attributes("doc")] == ["public"]
        await client.delete_tenant("globex")


asyncio.run(the_same())
