"""A starting node warns of database settings under which answers can be wrong or changes go unrecorded."""

import asyncpg
import pytest
from structlog.testing import capture_logs

from ringward.storage.postgres.admin.readiness import ensure_ready

OTHER_ROLE = "CREATE ROLE limited IN ROLE pg_read_all_data; SET ROLE limited"


@pytest.mark.parametrize(
    ("statements", "named"),
    [
        (OTHER_ROLE, []),
        ("SET synchronous_commit = off", ["synchronous_commit"]),
        ("SET session_replication_role = replica", ["session_replication_role"]),
    ],
)
async def test_the_warning_names_the_setting(database, statements, named):
    connection = await asyncpg.connect(database)
    try:
        await connection.execute(f"BEGIN; SET synchronous_commit = on; {statements}")
        with capture_logs() as logs:
            await ensure_ready(connection.fetch)
    finally:
        await connection.close()
    assert [entry["setting"] for entry in logs] == named


@pytest.mark.parametrize(("of", "named"), [("DATABASE", []), ("ROLE postgres IN DATABASE", ["search_path"])])
async def test_a_search_path_of_the_role_gives_a_warning(databases, database, of, named):
    databases.server.execute(f"ALTER {of} {database.rpartition('/')[2]} SET search_path = blue")
    connection = await asyncpg.connect(database, server_settings={"synchronous_commit": "on"})
    try:
        with capture_logs() as logs:
            await ensure_ready(connection.fetch)
    finally:
        await connection.close()
    assert [entry["setting"] for entry in logs] == named
