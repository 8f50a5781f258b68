"""Creates the tables and indexes of a store's file, and recognises files that are ours.

The order of columns in the indexes matters. ``tuples_by_entity`` finds a membership by one descent. Direct subjects
have the empty subject_relation, which sorts first, so all usersets of a relation are stored together behind them, and a
read of usersets never meets a direct subject. The index also prevents two live rows for one tuple, as all live rows
have the same ``expired`` value. ``tuples_by_subject`` leads from a subject back to entities.

The id of a tuple or attribute is the number of the commit that created it, times 2^24, plus its position there. So ids
give the order of writing. Every SQLite index ends with the row id, so each index knows when a row was created, and
reads of relations never need the table itself (a sixth less time than with a column of its own).
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator, Mapping
from enum import IntFlag

from ringward.model.errors import ErrorCode, StorageFailed
from ringward.model.history import ItemKind
from ringward.storage.history.scans import Sql
from ringward.storage.tables import TUPLES

LIVE = 2**63 - 1
"""The ``expired`` number of a live row; it is also above every row id."""

ROWS_PER_COMMIT = 1 << 24
CREATED = "(id >> 24)"
"""The commit that created a row, as SQL."""

APPLICATION_ID = 0x52574752  # "RWGR", in the file's header
LAYOUT_VERSION = 1


class LayoutFeature(IntFlag):
    """What earlier releases would ignore. Each is added to the file's version, so that they refuse the file."""

    TIMES = 1  # the file has held times
    RENAMES = 2  # a rename is live


NEWEST_LAYOUT_VERSION = LAYOUT_VERSION + sum(LayoutFeature)

FIRST_TENANT = ("t1", "example tenant")

_TABLES = f"""
CREATE TABLE commits (
    number INTEGER PRIMARY KEY,
    tenant TEXT NOT NULL,
    created_at_us INTEGER NOT NULL
);
CREATE TABLE horizon (
    number INTEGER NOT NULL
);
INSERT INTO horizon VALUES (0);

CREATE TABLE tuples (
    id INTEGER PRIMARY KEY,
    tenant TEXT NOT NULL,
    entity_type TEXT NOT NULL,
    entity_id TEXT NOT NULL,
    relation TEXT NOT NULL,
    subject_type TEXT NOT NULL,
    subject_id TEXT NOT NULL,
    subject_relation TEXT NOT NULL,
    expired INTEGER NOT NULL DEFAULT {LIVE}
);
CREATE UNIQUE INDEX tuples_by_entity ON tuples
    (tenant, entity_type, entity_id, relation, subject_relation, subject_type, subject_id, expired);
CREATE INDEX tuples_by_subject ON tuples
    (tenant, subject_type, subject_id, subject_relation, entity_type, relation, entity_id, expired);
CREATE INDEX tuples_by_tenant ON tuples (tenant);
CREATE INDEX tuples_by_expiry ON tuples (expired) WHERE expired < {LIVE};

CREATE TABLE attributes (
    id INTEGER PRIMARY KEY,
    tenant TEXT NOT NULL,
    entity_type TEXT NOT NULL,
    entity_id TEXT NOT NULL,
    name TEXT NOT NULL,
    kind INTEGER NOT NULL,
    value TEXT NOT NULL,
    expired INTEGER NOT NULL DEFAULT {LIVE}
);
CREATE UNIQUE INDEX attributes_by_entity ON attributes (tenant, entity_type, entity_id, name, expired);
CREATE INDEX attributes_by_tenant ON attributes (tenant);
CREATE INDEX attributes_by_expiry ON attributes (expired) WHERE expired < {LIVE};

CREATE TABLE schemas (
    sequence INTEGER PRIMARY KEY AUTOINCREMENT,
    tenant TEXT NOT NULL,
    version TEXT NOT NULL,
    text TEXT NOT NULL,
    created_at_s INTEGER NOT NULL
);
CREATE UNIQUE INDEX schemas_by_version ON schemas (tenant, version);
CREATE INDEX schemas_by_tenant ON schemas (tenant);

CREATE TABLE tenants (
    id TEXT PRIMARY KEY,
    name TEXT NOT NULL,
    created_at_us INTEGER NOT NULL
) WITHOUT ROWID;

CREATE TABLE bundles (
    tenant TEXT NOT NULL,
    name TEXT NOT NULL,
    payload TEXT NOT NULL,
    PRIMARY KEY (tenant, name)
) WITHOUT ROWID;
"""  # noqa: S608 - nothing but a number is put in


