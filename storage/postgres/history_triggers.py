"""Provides SQL for the triggers that the entries in rows of ``tuples`` need (migration 15).

- ``entries`` moves the entry of an expiring row to the history. Without it, a relationship's grant disappears from the
  history when the relationship is deleted.
- ``truncation`` records a TRUNCATE of the history. Without it, an undo takes the entries that outlast the TRUNCATE in
  their rows for the complete history.
"""

from __future__ import annotations

from ringward.storage.postgres.truncation import RETRY_WHILE_LOCKED


def _trigger(table: str, name: str) -> str:
    return f"SELECT FROM pg_trigger WHERE tgrelid = '{table}'::regclass AND tgname = '{name}'"


def _addition(table: str, name: str, event: str, action: str) -> str:
    return RETRY_WHILE_LOCKED.format(f"""
    IF NOT EXISTS ({_trigger(table, name)}) THEN CREATE TRIGGER {name} AFTER {event} ON {table} {action}; END IF;
    ALTER TABLE {table} ENABLE ALWAYS TRIGGER {name}
    """)


# The worker of a subscription receives the publisher's entries. It fires no trigger for an UPDATE statement, and has no
# query in a TRUNCATE.
_TRIGGERS = (
    (
        "ringward.tuples",
        "entries",
        "UPDATE",
        "REFERENCING OLD TABLE AS old_rows NEW TABLE AS new_rows EXECUTE FUNCTION ringward.move_entries()",
    ),
    (
        "ringward.history",
        "truncation",
        "TRUNCATE",
        "WHEN (current_query() IS NOT NULL) EXECUTE FUNCTION ringward.record_truncation()",
    ),
)

LACKING_HISTORY_TRIGGERS = " UNION ALL ".join(
    f"SELECT '{table}' WHERE NOT EXISTS ({_trigger(table, name)} AND tgenabled = 'A')" for table, name, *_ in _TRIGGERS
)
"""SQL: the names of the tables whose trigger is missing or was disabled."""

ADD_HISTORY_TRIGGER = {table: _addition(table, *definition) for table, *definition in _TRIGGERS}
"""SQL by the name of a table: adds and enables its trigger. Writes wait for a moment; reads don't."""
