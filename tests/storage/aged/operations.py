"""Everything that a store can do, as operations whose results are the same on a young and on an aged database."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from unittest.mock import AsyncMock, patch

from ringward.bench.workloads.aged import (
    HOT_ATTRIBUTES,
    HOT_TUPLES,
    MISTAKE,
    RARE_RELATION,
    SMALL_TENANT,
    TENANT,
    AgedData,
    RecentState,
    fill,
)
from ringward.corrections.undo_selection import select
from ringward.history.facts import FactReader
from ringward.model.decision_log import DecisionQuery, StoredDecision
from ringward.model.erasure import Erasure, SubjectMentions
from ringward.model.history import Author, HistoryFilter, ItemKind
from ringward.model.periods import Period, Relationship
from ringward.model.renames.lineage import Lineage
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef, grant_id
from ringward.model.undo import HistoryGaps, Undo
from ringward.schema.compiler import compile_schema
from ringward.storage.atomic import Precondition
from ringward.storage.base import AtomicChange, Bundle, Changeset, RequiredSchema, RowGuard, Storage, Tenant
from ringward.storage.commit_changes import MAX_WHOLE_ROWS
from ringward.storage.lease import change_lease
from ringward.storage.postgres.admin import readiness
from ringward.storage.postgres.read.entities import MAX_ROWS
from ringward.storage.postgres.store import PostgresStorage
from ringward.storage.reads import (
    AttributeFilter,
    EntitiesHolding,
    EntityRead,
    KnownEntities,
    KnownSubjects,
    PageRequest,
    SubjectsHeld,
    TupleFilter,
    TypedRelation,
    Wanted,
    WithAttribute,
    WithSeveral,
)
from ringward.storage.scans.key_scans import KeyFilter, count_rows, read_rows_by_key
from ringward.storage.tables import TUPLES, restriction_of
from ringward.storage.versions import ALL_TYPES, Gap
from tests.support.writes import write_to

DATA = AgedData(size=1_000, rewrites=300, schema_versions=10)
TIMED_TENANT = "timed"

_HOT = HOT_TUPLES[0]
_HOT_USER = SubjectRef("user", _HOT.subject_id)
_HOT_ENTITY = TupleFilter("document", ["d0"])
_PAGE = PageRequest(10)
_FOR_REASON = [_HOT._replace(subject_id="deputy")]
_FAR = 2**33
_LONG_AGO = datetime(2000, 1, 1, tzinfo=UTC)
_PARENTS = TypedRelation("document", "parent", "folder", "")
_VIEWERS = TypedRelation("document", "viewer", "user", "")


@dataclass
class Database:
    """A filled store, and the head after the fill."""

    store: Storage
    recent: RecentState
    head: object = None

    @property
    def at(self):
        return self.head.snapshot


def decision(number, time):
    return StoredDecision(f"{number}", time, TENANT, "document:d0", "view", "user:ann", None, "", "{}")


async def filled(store, *, has_past):
    """Fill a store with the benchmark's tenants, and one whose only relationship had its end moved again and again."""
    await store.schemas.write(TIMED_TENANT, "entity user {}")
    for number in range(DATA.rewrites if has_past else 1):
        await write_to(store, TIMED_TENANT, [Changeset([_HOT], periods={_HOT: Period(None, _FAR + number)})])
    if isinstance(store, PostgresStorage):
        numbers = range(DATA.size if has_past else 1)
        await store.decisions.add([decision(each, _LONG_AGO + timedelta(seconds=each)) for each in numbers])
    recent = await fill(store, DATA, has_past=has_past)
    return Database(store, recent, (await store.read_head(None, {})).head)


OPERATIONS = {}
"""In the order in which they must run: reads, then writes."""

GROWING = {}
"""The operations that pass over the past, each with the reason. Their cost must still be linear in it."""

_PASSES_OVER_VERSIONS = "an index of only the live rows would make large writes over 5 % dearer"
_PASSES_OVER_HISTORY = "an index by request id and one by caller would make large writes over 5 % dearer"


def operation(function):
    OPERATIONS[function.__name__] = function
    return function


def growing(reason):
    def add(function):
        GROWING[function.__name__] = reason
        return operation(function)

    return add


async def _all(pages):
    return [page async for page in pages]


@operation
async def start_of_a_node(db):
    if isinstance(db.store, PostgresStorage):
        # The sequences are compared with a fixed number of rows, which the young tables don't have.
        with patch.object(readiness, "ensure_sequences", AsyncMock()):
            await readiness.ensure_ready(db.store._pools.writer.fetch)
        await db.store._heads.examine_files()


@operation
async def heads(db):
    await db.store.ping()
    await db.store.head(TENANT)
    await db.store.read_head(None, {TENANT: None, TIMED_TENANT: None})
    await db.store.read_head(db.head, {TENANT: db.recent.snapshot, TIMED_TENANT: db.at}, {TIMED_TENANT: _FAR})


