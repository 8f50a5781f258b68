"""Builds the statement that reads a head with the changes before it, and interprets its rows.

One statement has one view of the database, so all its parts show the same moment. The head's *position* holds that view
(``position.py``). Its *snapshot* is that view, ending at the newest transaction of the store (``snapshots.trimmed``).
``changed_tenants.py`` explains how it finds the tenants that changed since the previous head.

*Changes of a tenant* are the rows that its new transactions created or expired. They are complete unless the horizon
has passed the earlier snapshot or the tenant was deleted since. Rows are collected only after the new horizon is
committed, and a deletion is recorded by the transaction that removes the rows, so the statement sees either.

*The next transition* of a tenant is its next start or end of a relationship. It is searched from the time that the
caller already knows, and among the rows of the tenant's new transactions. A search from the start of the index would be
slow while a long transaction runs, since the index then keeps the dead entries of applied transitions.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from itertools import groupby
from math import inf
from operator import itemgetter
from typing import Any

import asyncpg

from ringward.model.errors import ErrorCode, StorageFailed
from ringward.model.renames.log import rename_log_of
from ringward.model.snapshot import Snapshot
from ringward.storage.postgres.admin.readiness import ensure_counter
from ringward.storage.postgres.epochs import ORIGIN, with_origin
from ringward.storage.postgres.horizon import HORIZON, TIMELINE
from ringward.storage.postgres.pool.connection import IS_WRITABLE
from ringward.storage.postgres.position import POSITION, Position
from ringward.storage.postgres.read.changed_tenants import (
    NEWEST_SCHEMA_WRITE,
    SCHEMA_TRIGGER,
    WRITES_BY_TENANT,
    HeadCursor,
    changed_tenants,
)
from ringward.storage.postgres.read.lease import LEASE, parse_lease
from ringward.storage.postgres.read.snapshot_query import is_searchable
from ringward.storage.postgres.read.unseen import unseen_transactions
from ringward.storage.postgres.rename_log import RENAME_LOG
from ringward.storage.postgres.row_security import HIDES_ROWS, rows_hidden
from ringward.storage.postgres.snapshots import (
    LIVE,
    is_possible,
    parse_snapshot,
    raised,
    raised_versions,
    text_of,
    trimmed,
)
from ringward.storage.postgres.truncation import FILES
from ringward.storage.schedule import VERSION_COLUMNS
from ringward.storage.versions import (
    MAX_CHANGED_ROWS,
    MAX_SCHEDULE_CHANGES,
    ScheduleVersion,
    StoreHead,
    StoreUpdate,
    TenantUpdate,
    Versions,
    attribute_version_of,
)

WRITABLE_TIMELINE = f"CASE WHEN {IS_WRITABLE} THEN {TIMELINE} END"
"""SQL: the server's timeline; null if it refuses writes."""

CLOCK = "date_part('epoch', clock_timestamp())"
"""SQL: the Unix time of the server."""

IN_ORDER_OF_TIME = "tenant BETWEEN {0} AND {0} AND due_at {1} ORDER BY tenant, due_at"
"""SQL, to be formatted with a tenant and a comparison: selects live rows of the schedule.

With ``tenant =`` the order would be that of ``schedule_by_time`` too, and the planner might search all tenants there.
"""

NEXT_DUE = f"(SELECT due_at FROM ringward.schedule WHERE {IN_ORDER_OF_TIME.format('{0}', '>= {1}')} LIMIT 1)"  # noqa: S608
"""SQL, to be formatted with a tenant and a time: its first start or end from then on; null if there is none."""

TIMED_WRITES_OF = "('(timed) ' || {})"
"""SQL, to be formatted with a tenant: the placeholder tenant under which the schedule records its timed writes.

No tenant's id has parentheses. See ``write/schedule.py``.
"""

