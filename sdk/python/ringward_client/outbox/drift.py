"""Compares the declared rows with Ringward in the background, a page at a time, and reports what differs.

A *pass* consists of *scans*: one of each watched table, and one of each declared relation in Ringward. A *step* reads
one page of a scan, and looks up its rows on both sides. Only entities that differ are leased, and compared again; a
difference is *drift* if no mark accounts for it. Nothing is repaired: one page cannot tell drift from a wrong database.

The progress is a row of ``ringward_leases``, so all workers share one pass and one rate, and a restart resumes it.
"""
# ruff: noqa: S608 - names and values are quoted

from __future__ import annotations

import json
import logging
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from functools import partial

from ..declarations import Declaration, Source
from ..errors import Unavailable
from ..rows import Cursor, Difference, Row, differences
from . import tables
from .delivery import Delivery
from .leases import LEASE_S, leased
from .selections import Selection, existing, ids_of
from .tables import Progress, Transaction, literal, quoted
from .watches import Watch

log = logging.getLogger("ringward_client")

_PAGE_SIZE = 200
_PAUSE_S = 1.0
_PAUSE_PER_STEP = 10  # the pause, as a multiple of the step's duration
_REST_S = 600.0  # between passes
_STATEMENT_TIMEOUT_S = 5

_Scan = Callable[[Cursor], list[Row]]


class _Unresolved(Exception):
    """A mark that names no entity yet may account for a difference."""


def compare_next_page(delivery: Delivery, *, shard: bool) -> None:
    """Compare the next page, if that is due.

    Raises only if the progress cannot be stored.

    Args:
        shard: As in ``reconcile``.
    """
    database = delivery.database
    began = time.time()
    with database.transaction(is_snapshot=True) as transaction:
        progress, due_at = tables.progress_of(transaction)
    if due_at > began:
        return
    with _transaction(delivery, is_snapshot=False) as transaction:
        # Claim the step. If the due time has changed since it was read, another worker was first.
        if not tables.save_progress(transaction, progress, due_at=began + LEASE_S, if_due_at=due_at):
            return
    scans = _scans(delivery)
    # Scans run in the order of their names. Continue the current one, or else begin the next.
    if name := min((each for each in scans if each >= progress.scan), default=""):
        progress = progress if name == progress.scan else progress._replace(scan=name, token="")
        progress = _compare_page(delivery, progress, *scans[name], shard=shard)
        pause_s = max(_PAUSE_S, _PAUSE_PER_STEP * (time.time() - began))
    elif progress.has_failed:
        # A pass with a failure is incomplete, so keep the earlier findings and the time of the last complete pass.
        progress = Progress(progress.compared_at, progress.drift)
        pause_s = _REST_S
    else:
        progress = Progress(began, progress.found)
        pause_s = _REST_S
    with _transaction(delivery, is_snapshot=False) as transaction:
        tables.save_progress(transaction, progress, due_at=began + pause_s, if_due_at=began + LEASE_S)


def _compare_page(
    delivery: Delivery, progress: Progress, declaration: Declaration, scan: _Scan, *, shard: bool
) -> Progress:
    """Compare one page, and return the new progress.

    After an outage the page is repeated. After any other failure it is skipped, so that it blocks no other page.
    """
    cursor = Cursor(_PAGE_SIZE, progress.token)
    found = list[str]()
    try:
        for rows in tables.batches(scan(cursor) if delivery.database.stores(declaration) else ()):
            found += (str(each)[:1000] for each in _drift(delivery, declaration, rows, shard=shard))
    except Unavailable, _Unresolved:
        return progress
    except Exception as error:
        log.warning("comparing %s with its rows failed: %s", declaration.type, error)
        progress = progress._replace(has_failed=True)
    if found:
        hint = "" if shard else "; if the database is one of several, pass --shard to both deliver and reconcile"
        log.warning("drift: found %d, such as %r; run reconcile --repair%s", len(found), found[0], hint)
        progress = progress._replace(found=[*dict.fromkeys([*progress.found, *found])][: tables.MAX_EXAMPLES])
    # The scan has ended, or failed before it advanced. The added blank sorts after this name and before the next.
    if cursor.token in ("", progress.token):
        return progress._replace(scan=f"{progress.scan} ")
    return progress._replace(token=cursor.token)


def _scans(delivery: Delivery) -> Mapping[str, tuple[Declaration, _Scan]]:
    """Return the scans of a pass, by names that are the same in all workers."""
    scans: dict[str, tuple[Declaration, _Scan]] = {}
    for watch in delivery.database.watches:
        declaration = delivery.database.declarations[watch.type]
        # Scan only the tables that hold the sources' rows, and not those that just decide whether a row counts.
        if sources := [each for each in watch.sources if watch.via is None and each.key is watch.key.mapped]:
            page = partial(_table_page, delivery, declaration._replace(sources=sources), watch)
            scans[f"{watch.type}/{watch.name}"] = declaration, page
        for each in sources:
            scans[f"{watch.type}#{each.name}"] = declaration, partial(_stored_page, delivery, watch.type, each)
    return scans


