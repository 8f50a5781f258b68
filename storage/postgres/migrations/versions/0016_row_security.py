"""Makes the view ``entries`` apply the privileges and the row-level security of its reader, not of its owner.

The option ``security_invoker`` needs PostgreSQL 15, and a view that is recreated from its definition loses it. So the
view selects from a function, which runs as its caller on every version. The planner inlines the function, and plans
stay the same. For that it must be one SELECT in SQL, stable, not strict, and without settings.

The view keeps its columns and privileges, so nodes of 0.10.0 go on working. Only the view is locked: reads of the
history wait for a moment, and checks and writes go on.
"""

from __future__ import annotations

from alembic import op

from ringward.storage.postgres.truncation import RETRY_WHILE_LOCKED

revision = "0016"
down_revision = "0015"

_ITEM = "tenant, entity_type, entity_id, relation, subject_type, subject_id, subject_relation"
_AUTHOR = "caller, request_id, reason"
_ENTRIES = f"""
SELECT changed_at, id, kind, was_deleted AS is_deletion, {_ITEM}, value_kind, value, {_AUTHOR}, false AS is_in_row
FROM ringward.history
UNION ALL SELECT written_at, id, 1::smallint, false, {_ITEM}, NULL::smallint, NULL::text, {_AUTHOR}, true
FROM ringward.tuples WHERE written_at IS NOT NULL
"""
# The view declares the columns, since those of a function cannot have the collations that the indexes need.
_FUNCTION = f"CREATE FUNCTION ringward.read_entries() RETURNS SETOF record LANGUAGE sql STABLE AS $${_ENTRIES}$$"
_FROM_FUNCTION = """
SELECT * FROM ringward.read_entries() AS entries (
    changed_at timestamptz, id bigint, kind smallint, is_deletion boolean, tenant text COLLATE "C",
    entity_type text COLLATE "C", entity_id text COLLATE "C", relation text COLLATE "C", subject_type text COLLATE "C",
    subject_id text COLLATE "C", subject_relation text COLLATE "C", value_kind smallint, value text,
    caller text COLLATE "C", request_id text COLLATE "C", reason text, is_in_row boolean
)
"""


def upgrade() -> None:
    """Add the function, which every user may call with their own privileges, and let the view select from it."""
    op.execute(_FUNCTION)
    op.execute("GRANT EXECUTE ON FUNCTION ringward.read_entries TO PUBLIC")
    _replace_view(_FROM_FUNCTION)


def downgrade() -> None:
    """Restore the view of step 15, and remove the function."""
    _replace_view(_ENTRIES)
    op.execute("DROP FUNCTION ringward.read_entries")


def _replace_view(query: str) -> None:
    op.execute(RETRY_WHILE_LOCKED.format(f"CREATE OR REPLACE VIEW ringward.entries AS {query}"))