_HAS_RENAME_STEP = "SELECT 1 FROM pragma_table_info('schemas') WHERE name = 'rename_step'"
_LATER_ADDITIONS = (
    "CREATE INDEX IF NOT EXISTS schemas_with_renames ON schemas (tenant) WHERE rename_step IS NOT NULL",
    "CREATE INDEX IF NOT EXISTS attributes_by_name ON attributes (tenant, entity_type, name, entity_id, expired)",
    "CREATE INDEX IF NOT EXISTS commits_by_tenant ON commits (tenant)",
    "CREATE TABLE IF NOT EXISTS deletions_of_tenants (number INTEGER PRIMARY KEY, tenant TEXT NOT NULL)",
    "CREATE INDEX IF NOT EXISTS deletions_by_tenant ON deletions_of_tenants (tenant)",
    # the last of the collected commits of each hour since 1970
    """CREATE TABLE IF NOT EXISTS hours_of_commits
    (hour INTEGER PRIMARY KEY, number INTEGER NOT NULL UNIQUE, created_at_us INTEGER NOT NULL)""",
    "CREATE TABLE IF NOT EXISTS mark_of_tokens (mark INTEGER NOT NULL)",
    "INSERT INTO mark_of_tokens SELECT abs(random() % (1 << 52)) WHERE NOT EXISTS (SELECT 1 FROM mark_of_tokens)",
    # the last commit of each opening of the file
    "CREATE TABLE IF NOT EXISTS epochs (epoch INTEGER PRIMARY KEY, newest INTEGER NOT NULL)",
    # Times are Unix seconds. due_at is the next start or end of a live row, and null for an expired one.
    f"""CREATE TABLE IF NOT EXISTS schedule (
        id INTEGER PRIMARY KEY, tenant TEXT NOT NULL,
        entity_type TEXT NOT NULL, entity_id TEXT NOT NULL, relation TEXT NOT NULL,
        subject_type TEXT NOT NULL, subject_id TEXT NOT NULL, subject_relation TEXT NOT NULL,
        starts_at INTEGER, ends_at INTEGER, state TEXT NOT NULL, due_at INTEGER, expired INTEGER NOT NULL DEFAULT {LIVE}
    )""",
    """CREATE UNIQUE INDEX IF NOT EXISTS schedule_by_entity ON schedule
    (tenant, entity_type, entity_id, relation, subject_relation, subject_type, subject_id, expired)""",
    """CREATE INDEX IF NOT EXISTS schedule_by_subject ON schedule
    (tenant, subject_type, subject_id, subject_relation, entity_type, relation, entity_id, expired)""",
    "CREATE INDEX IF NOT EXISTS schedule_by_tenant ON schedule (tenant)",
    "CREATE INDEX IF NOT EXISTS schedule_by_time ON schedule (due_at) WHERE due_at IS NOT NULL",
    "CREATE INDEX IF NOT EXISTS schedule_by_tenant_time ON schedule (tenant, due_at) WHERE due_at IS NOT NULL",
    f"CREATE INDEX IF NOT EXISTS schedule_by_expiry ON schedule (expired) WHERE expired < {LIVE}",
    f"CREATE INDEX IF NOT EXISTS schedule_by_tenant_expiry ON schedule (tenant, expired) WHERE expired < {LIVE}",
    # the last commit of each tenant that wrote a start or an end which had come already
    "CREATE TABLE IF NOT EXISTS timed_writes (tenant TEXT PRIMARY KEY, number INTEGER NOT NULL) WITHOUT ROWID",
    "CREATE INDEX IF NOT EXISTS timed_writes_by_number ON timed_writes (number)",
    "DELETE FROM epochs WHERE newest < (SELECT number FROM horizon)",
    # commits that were stored before files had epochs get one now
    """INSERT INTO epochs SELECT abs(random() % (1 << 61)), newest
    FROM (SELECT max(number, coalesce((SELECT max(number) FROM commits), 0)) AS newest FROM horizon)
    WHERE newest > coalesce((SELECT max(newest) FROM epochs), 0)""",
)
"""Statements that add what a file of an earlier release lacks; they run at every opening."""

