"""Lookups agree with checking every candidate, over random schemas, data and context."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Mapping, Set
from contextlib import aclosing
from dataclasses import replace
from functools import lru_cache
from types import MappingProxyType
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ringward.engine.decisions import ALLOWED, DENIED, FAILED
from ringward.engine.lookup import entities
from ringward.engine.lookup.entities import lookup_entities
from ringward.engine.lookup.subjects import lookup_subject_list, lookup_subjects
from ringward.engine.plan import Plan
from ringward.model.check import Question
from ringward.model.errors import AuthzError
from ringward.model.lookup import EntitiesRequest, SubjectsRequest
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.schema.compiled import CompiledSchema
from ringward.schema.compiler import compile_schema
from tests.support.cases import IDS, PERMISSIONS, RELATIONS, TYPES, Case, cases
from tests.support.memory_reader import MemoryReader
from tests.support.naive import NaiveEvaluator

DEEP = 10_000
FAILURE = "failed"
STRANGER = "stranger"
PREDICATES = st.sampled_from([*PERMISSIONS, *RELATIONS, "flag"])
ROOMY, NARROW = 1_000_000, 1


@pytest.fixture(scope="module")
def runner() -> Iterator[asyncio.Runner]:
    with asyncio.Runner() as runner:
        yield runner


@pytest.mark.slow
@settings(max_examples=250, deadline=None)
@given(case=cases(), name=PREDICATES, longest_stretch=st.sampled_from([ROOMY, NARROW]))
def test_looking_up_entities_is_checking_every_entity(
    runner: asyncio.Runner, case: Case, name: str, longest_stretch: int
) -> None:
    for subject in {question.subject for question in case.questions}:
        for kind in TYPES:
            expected = _entities_one_by_one(case, kind, name, subject)
            assert runner.run(_entities(case, kind, name, subject, longest_stretch)) == expected


SCOPES = st.dictionaries(st.sampled_from(TYPES), st.frozensets(st.sampled_from(IDS)), max_size=2)


@pytest.mark.slow
@settings(max_examples=250, deadline=None)
@given(case=cases(), name=PREDICATES, scope=SCOPES)
def test_a_scope_leaves_out_entities_and_adds_none(
    runner: asyncio.Runner, case: Case, name: str, scope: dict[str, frozenset[str]]
) -> None:
    for subject in {question.subject for question in case.questions}:
        for kind in TYPES:
            allowed = _entities_one_by_one(case, kind, name, subject)
            if FAILURE in allowed:
                continue
            found = runner.run(_entities(case, kind, name, subject, ROOMY, scope=scope))
            assert set(found) <= scope.get(kind, set(allowed))
            naive = NaiveEvaluator(_compiled(case.schema), case.tuples, case.attributes, case.context)
            for named in set(found) - set(allowed):  # a scope may name entities that have no data
                assert named not in _known(case, kind)
                assert naive.outcome(Question(EntityRef(kind, named), name, subject)) == ALLOWED
            everything = {kind: _known(case, kind) | {subject.id} for kind in TYPES}
            assert runner.run(_entities(case, kind, name, subject, ROOMY, scope=everything)) == allowed


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(case=cases(), name=PREDICATES, ids=st.frozensets(st.sampled_from([*IDS, "unheard-of"])))
def test_a_long_scope_gives_what_a_short_one_does(
    runner: asyncio.Runner, case: Case, name: str, ids: frozenset[str]
) -> None:
    subject = case.questions[0].subject
    for kind in TYPES:
        short = runner.run(_entities(case, kind, name, subject, ROOMY, scope={kind: ids}))
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(entities, "_FEW_GIVEN", -1)
            assert runner.run(_entities(case, kind, name, subject, ROOMY, scope={kind: ids})) == short


@settings(max_examples=150, deadline=None)
@given(case=cases(), name=PREDICATES, size=st.integers(1, 2))
def test_pages_joined_are_the_whole_list(runner: asyncio.Runner, case: Case, name: str, size: int) -> None:
    subject = case.questions[0].subject
    whole = runner.run(_entities(case, "doc", name, subject, ROOMY))
    assert _joined(runner, size, lambda beyond: _entities(case, "doc", name, subject, ROOMY, beyond=beyond)) == whole
    entity = EntityRef("doc", "a")
    whole = runner.run(_subjects(case, entity, name, ("user", ""), ROOMY))
    pages = _joined(runner, size, lambda beyond: _subjects(case, entity, name, ("user", ""), ROOMY, beyond=beyond))
    assert pages == whole


def _joined(runner: asyncio.Runner, size: int, page: Callable[[str], Coroutine[Any, Any, list[str]]]) -> list[str]:
    """The whole list, read so many ids at a time; a failure ends it where it stands."""
    found: list[str] = []
    while following := runner.run(page(found[-1] if found else ""))[:size]:
        found += following
        if found[-1] == FAILURE:
            break
    return found


SORTS = st.sampled_from([("user", ""), ("user", ""), ("doc", ""), ("group", "member"), ("doc", "view")])


@pytest.mark.slow
@settings(max_examples=250, deadline=None)
@given(case=cases(), name=PREDICATES, sort=SORTS, longest_stretch=st.sampled_from([ROOMY, NARROW]))
def test_looking_up_subjects_is_checking_every_subject(
    runner: asyncio.Runner, case: Case, name: str, sort: tuple[str, str], longest_stretch: int
) -> None:
    for kind in TYPES:
        for entity_id in IDS:
            entity = EntityRef(kind, entity_id)
            found = runner.run(_subjects(case, entity, name, sort, longest_stretch))
            expected = _subjects_one_by_one(case, entity, name, sort, _known_subjects(case, sort))
            if not sort[1]:
                assert found == expected
            elif FAILURE not in expected:
                # a userset is in itself, whether a tuple names it or not
                assert set(expected) <= set(found)
                assert set(found) <= set(_subjects_one_by_one(case, entity, name, sort, set(IDS))) | {FAILURE}


@pytest.mark.slow
@settings(max_examples=250, deadline=None)
@given(case=cases(), name=PREDICATES, sort=SORTS, longest_stretch=st.sampled_from([ROOMY, NARROW]))
def test_a_subject_list_determines_the_verdict_of_every_subject(runner, case, name, sort, longest_stretch):
    reader, plan = MemoryReader(case.tuples, case.attributes), Plan(_compiled(case.schema))
    reader.longest_stretch = longest_stretch

    async def listed(entity):
        request = SubjectsRequest("t1", entity, name, *sort, context=case.context)
        found = await lookup_subject_list(reader, plan, Snapshot.at_commit(1), request, about=1000)
        return found.is_everyone, await _until_failure(found.ids)

    for entity in (EntityRef(kind, entity_id) for kind in TYPES for entity_id in IDS):
        outcomes = _outcomes(case, entity, name, sort, {*IDS, STRANGER, *([] if _has_wildcard(case, sort) else "*")})
        stranger = outcomes[STRANGER]
        if stranger == FAILED:
            with pytest.raises(AuthzError):
                runner.run(listed(entity))
            continue
        others = [FAILURE if found == FAILED else one for one, found in sorted(outcomes.items()) if found != stranger]
        expected = others[: others.index(FAILURE) + 1] if FAILURE in others else others
        assert runner.run(listed(entity)) == (stranger == ALLOWED, expected)


class KeptWindows(list):
    def read_ahead(self, _kind):
        return 1000

    def find(self, kind, beyond):
        return next((window for its_kind, window in self if its_kind == kind and window.continues(beyond)), None)

    def keep(self, kind, window, _dependencies):
        self.append((kind, window))


@pytest.mark.slow
@settings(max_examples=200, deadline=None)
@given(case=cases(), name=PREDICATES, longest_stretch=st.sampled_from([ROOMY, 2, NARROW]))
def test_pages_from_cached_windows_agree_with_checks(runner, case, name, longest_stretch):
    reader, plan = MemoryReader(case.tuples, case.attributes), Plan(_compiled(case.schema))
    reader.longest_stretch = longest_stretch
    subject, user = case.questions[0].subject, ("user", "")

    async def subject_list(*arguments, **options):
        async with aclosing((await lookup_subject_list(*arguments, **options)).ids) as ids:
            async for one in ids:
                yield one

    def paged(lookup, request, cache):
        def page(beyond):
            asked = replace(request, beyond=beyond)
            return _until_failure(lookup(reader, plan, Snapshot.at_commit(1), asked, about=1, cache=cache))

        return _joined(runner, 1, page)

    for kind in TYPES:
        request = EntitiesRequest("t1", kind, name, subject, DEEP, context=case.context)
        assert paged(lookup_entities, request, KeptWindows()) == _entities_one_by_one(case, kind, name, subject)
        request, cache = SubjectsRequest("t1", EntityRef(kind, "a"), name, *user, context=case.context), KeptWindows()
        expected = _subjects_one_by_one(case, request.entity, name, user, _known_subjects(case, user))
        assert paged(lookup_subjects, request, cache) == expected
        assert paged(subject_list, request, cache) == paged(subject_list, request, None)


async def _subjects(
    case: Case, entity: EntityRef, name: str, sort: tuple[str, str], longest_stretch: int, *, beyond: str = ""
) -> list[str]:
    reader = MemoryReader(case.tuples, case.attributes)
    reader.longest_stretch = longest_stretch
    request = SubjectsRequest("t1", entity, name, *sort, beyond, context=case.context)
    plan = Plan(_compiled(case.schema))
    return await _until_failure(lookup_subjects(reader, plan, Snapshot.at_commit(1), request, about=1000))


def _subjects_one_by_one(
    case: Case, entity: EntityRef, name: str, sort: tuple[str, str], subjects: set[str]
) -> list[str]:
    outcomes = _outcomes(case, entity, name, sort, {*subjects, STRANGER})
    stranger = outcomes.pop(STRANGER)
    if _has_wildcard(case, sort):
        outcomes.pop("*", None)
        has_exceptions = stranger == ALLOWED and set(outcomes.values()) - {ALLOWED}
        outcomes["*"] = DENIED if has_exceptions else stranger
    found: list[str] = []
    for subject, outcome in sorted(outcomes.items()):
        if outcome == FAILED:
            return [*found, FAILURE]
        if outcome == ALLOWED:
            found.append(subject)
    return found


def _outcomes(case, entity, name, sort, subjects):
    naive = NaiveEvaluator(_compiled(case.schema), case.tuples, case.attributes, case.context)
    return {one: naive.outcome(Question(entity, name, SubjectRef(sort[0], one, sort[1]))) for one in subjects}


def _has_wildcard(case, sort):
    return not sort[1] and f"@{sort[0]}:*" in case.schema


def _known_subjects(case: Case, sort: tuple[str, str]) -> set[str]:
    if not sort[1] and f"@{sort[0]}." in case.schema:
        return _known(case, sort[0])
    rows = (*case.tuples, *case.context.tuples)
    return {row.subject_id for row in rows if (row.subject_type, row.subject_relation) == sort}


async def _entities(
    case: Case,
    kind: str,
    name: str,
    subject: SubjectRef,
    longest_stretch: int,
    *,
    beyond: str = "",
    scope: Mapping[str, Set[str]] = MappingProxyType({}),
) -> list[str]:
    reader = MemoryReader(case.tuples, case.attributes)
    reader.longest_stretch = longest_stretch
    request = EntitiesRequest("t1", kind, name, subject, DEEP, scope=scope, beyond=beyond, context=case.context)
    plan = Plan(_compiled(case.schema))
    return await _until_failure(lookup_entities(reader, plan, Snapshot.at_commit(1), request, about=1000))


def _entities_one_by_one(case: Case, kind: str, name: str, subject: SubjectRef) -> list[str]:
    """What checking each entity in order gives, up to the first failure."""
    naive = NaiveEvaluator(_compiled(case.schema), case.tuples, case.attributes, case.context)
    found: list[str] = []
    for entity in sorted({*_known(case, kind), *([subject.id] if subject.type == kind else [])}):
        if entity == "*" and kind in _compiled(case.schema).wildcard_types:
            continue
        outcome = naive.outcome(Question(EntityRef(kind, entity), name, subject))
        if outcome == FAILED:
            return [*found, FAILURE]
        if outcome == ALLOWED:
            found.append(entity)
    return found


async def _until_failure(ids: AsyncIterator[str]) -> list[str]:
    found: list[str] = []
    try:
        async for one in ids:
            found.append(one)  # noqa: PERF401 - what came before a failure counts
    except AuthzError:
        found.append(FAILURE)
    return found


def _known(case: Case, kind: str) -> set[str]:
    rows = (*case.tuples, *case.context.tuples)
    attributes = (*case.attributes, *case.context.attributes)
    return {
        *(row.entity_id for row in rows if row.entity_type == kind),
        *(row.subject_id for row in rows if row.subject_type == kind),
        *(attribute.entity_id for attribute in attributes if attribute.entity_type == kind),
    }


@lru_cache(maxsize=4)
def _compiled(schema: str) -> CompiledSchema:
    return compile_schema(schema)
