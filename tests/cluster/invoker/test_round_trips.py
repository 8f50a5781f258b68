"""Over PostgreSQL the round trips of a check do not grow with the depth of the data, whichever way it is read."""

import pytest

from ringward.cluster.invoker.series import SeriesLog
from ringward.model.check import CheckRequest, Question, Verdict
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.node.check_stack import CheckStack
from ringward.node.settings import NodeSettings
from ringward.storage.base import Changeset
from ringward.storage.postgres.pools import Pool
from ringward.storage.postgres.settings import PostgresSettings
from ringward.storage.postgres.store import PostgresStorage

LEVELS = 20
SCHEMA = """
entity user {}
entity group { relation member @user @group#member }
entity folder {
    relation parent @folder
    relation viewer @user @group#member
    attribute public boolean
    permission view = viewer or parent.view
    permission read = public or viewer or parent.read
}
entity document {
    relation parent @folder
    attribute public boolean
    permission view = parent.view
    permission read = public or parent.read
}
"""

pytestmark = pytest.mark.parametrize("permission", ["view", "read"], ids=["relations", "attributes"])


class RoundTrips:
    """Counts the longest chain of statements in which each began after the one before had ended."""

    def __init__(self, stack, monkeypatch):
        self._stack = stack
        self._ended = 0
        fetch = Pool.fetch

        async def counted(*arguments):
            number = self._ended + 1
            rows = await fetch(*arguments)
            self._ended = max(self._ended, number)
            return rows

        monkeypatch.setattr(Pool, "fetch", counted)

    async def of(self, user, permission, document):
        self._ended = 0
        question = Question(EntityRef("document", document), permission, SubjectRef("user", user))
        results = await self._stack.local.answer(CheckRequest("t1", (question,), 100))
        assert results.answers[0].outcome is Verdict.ALLOWED
        return self._ended


@pytest.fixture(params=["", "parent"], ids=["alone", "in a series"], autouse=True)
def _expected(request, monkeypatch):
    monkeypatch.setattr(SeriesLog, "expected_relation", lambda *_: request.param)


@pytest.fixture(params=["", "group", "folders", "every other folder"], ids=lambda wide: f"wide {wide or 'nothing'}")
def rows(request):
    """A chain of folders that a group may view. Wide entities have too many relationships to be cached."""
    folders = [f"folder:{level}#viewer" for level in range(LEVELS)]
    wide = {"": [], "group": ["group:inner#member"], "folders": folders, "every other folder": folders[::2]}
    return [
        *(f"document:{name}#parent@folder:0" for name in "ab"),
        *(f"folder:{level}#parent@folder:{level + 1}" for level in range(LEVELS)),
        f"folder:{LEVELS}#viewer@group:outer#member",
        "group:outer#member@group:inner#member",
        *(f"group:inner#member@user:{user}" for user in ("ann", "bob")),
        *(f"{relation}@user:{number}" for relation in wide[request.param] for number in range(60)),
    ]


@pytest.fixture
async def round_trips(database, rows, monkeypatch):
    storage = await PostgresStorage.open(PostgresSettings(database))
    await storage.states.close()  # so that all statements pass the pool
    await storage.write_schema("t1", SCHEMA)
    await storage.write("t1", [Changeset(list(map(RelationTuple.parse, rows)))])
    stack = CheckStack.over(storage, NodeSettings())
    await stack.resolver.resolve("t1", "", "")
    yield RoundTrips(stack, monkeypatch)
    await storage.close()


async def test_unknown_folders_take_five_at_most_and_then_a_new_user_three(round_trips, permission):
    assert await round_trips.of("ann", permission, "a") <= 5
    assert await round_trips.of("bob", permission, "b") <= 3