# The history has the columns of the PostgreSQL store, with times in microseconds. Its triggers are part of the file, so
# they also record changes by plain SQL, which name no author. ``id`` is an ordinary column and not the
# row id, since SQLite does not search by the row id in a comparison such as ``(changed_at, id) <= (?, ?)``.
_HISTORY = (
    """CREATE TABLE IF NOT EXISTS history (
        id INTEGER NOT NULL, changed_at INTEGER NOT NULL, kind INTEGER NOT NULL, is_deletion INTEGER NOT NULL,
        tenant TEXT NOT NULL,
        entity_type TEXT NOT NULL DEFAULT '', entity_id TEXT NOT NULL DEFAULT '', relation TEXT NOT NULL DEFAULT '',
        subject_type TEXT NOT NULL DEFAULT '', subject_id TEXT NOT NULL DEFAULT '',
        subject_relation TEXT NOT NULL DEFAULT '', value_kind INTEGER, value TEXT,
        caller TEXT NOT NULL, request_id TEXT NOT NULL, reason TEXT NOT NULL
    )""",
    "CREATE INDEX IF NOT EXISTS history_by_time ON history (tenant, changed_at, id)",
    "CREATE INDEX IF NOT EXISTS history_by_entity ON history (tenant, entity_type, entity_id, changed_at, id)",
    "CREATE INDEX IF NOT EXISTS history_by_subject ON history (tenant, subject_type, subject_id, changed_at, id)",
    # has a row only within a transaction
    "CREATE TABLE IF NOT EXISTS author (changed_at INTEGER, caller TEXT, request_id TEXT, reason TEXT)",
)
_AUTHOR = ("caller", "request_id", "reason")
_NOW = "CAST((julianday('now') - 2440587.5) * 86400e6 AS INTEGER)"
_COMMIT_TIME = "(SELECT created_at_us FROM commits ORDER BY number DESC LIMIT 1)"
_TUPLE = {column: column for column in ("tenant", *TUPLES.columns)}
_ATTRIBUTE = {
    **{column: column for column in ("tenant", "entity_type", "entity_id", "value")},
    "relation": "name",
    "value_kind": "kind",
}


def _record(kind: ItemKind, row: str, columns: Mapping[str, str], *, is_deletion: bool = False) -> str:
    """Return the statement with which a trigger records a row in the history.

    Args:
        row: ``new`` or ``old``.
        columns: Maps columns of the history to the row's columns that fill them.
    """
    time = _COMMIT_TIME if kind <= ItemKind.ATTRIBUTE else f"coalesce((SELECT changed_at FROM author), {_NOW})"  # noqa: S608
    author = ", ".join(f"coalesce((SELECT {column} FROM author), '')" for column in _AUTHOR)  # noqa: S608
    return f"""
    INSERT INTO history (id, changed_at, kind, is_deletion, caller, request_id, reason, {", ".join(columns)})
    VALUES (coalesce((SELECT max(rowid) FROM history), 0) + 1, {time}, {kind:d}, {is_deletion:d}, {author},
        {", ".join(f"{row}.{column}" for column in columns.values())});"""  # noqa: S608 - names are constants


def _history_triggers() -> Iterator[tuple[str, str, str]]:
    """Yield the name, the event and the statements of each trigger."""
    for table, kind, columns in (
        ("tuples", ItemKind.RELATIONSHIP, _TUPLE),
        ("attributes", ItemKind.ATTRIBUTE, _ATTRIBUTE),
    ):
        yield f"{table}_written", f"INSERT ON {table}", _record(kind, "new", columns)
        yield f"{table}_deleted", f"UPDATE OF expired ON {table}", _record(kind, "old", columns, is_deletion=True)
        same = " AND ".join(f"{ours} = old.{theirs}" for ours, theirs in columns.items())
        yield (  # a row that one commit writes and deletes has changed nothing
            f"{table}_forgotten",
            f"DELETE ON {table} WHEN old.id >> 24 = (SELECT max(number) FROM commits)",  # noqa: S608 - a constant
            f"""DELETE FROM history WHERE rowid = (SELECT rowid FROM history INDEXED BY history_by_entity
            WHERE {same} AND kind = {kind:d} AND changed_at = {_COMMIT_TIME} ORDER BY id DESC LIMIT 1);""",  # noqa: S608
        )
    bundle = {"tenant": "tenant", "relation": "name"}
    yield "schema_written", "INSERT ON schemas", _record(ItemKind.SCHEMA, "new", {**bundle, "relation": "version"})
    yield "bundle_written", "INSERT ON bundles", _record(ItemKind.BUNDLE, "new", bundle)
    yield "bundle_replaced", "UPDATE ON bundles", _record(ItemKind.BUNDLE, "new", bundle)
    yield "bundle_deleted", "DELETE ON bundles", _record(ItemKind.BUNDLE, "old", bundle, is_deletion=True)
    yield "tenant_written", "INSERT ON tenants", _record(ItemKind.TENANT, "new", {"tenant": "id"})
    erase = f"DELETE FROM history WHERE tenant = new.tenant AND kind <> {ItemKind.TENANT:d};"  # noqa: S608 - a number
    deletion = _record(ItemKind.TENANT, "new", {"tenant": "tenant"}, is_deletion=True)
    yield "tenant_deleted", "INSERT ON deletions_of_tenants", erase + deletion


