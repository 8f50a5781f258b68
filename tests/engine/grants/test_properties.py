"""Lists of grants are sound and complete by the naive evaluator, over random schemas, data, times and cycles."""

import asyncio
from collections import Counter
from dataclasses import dataclass, replace
from itertools import count, product

import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

from ringward.engine.decisions import ALLOWED, DENIED, FAILED
from ringward.engine.grants import rows
from ringward.engine.grants.listing import list_grants
from ringward.engine.grants.rows import ScheduleReads
from ringward.engine.grants.values import GrantEffect, GrantsRequest
from ringward.engine.plan import Plan
from ringward.model.check import Question
from ringward.model.errors import ExclusionCycle, RuleFailed
from ringward.model.periods import ALWAYS, Forecast, Period, time_at
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.schema.compiled import (
    Arrow,
    ComputedAttribute,
    ComputedUserset,
    RewriteOperator,
    SetOperation,
    SubjectArrow,
    text_of,
)
from ringward.schema.compiler import compile_schema
from ringward.storage.base import Changeset
from ringward.storage.sqlite import SqliteStorage
from tests.support.cases import IDS, PERMISSIONS, TYPES, cases, fitting_tuples
from tests.support.check_memory import DictMemory
from tests.support.database_clock import START, DatabaseClock
from tests.support.memory_reader import MemoryReader
from tests.support.naive import NaiveEvaluator, Path
from tests.support.width import is_wide
from tests.support.writes import write_to

__all__ = ("is_wide",)

GRANT, BAN, EXCEPTION = GrantEffect
FLIPPED = {GRANT: BAN, BAN: EXCEPTION, EXCEPTION: BAN}
TIMES = (START, START + 10, START + 20, START + 30)
_, T10, T20, T30 = TIMES
PERIODS = [*[ALWAYS] * 5, *map(Period._make, ((None, T10), (None, T20), (T10, None), (T10, T20), (T20, T30)))]
SUBJECTS = [*map(SubjectRef.parse, ("user:a", "user:b", "user:stranger", "group:a#member"))]
FLAGGED_VIEWS = (
    "(member or parent.view) not owner",
    "member and (owner or parent.view)",
    "(member or parent.view) not (owner not parent.member)",
    "(member or parent.view) not (parent.owner not owner)",
    "(member or flag) not parent.edit or (owner and parent.owner)",
)


@pytest.fixture(scope="module")
def runner():
    with asyncio.Runner() as runner:
        yield runner


@pytest.fixture(scope="module")
def store(runner):
    opened = runner.run(SqliteStorage.open(None, clock=DatabaseClock()))
    yield opened
    runner.run(opened.close())


@st.composite
def timed_cases(draw):
    """A case with the periods of its rows. It has more rows and bans than the usual ones, so that branches hold."""
    case = draw(cases())
    if view := draw(st.sampled_from([None, None, *FLAGGED_VIEWS])):
        before, _, rest = case.schema.rpartition("permission view = ")
        case = replace(case, schema=f"{before}permission view = {view}\n{rest.partition('\n')[2]}")
    random = draw(st.randoms(use_true_random=True))
    fitting = [row for row in fitting_tuples(compile_schema(case.schema)) if row.subject != row.entity_relation]
    likely = [row for row in fitting if row.relation == "parent" or row.subject == SUBJECTS[0]]
    stored = dict.fromkeys(
        [*case.tuples, *(row for row in fitting if random.random() < (0.5 if row in likely else 0.15))]
    )
    return replace(case, tuples=(*stored,)), {row: random.choice(PERIODS) for row in stored}


