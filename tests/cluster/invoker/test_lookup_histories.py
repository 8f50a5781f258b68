"""Whatever is written between them, the pages from cached windows equal those of a lookup without any cache."""

import asyncio
from collections import Counter
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.cluster.invoker.lookup_cache import LookupCache
from ringward.cluster.task_group import kept_running
from ringward.cluster.tenants.heads import invalidation_log
from ringward.cluster.tenants.heads.invalidation_log import InvalidationLog
from ringward.engine.lookup import subjects, windows
from ringward.engine.lookup.entities import admit_scope, lookup_entities
from ringward.engine.lookup.subjects import lookup_subject_list, lookup_subjects
from ringward.engine.plan import Plan
from ringward.model.check import NO_CONTEXT
from ringward.model.errors import InvalidRequest
from ringward.model.lookup import EntitiesRequest, SubjectsRequest
from ringward.model.snapshot import encode_snap_token
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.schema.compiler import compile_schema
from tests.support.cases import ATTRIBUTES, IDS, Case, cases, fitting_tuples
from tests.support.concurrent_store import ConcurrentStore
from tests.support.current_call import in_call
from tests.support.memory_reader import MemoryReader
from tests.support.pipeline import Pipeline, question, write
from tests.support.seeds import seeded

DEEP = 10_000
START = "!"  # sorts before every id, so that the whole list is a further page


# Each permission of a document needs one kind of dependency. Those of groups are decided by checks.
SCHEMA = """
entity user { attribute flag boolean }
entity group {
    relation member @user
    relation parent @group
    relation owner @user @group#member
    attribute flag boolean
    permission view = member not parent.member
    permission edit = member not (owner or flag)
}
entity doc {
    relation parent @group
    relation member @user @user:*
    attribute flag boolean
    permission by_arrow = parent.view
    permission by_userset = parent.edit
    permission by_attribute = flag not member
    permission by_subject = @user.flag
    permission by_tuple = member not parent.member
}
"""
ROWS = tuple(
    RelationTuple.parse(row) for id_ in IDS for row in (f"doc:{id_}#parent@group:{id_}", f"group:{id_}#member@user:a")
)
PERMISSIONS = ("by_arrow", "by_userset", "by_attribute", "by_subject", "by_tuple")
QUESTIONS = tuple(question(f"doc:a#{name}@user:a") for name in PERMISSIONS)


class PagedHistory:
    """Asks for the same pages again and again, while transactions that overlap change one row each."""

    def __init__(self, case, seed):
        self.chance = chance = seeded(seed)
        self.store = ConcurrentStore(chance, max_changes=chance.choice((1, 1000, 1000)))
        self.store.write_schema(case.schema)
        self.plan = Plan(compile_schema(case.schema))
        self.node = Pipeline(self.store, index_bytes=chance.choice((0, 2**30)))
        of_users = [each._replace(entity_type="user") for each in ATTRIBUTES if each.entity_type == "doc"]
        types = self.plan.schema.entities
        attributes = [each for each in (*ATTRIBUTES, *of_users) if each.name in types[each.entity_type].attributes]
        self.items = [*fitting_tuples(self.plan.schema), *attributes]
        self.running = {}
        self.pages = [page for each in case.questions for page in self._pages_of(each, case.context)]
        xid = self.store.begin()
        for item in (*case.tuples, *chance.sample(self.items, chance.choice((0, 4, 12)))):
            self.store.put(xid, item)
        self.snapshots = [self.store.commit(xid)]

    def _pages_of(self, asked, context):
        chance, entity, subject = self.chance, asked.entity, asked.subject
        common = {"beyond": chance.choice((START, START, "a")), "context": chance.choice((context, NO_CONTEXT))}
        scope = chance.choice(({}, {}, {}, {"group": frozenset(IDS[:1])}))
        users = SubjectsRequest("t1", entity, asked.permission, subject.type, subject.relation, **common)
        yield "entities", EntitiesRequest("t1", entity.type, asked.permission, subject, DEEP, scope=scope, **common)
        yield chance.choice(("subjects", "subject_list")), users

    async def run(self):
        async with kept_running(self.node.indexes.run):
            for _ in range(25):
                self._write()
                for method, asked in self.pages:
                    if self.chance.random() < 0.7:
                        await self._compare(method, asked)

    def _write(self):
        store, chance = self.store, self.chance
        taken = [each[:3] for each in self.running.values()]
        item = chance.choice([each for each in self.items if each[:3] not in taken])
        stored = [each for rows in store.state_at(store.snapshot()) for each in rows if each[:3] not in taken]
        xid = store.begin()
        if stored and chance.random() < 0.5:
            store.take_away(xid, item := chance.choice(stored))
        else:
            store.put(xid, item)
        self.running[xid] = item
        while len(self.running) > chance.choice((0, 0, 2)):
            xid = chance.choice([*self.running])
            del self.running[xid]
            self.snapshots.append(store.commit(xid))

    async def _compare(self, method, asked):
        is_at_snapshot = self.chance.random() < 0.2
        snapshot = self.chance.choice(self.snapshots[-4:])
        asked = replace(asked, snap_token=encode_snap_token(snapshot), page_version="0")
        with in_call(asks_for_snapshot=is_at_snapshot):
            at = await self.node.at(asked)
        assert at.snapshot[:3] == (snapshot if is_at_snapshot else self.store.snapshot())[:3]
        plain = MemoryReader(*self.store.state_at(at.snapshot)), self.plan, at.snapshot, asked
        found = await _outcome(self._from_node(method, asked, at))
        assert found == await _outcome(_uncached(method, *plain)), (method, asked)

    async def _from_node(self, method, asked, at):
        lookup = await getattr(self.node.invoker.lookups, method)(asked, at, about=1)
        if method == "subject_list":
            found, lookup = lookup
            yield found.is_everyone
        async for each in lookup.ids:
            yield each


