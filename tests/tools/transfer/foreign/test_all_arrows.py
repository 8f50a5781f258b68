"""SpiceDB's ``.all()`` is translated into a schema that answers as SpiceDB does, or is refused."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from itertools import product
from random import Random
from textwrap import indent

import pytest

from ringward.api.rpc.permission import LookupService
from ringward.engine.check.check import check
from ringward.engine.lookup.entities import lookup_entities
from ringward.engine.lookup.subjects import lookup_subject_list
from ringward.engine.plan import Plan
from ringward.explain.explain import explain
from ringward.explain.explanation import ExplainRequest
from ringward.model.check import CheckRequest, Context, Question, Verdict
from ringward.model.lookup import EntitiesRequest, FilterRequest, SubjectsRequest
from ringward.model.snapshot import Snapshot
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.schema.compiler import compile_schema
from ringward.schema.warnings import schema_warnings
from ringward.storage.base import Changeset
from ringward.storage.sqlite import SqliteStorage
from ringward.tools.documents.documents import SourceDocument, UnusableFile
from ringward.tools.transfer.foreign.spicedb import translate_spicedb
from ringward.tools.transfer.store_validation import read_store
from ringward_client import Condition
from ringward_client.conditions import ID
from ringward_client.encoding import condition_of
from tests.support.commands import Run
from tests.support.memory_reader import MemoryReader
from tests.support.naive import outcome_of
from tests.support.pipeline import Pipeline
from tests.support.seeds import seeded
from tests.support.writes import write_to
from tests.tools.transfer.foreign.spicedb_cases import (
    ALLOWED,
    CAVEATED,
    DENIED,
    IDS,
    DataCycle,
    SpiceDbCase,
    random_case,
)
from tests.tools.transfer.input_files import empty, file

__all__ = ("empty",)

SCHEMA = """use expiration
definition user {}
definition folder {}
definition label {
  relation reader: user | user:*
  relation banned: user
  permission allows = reader - banned
}
definition doc {
  relation label: label | label with expiration | folder
  permission view = label.all(allows)
}
"""
ROWS = """
label:open#reader@user:*
label:open#banned@user:eve
label:hr#reader@user:ann
label:hr#reader@user:eve
doc:news#label@label:open
doc:news#label@label:hr[expiration:2001-01-01T00:00:00Z]
doc:pay#label@label:open
doc:pay#label@label:hr[expiration:2099-01-01T00:00:00Z]
doc:filed#label@label:open
doc:filed#label@folder:f
"""
AT, DEEP, CASES = Snapshot.at_commit(1), 100, 15
USERS = (*IDS, "stranger")


def test_all_is_an_arrow_without_the_arrow_to_its_complement() -> None:
    text = translate_spicedb(SCHEMA, "m").text
    assert "permission view = label.allows not label.not_allows" in text
    assert text.count("permission not_allows = always() not allows") == 2
    assert not list(schema_warnings(compile_schema(text)))


def test_an_imported_store_answers_checks_and_lookups(empty: Run) -> None:
    empty("import", file(f"schema: |\n{indent(SCHEMA, '  ')}relationships: |{indent(ROWS, '  ')}", "a.yaml"))
    empty("check", "doc:pay#view@user:ann")
    for denied in ("doc:pay#view@user:ben", "doc:filed#view@user:ann", "doc:unlabelled#view@user:ann"):
        empty("check", denied, code=1)
    assert "but ben lacks allows on label hr" in empty("explain", "doc:pay#view@user:ben", code=1).stdout
    assert empty("lookup", "doc#view@user:ann").stdout.split() == ["doc:news", "doc:pay"]
    assert empty("lookup", "doc:pay#view@user").stdout.split() == ["user:ann"]
    assert empty("lookup", "doc:news#view@user").stdout.splitlines() == ["user:*", "except user:eve"]


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        (
            "| folder",
            "| doc permission allows = view",
            "m:11: label.all.allows. is recursive.*doc#allows depends on doc#view",
        ),
        ("banned: user", "banned: user | doc#view", "m:11: .* is recursive.*label#allows depends on doc#view"),
        ("label with expiration", "label with on and expiration", "m:11: .* over a relation with a caveat, here 'on'"),
        ("| folder", "| folder:*", "m:11: 'label': .*cannot lead to every entity"),
        ("| folder", "| box", "m:10: 'box'"),
        ("label.all", "view.all", "m:11: 'view'"),
        ("label.all", "tag.all", "m:11: 'tag'"),
        ("reader - banned", "not_allows", "m:7: 'not_allows'"),
    ],
)
def test_refusals_name_the_line_and_the_cause(old: str, new: str, problem: str) -> None:
    with pytest.raises(UnusableFile, match=problem):
        translate_spicedb(SCHEMA.replace(old, new) + "caveat on(flag bool) { flag }", "m")


def test_generated_names_are_unused_and_short_enough() -> None:
    name = "a" * 64
    text = translate_spicedb(SCHEMA.replace("allows", name).replace("folder", "always"), "m").text
    assert re.search(rf"permission not_a+_\w{{8}} = always_\(\) not {name}", text)
    assert not list(schema_warnings(compile_schema(text)))


class _Translated:
    """A case as an import stores it, with the value of its requests."""

    def __init__(self, case: SpiceDbCase, flag: bool | None) -> None:
        rows = "\n".join(map(str, case.rows))
        store = f"schema: |\n{indent(case.schema, '  ')}\nrelationships: |\n{indent(rows, '  ')}\n"
        self.file = read_store(SourceDocument("m", store))
        self.tuples = [each.key for each in self.file.relationships]
        self.engine = (MemoryReader(self.tuples, self.file.attributes), Plan(compile_schema(self.file.schema)), AT)
        self.case, self.flag, self.context = case, flag, Context(data={} if flag is None else {"flag": flag})

    def expected(self, question: Question) -> int:
        return self.case.check((*question.entity, question.permission), question.subject, self.flag)

    def answers(self, type_: str, name: str) -> dict[tuple[str, str], int]:
        """SpiceDB's answers by entity and user."""
        pairs = product(IDS, USERS)
        return {(id_, user): self.case.check((type_, id_, name), ("user", user, ""), self.flag) for id_, user in pairs}

    def request(self, question: Question, depth: int = DEEP) -> CheckRequest:
        return CheckRequest("t1", (question,), depth, context=self.context)


