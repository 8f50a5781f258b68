"""Decides whether an undo could grant what a ban denied that it cannot bring back.

Say a job deletes ``doc:1#viewer@user:*`` and ``doc:1#blocked@user:ann``. If the ban is missing, an undo restores only
the grant. A ban goes missing in three ways:

- An erasure removes the entries of its subject. It records which relations and attributes they were of.
- SQL empties the history. The tenant's schema versions then have no entries, and the change feed shows what is lost.
- The schema has changed. It no longer admits the ban or its wildcard, or excludes another relation in its place.

Only the schema is consulted, since the ids of erased rows are gone. So a ban on one document counts for all.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable, Iterator, Sequence
from contextlib import aclosing
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import NamedTuple

from ringward.engine.plan import Plan
from ringward.model.attributes import EntityAttribute
from ringward.model.errors import SnapshotExpired
from ringward.model.history import HistoryFilter
from ringward.model.periods import ALWAYS, Relationship, text_of_time
from ringward.model.renames.log import RenameLog
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.model.turns import give_way
from ringward.model.undo import RowKey, RowUndo, Undo, UndoAction, UndoObstacle, key_of_entry
from ringward.schema.compiled import RuleCall, negated_leaves
from ringward.schema.dependencies import MemberKind, reachable
from ringward.schema.restrictions import is_default, member_of
from ringward.schema.unsafe_changes import SchemaPair
from ringward.schema.warnings import is_undeclared_wildcard
from ringward.storage.base import Change, ChangeKind, Commit, Storage
from ringward.storage.reads import PageRequest, TupleFilter

_MAX_UNRECORDED_CHANGES = 20_000  # that are read; if there are more, any ban may be among them
_COMMITS_AT_ONCE = 100
_INSTANT = timedelta(microseconds=1)
_ERASED = "an erasure may have removed such a ban from the history"


class MissingRows(NamedTuple):
    """The relations and attributes of which an undo cannot take back all changes.

    Attributes:
        cause: Why, for the user.
        deleted: Those whose rows it cannot restore.
        written: Those whose rows it cannot remove.
        subject_type: Set if all these rows are of one erased subject.
        kept: Those of which that subject may still have rows.
    """

    cause: str
    deleted: frozenset[MemberKind]
    written: frozenset[MemberKind] = frozenset()
    subject_type: str = ""
    kept: frozenset[MemberKind] = frozenset()


class MissingBans:
    """Judges the decisions of one undo.

    Args:
        plan: That of the latest version.
        lost: What the history lacks, under any names that the rows have had.
        earlier: The plans under which the selected changes were made.
    """

    def __init__(
        self, plan: Plan, lost: Iterable[MissingRows], *, undo: Undo, earlier: Sequence[Plan], renames: RenameLog
    ) -> None:
        self._plan = plan
        self._first_entries = undo.first_entries
        self._renames = renames
        self._earlier = earlier
        self._changes = [
            SchemaPair(each.schema, plan.schema, names_after=partial(undo.lineage.members, era=each.era))
            for each in earlier
            if (each.schema.text, each.era) != (plan.schema.text, plan.era)
        ]
        self._lost = [self._in_latest(each) for each in lost]

    def risk_of(self, rows: Sequence[RowUndo]) -> str:
        """Return how the undo could allow what missing rows would deny; empty if it can't."""
        missing = dict.fromkeys([*self._lost, *_left_for_erasure(rows), *self._without_effect(rows)])
        if not missing:
            return ""
        restrictions = self._plan.restrictions
        changes = _changes_by_shape(rows)
        for each in missing:
            denied = restrictions.denied_by(added=each.deleted, removed=each.written)
            if not denied:
                continue
            reach = _SubjectReach(self._plan, each)
            for key, adds in changes:
                if not reach.includes(key):
                    continue
                member = [member_of(key)]
                granted = restrictions.granted_by(added=member) if adds else restrictions.granted_by(removed=member)
                if permissions := granted & denied:
                    change = f"{'restoring' if adds else 'taking back'} {key}"
                    return f"{change} may grant {'.'.join(min(permissions))} where a ban denied it, but {each.cause}"
        return ""

    def _in_latest(self, lost: MissingRows) -> MissingRows:
        """Return missing rows with every name that the latest version may have for them."""
        deleted, written, kept = (
            frozenset((kind, name) for kind, own in members for name in self._renames.all_names_of(kind, own))
            for members in (lost.deleted, lost.written, lost.kept)
        )
        return lost._replace(deleted=deleted.union(*map(self._stand_ins, deleted)), written=written, kept=kept)

    def _without_effect(self, rows: Sequence[RowUndo]) -> Iterator[MissingRows]:
        """Yield the bans that would not count again, because the schema has changed since they were deleted."""
        if not self._changes:
            return
        # After a rename that ended with both names, one entry stands for several rows, of which one may be enough.
        restored = {(self._first_entries[row.key].id, member_of(row.key)) for row in rows if self._counts_again(row)}
        seen = set()
        for row in rows:
            if not (_restores_value(row) or (row.obstacle is UndoObstacle.SCHEMA and not is_default(row.earlier))):
                continue
            first = self._first_entries[row.key]
            is_rejected = (first.id, member_of(row.key)) not in restored
            kind = member_of(key_of_entry(first)), member_of(row.key), is_rejected
            if kind in seen:
                continue
            seen.add(kind)
            if is_rejected:
                yield MissingRows(f"the latest schema does not admit {row.key}", frozenset({member_of(row.key)}))
            if stand_ins := self._stand_ins(kind[0]):
                cause = f"the latest schema excludes {'.'.join(min(stand_ins))} in place of {row.key}"
                yield MissingRows(cause, stand_ins)

    def _counts_again(self, row: RowUndo) -> bool:
        """Return whether the undo restores a row, and not as a plain id ``*`` that used to be a wildcard."""
        if not _restores_value(row):
            return False
        then = self._first_entries[row.key].item
        if not (isinstance(row.key, RelationTuple) and is_undeclared_wildcard(self._plan.schema, row.key)):
            return True
        assert isinstance(then, RelationTuple)
        schemas = (plan.schema for plan in self._earlier)
        return all(is_undeclared_wildcard(each, each.new_names.relation_tuple(then)) for each in schemas)

    def _stand_ins(self, member: MemberKind) -> frozenset[MemberKind]:
        return frozenset(each for change in self._changes for each in change.stand_ins(member))


