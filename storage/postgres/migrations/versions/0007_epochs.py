"""Records with each transaction its epoch, and which others were in progress (``epochs.py``).

Both are defaults of columns, so the writes of earlier releases have them too. Existing rows get the present epoch.
"""

from __future__ import annotations

from alembic import op

revision = "0007"
down_revision = "0006"

# ``concurrent`` has the transaction's id, then the xmin, the xmax and the ids in progress of its snapshot. The default
# calls no function of ours, which would make ``pg_restore --clean`` of an earlier dump fail.
_ADD = """
ALTER TABLE ringward.transactions
    ADD IF NOT EXISTS epoch bigint NOT NULL DEFAULT hashtextextended(concat(
        extract(epoch FROM pg_postmaster_start_time()), ' ', pg_relation_filepath(to_regclass('ringward.horizon'))
    ), 0) & 2305843009213693951,
    ADD IF NOT EXISTS concurrent bigint[];
ALTER TABLE ringward.transactions ALTER concurrent SET DEFAULT CASE
    WHEN pg_snapshot_xmin(pg_current_snapshot()) < pg_current_xact_id()
    THEN string_to_array(
        concat(pg_current_xact_id(), ',', rtrim(translate(pg_current_snapshot()::text, ':', ','), ',')), ','
    )::bigint[]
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
    op.execute(_LOCKED.format(_ADD))


def downgrade() -> None:
    """Remove the columns.

    After another upgrade, the snap tokens of earlier epochs count as lost.
    """
    op.execute(_LOCKED.format("ALTER TABLE ringward.transactions DROP epoch, DROP concurrent"))
