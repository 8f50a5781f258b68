"""Any backlog of mixed rows arrives."""

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import create_async_engine

from ringward_client.outbox import catch_up, tables
from ringward_client.sqlalchemy import AsyncOutbox
from tests.sdk.drive import SCHEMA, stored
from tests.sdk.drive.tables import Base, Folder
from tests.sdk.outboxes import engine, stack, start
from tests.support.extended import if_extended
from tests.support.seeds import seeded

__all__ = ("engine", "stack", "start")


@pytest.fixture
def ringward_schema():
    """A document's folder, the folder's owner, and a team's members can both give and take access."""
    return SCHEMA.replace("permission edit = owner", "permission edit = owner not (parent.owner or viewer)")


KEYS = range(1, 21)


@pytest.fixture
def commit(engine):
    """Commits statements, and leaves them to the worker."""

    def commit(*statements):
        with engine.begin() as connection:
            for each in statements:
                connection.execute(sa.text(each))

    return commit


@pytest.fixture
def outbox(start, commit, monkeypatch):
    """Twenty documents are in the first of twenty folders, and a batch takes four entities."""
    outbox = start(Base)
    commit(*(f"INSERT INTO folders VALUES ({key}, 'ann')" for key in KEYS))
    commit(*(f"INSERT INTO documents (id, title, folder_id) VALUES ({key}, '', 1)" for key in KEYS))
    outbox.deliver()
    for module in (catch_up, tables):
        monkeypatch.setattr(module, "BATCH_SIZE", 4)
    return outbox


@pytest.mark.slow
def test_the_worker_delivers_more_of_them_than_a_batch_takes(outbox, commit, ringward_client):
    commit("UPDATE folders SET owner = 'bob'", "UPDATE documents SET folder_id = 2")
    for key in KEYS:
        commit(f"UPDATE documents SET folder_id = {key} WHERE id = {key}")
    outbox.deliver()
    owners = {f"folder:{key}#owner@user:bob" for key in KEYS}
    assert stored(ringward_client) == owners | {f"document:{key}#parent@folder:{key}" for key in KEYS}
    assert outbox.status().undelivered == 0


@pytest.mark.slow
def test_also_if_the_oldest_wait_for_a_change_behind_all_others(outbox, commit):
    deliver = outbox._delivery.deliver_batch
    commit("UPDATE folders SET owner = 'bob' WHERE id = 1")
    commit("UPDATE documents SET folder_id = 2 WHERE id <= 4")
    commit("UPDATE documents SET folder_id = 2 WHERE id > 4")
    deliver([f"document:{key}" for key in KEYS])
    deliver(["folder:1"])
    commit("UPDATE folders SET owner = 'bob' WHERE id = 2")
    commit("UPDATE documents SET folder_id = 3 WHERE id <= 4")
    deliver([f"document:{key}" for key in KEYS[:4]])
    assert outbox.status().undelivered > len(KEYS)
    outbox.deliver()
    assert outbox.status().undelivered == 0


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *if_extended(*range(1, 6))])
def test_whatever_was_delivered_in_part_the_worker_delivers_the_rest(outbox, commit, seed):
    random = seeded(seed)
    commit("INSERT INTO teams VALUES (1), (2)", *(f"INSERT INTO users VALUES ('u{key}')" for key in KEYS))
    entities = [f"{kind}:{key}" for kind in ("document", "folder") for key in KEYS] + ["team:1", "team:2"] * 5

    def change():
        first, team = random.choice(KEYS), random.randint(1, 2)
        some = f"BETWEEN {first} AND {first + random.choice([0, 0, 2, 9])}"
        joining = f"SELECT {team}, 'u' || id, 'member' FROM folders WHERE id {some} ON CONFLICT DO NOTHING"
        return random.choice(
            [
                f"UPDATE documents SET folder_id = {random.choice([*KEYS, 'NULL'])} WHERE id {some}",
                f"UPDATE folders SET owner = 'u{random.choice(KEYS)}' WHERE id {some}",
                f"INSERT INTO memberships (team_id, user_id, role) {joining}",
                f"DELETE FROM memberships WHERE user_id IN (SELECT 'u' || id FROM folders WHERE id {some})",
            ]
        )

    for _ in range(15 if seed else 2):
        for _ in range(random.randint(1, 12)):
            commit(*(change() for _ in range(random.randint(1, 2))))
            outbox._delivery.deliver_batch({*random.sample(entities, random.choice([1, 4, 20]))})
        outbox.deliver()
        assert (outbox.status().undelivered, outbox.reconcile().differences) == (0, 0)


@pytest.mark.slow
async def test_an_async_outbox_sends_a_large_transaction_in_parts(
    application_uri, ringward_async_client, ringward_client
):
    uri = application_uri.replace("+psycopg", "+asyncpg").replace("sqlite:", "sqlite+aiosqlite:")
    engine = create_async_engine(uri, pool_size=1, max_overflow=0)
    outbox = AsyncOutbox(ringward_async_client, engine, Base)
    try:
        async with engine.begin() as connection:
            await connection.run_sync(Base.metadata.create_all)
            await connection.execute(sa.insert(Folder), [{"id": key, "owner": "ann"} for key in range(1200)])
        assert await outbox.deliver() == 1200
    finally:
        outbox.close()
        await engine.dispose()
    assert len(stored(ringward_client)) == 1200
