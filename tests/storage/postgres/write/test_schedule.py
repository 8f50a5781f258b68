"""The search for due transitions, which every node runs each second, does not read the whole schedule."""

import asyncpg

from ringward.storage.postgres.write import schedule

_FILL = """
INSERT INTO ringward.schedule
    (tenant, entity_type, entity_id, relation, subject_type, subject_id, subject_relation, state, ends_at, due_at)
SELECT 't1', 'doc', n::text, 'viewer', 'user', 'ann', '', 'active', ends_at, ends_at
FROM generate_series(1, 3000) AS n, LATERAL (SELECT 4000000000 + n * 7919 % 3600 AS ends_at) AS given
"""


async def test_due_tenants_are_found_by_an_index(database):
    connection = await asyncpg.connect(database)
    try:
        for step in (_FILL, "ANALYZE ringward.schedule"):
            await connection.execute(step)
            assert "Seq Scan" not in str([row[0] for row in await connection.fetch(f"EXPLAIN {schedule._DUE_TENANTS}")])
    finally:
        await connection.close()