_LAST_EXPIRY = f"""(
    SELECT expired FROM ringward.schedule WHERE tenant = {{}} AND expired < '{LIVE}' ORDER BY expired DESC LIMIT 1
)"""  # noqa: S608 - a constant
_TIMED_BY = f"""greatest(
    {_LAST_EXPIRY.format("asked.tenant")}, {_LAST_EXPIRY.format(TIMED_WRITES_OF.format("asked.tenant"))}
)"""

# The limit for the changed rows of all tenants. Beyond it, each further tenant with new transactions has a gap.
_MAX_ROWS_TOGETHER = 3 * MAX_CHANGED_ROWS
_MORE_ROWS_PER_TENANT = 5

# Each row has six texts, two transaction ids, its kind, and the place of its tenant among those asked for.
_HEAD, _SCHEMAS, _CHANGED, _TENANT, _TUPLE, _ATTRIBUTE = range(6)
_kind_and_place = itemgetter(8, 9)

_UNSEEN_OF_TENANT = unseen_transactions("given.tenant", since="since::pg_snapshot", limit=MAX_CHANGED_ROWS + 1)

# Parameters: $1 the previous cursor, $2 the tenants, $3 the snapshot of each, $4 its next transition then, or 0.
_HEAD_ROWS = f"""
SELECT {WRITABLE_TIMELINE}, {POSITION}, snapshot::text, id_offset::text, {CLOCK}::text, {ORIGIN},
    recorded.id, {FILES}, {_HEAD}, 0::bigint
FROM {HORIZON}
LEFT JOIN (SELECT id, epoch, concurrent FROM ringward.transactions ORDER BY id DESC LIMIT 1) AS recorded ON true
UNION ALL SELECT {SCHEMA_TRIGGER}, {LEASE}, {HIDES_ROWS}::text, NULL, NULL, NULL,
    {NEWEST_SCHEMA_WRITE}, NULL, {_SCHEMAS}, 0
"""  # noqa: S608 - names are constants
_CHANGED_TENANTS = f"""
SELECT tenant, writes::text, NULL, NULL, NULL, NULL, NULL, NULL, {_CHANGED}, 0 FROM {WRITES_BY_TENANT}
"""  # noqa: S608 - names are constants
_ASKED = f"""
asked AS MATERIALIZED (
    SELECT place, tenant, since::pg_snapshot AS since, due, ARRAY(SELECT id FROM {_UNSEEN_OF_TENANT}) AS xids
    FROM unnest($2::text[], $3::text[], $4::bigint[]) WITH ORDINALITY AS given (tenant, since, due, place)
)
"""  # noqa: S608 - names are constants
_NEXT_DUE_SINCE = f"""least({NEXT_DUE.format("asked.tenant", "asked.due")}, (
    SELECT min(due_at) FROM unnest(xids) AS xid CROSS JOIN LATERAL (
        SELECT due_at FROM ringward.schedule WHERE created = xid AND created BETWEEN xid AND xid OFFSET 0
    ) AS found WHERE asked.due > 0
))"""  # noqa: S608 - names are constants
_TENANT_ROWS = f"""
SELECT (SELECT version FROM ringward.schemas WHERE tenant = asked.tenant ORDER BY sequence DESC LIMIT 1),
    {{transactions}}::text, {{next_due}}::text, {{schedule}}, {RENAME_LOG.format("asked.tenant")}, NULL,
    (SELECT id FROM ringward.deletions_of_tenants WHERE tenant = asked.tenant ORDER BY id DESC LIMIT 1),
    {_TIMED_BY}, {_TENANT}, place
FROM {{asked}}
"""  # noqa: S608 - names are constants