async def erased_rows(
    storage: Storage, tenant: str, plan: Plan, *, where: HistoryFilter, first_change: datetime
) -> Sequence[MissingRows]:
    """Return what erasures have removed of the selected calls, or of the rows that existed when those began."""
    since = where.since or first_change
    # Read these first, so that an erasure which ends meanwhile is found at least once.
    unknown_types = {subject.type for subject in await storage.history.unfinished_erasures(tenant)}
    found = set()
    for erasure in await storage.history.erasures(tenant):
        await give_way()
        if trace := erasure.trace():
            # Without a start, the calls' first changes may be the erased ones, so only the request id finds those.
            deleted = trace.changed(since=since, request_id="" if where.since else where.request_id)
            found.add(MissingRows(_ERASED, deleted, subject_type=erasure.subject_type, kept=trace.kept))
        elif erasure.time >= since:
            unknown_types.add(erasure.subject_type)
    return [*found, *(_any_rows_of(plan, subject_type) for subject_type in unknown_types)]


async def truncated_rows(
    storage: Storage, tenant: str, plan: Plan, *, since: datetime | None, first_change: datetime, cut_at: datetime
) -> MissingRows:
    """Return the changes from before the history's oldest entry that the selected calls may have made.

    Args:
        since: The start of the selection, if the user gave one.
        cut_at: The time of the oldest entry.
    """
    cause = (
        f"the history lacks the changes before {text_of_time(cut_at)}. If these calls began only at"
        f" {text_of_time(first_change)}, give that time as since"
    )
    everything = _stored_members(plan)
    unknown = MissingRows(cause, everything, written=everything if since else frozenset())
    # A reset ends the change feed. Usually it has removed all rows too, and then no earlier change matters.
    if await storage.history.last_reset():
        has_older_rows = since is None and await _had_relationships(storage, tenant, cut_at - _INSTANT)
        return unknown if has_older_rows else MissingRows(cause, frozenset())
    start = since - _INSTANT if since else await _start_of_kept_changes(storage, tenant)
    if start >= first_change:
        return unknown
    deleted = set()
    written = set()
    count = 0
    try:
        async with aclosing(_changes_between(storage, tenant, start, cut_at)) as parts:
            async for changes in parts:
                count += max(len(changes), 1)
                if count > _MAX_UNRECORDED_CHANGES:
                    return unknown
                deleted |= {member_of(change.item) for change in changes if _may_take_away(change)}
                written |= {member_of(change.item) for change in changes if change.operation is not ChangeKind.DELETE}
    except SnapshotExpired:
        return unknown
    # Without a start, the writes would be those of all older rows, and no undo could ever restore a grant.
    return MissingRows(cause, frozenset(deleted), written=frozenset(written if since else ()))


class _SubjectReach:
    """Finds the rows that can matter to those whom some missing rows have banned.

    An erased user has no rows left, so only wildcards, attributes, rules and kept bans can still apply to them.
    """

    def __init__(self, plan: Plan, missing: MissingRows) -> None:
        self._subject_type = missing.subject_type
        self._reverse = plan.reverse
        self._is_anyone = not missing.subject_type or plan.restrictions.may_ban_others(missing.subject_type)
        edges = self._reverse.edges
        starts = {*missing.kept, *_held_without_rows(plan, missing.subject_type)}
        held = reachable(starts, lambda member: (edge for edge in edges[member] if not edge.negates))
        self._links = {(edge.kind[0], edge.via, member[0]) for member in held for edge in edges[member] if edge.via}

    def includes(self, key: RowKey) -> bool:
        if self._is_anyone:
            return True
        if isinstance(key, EntityAttribute):
            return not self._reverse.is_private(member_of(key))
        if (key.subject_type, key.subject_id) == (self._subject_type, WILDCARD):
            return True
        return (key.entity_type, (key.relation, key.subject_relation), key.subject_type) in self._links


