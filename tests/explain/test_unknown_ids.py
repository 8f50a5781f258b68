"""Ids that occur nowhere are reported with the stored ids that resemble them."""

from uuid import NAMESPACE_URL, uuid5

import pytest

from ringward.explain.explanation import ExplainRequest
from ringward.explain.unknown_ids import distance, unknown_ids
from ringward.model.check import CheckRequest, Context, Question
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.storage.base import Changeset
from ringward.storage.sqlite import SqliteStorage
from tests.support.writes import write_to

UUID = "f47ac10b-58cc-4372-a567-0e02b2c3d479"
EMAIL = "maria.lopez@example.com"


@pytest.fixture
async def store():
    opened = await SqliteStorage.open(None)
    yield opened
    await opened.close()


async def unknown(store, snapshot, user, doc, context=()):
    question = Question(EntityRef("doc", doc), "view", SubjectRef("user", user))
    request = ExplainRequest(CheckRequest("t1", (question,), 20, context=Context(tuples=context)))
    found = await unknown_ids(store, snapshot, request, known=set(), until=None)
    return {one.entity.id: list(one.similar) for one in found}


def viewer(doc, user):
    return RelationTuple("doc", doc, "viewer", "user", user, "")


@pytest.mark.parametrize(("given", "stored"), [("1234", "1235"), ("ann", "ana"), ("maria", "marianne"), ("-", "_")])
def test_numbers_and_short_ids_are_not_similar(given, stored):
    assert distance(given, stored) is None


@pytest.mark.extended
async def test_similar_ids_are_found_with_bounded_reads_among_many(store, monkeypatch):
    others = [viewer(str(uuid5(NAMESPACE_URL, str(n))), f"{chr(97 + n % 26)}{n}@example.com") for n in range(8000)]
    snapshot = await write_to(store, "t1", [Changeset([*others, viewer(UUID, EMAIL)])])
    list_ids, read = store.list_ids, []

    async def counted(*arguments, **options):
        found = await list_ids(*arguments, **options)
        read.extend(found[0].ids)
        return found

    monkeypatch.setattr(store, "list_ids", counted)
    for user in (EMAIL.title(), "maria.lopez@exmaple.com", "maria.lpez@example.com", "maria.lopez"):
        read.clear()
        assert await unknown(store, snapshot, user, UUID) == {user: [EMAIL]}
        assert len(read) < 4000
    for doc in (UUID.upper(), UUID[:8], UUID[:-1], UUID.replace("-", "")):
        assert await unknown(store, snapshot, EMAIL, doc) == {doc: [UUID]}
    assert await unknown(store, snapshot, "nobody", "\ue000") == {"nobody": [], "\ue000": []}


async def test_ids_of_the_history_the_context_and_wildcards_are_known(store):
    await write_to(store, "t1", [Changeset([viewer("old", "left")])])
    await write_to(store, "t2", [Changeset([viewer("other", "tenant")])])
    snapshot = await write_to(store, "t1", [Changeset(tuples_deleted=[viewer("old", "left")])])
    assert not await unknown(store, snapshot, "left", "old")
    assert not await unknown(store, snapshot, "*", "new", context=[viewer("new", "x")])
    assert await unknown(store, snapshot, "tenant", "other") == {"tenant": [], "other": []}