# OFFSET keeps each SELECT one descent into an index. Two conditions with one meaning make the planner expect few rows.
# With "=" alone it would read a whole table that was loaded by few transactions, with BETWEEN alone all rows of the
# tenant if the table was empty when it was analysed.
_ROWS_OF_XID = " UNION ALL ".join(
    f"""(
        SELECT entity_type, entity_id, {columns}, created,
            CASE WHEN {{is_expired}} THEN expired ELSE '0' END, {kind}
        FROM ringward.{table} WHERE tenant = asked.tenant AND {condition} OFFSET 0
    )"""  # noqa: S608 - names are constants
    for kind, table, columns in (
        (_TUPLE, "tuples", "relation, subject_type, subject_id, subject_relation"),
        (_ATTRIBUTE, "attributes", "name, kind::text, value, NULL"),
    )
    for condition in (
        "created = xid AND created BETWEEN xid AND xid",
        (
            f"expired = xid AND expired BETWEEN xid AND xid AND expired < '{LIVE}'"
            " AND pg_visible_in_snapshot(created, asked.since)"
        ),
    )
)
_ROWS_AT_HEAD = _ROWS_OF_XID.format(is_expired=f"expired < '{LIVE}'")
# The tenants are sorted first, so that their rows need no sort, which would read them all.
_CHANGED_ROWS = f"""(
    SELECT changed.*, place FROM (SELECT * FROM asked ORDER BY place) AS asked CROSS JOIN LATERAL (
        SELECT found.* FROM unnest(asked.xids) AS xid CROSS JOIN LATERAL ({_ROWS_AT_HEAD}) AS found
        LIMIT {MAX_CHANGED_ROWS + 1}
    ) AS changed
    WHERE cardinality(asked.xids) <= {MAX_CHANGED_ROWS}
    ORDER BY place LIMIT (SELECT {_MAX_ROWS_TOGETHER + 1} + {_MORE_ROWS_PER_TENANT} * cardinality($2::text[]))
)"""  # noqa: S608 - names are constants

_SCHEDULE_CHANGES = f"""CASE WHEN asked.due > 0 THEN (
    SELECT coalesce(json_agg(changed)::text, '[]') FROM (
        SELECT {VERSION_COLUMNS}, created, CASE WHEN expired < '{LIVE}' THEN expired ELSE '0' END AS expired
        FROM unnest(xids) AS xid CROSS JOIN LATERAL (
            (SELECT * FROM ringward.schedule WHERE created = xid AND created BETWEEN xid AND xid OFFSET 0)
            UNION ALL (
                SELECT * FROM ringward.schedule
                WHERE tenant = asked.tenant AND expired BETWEEN xid AND xid AND expired < '{LIVE}'
                    AND pg_visible_in_snapshot(created, asked.since)
                ORDER BY expired OFFSET 0
            )
        ) AS found WHERE tenant = asked.tenant LIMIT {MAX_SCHEDULE_CHANGES + 1}
    ) AS changed
) END"""  # noqa: S608 - names are constants

# The server sets up every part of a plan, even one that reads nothing, so parts that are not needed are left out.
_ONLY_HEAD = f"{_HEAD_ROWS} UNION ALL {_CHANGED_TENANTS}"
_WITHOUT_CHANGES = f"{_HEAD_ROWS} UNION ALL " + _TENANT_ROWS.format(
    transactions=0,
    schedule="NULL",
    next_due=NEXT_DUE.format("asked.tenant", "asked.due"),
    asked="unnest($1::text[], $2::bigint[]) WITH ORDINALITY AS asked (tenant, due, place)",
)
_WITH_CHANGES, _WITH_SCHEDULES = (
    f"""WITH {_ASKED} {_HEAD_ROWS} UNION ALL {_CHANGED_TENANTS} UNION ALL
{_TENANT_ROWS.format(transactions="cardinality(xids)", next_due=_NEXT_DUE_SINCE, schedule=schedule, asked="asked")}
UNION ALL {_CHANGED_ROWS}"""
    for schedule in ("NULL", _SCHEDULE_CHANGES)
)

_ALL_UNSEEN = unseen_transactions(
    "$1::text", since="$2::pg_snapshot", limit="NULL::bigint", columns="id, changed_types"
)
GAP = f"gap AS MATERIALIZED (SELECT * FROM {_ALL_UNSEEN} WHERE pg_visible_in_snapshot(id, $3))"  # noqa: S608
"""SQL for a WITH clause: the transactions of the tenant $1 between the snapshots $2 and $3."""