def _stored_page(delivery: Delivery, kind: str, source: Source, cursor: Cursor) -> list[Row]:
    if source.subject_type:
        return [*delivery.stored.relationships(cursor, entity={"type": kind}, relation=source.name)]
    return [*delivery.stored.attributes(cursor, entity={"type": kind}, attributes=[source.name])]


def _table_page(delivery: Delivery, declaration: Declaration, watch: Watch, cursor: Cursor) -> list[Row]:
    """Return the wanted rows for the next page of a watched table.

    It uses keyset pagination by key and subject, so that a large group is split too.
    """
    columns = [each for each in (watch.key, watch.subject) if each]
    names = [quoted("t", each.name) for each in columns]
    with _transaction(delivery) as transaction:
        # Read the keys as text, in the form that triggers use, so that the last one can be stored in the cursor.
        form = "quote({})" if transaction.is_sqlite else "to_jsonb({}) #>> '{{}}'"
        tests = [f"{each} IS NOT NULL" for each in names]
        if cursor.token:
            last = json.loads(cursor.token)
            tests.append(f"({', '.join(names)}) > ({', '.join(last if transaction.is_sqlite else map(literal, last))})")
        page = transaction.execute(
            f"SELECT {', '.join(map(form.format, names))} FROM {quoted(*watch.key[:2])} AS t"
            f" WHERE {' AND '.join(tests)} ORDER BY {', '.join(names)} LIMIT {cursor.size}"
        )
        cursor.token = json.dumps([*page[-1]]) if len(page) == cursor.size else ""
        # SQLite's texts are SQL literals here, so even plain ids must be converted back.
        if transaction.is_sqlite:
            columns = [each._replace(is_id=False) for each in columns]
        ids = ({*ids_of(transaction, each, [row[n] for row in page])} for n, each in enumerate(columns))
        return [*Selection(declaration, *ids).wanted(transaction)] if page else []


def _drift(delivery: Delivery, declaration: Declaration, rows: Collection[Row], *, shard: bool) -> list[Difference]:
    """Return the differences among some rows that no mark accounts for."""
    if not (found := _unmarked_differences(delivery, declaration, rows, shard=shard)):
        return []
    # A delivery between the two reads looks like a difference. Compare again under a lease, which excludes one.
    with leased(delivery.database, {each.entity for each in found}, timeout_s=delivery.stored.timeout_s) as lease:
        rows = [row for row in rows if f"{row[0]}:{row[1]}" in lease.entities]
        return _unmarked_differences(delivery, declaration, rows, shard=shard) if rows else []


def _unmarked_differences(
    delivery: Delivery, declaration: Declaration, rows: Collection[Row], *, shard: bool
) -> list[Difference]:
    """Read the rows on both sides, and return the differences that no mark accounts for.

    Without a lease, a delivery between the two reads causes false differences.
    """
    groups = defaultdict(list)  # the rows by relation or attribute, and by subject type
    for row in rows:
        groups[row[2:4]].append(row)
    wanted = list[Row]()
    selections = []
    ids = {row[1] for row in rows}
    with _transaction(delivery) as transaction:
        # The entity and the subject of each row.
        named = {f"{kind}:{name}" for row in rows for kind, name in (row[:2], row[3:5])}
        marked = {mark.entity for mark in tables.marks_of(transaction, named).values()}
        is_unresolved = tables.has_unresolved_marks(transaction, declaration.type)
        ids = existing(transaction, declaration, ids) if shard else ids
        for (name, kind), group in groups.items():
            subjects = {row[4] for row in group} if kind else None
            sources = [each for each in declaration.sources if (each.name, each.subject_type) == (name, kind)]
            wanted += Selection(declaration._replace(sources=sources), ids, subjects).wanted(transaction)
            # Select the stored rows by their own subject type, which may be one that is not declared.
            sources = [Source(name, None, None, None, kind)]
            selections.append(Selection(declaration._replace(sources=sources), ids, subjects))
    # Keep only this page's rows, and of those only the ones whose entity and subject have no undelivered change.
    keys = {row[:6] for row in rows if marked.isdisjoint((f"{row[0]}:{row[1]}", f"{row[3]}:{row[4]}"))}
    stored = (row for each in selections for row in each.stored(delivery.stored))
    found = [each for each in differences(wanted, delivery.managed(stored)) if each[:6] in keys]
    if found and is_unresolved:
        raise _Unresolved
    return found


@contextmanager
def _transaction(delivery: Delivery, *, is_snapshot: bool = True) -> Iterator[Transaction]:
    """Begin a transaction with a statement timeout and without row-level security.

    The worker delivers nothing during a step, so a lock or a missing index must not hold it up for long.
    """
    with delivery.database.transaction(is_snapshot=is_snapshot) as transaction:
        if not transaction.is_sqlite:
            transaction.execute("SET LOCAL row_security = off")
            transaction.execute(f"SET LOCAL statement_timeout = '{_STATEMENT_TIMEOUT_S}s'")
        yield transaction