@dataclass
class Reference:
    """Follows a permission at the evaluator's time, as the manual describes it."""

    naive: NaiveEvaluator
    subject: SubjectRef | None = None
    is_denied: bool = False

    def __post_init__(self):
        self.found = set()  # row or condition, effect, partial, bannable
        self.links = set()
        self.opaque = set()  # the places of groups and of ``@type.name``, which lists don't enter
        self._seen = set()

    def member(self, place, *role):
        definition = self.naive.schema.entities[place[0]]
        name = place[2]
        if (place, role) in self._seen or place == self.subject or not self._agrees(place, ComputedUserset(name), role):
            return
        self._seen.add((place, role))
        if name in definition.permissions:
            self._rewrite(place, definition.permissions[name], *role)
        elif name in definition.attributes and self.naive._attribute(place) == ALLOWED:
            self.found.add((place, *role))
        for held in self.naive._subjects(place):
            self.opaque.update([held] if held.relation else ())
            if self.subject is None and held[1:] == ("*", "") and held.type not in self.naive._wildcards(place):
                self.links.add(RelationTuple(*place, *held))  # no wildcard, so it is left out
            elif self.subject is None or (self._holds(role) and self._includes(place, held)):
                self.found.add((RelationTuple(*place, *held), *role))

    def _includes(self, place, held):
        if held.relation:
            return self.naive.outcome(Question(EntityRef(*held[:2]), held.relation, self.subject)) == ALLOWED
        is_wildcard = held.id == "*" and held.type in self.naive._wildcards(place)
        return held == self.subject or (is_wildcard and (held.type, "") == (self.subject.type, self.subject.relation))

    def _holds(self, role):
        """Whether the rows of a role agree with the subject's verdict if they hold."""
        return (role[0] is BAN) == self.is_denied

    def _agrees(self, place, rewrite, role):
        wanted = ALLOWED if self._holds(role) else DENIED
        return self.subject is None or self.naive._rewrite(rewrite, place, self.subject, Path()) == wanted

    def _rewrite(self, place, rewrite, effect, is_partial, is_bannable):
        role = (effect, is_partial, is_bannable)
        if not self._agrees(place, rewrite, role):
            return
        match rewrite:
            case SetOperation(RewriteOperator.EXCLUSION, (base, *excluded)):
                self._rewrite(place, base, effect, is_partial, True)
                for operand in excluded:
                    self._rewrite(place, operand, FLIPPED[effect], False, False)
            case SetOperation(operator, operands):
                for operand in operands:
                    is_and = operator is RewriteOperator.INTERSECTION
                    self._rewrite(place, operand, effect, is_partial or is_and, is_bannable)
            case ComputedUserset(name) | ComputedAttribute(name):
                self.member((*place[:2], name), *role)
            case Arrow(relation, name):
                for end in self.naive._subjects((*place[:2], relation)):
                    self.links.add(RelationTuple(*place[:2], relation, *end))
                    self.member((end.type, end.id, name), *role)
            case _:
                self._condition(place, rewrite, role)

    def _condition(self, place, leaf, role):
        if isinstance(leaf, SubjectArrow):
            self.opaque.update((leaf.type, one, leaf.name) for one in IDS)
        if self.subject is None or self._holds(role):
            self.found.add(((*place[:2], text_of(leaf)), *role))

    @classmethod
    def of(cls, naive, place, subject=None, *, is_denied=False):
        reference = cls(naive, subject, is_denied)
        reference.member(place, GRANT, False, False)
        return reference

    def unlisted_rows(self):
        """The rows that may count without being listed: links, and all that lies within groups."""
        inner = Reference(self.naive)
        inner.opaque = set(self.opaque)
        while waiting := inner.opaque - {place for place, _ in inner._seen}:
            for place in waiting:
                inner.member(place, GRANT, False, False)
        return self.links | inner.links | {entry[0] for entry in inner.found}


def key_of(grant):
    place = (*grant.entity, grant.name)
    return RelationTuple(*place, *grant.subject) if grant.subject else place


def assert_same_entries(grants, reference):
    """Each grant is reached as it says, and each way to a row is listed, or one with fewer flags."""
    listed = {(key_of(each), each.effect, each.is_partial, each.is_bannable) for each in grants}
    assert listed <= reference.found
    for key, effect, is_partial, is_bannable in reference.found:
        assert any((key, effect, *flags) in listed for flags in product({False, is_partial}, {False, is_bannable}))