def ensure_layout(connection: sqlite3.Connection, *, place: str, now_us: int) -> None:
    """Create the tables in an empty database, all or none of them; accept an existing database of ours.

    Raises StorageFailed, naming the place and what to do, for a database of another program or another layout.
    """
    # See ``free_space.py``. It takes effect only before the first page is written, which BEGIN does.
    if not _pragma(connection, "page_count"):
        connection.execute("PRAGMA auto_vacuum = INCREMENTAL")
    connection.execute("BEGIN IMMEDIATE")
    try:
        if _is_empty(connection):
            _create(connection, now_us)
        _verify(connection, place)
        if not connection.execute(_HAS_RENAME_STEP).fetchall():
            connection.execute("ALTER TABLE schemas ADD rename_step TEXT")  # see ``model/renames/log.py``
        for statement in (*_LATER_ADDITIONS, *_HISTORY):
            connection.execute(statement)
        for name, event, statements in _history_triggers():
            connection.execute(f"CREATE TRIGGER IF NOT EXISTS {name} AFTER {event} BEGIN {statements} END")
        connection.execute("COMMIT")
    except BaseException:
        connection.execute("ROLLBACK")
        raise


def mark_layout(connection: sqlite3.Connection, feature: LayoutFeature, *, is_used: bool) -> None:
    """Record in the file's version whether it uses a feature, as part of the running transaction."""
    before = LayoutFeature(_pragma(connection, "user_version") - LAYOUT_VERSION)
    after = before | feature if is_used else before & ~feature
    if after != before:
        connection.execute(f"PRAGMA user_version = {LAYOUT_VERSION + after:d}")


def _is_empty(connection: sqlite3.Connection) -> bool:
    header = _pragma(connection, "application_id"), _pragma(connection, "user_version")
    return header == (0, 0) and not connection.execute("SELECT 1 FROM sqlite_master LIMIT 1").fetchall()


def _create(connection: sqlite3.Connection, now_us: int) -> None:
    for statement in _TABLES.split(";"):
        connection.execute(statement)
    connection.execute("INSERT INTO tenants VALUES (?, ?, ?)", (*FIRST_TENANT, now_us))
    connection.execute(f"PRAGMA application_id = {APPLICATION_ID}")
    connection.execute(f"PRAGMA user_version = {LAYOUT_VERSION}")


def _verify(connection: sqlite3.Connection, place: str) -> None:
    if _pragma(connection, "application_id") != APPLICATION_ID:
        raise StorageFailed(
            f"{place} is a database of another program; point the database path at another file", ErrorCode.DATASTORE
        )
    version = _pragma(connection, "user_version")
    if not LAYOUT_VERSION <= version <= NEWEST_LAYOUT_VERSION:
        remedy = "start a newer Ringward" if version > LAYOUT_VERSION else "start the Ringward that wrote it"
        raise StorageFailed(
            f"{place} has layout version {version}, this program reads {LAYOUT_VERSION} to {NEWEST_LAYOUT_VERSION};"
            f" {remedy}, or use another file",
            ErrorCode.DATASTORE,
        )


def _pragma(connection: sqlite3.Connection, name: str) -> int:
    (value,) = connection.execute(f"PRAGMA {name}").fetchone()
    return int(value)


def microseconds(seconds: float) -> int:
    """Return a Unix time as the tables store it."""
    return int(seconds * 1_000_000)


def for_sqlite(statement: Sql) -> Sql:
    """Return a statement with the table names and parameters of SQLite."""
    text = statement.text.replace("ringward.entries", "history").replace("ringward.", "")
    return Sql(text.replace("$", "?"), statement.arguments)
