"""Provides SQL for the trigger ``entries``, which moves the entry of a row of ``tuples`` to the history (migration 15).

Without it, a relationship's grant disappears from the history when the relationship is deleted.
"""

from __future__ import annotations

from ringward.storage.postgres.truncation import RETRY_WHILE_LOCKED

_TRIGGER = "SELECT FROM pg_trigger WHERE tgrelid = 'ringward.tuples'::regclass AND tgname = 'entries'"

LACKS_ENTRY_TRIGGER = f"SELECT NOT EXISTS ({_TRIGGER} AND tgenabled = 'A')"
"""SQL: whether the trigger is missing or was disabled."""

# The worker of a subscription fires no trigger for an UPDATE statement: it receives the moved entries.
ADD_ENTRY_TRIGGER = RETRY_WHILE_LOCKED.format(f"""
IF NOT EXISTS ({_TRIGGER}) THEN
    CREATE TRIGGER entries AFTER UPDATE ON ringward.tuples REFERENCING OLD TABLE AS old_rows NEW TABLE AS new_rows
        EXECUTE FUNCTION ringward.move_entries();
END IF;
ALTER TABLE ringward.tuples ENABLE ALWAYS TRIGGER entries
""")
"""SQL: adds and enables the trigger. Writes wait for a moment; reads don't."""
