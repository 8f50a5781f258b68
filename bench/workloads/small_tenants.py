"""Generates the data of a small tenant, and the SQL that fills a database with many such tenants."""

from __future__ import annotations

from ringward.bench.workloads.drive import DRIVE_SCHEMA, DriveData

_MORE_TYPES = """
entity organization {
  relation admin @user
  relation member @user @group#member
  relation accountant @user

  permission invite = admin or member
  permission pay = admin or accountant
}

entity comment {
  relation document @document
  relation author @user

  permission view = document.view
  permission edit = author and document.view
  permission delete = author or document.edit
}
"""

COPY_TENANT = """
DO $$ DECLARE copy text; BEGIN FOR number IN 1..{copies} LOOP
    SET LOCAL session_replication_role = replica; -- no triggers, so no history
    SET LOCAL synchronous_commit = off;
    SET LOCAL enable_seqscan = off; -- the plans are made while the tables are still small
    copy := '{tenant}-' || number;
    INSERT INTO ringward.transactions (tenant) VALUES (copy);
    INSERT INTO ringward.schemas (tenant, version, text, created_at)
    SELECT copy, version, text, created_at FROM ringward.schemas WHERE tenant = '{tenant}';
    INSERT INTO ringward.tuples (tenant, entity_type, entity_id, relation, subject_type, subject_id, subject_relation)
    SELECT copy, entity_type, entity_id, relation, subject_type, subject_id, subject_relation
    FROM ringward.tuples WHERE tenant = '{tenant}';
    COMMIT;
END LOOP; END $$"""
"""SQL: copies a new tenant's schema and tuples to the tenants ``{tenant}-1`` to ``{tenant}-{copies}``."""

WINDOW_S = 3_600
ADD_PAST = f"""
DO $$ BEGIN FOR step IN 1..{WINDOW_S} LOOP
    SET LOCAL session_replication_role = replica;
    SET LOCAL synchronous_commit = off;
    INSERT INTO ringward.transactions (tenant) VALUES ('t1');
    INSERT INTO ringward.moments (snapshot)
    VALUES (format('%1$s:%1$s:', pg_current_xact_id()::text::bigint + 1)::pg_snapshot);
    COMMIT;
END LOOP;
UPDATE ringward.moments SET seen_at = now() - make_interval(secs => greatest(0, {WINDOW_S} - number));
END $$"""  # noqa: S608 - a constant
"""SQL: gives a new database a transaction and a moment for each of the last ``WINDOW_S`` seconds.

Garbage collection with that window then moves the horizon from its first pass on. A window of seconds would do so too,
but the horizon would overtake tenants between two of their checks, which is rare in production.
"""


class _SmallDrive(DriveData):
    schema = DRIVE_SCHEMA + _MORE_TYPES
    groups = 2


SMALL_TENANT: DriveData = _SmallDrive(size=0)
"""Ten users, two groups, five folders and ten documents, under a schema of about 1 kB."""