GAP_CHANGES = f"""
SELECT found.* FROM (SELECT $1::text AS tenant, $2::pg_snapshot AS since) AS asked
CROSS JOIN LATERAL unnest(ARRAY(SELECT id FROM gap WHERE {{}})) AS xid
CROSS JOIN LATERAL ({_ROWS_OF_XID.format(is_expired="pg_visible_in_snapshot(expired, $3)")}) AS found
"""  # noqa: S608 - names are constants
"""SQL, to be formatted with a condition on the transactions of ``GAP``: their changes, as rows like those of a head."""


def _versions_of(rows: Sequence[Any], id_offset: int) -> Versions:
    """Return the versions in rows of changes."""
    tuples = [row[:8] for row in rows if row[8] == _TUPLE]
    attributes = [attribute_version_of(row[:5] + row[6:8]) for row in rows if row[8] == _ATTRIBUTE]
    return raised_versions(Versions(tuple(tuples), tuple(attributes)), id_offset)


def head_query(
    previous: StoreHead | None, tenants: Mapping[str, Snapshot | None], due: Mapping[str, float], id_offset: int
) -> tuple[str, Sequence[object]]:
    """Return the statement of a head read, and its arguments.

    A name that can't be stored is sent as null and finds nothing. For a tenant in ``due``, the result has the right
    ``due_at`` only if it has the tenant's changes too.
    """
    before = HeadCursor(*previous.cursor).seen if previous else None
    if previous and not tenants:
        return _ONLY_HEAD, (before,)
    names = [tenant if is_searchable(tenant) else None for tenant in tenants]
    sinces = [
        text_of(raised(since, -id_offset)) if since and is_possible(since) else None for since in tenants.values()
    ]
    # No known transition (infinity) becomes the largest bigint. A tenant that is not in ``due`` is searched from 0.
    dues = [int(min(due.get(tenant, 0), LIVE)) for tenant in tenants]
    if previous or any(sinces):
        return _WITH_SCHEDULES if due else _WITH_CHANGES, (before, names, sinces, dues)
    return _WITHOUT_CHANGES, (names, dues)


