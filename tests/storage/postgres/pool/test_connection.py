"""Connections share what the driver learns about built-in types."""

import asyncpg

from ringward.storage.postgres.pool.connection import PooledConnection

INTROSPECTIONS = "SELECT count(*) FROM pg_prepared_statements WHERE statement LIKE 'WITH RECURSIVE typeinfo_tree%'"


async def test_only_the_first_connection_looks_up_an_array_type(database, monkeypatch):
    monkeypatch.setattr("ringward.storage.postgres.pool.connection._fixed_types", {})
    for introspections in (1, 0):
        connection = await asyncpg.connect(database, connection_class=PooledConnection)
        try:
            assert await connection.fetchval("SELECT $1::bigint[]", [1, 2**40]) == [1, 2**40]
            assert await connection.fetchval(INTROSPECTIONS) == introspections
        finally:
            await connection.close()