async def _uncached(method, *arguments):
    _, plan, _, asked = arguments
    if method == "entities" and asked.scope:
        await admit_scope(plan, asked)
    if method == "subject_list":
        is_everyone, _, ids = await lookup_subject_list(*arguments, about=1)
        yield is_everyone
    else:
        ids = (lookup_entities if method == "entities" else lookup_subjects)(*arguments, about=1)
    async for each in ids:
        yield each


async def _outcome(items):
    found = []
    try:
        async for each in items:
            found.append(each)  # noqa: PERF401 - those before an error count
    except InvalidRequest as error:
        found.append(type(error))
    return found


@settings(max_examples=15, deadline=None)
@given(case=cases(), seed=st.integers(0, 2**32), has_tiny_windows=st.booleans())
def test_every_page_equals_that_of_an_empty_cache(case, seed, has_tiny_windows):
    with pytest.MonkeyPatch.context() as patch:
        if has_tiny_windows:
            patch.setattr(LookupCache, "read_ahead", lambda *_: 0)
            patch.setattr(windows, "_MIN_WINDOW", 1)
            patch.setattr(subjects, "_MIN_WINDOW", 1)
        asyncio.run(PagedHistory(case, seed).run())


async def run_histories():
    for seed in range(30):
        await PagedHistory(Case(SCHEMA, ROWS, (), NO_CONTEXT, QUESTIONS), seed).run()


@pytest.mark.slow
async def test_pages_are_exact_while_windows_survive_some_writes_and_not_others(monkeypatch):
    seen = Counter()
    is_unchanged = InvalidationLog.is_lookup_unchanged

    def counted(*arguments):
        seen[survives := is_unchanged(*arguments)] += 1
        return survives

    monkeypatch.setattr(InvalidationLog, "is_lookup_unchanged", counted)
    await run_histories()
    assert min(seen[True], seen[False]) > 500


IGNORED_CHANGES = {
    "a new holder": lambda key, _: key[:1] == "@",
    "a former holder": lambda key, _: key[:1] == "-",
    "an entity that was read": lambda key, found: key[:4] == "doc:" and not found.has_known_ids,
    "a new known id": lambda key, found: isinstance(key, str) and found.has_known_ids and not found.entities,
    "an attribute": lambda key, _: key[1:] == ("",) and key[0].startswith("doc:"),
    "a userset or an attribute in a check": lambda key, _: key[1:] == ("",) and key[0].startswith("group:"),
    "an attribute of the subject": lambda key, _: key[1:] == ("",) and key[0].startswith("user:"),
    "the subject in a check": lambda key, _: key[1:] == ("user:a",),
    "an arrow in a check": lambda key, _: key[1:] == ("parent",),
}


@pytest.mark.extended
@pytest.mark.parametrize("change", IGNORED_CHANGES)
async def test_the_histories_notice_an_ignored_change(monkeypatch, change):
    is_ignored, affects = IGNORED_CHANGES[change], invalidation_log._affects
    monkeypatch.setattr(invalidation_log, "_affects", lambda *given: affects(*given) and not is_ignored(*given))
    with pytest.raises(AssertionError, match="Request"):
        await run_histories()


@pytest.mark.parametrize("limit", ["MAX_KEYS", "_MAX_RECENT_KEYS"])
async def test_a_window_does_not_survive_more_changes_than_the_log_goes_through(storage, monkeypatch, limit):
    monkeypatch.setattr(invalidation_log, limit, 8)
    node = Pipeline(storage, index_bytes=0)
    entities = EntitiesRequest("t1", "doc", "view", SubjectRef("user", "ann"), DEEP, beyond=START)
    users = SubjectsRequest("t1", EntityRef("doc", "1"), "view", "user", beyond=START)

    async def pages():
        lookups = node.invoker.lookups
        found = [await lookups.entities(entities, await node.at(entities), about=1)]
        found += [await lookups.subjects(users, await node.at(users), about=1)]
        return [await _outcome(each.ids) for each in found]

    assert await pages() == [["1"], ["ann"]]
    await write(storage, deleted=["group:g#member@user:ann"])
    await node.resolve()
    await write(storage, *(f"doc:other{number}#viewer@user:ben" for number in range(10)))
    assert await pages() == [[], []]