def change_of(naive, question):
    """When an answer first changes, and whether it is then known, as a forecast says it."""
    outcomes = {time: replace(naive, time=time).outcome(question) for time in TIMES}
    time = next((time for time in TIMES if outcomes[time] != outcomes[START]), None)
    return Forecast(time and time_at(time), outcomes.get(time) != FAILED)


def assert_chains_and_periods(found, question, naive):
    entity = question.entity
    for grant in found.grants:
        links = [*map(RelationTuple.parse, grant.chain.links() if grant.chain else ())]
        assert [link.entity for link in links] + [grant.entity] == [entity] + [link.subject_entity for link in links]
        stored = [row for row in (*links, key_of(grant)) if row not in naive.context.tuples and len(row) > 3]
        changes = [change_of(naive, question)] if found.is_allowed else []
        if question.subject and grant.subject and grant.subject.relation:
            changes += [change_of(naive, Question(EntityRef(*grant.subject[:2]), grant.subject[2], question.subject))]
        elif question.subject and grant.name.startswith("@"):
            own = EntityRef(*question.subject[:2])
            changes += [change_of(naive, Question(own, grant.name.partition(".")[2], question.subject))]
        ends = [each.until for each in changes if each.until and each.is_complete]
        for time in () if grant.is_end_unknown else TIMES:
            holds = all(naive.periods[row].holds_at(time) for row in stored)
            assert grant.period.holds_at(time) == (holds and all(time_at(time) < end for end in ends))
        assert not grant.is_end_unknown or not all(each.is_complete for each in changes)
    entries = [(key_of(each), *each[3:8]) for each in found.grants]
    assert len(set(entries)) == len(entries)


def without(naive, deleted):
    context = replace(naive.context, tuples=[row for row in naive.context.tuples if row not in deleted])
    return replace(naive, tuples=[row for row in naive.tuples if row not in deleted], context=context)


def verify_all(grants, naive, place, seen):
    entity = EntityRef(*place[:2])
    for time in TIMES:
        then = replace(naive, time=time)
        holding = [each for each in grants if each.period.holds_at(time)]
        reference = Reference.of(then, place)
        assert_same_entries(holding, reference)
        for grant in holding:
            if grant.subject and (grant.effect, grant.is_partial, grant.is_bannable) == (GRANT, False, False):
                is_wildcard = naive.schema.entities[grant.entity.type].is_wildcard(grant.name, grant.subject)
                subject = grant.subject._replace(id="stranger") if is_wildcard else grant.subject
                assert then.outcome(Question(entity, place[2], subject)) == ALLOWED
        # No other row has a say in anyone's access.
        others = {*naive.tuples, *naive.context.tuples} - {*map(key_of, holding)} - reference.unlisted_rows()
        for subject in SUBJECTS[:2]:
            question = Question(entity, place[2], subject)
            assert without(then, others).outcome(question) == then.outcome(question)
    seen.update(each.effect.value for each in grants if each.subject)
    seen.update("pending" for each in grants if each.period.starts_at)
    seen.update("cycle" for each in grants if each.chain and each.entity == entity)
    periods = {(key_of(each), each.effect, each.period) for each in grants}
    seen["several periods"] += len(periods) - len({each[:2] for each in periods})


