"""Makes sure that every TRUNCATE of a table with data moves the horizon.

Nodes follow the data by the transaction ids in its rows, and a TRUNCATE leaves no rows. So a trigger on each table
records it as a *reset*: a transaction without a tenant, which moves the horizon past its own id (migration 9). All
earlier snapshots have then expired, so nodes load their tenants again, and refuse old snap tokens.

A table can lack the trigger: a new partition has none, and users can disable it. So head reads also return the files of
the tables, which a TRUNCATE replaces. When those change, the node looks for a table without the trigger that got a new
file after the horizon, and records the reset itself before it answers. VACUUM FULL also replaces the file, and only the
trigger tells the two apart.
"""
# ruff: noqa: S608 - names are constants

from __future__ import annotations

import structlog

from ringward.storage.postgres.horizon import HORIZON
from ringward.storage.postgres.pool.pools import Pool

log = structlog.get_logger(__name__)

# Writers lock ``transactions`` first, so the triggers are added in this order too.
_NAMES = ("transactions", "tuples", "attributes", "schedule", "schemas", "deletions_of_tenants")
_ROOTS = "ARRAY[{}]".format(", ".join(f"'ringward.{name}'::regclass::oid" for name in _NAMES))

# The tables with their partitions. The catalogue is read at the statement's snapshot, and no table is locked;
# pg_relation_filenode() may lag behind the snapshot, and pg_partition_tree() would wait for a VACUUM FULL.
# Only a partitioned table has no file. OFFSET keeps each step one descent into an index, however large the catalogue.
_WITH_FILE = "LATERAL (SELECT oid, relfilenode, xmin FROM pg_class WHERE oid = id OFFSET 0) AS found"
_TABLES = f"""(
    WITH RECURSIVE tree AS (
        SELECT found.* FROM unnest({_ROOTS}) AS id, {_WITH_FILE}
        UNION ALL SELECT found.* FROM tree,
            LATERAL (SELECT inhrelid FROM pg_inherits WHERE inhparent = tree.oid OFFSET 0) AS child (id), {_WITH_FILE}
        WHERE tree.relfilenode = 0
    ) TABLE tree
) AS tables"""

FILES = f"(SELECT abs(sum(hashoid(relfilenode))) FROM {_TABLES})::text::xid8"
"""SQL: a digest of the files that hold the data. It is cast to xid8 to fit an unused column of the head query."""

# A trigger that was disabled and enabled again no longer has the mode ALWAYS, so a TRUNCATE in between is found too.
# Only ``transactions`` has the two triggers of migration 10, and only ``schemas`` that of migration 11.
_IS_DISABLED = "tgname IN ('reset', 'reset_once', 'reset_at_commit', 'written_by') AND tgenabled <> 'A'"
_LACKS_TRIGGER = f"""(
    NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = tables.oid AND tgname = 'reset')
    OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = tables.oid AND {_IS_DISABLED})
)"""

LACKING_TRIGGERS = f"SELECT oid::regclass::text FROM {_TABLES} WHERE {_LACKS_TRIGGER}"
"""SQL: the names of the tables whose TRUNCATE may go unrecorded."""

# Returns the digest, the tables without the trigger, and whether one of those may have got a new file since the
# horizon. A table still has its first file if ``relfilenode`` equals its oid. Otherwise the ``xmin`` of its row in
# ``pg_class`` is the transaction that replaced the file, or a later one.
_EXAMINE = f"""
SELECT {FILES}, ARRAY({LACKING_TRIGGERS}), EXISTS (
    SELECT FROM {_TABLES}, {HORIZON}
    WHERE {_LACKS_TRIGGER} AND relfilenode NOT IN (0, tables.oid) AND NOT pg_visible_in_snapshot(
        greatest(pg_snapshot_xmax(pg_current_snapshot())::text::bigint
            - (age(tables.xmin) - age(pg_snapshot_xmax(pg_current_snapshot())::xid)), 1)::text::xid8,
        horizon.snapshot
    )
)
"""
_RESET = "INSERT INTO ringward.transactions (tenant) VALUES ('')"

# Writes queue behind a waiting lock, so each attempt is short, but long enough for autovacuum to give way.
RETRY_WHILE_LOCKED = """
DO $$ DECLARE patience text := current_setting('lock_timeout'); BEGIN
    SET LOCAL lock_timeout = '2s';
    LOOP
        BEGIN
            {};
            EXIT;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            IF clock_timestamp() - statement_timestamp() > patience::interval THEN RAISE; END IF;
            PERFORM pg_sleep(2);
        END;
    END LOOP;
    PERFORM set_config('lock_timeout', patience, true);
END $$
"""
"""SQL: a template for PL/pgSQL that changes triggers. It tries for as long as ``lock_timeout`` says."""

# The worker of a subscription has no query: it receives the publisher's reset, and must not record another.
ADD_TRIGGERS = RETRY_WHILE_LOCKED.format(f"""
DECLARE
    lacking regclass;
    disabled name;
BEGIN
    FOR lacking IN
        SELECT oid FROM {_TABLES} WHERE {_LACKS_TRIGGER}
            AND pg_has_role((SELECT relowner FROM pg_class WHERE oid = tables.oid), 'USAGE')
    LOOP
        IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = lacking AND tgname = 'reset') THEN
            EXECUTE 'CREATE TRIGGER reset AFTER TRUNCATE ON ' || lacking
                || ' WHEN (current_query() IS NOT NULL) EXECUTE FUNCTION ringward.record_transactions()';
        END IF;
        FOR disabled IN SELECT tgname FROM pg_trigger WHERE tgrelid = lacking AND {_IS_DISABLED} LOOP
            EXECUTE 'ALTER TABLE ' || lacking || ' ENABLE ALWAYS TRIGGER ' || disabled;
        END LOOP;
    END LOOP;
END
""")
"""SQL: adds the trigger to the user's own tables that lack it. Writes wait for a moment; reads don't."""

_MAX_NAMED_TABLES = 5


async def record_missed_truncation(writer: Pool) -> int:
    """Record a reset if a table without the trigger may have been truncated, and warn of such tables.

    Returns the digest ``FILES`` of the files that were examined: every later head shows their truncations. Raises as
    ``Pool.fetch`` and ``Pool.transaction``.
    """
    ((files, lacking, may_be_truncated),) = await writer.fetch(_EXAMINE)
    if lacking:
        log.warning(
            "tables lack the trigger that records a TRUNCATE, so a VACUUM FULL of them expires all snap tokens;"
            " run `ringward repair datastore` as their owner",
            count=len(lacking),
            tables=lacking[:_MAX_NAMED_TABLES],
        )
    if may_be_truncated:
        async with writer.transaction() as connection:
            await connection.execute(_RESET)
        log.warning("a table was truncated or rewritten; all earlier snap tokens have expired")
    return int(files)
