"""Declared SQLAlchemy classes stay equal to Ringward, on SQLite and PostgreSQL."""

import time
from datetime import timedelta
from uuid import UUID, uuid4

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Session, mapped_column

from ringward_client import (
    Attribute,
    Client,
    Entity,
    InvalidDeclaration,
    Related,
    Relationship,
    TooMany,
    TooManyDeletions,
)
from ringward_client.outbox import delivery, leases
from ringward_client.outbox.tables import Mark, add_marks
from ringward_client.rows import StoredRows
from ringward_client.sqlalchemy import AsyncOutbox, Outbox, permitted
from ringward_client.sqlalchemy.columns import holds
from ringward_client.sqlalchemy.database import SqlalchemyTransaction
from tests.sdk.drive import SCHEMA, stored
from tests.sdk.drive.tables import Base, Document, Folder, Membership, Team, User, engine_for, viewers

LOSE_MARKS = sa.text("DELETE FROM ringward_outbox")


@pytest.fixture
def ringward_schema():
    return SCHEMA


@pytest.fixture
def engine(application_uri):
    engine = engine_for(application_uri)
    yield engine
    engine.dispose()


@pytest.fixture
def outbox(engine, ringward_client):
    outbox = Outbox(ringward_client, engine, Base)
    Base.metadata.create_all(engine)
    yield outbox
    outbox.close()


@pytest.fixture
def session(engine, outbox):  # noqa: ARG001 - it makes the tables
    with Session(engine) as session:
        session.add_all([User(id=name) for name in ("ann", "ben", "cy")])
        session.commit()
        yield session


@pytest.fixture
def relay(new_relay, outbox, ringward_tenant):
    relay = new_relay()
    with Client(relay.address, tenant=ringward_tenant, timeout=60) as outbox.client:
        yield relay


def commit(session, *changes):
    for change in changes:
        (session.execute if isinstance(change, sa.Executable) else session.add)(change)
    session.commit()


@pytest.mark.slow
def test_each_kind_of_statement_is_delivered_with_its_commit(session, outbox, ringward_client):
    ann, ben = session.get(User, "ann"), session.get(User, "ben")
    team = Team(memberships=[Membership(user_id="cy", role="admin")])
    document = Document(owner=ann, viewers=[ben], teams=[team], level=3)
    commit(session, document, Team(id=7))
    assert stored(ringward_client) == {
        "document:1#owner@user:ann",
        "document:1#viewer@user:ben",
        "document:1#viewer@team:1#member",
        "team:1#member@user:cy",
        "team:1#admin@user:cy",
    }
    for change in (
        lambda: document.viewers.remove(ben),
        lambda: setattr(document, "owner", ben),
        lambda: setattr(document, "level", None),
        lambda: setattr(team.memberships[0], "role", ""),
        lambda: session.execute(sa.update(Membership).values(team_id=Membership.team_id + 6)),
        lambda: session.execute(sa.insert(Document), [{"owner_id": "ann"}, {"owner_id": "cy"}]),
        lambda: session.execute(sa.insert(Document).returning(Document.title), [{"level": 1}]).all(),
        lambda: session.execute(sa.insert(Document).values([{"id": 50, "level": 1}, {"id": 51, "level": 2}])),
        lambda: session.execute(sa.insert(Document).from_select(["level"], sa.select(Document.level))),
        lambda: session.execute(sa.update(Document), [{"id": 2, "level": 5}, {"id": 3, "level": 6}]),
        lambda: session.execute(sa.update(Document).where(Document.owner_id == "ann").values(owner_id="ben")),
        lambda: session.execute(viewers.insert(), [{"document_id": n, "user_id": "ann"} for n in (1, 2)]),
        lambda: session.execute(viewers.update().where(viewers.c.document_id == 1).values(document_id=3)),
        lambda: session.execute(viewers.delete().where(viewers.c.user_id == "ann")),
        lambda: session.execute(sa.delete(Document).where(Document.id > 2)),
        lambda: session.delete(session.get(Team, 7)),
    ):
        token = ringward_client.write()
        change()
        session.commit()
        assert next(ringward_client.watch(token)).snap_token != token
        report = outbox.reconcile()
        assert (report.examples, report.undelivered) == ([], 0)


