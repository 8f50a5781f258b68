"""Lets the history's trigger record several authors in one transaction, which concurrent writes now share.

The setting ``ringward.authors`` is a JSON array: the list of authors, and, if there are several, an object with the
place in that list for each changed key. A key is its six columns of the history, joined by spaces. One that is missing
fails the transaction. Earlier releases keep setting ``ringward.author``.
"""

from __future__ import annotations

from importlib import import_module

revision = "0008"
down_revision = "0007"

_history = import_module("ringward.storage.postgres.migrations.versions.0004_history")
_schedule = import_module("ringward.storage.postgres.migrations.versions.0005_schedule")
_replication = import_module("ringward.storage.postgres.migrations.versions.0006_replication")

_PLACE = """
LATERAL (
    SELECT CASE WHEN places IS NULL THEN 0 ELSE (
        places -> concat_ws(' ', entity_type, entity_id, relation, subject_type, subject_id, subject_relation)
    )::integer END OFFSET 0
) AS member (place)
"""
_RECORD = _replication.RECORD.replace(_history.AUTHOR, _history.AUTHOR.replace("author", "authors -> place")).replace(
    " ORDER BY kind, is_deletion DESC, id", f", {_PLACE} ORDER BY place, kind, is_deletion DESC, id"
)
BODY = f"""
DECLARE
    given jsonb = nullif(current_setting('ringward.authors', true), '');
    authors jsonb = coalesce(given -> 0, jsonb_build_array(author));
    places jsonb = given -> 1;
BEGIN
    {_RECORD};
END
"""


def upgrade() -> None:
    """Replace the trigger's function; no table is locked."""
    _schedule.replace_trigger_body(BODY)


def downgrade() -> None:
    """Restore the function of step 6."""
    _schedule.replace_trigger_body(_replication.RECORD)
