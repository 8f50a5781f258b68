"""Records with each transaction its epoch, and which others were in progress (``epochs.py``).

Both are defaults of columns, so the writes of earlier releases have them too. Existing rows get the present epoch.
"""

from __future__ import annotations

from alembic import op

revision = "0007"
down_revision = "0006"

# Distances, unlike ids, stay right when a repair lowers the ids.
_FUNCTION = """
CREATE OR REPLACE FUNCTION ringward.distances(taken pg_snapshot, own bigint) RETURNS integer[]
LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN RETURN ARRAY(
    SELECT own - pg_snapshot_xip(taken)::text::bigint
    UNION ALL SELECT generate_series(1, own - pg_snapshot_xmax(taken)::text::bigint)
); END $$
"""
_ADD = """
ALTER TABLE ringward.transactions
    ADD IF NOT EXISTS epoch bigint NOT NULL DEFAULT hashtextextended(concat(
        extract(epoch FROM pg_postmaster_start_time()), ' ', pg_relation_filepath(to_regclass('ringward.horizon'))
    ), 0) & 2305843009213693951,
    ADD IF NOT EXISTS concurrent integer[];
ALTER TABLE ringward.transactions ALTER concurrent SET DEFAULT CASE
    WHEN pg_snapshot_xmin(pg_current_snapshot()) < pg_current_xact_id()
    THEN ringward.distances(pg_current_snapshot(), pg_current_xact_id()::text::bigint)
END
"""
# Head reads queue behind a waiting lock, so each attempt is short. A dump holds the table until it ends.
_LOCKED = """
DO $$ DECLARE patience text := current_setting('lock_timeout'); BEGIN
    LOOP
        BEGIN
            SET LOCAL lock_timeout = '200ms';
            LOCK TABLE ringward.transactions IN ACCESS EXCLUSIVE MODE;
            EXIT;
        EXCEPTION WHEN lock_not_available THEN
            IF clock_timestamp() - statement_timestamp() > patience::interval THEN RAISE; END IF;
            PERFORM pg_sleep(1);
        END;
    END LOOP;
    PERFORM set_config('lock_timeout', patience, true);
    {};
END $$
"""


def upgrade() -> None:
    """Add the columns; no row is rewritten."""
    op.execute(_FUNCTION)
    op.execute("GRANT EXECUTE ON FUNCTION ringward.distances TO PUBLIC")
    op.execute(_LOCKED.format(_ADD))


def downgrade() -> None:
    """Remove the columns. After another upgrade, the snap tokens of earlier epochs count as lost."""
    op.execute(_LOCKED.format("ALTER TABLE ringward.transactions DROP epoch, DROP concurrent"))
    op.execute("DROP FUNCTION ringward.distances")