class HeadRows:
    """The rows of a head query.

    Attributes:
        schema_trigger: See ``HeadCursor.trigger``.
        timeline: None if the server refuses writes.
        id_offset: As stored on the server.
        files: See ``truncation.FILES``.
    """

    def __init__(self, rows: Sequence[asyncpg.Record]) -> None:
        self._rows: dict[tuple[int, int], list[Any]] = {}  # the driver types columns as Any
        for key, group in groupby(rows, _kind_and_place):
            self._rows.setdefault(key, []).extend(group)
        (of_schemas,) = self._rows[_SCHEMAS, 0]
        if of_schemas[2] == "true":
            raise rows_hidden()
        if (_HEAD, 0) not in self._rows:
            raise StorageFailed("the database has lost its horizon; restore it from a backup", ErrorCode.DATASTORE)
        (self._head,) = self._rows[_HEAD, 0]
        counts = Counter[int]()
        for (kind, _), found in self._rows.items():
            counts[kind] += len(found)
        # The statement's limit is one row higher, so reaching it shows that rows were cut off.
        max_rows = _MAX_ROWS_TOGETHER + _MORE_ROWS_PER_TENANT * counts[_TENANT]
        self._truncated_from = inf  # the place of the first tenant that may lack rows
        if counts[_TUPLE] + counts[_ATTRIBUTE] > max_rows:
            self._truncated_from = max(place for kind, place in self._rows if kind in (_TUPLE, _ATTRIBUTE))
        self._newest_schema_write: int = of_schemas[6] or 0
        self.schema_trigger: str = of_schemas[0] or ""
        self._lease = parse_lease(of_schemas[1])
        self.timeline: str | None = self._head[0]
        self.id_offset = int(self._head[3])
        self.files: int = self._head[7]

    def update(self, previous: StoreHead | None, tenants: Mapping[str, Snapshot | None]) -> StoreUpdate:
        """Return the update for the ``previous`` and ``tenants`` that the query was built from.

        Raises StorageFailed if the server counts transactions from a lower id than the data has.
        """
        timeline, position, horizon, _, time, origin, newest, *_ = self._head
        changed: Collection[str] | None = None
        if previous and (previous.timeline, previous.position) == (timeline, position):
            # Nothing was committed. Callers recognise that by getting the same object back.
            head = previous
            changed = ()
        else:
            now = Position.parse(position)
            ensure_counter(next_id=now.view.xmax, newest_id=newest or 0)
            snapshot = with_origin(raised(trimmed(now.view, newest or 0), self.id_offset), origin, self.id_offset)
            head = StoreHead(timeline, snapshot, raised(parse_snapshot(horizon), self.id_offset), position)
            # The lineage is the timeline without the server's start time, so that it outlasts a restart.
            head = head._replace(lineage=f"{timeline.partition(' ')[2]} {self.id_offset}", lease=self._lease)
            newest_write = max(newest or 0, self._newest_schema_write)
            head = head._replace(cursor=HeadCursor.at(now, newest_write=newest_write, trigger=self.schema_trigger))
            if previous and previous.timeline == timeline:
                before = Position.parse(previous.position)
                has_recovered = before.recovery != now.recovery
                # A crash loses commits only if they are acknowledged before they are flushed.
                head = head._replace(losses=previous.losses + (has_recovered and now.is_lossy))
                writes = {row[0]: int(row[1]) for row in self._rows.get((_CHANGED, 0), ())}
                changed = changed_tenants(previous, head, writes)
        # The caller's snapshots have ids that may mean other transactions now, so no changes are reported for them.
        if previous and not head.continues(previous):
            tenants = dict.fromkeys(tenants)
        updates = {name: self._tenant(place, since, head) for place, (name, since) in enumerate(tenants.items(), 1)}
        return StoreUpdate(head, changed, updates, float(time))

    def _tenant(self, place: int, since: Snapshot | None, head: StoreHead) -> TenantUpdate:
        ((version, transactions, due_at, schedule, steps, _, deletion, timed_by, _, _),) = self._rows[_TENANT, place]
        deleted_by = deletion + self.id_offset if deletion else 0
        # Snapshots from before that deletion are behind the horizon, and are rejected anyway.
        if head.horizon.sees(deleted_by):
            deleted_by = 0
        rows = [*self._rows.get((_TUPLE, place), ()), *self._rows.get((_ATTRIBUTE, place), ())]
        # If the limit for all tenants cut off rows, they are those of the last tenant with rows, or of later ones.
        max_transactions = 0 if place >= self._truncated_from else MAX_CHANGED_ROWS
        has_gap = len(rows) > MAX_CHANGED_ROWS or int(transactions) > max_transactions
        # The rows are the complete changes only if none were removed since the caller's snapshot, by a deletion of the
        # tenant or by garbage collection, and if the head includes that snapshot.
        is_kept = (
            since is not None
            and is_possible(since)
            and since.sees(deleted_by)
            and since.covers(head.horizon)
            and head.snapshot.covers(since)
        )
        return TenantUpdate(
            version or "",
            deleted_by,
            _versions_of(rows, self.id_offset) if is_kept and not has_gap else None,
            due_at=inf if due_at is None else int(due_at),
            timed_by=timed_by + self.id_offset if timed_by else 0,
            has_gap=is_kept and has_gap,
            schedule=self._schedule(schedule)
            if schedule and is_kept and int(transactions) <= MAX_CHANGED_ROWS
            else None,
            renames=rename_log_of(steps),
        )

    def _schedule(self, text: str) -> Sequence[ScheduleVersion] | None:
        rows = json.loads(text)
        if len(rows) > MAX_SCHEDULE_CHANGES:
            return None
        return tuple(ScheduleVersion.of([*row.values()], self.id_offset) for row in rows)