def test_a_rollback_changes_nothing_and_other_columns_mark_nothing(session, outbox, ringward_client, relay):
    document = Document(owner_id="ann")
    with session.begin_nested():
        session.add(document)
    assert not stored(ringward_client)
    with session.begin_nested() as savepoint:
        session.delete(document)
        session.flush()
        savepoint.rollback()
    session.commit()
    assert stored(ringward_client) == {"document:1#owner@user:ann"}
    relay.calls.clear()
    document.owner_id = "ben"
    session.flush()
    session.rollback()
    commit(session, sa.update(Document).values(title="plan"))
    assert (relay.calls, outbox.status().undelivered) == ([], 0)


def test_a_deletion_removes_both_sides_and_follows_the_cascades_of_the_database(session, outbox, ringward_client):
    commit(session, Folder(id=1, owner="ann"))
    commit(session, Document(id=1, folder_id=1, level=1), Document(id=2, owner_id="ben"))
    later = Relationship("document:2", "guest", "user:ben", starts_at=timedelta(days=1))
    ringward_client.write(
        "document:1#guest@user:cy", "document:2#guest@user:cy", later, Attribute("document:1", "public", True)
    )
    commit(session, sa.delete(Folder), sa.delete(User).where(User.id == "ben"))
    assert stored(ringward_client) == {"document:2#guest@user:cy"}
    assert not ringward_client.check("user:zoe", "view", "document:1")
    assert outbox.status().undelivered == 0


def test_the_commit_stands_in_an_outage_and_a_reused_id_inherits_nothing(session, outbox, ringward_client, relay):
    commit(session, Document(id=1, owner_id="ann"))
    ringward_client.write("document:1#guest@user:cy")
    relay.failures = 100
    commit(session, sa.delete(Document))
    commit(session, Document(id=1, owner_id="ben"))
    undelivered, age, _ = outbox.status()
    assert (undelivered, age > 0) == (1, True)
    relay.failures = 0
    assert outbox.deliver() == 1
    assert (stored(ringward_client), outbox.status()) == ({"document:1#owner@user:ben"}, (0, 0, {}))


@pytest.mark.parametrize("bad", ["*", "a b", "a<b", "x" * 2000])
def test_a_refused_row_blocks_no_other_and_keeps_no_old_grant(session, outbox, ringward_client, bad):
    commit(session, Folder(id=1, owner="ann"), User(id=bad))
    commit(session, sa.update(Folder).values(owner=bad), Folder(id=2, owner="ben"))
    assert stored(ringward_client) == {"folder:2#owner@user:ben"}
    assert [*outbox.status().refused] == ["folder:1"]
    assert outbox.deliver() == 0
    commit(session, sa.update(Folder).values(owner="cy"), sa.delete(User).where(User.id == bad))
    assert outbox.status() == (0, 0, {})


def test_a_delete_that_cannot_match_blocks_no_other_revocation(session, outbox, ringward_client, monkeypatch):
    commit(session, Folder(id=1, owner="ann"), Folder(id=2, owner="ben"))
    read = StoredRows.relationships
    # No schema version admits this row, and someone else deletes it after the delivery has read it.
    gone = ("folder", "1", "owner", "team", "x", "", "")
    monkeypatch.setattr(StoredRows, "relationships", lambda *arguments, **where: [gone, *read(*arguments, **where)])
    commit(session, sa.update(Folder).values(owner="cy"))
    assert stored(ringward_client) == {"folder:1#owner@user:cy", "folder:2#owner@user:cy"}
    assert "cannot match" in outbox.status().refused["folder:1"]


def test_a_deletion_that_spares_a_row_leaves_its_relationships(session, ringward_client):
    commit(session, Document(id=1, owner_id="ann"), Document(id=2, owner_id="ben"))
    ringward_client.write("document:2#guest@user:cy")
    commit(session, sa.delete(Document).options(sa.orm.with_loader_criteria(Document, Document.owner_id == "ann")))
    assert stored(ringward_client) == {"document:2#owner@user:ben", "document:2#guest@user:cy"}


def test_a_mark_of_an_unknown_type_is_kept_and_blocks_no_other(engine, outbox, ringward_client):
    with engine.begin() as connection:
        add_marks(SqlalchemyTransaction(connection), [Mark("newer:1", time.time())])
        connection.execute(sa.insert(Folder).values(owner="ann"))
    assert (outbox.deliver(), stored(ringward_client)) == (1, {"folder:1#owner@user:ann"})
    assert outbox.status().refused["newer:1"].startswith("no model declares the type of newer:1;")


