"""Calls of the Undo service, and the changes that its tests take back."""

import sqlite3
from contextlib import closing

import asyncpg

from ringward.node.settings import DatabaseEngine
from ringward.proto.ringward.v1 import changes_pb2
from ringward.proto.ringward.v1 import undo_pb2 as pb
from ringward.storage.postgres.migrations.write_function import RELEASE_ENTRY
from tests.support.client import Client, tuple_message

BAN = "doc:1#blocked@user:ann"
ALL_DOCS = changes_pb2.DeleteRequest(tenant_id="t1", filters=[{"tuple_filter": {"entity": {"type": "doc"}}}])


def as_call(client, request_id="bad"):
    """The same client, with another request id."""
    other = Client(client._channel)
    other._metadata = (*(each for each in client._metadata if each[0] != "x-request-id"), ("x-request-id", request_id))
    return other


async def call(client, method, **fields):
    """All messages of Plan or Apply as one; by default for the request id ``bad``."""
    send = client._channel.unary_stream(
        f"/ringward.v1.Undo/{method}", pb.UndoRequest.SerializeToString, pb.UndoResponse.FromString
    )
    whole = pb.UndoResponse()
    request = pb.UndoRequest(**{"tenant_id": "t1", "request_id": "bad", **fields})
    async for message in send(request, metadata=client._metadata):
        whole.MergeFrom(message)
    return whole


async def undo(client, **fields):
    return await call(client, "Apply", plan_id=(await call(client, "Plan", **fields)).summary.plan_id, **fields)


def outcomes(response):
    names = (
        (row.key, pb.UndoObstacle.Name(row.obstacle) if row.obstacle else pb.UndoAction.Name(row.action))
        for row in response.rows
    )
    return {key: name.split("_", 2)[2] for key, name in names}


def write_until(client, text, ends_at):
    row = {"tuple": tuple_message(text), "ends_at": {"seconds": ends_at}}
    return client.call("Changes.Apply", changes_pb2.ApplyRequest(tenant_id="t1", relationships=[row]))


async def run_sql(database, statement):
    if database.engine is DatabaseEngine.SQLITE:
        with closing(sqlite3.connect(database.path)) as connection, connection:
            connection.execute(statement.replace("ringward.", ""))
        return
    connection = await asyncpg.connect(database.postgres.writer_uri)
    try:
        await connection.execute(statement)
    finally:
        await connection.close()


def truncate(database):
    verb = "DELETE FROM" if database.engine is DatabaseEngine.SQLITE else "TRUNCATE"
    return run_sql(database, f"{verb} ringward.history")


async def move_entries_to_table(database):
    """Put the entries that live rows hold on PostgreSQL where those of a large write are."""
    if database.engine is DatabaseEngine.POSTGRES:
        await run_sql(database, f"UPDATE ringward.tuples SET {RELEASE_ENTRY}")