def _translated(random: Random, flags: list[bool | None]) -> Iterator[_Translated]:
    count = 0
    while count < CASES:
        case = random_case(random)
        if ".all(" in case.schema and not case.refusals():
            count += 1
            yield _Translated(case, random.choice(flags))


@pytest.mark.slow
def test_exactly_the_recursive_and_the_conditional_uses_are_refused() -> None:
    random, seen = seeded(1), set()
    for case in (random_case(random) for _ in range(20 * CASES)):
        if expected := case.refusals():  # the tests below translate the others
            with pytest.raises(UnusableFile) as caught:
                translate_spicedb(case.schema, "m")
            assert set(re.findall("recursive|caveat(?=, here)", str(caught.value))) == expected, str(case)
            seen |= expected
    assert seen == {"recursive", "caveat"}


@pytest.mark.slow
async def test_checks_answer_as_in_spicedb_and_a_small_depth_only_fails() -> None:
    random, seen = seeded(2), Counter[int]()
    for each in _translated(random, [None, None, True, False]):
        for (type_, name), id_ in product(each.case.permissions, IDS):
            userset = SubjectRef("team", random.choice(IDS), "member")
            for subject in (*(SubjectRef("user", user) for user in USERS), userset):
                question = Question(EntityRef(type_, id_), name, subject)
                with suppress(DataCycle):
                    seen[expected := each.expected(question)] += 1
                    for depth, answers in ((DEEP, {expected}), (random.randrange(6), {expected, CAVEATED})):
                        (answer,) = await check(*each.engine, each.request(question, depth))
                        assert outcome_of(answer) in answers, f"{each.case}\n{question} {each.flag}"
    assert seen.keys() == {DENIED, CAVEATED, ALLOWED}


@pytest.mark.slow
async def test_lookups_and_explanations_answer_as_in_spicedb() -> None:
    random = seeded(3)
    for each in _translated(random, [True, False]):
        for type_, name in (key for key in each.case.permissions if key[0] != "team"):
            with suppress(DataCycle):
                allowed = {pair for pair, answer in each.answers(type_, name).items() if answer == ALLOWED}
                id_, user = random.choice(IDS), SubjectRef("user", random.choice(USERS))
                entities = EntitiesRequest("t1", type_, name, user, DEEP, context=each.context)
                found = await _all(lookup_entities(*each.engine, entities, about=100))
                assert found == {one for one in IDS if (one, user.id) in allowed}, str(each.case)
                subjects = SubjectsRequest("t1", EntityRef(type_, id_), name, "user", context=each.context)
                listed = await lookup_subject_list(*each.engine, subjects, about=100)
                found = await _all(listed.ids)
                found = set(USERS) - found if listed.is_everyone else found
                assert found == {one for one in USERS if (id_, one) in allowed}, str(each.case)
                request = ExplainRequest(each.request(Question(subjects.entity, name, user)))
                verdict = (await explain(*each.engine, request)).verdict
                assert (verdict is Verdict.ALLOWED) == ((id_, user.id) in allowed), str(each.case)


@pytest.mark.extended
async def test_list_filters_answer_as_in_spicedb() -> None:
    """The column holds one link of a document, which may have more."""
    random = seeded(4)
    for each in _translated(random, [True, False]):
        store = await SqliteStorage.open(None)
        await store.schemas.write("t1", each.file.schema)
        await write_to(store, "t1", [Changeset(each.tuples, each.file.attributes)])
        service, links = LookupService(Pipeline(store).invoker), each.case.relations["doc", "link"]
        columns = [] if any(one.has_caveat for one in links) else [f"link@{links[0].type}{links[0].suffix}"]
        cells = {
            row.entity_id: row.subject_id
            for row in each.tuples
            if (row[0], row[2], row[3], row[5]) == ("doc", "link", links[0].type, links[0].suffix[1:])
        }
        for name, user in product((name for type_, name in each.case.permissions if type_ == "doc"), USERS):
            with suppress(DataCycle):
                answers = each.answers("doc", name)
                subject = SubjectRef("user", user)
                request = FilterRequest("t1", "doc", name, subject, DEEP, context=each.context, columns=columns)
                condition = condition_of((await service.filter(request)).condition)
                for id_ in IDS:
                    assert _holds(condition, id_, cells.get(id_)) == (answers[id_, user] == ALLOWED), str(each.case)
        await store.close()


async def _all(ids: AsyncIterator[str]) -> set[str]:
    return {each async for each in ids}


def _holds(condition: Condition, id_: str, link: str | None) -> bool:
    if condition.operator == "in":
        return (id_ if condition.column == ID else link) in condition.values
    found = [_holds(each, id_, link) for each in condition.operands]
    return {"any": any(found), "all": all(found), "not": not any(found)}[condition.operator]