def verify_subject(found, everything, naive, question, seen):
    place = (*question.entity, question.permission)
    assert found.is_allowed == (naive.outcome(question) == ALLOWED)
    assert_same_entries(found.grants, Reference.of(naive, place, question.subject, is_denied=not found.is_allowed))
    # A forecast for a denial skips the ends of grants, and so does not see a check that then fails.
    assert found.forecast == change_of(naive, question) or not change_of(naive, question).is_complete
    if not found.is_allowed:
        assert all(each.effect is BAN for each in found.grants)
        seen["banned user"] += bool(found.grants)
        return
    for grant in found.grants:
        assert grant.period.holds_at(START)
        is_needed = grant.subject and without(naive, {key_of(grant)}).outcome(question) != ALLOWED
        assert grant.is_required == bool(is_needed)
        if grant.subject and not is_needed:
            assert grant.remains == change_of(without(naive, {key_of(grant)}), question)
            seen["remains for a time"] += grant.remains != found.forecast
    # The listed grants are enough: all other grants and exceptions can go at once.
    bans = {key_of(each) for each in everything if each.effect is BAN}
    others = {*map(key_of, everything)} - {*map(key_of, found.grants)} - bans
    assert without(naive, others - Reference.of(naive, place).unlisted_rows()).outcome(question) == ALLOWED
    for grant in (each for each in found.grants if each.subject and each.subject.type == "user"):
        flags = {
            "partial user": grant.is_partial,
            "bannable user": grant.is_bannable,
            "excepted user": grant.effect is EXCEPTION,
            "wildcard": grant.subject.id == "*",
            "needless": not grant.is_required,
            "required among several": grant.is_required and len(found.grants) > 1,
        }
        seen.update(name for name, is_set in flags.items() if is_set)


KINDS = {
    *("grant", "ban", "exception", "pending", "cycle", "several periods", "failed check"),
    *("partial user", "bannable user", "excepted user", "wildcard", "needless", "required among several"),
    *("banned user", "remains for a time"),
}
_tenants = map("t{}".format, count())


async def verify(store, case, periods, seen):
    tenant = next(_tenants)
    plan = Plan(compile_schema(case.schema))
    timed = {row: period for row, period in periods.items() if period != ALWAYS}
    snapshot = await write_to(store, tenant, [Changeset(case.tuples, periods=timed)])
    naive = NaiveEvaluator(plan.schema, case.tuples, case.attributes, case.context, None, periods, START)
    active = [row for row in case.tuples if periods[row].holds_at(START)]
    reader = MemoryReader(active, case.attributes)

    async def listed(place, subject=None, memory=None):
        entity = EntityRef(*place[:2])
        request = GrantsRequest(tenant, entity, place[2], context=case.context, subject=subject, depth=1000)
        schedule = ScheduleReads(store.keys, store.schedule)
        found = await list_grants(reader, plan, snapshot, request, schedule=schedule, memory=memory)
        assert_chains_and_periods(found, Question(entity, place[2], subject), naive)
        return found

    places = [(kind, "a", name) for kind in TYPES for name in PERMISSIONS[:2]]
    memory = DictMemory(active, case.attributes)
    for place in (*places, (*case.questions[0].entity, case.questions[0].permission)):
        everything = (await listed(place)).grants
        verify_all(everything, naive, place, seen)
        for subject in SUBJECTS:
            question = Question(EntityRef(*place[:2]), place[2], subject)
            if naive.outcome(question) == FAILED:
                with pytest.raises((RuleFailed, ExclusionCycle)):
                    await listed(place, subject)
                seen["failed check"] += 1
                continue
            found = await listed(place, subject)
            assert found == await listed(place, subject, memory)
            verify_subject(found, everything, naive, question, seen)


@pytest.mark.parametrize(
    "examples",
    [
        pytest.param(40, marks=pytest.mark.slow),
        pytest.param(1000, marks=[pytest.mark.extended, pytest.mark.timeout(1800)]),  # ten minutes on a shared core
    ],
)
def test_the_list_is_sound_and_complete(runner, store, is_wide, examples, monkeypatch):
    if is_wide:
        monkeypatch.setattr(rows, "FIRST_SUBJECTS", 1)
    seen = Counter()

    # Shrinking takes minutes, and the cases are small anyway.
    @settings(max_examples=examples, phases=[Phase.generate])
    @given(timed_cases())
    def holds(timed):
        runner.run(verify(store, *timed, seen))

    holds()
    # A short run may miss the rarest kinds.
    rarest = {"several periods", "failed check", "cycle", "excepted user", "partial user"}
    assert KINDS - {*+seen} <= (rarest if examples < 1000 else set())