@operation
async def changes_since_a_recent_snapshot(db):
    gap = Gap(db.recent.snapshot, db.head)
    assert await db.store.read_changes(TENANT, gap, max_rows=1000, max_bytes=10**6)
    assert await db.store.count_changes(TENANT, gap, max_rows=1000)
    assert len(await db.store.feed.commits_since(TENANT, db.recent.snapshot, 10)) == 2
    await db.store.feed.wait_for_commit(TENANT, db.recent.snapshot)


@operation
async def facts_of_hot_rows(db):
    wanted = Wanted(memberships=("viewer",), usersets=("viewer",), attributes=("public",))
    (facts,) = await db.store.read(TENANT, db.at, [EntityRead("document", "d0", _HOT_USER, wanted)])
    assert facts.memberships
    assert facts.attributes
    await db.store.read(TENANT, db.at, [EntityRead("document", "d0", _HOT_USER, Wanted())])


@operation
async def times_of_hot_rows(db):
    times = db.store.times
    assert all(await times.stored_since(TENANT, db.at, [*HOT_TUPLES, *HOT_ATTRIBUTES]))
    assert await times.time_of(db.at) <= await times.now()
    await times.oldest_time(TENANT)
    await times.horizons(TENANT)
    assert not await times.is_due(TIMED_TENANT, db.at, 1)


@operation
async def schedule_of_a_hot_row(db):
    assert await db.store.has_times(TIMED_TENANT, db.at)
    assert await db.store.schedule.read_periods(TIMED_TENANT, db.at, [_HOT])
    assert any(await _all(db.store.scan_schedule(TIMED_TENANT, db.at, range(_FAR, 2 * _FAR))))
    await _all(db.store.scan_timed(TIMED_TENANT, db.at, _VIEWERS, since=db.recent.snapshot))
    assert not (await db.store.schedule.due_tenants()).tenants


@operation
async def catalog(db):
    store = db.store
    version = (await store.head(TENANT)).schema_version
    record = await store.schemas.read(TENANT, version)
    await store.schemas.digests([(TENANT, version)])
    await store.schemas.tenant_ids("", 10)
    token = (await store.schemas.read_page(TENANT, PageRequest(1))).next_token
    await store.schemas.read_page(TENANT, PageRequest(1, token))
    await store.schemas.stored_times(TENANT)
    await store.schemas.restore("restored", [record])
    await store.schemas.write(TENANT, record.text, replacing=version)
    await store.read_renames(TENANT, db.at)
    tenant = await store.tenants.create("new", "a name")
    await store.tenants.restore(Tenant(tenant.id, "another", tenant.created_at))
    await store.tenants.read("new")
    await store.tenants.read_page(_PAGE)
    await store.tenants.read_ids(_PAGE)
    await store.bundles.write(TENANT, [Bundle("share", (), ())])
    await store.bundles.read(TENANT, "share")
    await store.bundles.read_page(TENANT, _PAGE)
    assert await store.bundles.delete(TENANT, "share")


@operation
async def state_of_the_history(db):
    history = db.store.history
    assert not await history.unfinished_erasures(TENANT)
    assert not await history.erasures(TENANT)
    assert await history.oldest_time(TENANT)
    await history.complete_since()
    await history.last_reset()


@operation
async def pages_of_history(db):
    for where in (
        HistoryFilter(),
        HistoryFilter(kinds=frozenset({ItemKind.SCHEMA})),
        HistoryFilter(request_id=MISTAKE.request_id, since=db.recent.time),
        HistoryFilter(caller=MISTAKE.caller, since=db.recent.time),
    ):
        assert (await db.store.history.read(TENANT, where, _PAGE)).items


@growing(_PASSES_OVER_VERSIONS)
async def history_of_an_entity_or_a_subject(db):
    for where in (
        HistoryFilter(involving=EntityRef("document", "d0")),
        HistoryFilter(subject_type="user", subject_id=_HOT.subject_id),
    ):
        assert (await db.store.history.read(TENANT, where, _PAGE)).items


@growing(_PASSES_OVER_HISTORY)
async def history_of_a_request_without_a_time(db):
    assert (await select(db.store.history, TENANT, HistoryFilter(request_id=MISTAKE.request_id), Lineage())).ids


@growing("its binary search reads up to a thousand transactions in each step")
async def snapshot_of_a_time(db):
    assert (await db.store.times.snapshot_at(db.recent.time)).xmax == db.recent.snapshot.xmax
    await db.store.times.wait_for_writes(TENANT, db.recent.time)
    assert await db.store.times.is_same_state(TENANT, db.at, db.at)


