"""The client's methods and errors, and the list filter for SQLAlchemy."""

import asyncio
import os

import pytest
import sqlalchemy as sa

from ringward_client import AsyncClient, CallFailed, Client, Denied, InvalidReference, Match, PreconditionFailed
from ringward_client.sqlalchemy import permitted

authz = Client(os.environ["GRPC"], timeout=60)
authz.write_schema("entity user {} entity doc { relation owner @user permission view = owner }")
token = authz.write("doc:1#owner@user:ann", reason="created")
assert authz.check("user:ann", "view", "doc:1", snap_token=token) is True
assert authz.check_many([("user:ann", "view", "doc:1"), ("user:bob", "view", "doc:1")]) == [True, False]
assert authz.filter("user:ann", "view", ["doc:1", "doc:2"]) == ["doc:1"]
assert list(authz.lookup_entities("user:ann", "view", "doc")) == ["1"]
assert "ann" in authz.lookup_subjects("user", "view", "doc:1")
assert authz.explain("user:ann", "view", "doc:1").allowed

with pytest.raises(Denied):
    authz.require("user:bob", "view", "doc:1")
with pytest.raises(InvalidReference):
    authz.check("user:*", "view", "doc:1")
with pytest.raises(PreconditionFailed):
    authz.apply(must_not_exist=[Match("doc:1", "owner")], write=["doc:1#owner@user:bob"])
with pytest.raises(CallFailed) as raised:
    authz.check("user:ann", "fly", "doc:1")
assert (raised.value.code.name, raised.value.reason) == ("NOT_FOUND", "ERROR_CODE_SCHEMA_NOT_FOUND")

docs = sa.Table("docs", sa.MetaData(), sa.Column("id", sa.Integer, primary_key=True))
with sa.create_engine("sqlite://").begin() as connection:
    docs.create(connection)
    connection.execute(docs.insert(), [{"id": 1}, {"id": 2}])
    assert connection.scalars(docs.select().where(permitted(authz, "user:ann", "view", "doc", docs.c.id))).all() == [1]


async def revoke():
    async with AsyncClient(os.environ["GRPC"], timeout=60) as client:
        await client.delete(Match("doc:1", "owner"))
        assert not await client.check("user:ann", "view", "doc:1")


asyncio.run(revoke())