def _restores_value(row: RowUndo) -> bool:
    return row.action is UndoAction.RESTORE and not is_default(row.earlier)


def _changes_by_shape(rows: Sequence[RowUndo]) -> Sequence[tuple[RowKey, bool]]:
    """Return a changed key, and whether the undo adds to it, for each kind of change that the schema can tell apart."""
    found: dict[object, tuple[RowKey, bool]] = {}
    for row in rows:
        key = row.key
        subject = None
        if not isinstance(key, EntityAttribute):
            subject = (key.subject_type, key.subject_id == WILDCARD, key.subject_relation)
        if _restores_value(row):
            found.setdefault((member_of(key), subject, True), (key, True))
        if row.takes_away():
            found.setdefault((member_of(key), subject, False), (key, False))
    return list(found.values())


def _left_for_erasure(rows: Sequence[RowUndo]) -> Iterator[MissingRows]:
    """Yield the rows that an undo leaves because their value is redacted, or their erasure has just begun."""
    for row in rows:
        if row.obstacle is UndoObstacle.ERASED and row.earlier:
            # A redacted value may have banned others too.
            subject_type = "" if isinstance(row.key, EntityAttribute) else row.key.subject_type
            yield MissingRows(_ERASED, frozenset({member_of(row.key)}), subject_type=subject_type)


def _any_rows_of(plan: Plan, subject_type: str) -> MissingRows:
    """Return all that the erasure of a subject of this type may have removed or kept."""
    members = {member for member in _stored_members(plan) if member[0] == subject_type}
    for entity in plan.schema.entities.values():
        for relation, targets in entity.relations.items():
            if any(target.type == subject_type for target in targets):
                members.add((entity.name, relation))
    bans = frozenset(filter(plan.restrictions.may_deny, members))
    cause = "an erasure that is unfinished, or was made by 0.7.0 or earlier, may have removed the ban"
    return MissingRows(cause, bans, subject_type=subject_type, kept=bans)


def _stored_members(plan: Plan) -> frozenset[MemberKind]:
    entities = plan.schema.entities.values()
    return frozenset((entity.name, name) for entity in entities for name in (*entity.relations, *entity.attributes))


def _held_without_rows(plan: Plan, subject_type: str) -> Iterator[MemberKind]:
    """Yield the members that can hold for a subject that no row names."""
    for entity in plan.schema.entities.values():
        names = [*entity.attributes, *(name for name, types in entity.wildcards.items() if subject_type in types)]
        for name, rewrite in entity.permissions.items():
            if any(isinstance(leaf, RuleCall) for leaf, _ in negated_leaves(rewrite)):
                names.append(name)
        yield from ((entity.name, name) for name in names)


async def _start_of_kept_changes(storage: Storage, tenant: str) -> datetime:
    """Return when the tenant got its first schema, or else since when garbage collection has kept all changes."""
    versions = await storage.schemas.stored_times(tenant)
    # Not the tenant's own oldest time: an erasure moves that up at any moment, also in the middle of a job.
    horizon = await storage.times.oldest_time(tenant="")
    times = [version.time for version in versions[:1]]
    return max(filter(None, (*times, horizon)), default=datetime.fromtimestamp(0, UTC))


async def _had_relationships(storage: Storage, tenant: str, time: datetime) -> bool:
    """Return whether a tenant is known to have had any relationship at a time."""
    try:
        snapshot = await storage.times.snapshot_at(time)
        page = await storage.read_tuples(tenant, snapshot, TupleFilter(), PageRequest(1))
    except SnapshotExpired:
        return False
    return bool(page.items or page.next_token)


async def _changes_between(
    storage: Storage, tenant: str, start: datetime, end: datetime
) -> AsyncGenerator[Sequence[Change]]:
    """Yield the changes after one time and before another, in parts; raise SnapshotExpired if some are gone."""
    if start >= end:
        return
    position = await storage.times.snapshot_at(start)
    last = await storage.times.snapshot_at(end - _INSTANT)
    while commits := await storage.feed.commits_since(tenant, position, _COMMITS_AT_ONCE):
        for commit in commits:
            if not last.sees(commit.xid):
                return
            position = commit.snapshot
            part: Commit | None = commit
            while part:
                yield part.with_times or part.changes
                await give_way()
                part = await part.rest() if part.rest else None


def _may_take_away(change: Change) -> bool:
    has_times = isinstance(change.item, Relationship) and change.item.period != ALWAYS
    return change.operation is ChangeKind.DELETE or has_times