@growing(_PASSES_OVER_VERSIONS)
async def whole_entities(db):
    assert all(await db.store.read_versions(TENANT, db.at, [EntityRef("document", "d0")]))
    read = EntityRead("document", "d0", _HOT_USER, Wanted(memberships=("viewer",), subjects=("viewer",)))
    for snapshot in (db.at, db.at._replace(time=1)):
        await db.store.read(TENANT, snapshot, [read])


@growing(_PASSES_OVER_VERSIONS)
async def lists(db):
    listings = [
        EntitiesHolding("document", "viewer", "user", "", [_HOT.subject_id]),
        SubjectsHeld("document", "d0", "viewer", "user", ""),
        WithAttribute("document", "public"),
        KnownEntities("document"),
        KnownSubjects("user", ""),
        WithSeveral(*_PARENTS),
    ]
    await db.store.list_ids(TENANT, db.at, listings, beyond="", about=100)
    await db.store.list_ids(TENANT, db.at, [], beyond="", about=100)


@growing(_PASSES_OVER_VERSIONS)
async def pages_and_counts(db):
    store = db.store
    for where in (_HOT_ENTITY, TupleFilter("document", relation=RARE_RELATION), TupleFilter()):
        assert (await store.read_tuples(TENANT, db.at, where, _PAGE)).items
    assert not (await store.read_tuples(TENANT, db.at, TupleFilter("\0"), _PAGE)).items
    assert (await store.read_attributes(TENANT, db.at, AttributeFilter("document"), _PAGE)).items
    assert not (await store.schedule.read_pending(TIMED_TENANT, db.at, TupleFilter(), _PAGE)).items
    where = KeyFilter(TUPLES, restriction_of(TupleFilter("document", relation="parent")))
    assert await count_rows(store.keys, TENANT, db.at, where) == DATA.drive.documents
    assert (await read_rows_by_key(store.keys, TENANT, db.at, where=where, page=_PAGE)).items


@growing(_PASSES_OVER_VERSIONS)
async def load(db):
    assert await db.store.count_versions(TENANT, 10**6)
    await _all(db.store.scan_expiries(TENANT, ALL_TYPES, per_entity=32))
    assert await _all(db.store.scan_versions(TENANT, db.at, expired_from=db.at.xmax))


@growing("its result has the relationships that once had times")
async def timed_relationships(db):
    assert any(await _all(db.store.scan_timed(TIMED_TENANT, db.at, _VIEWERS)))


@growing("it reads a fixed number of pages, which is all of these small tables")
async def sizes(db):
    for window_s in (None, 60):
        assert (await db.store.measure_tables(window_s)).size_bytes


@operation
async def undo(db):
    selection = await select(
        db.store.history, TENANT, HistoryFilter(caller=MISTAKE.caller, since=db.recent.time), Lineage()
    )
    gaps = HistoryGaps(_LONG_AGO, None, None, set())
    wanted = Undo(selection.ids, selection.first_entries, selection.since, gaps, {}, db.at, admits=lambda _: True)
    assert await db.store.history.plan_undo(TENANT, wanted)
    schema = RequiredSchema((await db.store.head(TENANT)).schema_version)
    assert (await db.store.undo(TENANT, wanted, schema=schema, author=Author("operator", "undo", ""))).rows


@growing(_PASSES_OVER_VERSIONS)
async def cascade(db):
    entities = [EntityRef("document", "d0"), EntityRef("user", _HOT.subject_id)]

    async def find(reader):
        return [fact.key for each in entities for fact in await reader.facts_of(each) if fact.item == _HOT]

    assert await find(FactReader.at(db.store, TENANT, db.at))
    schema = RequiredSchema((await db.store.head(TENANT)).schema_version)
    author = Author("operator", "cascade", "")
    await db.store.delete_found(TENANT, lambda step: find(FactReader(step)), schema=schema, author=author)


@operation
async def writes_of_hot_rows(db):
    await write_to(db.store, TENANT, [Changeset(HOT_TUPLES, HOT_ATTRIBUTES)])
    deletion = Changeset.deleting([*HOT_TUPLES, *(each.key for each in HOT_ATTRIBUTES)])
    await write_to(db.store, TENANT, [deletion, Changeset(HOT_TUPLES, HOT_ATTRIBUTES), deletion])
    await write_to(db.store, TENANT, [Changeset(HOT_TUPLES, HOT_ATTRIBUTES)])


async def _test_and_delete(db, *filters):
    """Send two changes at once, which then share a transaction, and then one alone."""
    change = AtomicChange([Precondition(where, must_exist=True) for where in filters], filters)
    other = AtomicChange(deletes=[TupleFilter("folder", ["none"], "viewer")])
    *_, applied = await asyncio.gather(*(db.store.apply(TENANT, each) for each in (other, other, change)))
    assert applied.deleted
    await write_to(db.store, TENANT, [Changeset(HOT_TUPLES, HOT_ATTRIBUTES)])
    assert (await db.store.apply(TENANT, change)).deleted
    await write_to(db.store, TENANT, [Changeset(HOT_TUPLES, HOT_ATTRIBUTES)])