@pytest.mark.slow
def test_a_delayed_grant_does_not_overtake_its_revocation(session, outbox, ringward_client, relay, monkeypatch):
    held = []

    def hold(send):
        held.append(send)
        raise ConnectionError

    with monkeypatch.context() as patch:
        patch.setattr(leases, "LEASE_S", 0.4)
        patch.setattr(leases, "_CLOCK_SKEW_S", 0.01)
        patch.setattr(relay, "on_apply", hold)
        commit(session, Document(id=1, owner_id="ann"))
    commit(session, sa.update(Document).values(owner_id="ben"))
    assert stored(ringward_client) == {"document:1#owner@user:ben"}
    with pytest.raises(Exception, match="DEADLINE_EXCEEDED"):
        held[0]()
    ringward_client.write("document:1#owner@user:ann")  # as a node would that was paused within its commit
    while not outbox.deliver() and len(stored(ringward_client)) > 1:
        time.sleep(0.05)
    assert stored(ringward_client) == {"document:1#owner@user:ben"}


def test_reconciliation_reports_and_repairs_only_what_is_declared(session, outbox, ringward_client):
    commit(session, Document(id=1, owner_id="ann", level=1), Document(id=2, owner_id="ann"))
    commit(session, sa.text("UPDATE documents SET owner_id = 'ben', level = 2 WHERE id = 1"), LOSE_MARKS)
    timed = Relationship("document:2", "owner", "user:ann", ends_at=timedelta(days=1))
    ringward_client.write("document:02#owner@user:cy", "document:9#guest@user:cy", timed)
    before = stored(ringward_client)
    assert [*map(str, outbox.reconcile().examples)] == [
        "extra document:02#owner@user:cy",
        "extra document:1#owner@user:ann",
        "missing document:1#owner@user:ben",
        "differs document:1$level = 2, stored as 1",
        "differs document:2#owner@user:ann (has a start or an end)",
    ]
    with pytest.raises(TooManyDeletions, match="would delete 2 of 4"):
        outbox.reconcile(repair=True, max_deletions=1)
    assert stored(ringward_client) == before
    assert outbox.reconcile(repair=True).differences == 5
    assert outbox.reconcile().differences == 0
    assert "document:9#guest@user:cy" in stored(ringward_client)


def test_reconciliation_undoes_no_change_that_is_made_during_it(session, outbox, ringward_client, monkeypatch):
    commit(
        session, sa.text("INSERT INTO documents (id, title, owner_id) VALUES (1, '', 'ann'), (2, '', NULL)"), LOSE_MARKS
    )
    ringward_client.write("document:2#owner@user:ben")
    batch = delivery.Delivery.deliver_batch

    def after_a_change(self, entities, **options):
        if options.get("compares_all"):
            session.execute(sa.update(Document), [{"id": 1, "owner_id": None}, {"id": 2, "owner_id": "ben"}])
            session.commit()
        return batch(self, entities, **options)

    monkeypatch.setattr(delivery.Delivery, "deliver_batch", after_a_change)
    assert outbox.reconcile(repair=True).differences == 0
    assert stored(ringward_client) == {"document:2#owner@user:ben"}


@pytest.mark.slow
async def test_an_async_session_delivers_with_one_connection(application_uri, ringward_async_client, ringward_client):
    uri = application_uri.replace("+psycopg", "+asyncpg").replace("sqlite:", "sqlite+aiosqlite:")
    engine = create_async_engine(uri, pool_size=1, max_overflow=0)
    outbox = AsyncOutbox(ringward_async_client, engine, Base)
    async with engine.begin() as connection:
        await connection.run_sync(Base.metadata.create_all)
    await outbox.verify()
    async with AsyncSession(engine) as session, session.begin():
        session.add(Document(owner=User(id="ann"), level=1))
    assert stored(ringward_client) == {"document:1#owner@user:ann"}
    async with engine.begin() as connection:
        await connection.execute(sa.delete(Document))
    assert ((await outbox.status()).undelivered, await outbox.deliver()) == (1, 1)
    assert (stored(ringward_client), (await outbox.reconcile()).differences) == (set(), 0)
    outbox.close()
    await ringward_async_client.close()
    await engine.dispose()