@operation
async def preconditions_and_deletes_of_hot_rows(db):
    await _test_and_delete(db, _HOT, AttributeFilter("document", ["d0"], ["public"]))


@growing(_PASSES_OVER_VERSIONS)
async def preconditions_and_deletes_by_filter(db):
    await _test_and_delete(
        db, replace(_HOT_ENTITY, relation="viewer"), TupleFilter(subject_type="user", subject_ids=[_HOT.subject_id])
    )
    await db.store.apply(TIMED_TENANT, AtomicChange(deletes=[replace(_HOT_ENTITY, relation="owner")]))


@operation
async def writes_with_times(db):
    store = db.store
    added = Changeset([_HOT], additions=[Relationship(_HOT, Period(None, 2 * _FAR))])
    await write_to(store, TIMED_TENANT, [added])
    await write_to(store, TIMED_TENANT, [Changeset([_HOT])])
    ended = _HOT._replace(subject_id="former")
    await write_to(store, TIMED_TENANT, [Changeset([ended], periods={ended: Period(None, 1)})])
    await store.apply_due(TIMED_TENANT)


@operation
async def large_write_and_its_feed(db):
    before = (await db.store.head(TENANT)).snapshot
    rows = [
        RelationTuple("document", "wide", "viewer", "user", f"w{number}")
        for number in range(max(MAX_WHOLE_ROWS, MAX_ROWS) + 1)
    ]
    after = await write_to(db.store, TENANT, [Changeset(rows)])
    (commit,) = await db.store.feed.commits_since(TENANT, before, 1)
    while commit.rest:
        commit = await commit.rest()
    await db.store.read(TENANT, after, [EntityRead("document", "wide", _HOT_USER, Wanted(subjects=("viewer",)))])


@operation
async def lease(db):
    if db.store.lease is not None:
        await change_lease(db.store.lease, 10)
        await change_lease(db.store.lease, 0)


@operation
async def decisions(db):
    if isinstance(db.store, PostgresStorage):
        await db.store.decisions.add([decision(0, db.recent.time)])
        assert await db.store.decisions.read(DecisionQuery(TENANT, since=db.recent.time), None, 10)
        assert await db.store.decisions.remove(_LONG_AGO + timedelta(seconds=1)) == 1


@growing(_PASSES_OVER_VERSIONS)
async def rename(db):
    for member in (f"scarce @user renamed from {RARE_RELATION}", "scarce @user"):
        schema = compile_schema(f"entity user {{}} entity document {{ relation {member} }}")
        await db.store.schemas.write(TENANT, schema.text, names=schema)


@growing(_PASSES_OVER_VERSIONS)
async def guarded_schema(db):
    groups = []
    guard = RowGuard([TupleFilter("document", relation="viewer"), AttributeFilter("document")], groups.extend)
    schema = compile_schema("entity user {} entity document { relation scarce @user @user:* }")
    await db.store.schemas.write(TENANT, schema.text, names=schema, guard=guard)
    assert all(groups)


@operation
async def cancelled_erasure(db):
    subject = EntityRef("user", _HOT.subject_id)
    await db.store.history.begin_erasure(TENANT, subject)
    await db.store.history.cancel_erasure(TENANT, subject)


@operation
async def deletion_of_a_small_tenant(db):
    await db.store.tenants.delete(SMALL_TENANT)


@growing("a deleted row or an old entry may be all that is left of a grant")
async def grants_of_a_subject(db):
    subject = EntityRef("user", "holder")
    grant = EntityRef("grant", grant_id(RelationTuple("document", "1", "viewer", *subject, "")))
    rows = [RelationTuple("document", "1", "viewer", *grant, "holds"), RelationTuple(*grant, "holder", *subject, "")]
    await write_to(db.store, TENANT, [Changeset(rows)])
    found = await db.store.history.grants_of(TENANT, subject, types={"grant"}, relations={""})
    assert [*found.own] == [grant]


@growing("it searches every text of the tenant for the subject's id")
async def erasure(db):
    subject = EntityRef("user", _HOT.subject_id)
    await write_to(db.store, TENANT, [Changeset(HOT_TUPLES[:1])])
    await write_to(db.store, TENANT, [Changeset(_FOR_REASON)], author=Author("app", "", f"for {subject}"))
    await db.store.history.begin_erasure(TENANT, subject)
    deletion = await write_to(db.store, TENANT, [Changeset(tuples_deleted=HOT_TUPLES)])
    await db.store.erase(Erasure(TENANT, SubjectMentions(subject)), deletion)