@pytest.mark.parametrize(
    ("entity", "message"),
    [
        (Entity("paper", relations={"owner": Related("name", type="user")}), "no entity type 'paper'"),
        (Entity(relations={"editor": Related("name", type="user")}), "no relation document.editor"),
        (Entity(relations={"viewer": Related("name", type="team")}), "takes @user @team#member, but .* as @team$"),
        (Entity(attributes={"level": "name"}), "takes int values, but its column has str"),
        (Entity(attributes=["name"]), "no attribute document.name"),
        (Entity(relations={"owner": "name"}), "Document.__ringward__: name is no foreign key"),
        (Entity(relations=["owner"]), "Document has no column 'owner'"),
    ],
)
def test_a_declaration_that_does_not_fit_is_named(ringward_client, entity, message):
    class Other(DeclarativeBase):
        pass

    columns = {"id": mapped_column(sa.Integer, primary_key=True), "name": mapped_column(sa.Text)}
    model = type("Document", (Other,), {"__tablename__": "documents", "__ringward__": entity, **columns})
    outbox = Outbox(ringward_client, sa.create_engine("sqlite://"), model.registry)
    outbox.close()
    with pytest.raises(InvalidDeclaration, match=message):
        outbox.verify()


class HexUuid(sa.TypeDecorator):
    impl, cache_ok = sa.CHAR(32), True

    def process_bind_param(self, value, _dialect):
        return value and value.hex

    def process_result_value(self, value, _dialect):
        return value and UUID(value)


def test_keys_of_type_decorators_and_of_sqlmodel(engine, ringward_client):
    import sqlmodel  # noqa: PLC0415 - slow

    class Model(sqlmodel.SQLModel, registry=sa.orm.registry()):
        pass

    class Folder(Model, table=True):
        id: str = sqlmodel.Field(primary_key=True)
        owner: str
        __ringward__ = Entity(relations={"owner": Related("owner", type="user")})

    class Document(Model, table=True):
        id: UUID = sqlmodel.Field(sa_column=sa.Column(HexUuid, primary_key=True))
        folder_id: str = sqlmodel.Field(foreign_key="folder.id")
        __ringward__ = Entity(relations={"parent": "folder_id"})

    outbox, key = Outbox(ringward_client, engine, Model), uuid4()
    Model.metadata.create_all(engine)
    with sqlmodel.Session(engine) as session:
        commit(session, Folder(id="a", owner="ann"), Folder(id="b", owner="ben"))
        commit(session, Document(id=key, folder_id="a"), Document(id=uuid4(), folder_id="b"))
        ringward_client.write("document:plan#guest@user:ann")
        for model, kind, expected in ((Folder, "folder", "a"), (Document, "document", key)):
            condition = permitted(ringward_client, "user:ann", "view", kind, model.id)
            assert session.exec(sqlmodel.select(model.id).where(condition)).all() == [expected]
    outbox.close()


def test_permitted_tests_the_declared_columns_of_a_class_and_its_alias(session, ringward_client):
    commit(session, Folder(id=1, owner="ann"))
    commit(session, *(Document(folder_id=1) for _ in range(3)), Document(owner_id="ann"), Document(owner_id="ben"))
    ringward_client.write_schema(SCHEMA.replace("or public ", ""))
    for model in (Document, sa.orm.aliased(Document)):
        condition = permitted(ringward_client, "user:ann", "view", "document", model.id)
        assert "folder_id" in str(condition)
        assert sorted(session.scalars(sa.select(model.id).where(condition))) == [1, 2, 3, 4]
    with pytest.raises(TooMany):
        permitted(ringward_client, "user:ann", "view", "document", Document.id, limit=1)


@pytest.mark.slow
async def test_a_set_of_any_size_is_one_parameter(application_uri):
    engine = create_async_engine(
        application_uri.replace("+psycopg", "+asyncpg").replace("sqlite:", "sqlite+aiosqlite:")
    )
    ids = [*map(str, range(2, 40_000)), str(2**40), "1; DROP TABLE folders"]
    async with engine.begin() as connection:
        await connection.run_sync(Base.metadata.create_all)
        await connection.execute(sa.insert(Folder), [{"id": n, "owner": str(n)} for n in (1, 2)])
        for column in (Folder.id, Folder.owner):
            assert [*await connection.scalars(sa.select(Folder.id).where(holds(column, ids)))] == [2]
    await engine.dispose()
