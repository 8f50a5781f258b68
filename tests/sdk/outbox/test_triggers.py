"""The triggers see each change, whatever makes it, and never stand in a migration's way."""

import asyncio
import enum
import subprocess
import sys
from contextlib import closing
from datetime import date
from types import SimpleNamespace
from uuid import UUID, uuid4

import anyio
import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Session, mapped_column, relationship

from ringward_client import AsyncClient, Client, Entity, InvalidDeclaration, Related
from ringward_client.outbox import committed
from ringward_client.rows import StoredRows
from ringward_client.sqlalchemy import AsyncOutbox, Outbox, permitted, run_migrations
from ringward_client.sqlalchemy.database import SqlalchemyTransaction
from tests.sdk.drive import SCHEMA, stored
from tests.sdk.drive.tables import Base, Folder
from tests.sdk.outboxes import (
    ANN,
    BEN,
    TWO_FOLDERS,
    engine,
    folders,
    on_postgres,
    on_sqlite,
    restricted,
    ringward_schema,
    run,
    stack,
    start,
)
from tests.support.programs import ROOT

__all__ = ("engine", "restricted", "ringward_schema", "stack", "start")


def test_reads_and_undeclared_writes_run_no_further_statement(engine, start):
    start()
    run(engine, sa.insert(Folder).values(owner="ann"))
    seen = []
    sa.event.listen(engine, "before_cursor_execute", lambda *args: seen.append(args[2]))
    run(engine, sa.select(Folder), "INSERT INTO users VALUES ('ann')", sa.update(Folder).values(owner="ann"))
    assert len(seen) == 3


def test_a_change_of_a_large_group_reads_only_its_member(engine, start, ringward_client, monkeypatch):
    outbox = start()
    numbers = "WITH RECURSIVE n (i) AS (SELECT 1 UNION SELECT i + 1 FROM n WHERE i < 600) SELECT 'u' || i FROM n"
    add = "INSERT INTO memberships (team_id, user_id, role) SELECT 1, id, '' FROM users"
    run(engine, f"INSERT INTO users {numbers}", "INSERT INTO teams VALUES (1)", add)
    sizes = []
    for owner, name in ((StoredRows, "relationships"), (SqlalchemyTransaction, "select")):

        def counted(*args, read=getattr(owner, name), **options):  # noqa: B008
            sizes.append(len(rows := [*read(*args, **options)]))
            return rows

        monkeypatch.setattr(owner, name, counted)
    run(engine, "INSERT INTO users VALUES ('new')", f"{add} WHERE id IN ('new', 'u1')")
    run(engine, "DELETE FROM memberships WHERE id = (SELECT min(id) FROM memberships WHERE user_id = 'u1')")
    run(engine, "DELETE FROM users WHERE id = 'u2'")
    assert 0 < max(sizes) <= 3
    assert [ringward_client.check(f"user:{each}", "view", "team:1") for each in ("new", "u1", "u2")] == [1, 1, 0]
    assert outbox.reconcile().differences == 0


class Colour(enum.Enum):
    RED = "r"


class Prefixed(sa.TypeDecorator):
    impl, cache_ok = sa.Integer, True

    def process_bind_param(self, value, _dialect):
        return int(value.removeprefix("f_"))

    def process_result_value(self, value, _dialect):
        return f"f_{value}"


class BinaryUuid(sa.TypeDecorator):
    impl, cache_ok = sa.LargeBinary, True

    def process_bind_param(self, value, _dialect):
        return value.bytes

    def process_result_value(self, value, _dialect):
        return UUID(bytes=bytes(value))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "key"),
    [
        *((each, UUID(int=10**30)) for each in (sa.Uuid, sa.Uuid(native_uuid=False), BinaryUuid)),
        (sa.Enum(Colour), Colour.RED),
        (Prefixed, "f_7"),
        (sa.Date, date(2020, 1, 2)),
        (sa.Text, "a:b/c"),
    ],
)
def test_a_key_has_its_text_in_python(engine, start, ringward_client, kind, key):
    outbox, name = start(base := folders(key=kind)), getattr(key, "value", key)
    run(engine, sa.insert(base.model).values(id=key, owner="ann"))
    assert stored(ringward_client) == {f"folder:{name}#owner@user:ann"}
    ringward_client.write(f"document:1#parent@folder:{name}")
    with engine.begin() as connection:
        column = base.model.__table__.c.id
        visible = permitted(ringward_client, "user:ann", "view", "folder", column)
        assert connection.scalar(sa.select(column).where(visible)) == key
        connection.execute(sa.delete(base.model))
    assert (outbox.deliver(), stored(ringward_client), outbox.status()) == (1, set(), (0, 0, {}))


def test_a_column_of_the_subject_and_a_joined_subclass_are_watched(engine, start, ringward_client):
    class Other(DeclarativeBase):
        pass

    class User(Other):
        __tablename__, __mapper_args__ = "users", {"polymorphic_on": "kind", "polymorphic_identity": ""}
        id, kind = mapped_column(sa.Uuid, primary_key=True), mapped_column(sa.Text)

    class Staff(User):
        __mapper_args__ = {"polymorphic_identity": "staff"}  # noqa: RUF012

    class Item(Other):
        __tablename__ = "items"
        id = mapped_column(sa.Integer, primary_key=True)

    class Team(Item):
        __tablename__ = "teams"
        id, admin = mapped_column(sa.ForeignKey("items.id"), primary_key=True), mapped_column(sa.Text)
        keys = [sa.Column(each, sa.ForeignKey(f"{each}.id")) for each in ("teams", "users")]  # noqa: RUF012
        staff = relationship(Staff, secondary=sa.Table("seats", Other.metadata, *keys))
        __ringward__ = Entity(relations={"member": "staff", "admin": Related("admin", type="user")})

    start(Other)
    with Session(engine) as session, session.begin():
        session.add(Team(staff=[Staff(id=(key := uuid4()))]))
    assert stored(ringward_client) == {f"team:1#member@user:{key}"}
    run(engine, "UPDATE users SET kind = ''", sa.update(Team).values(admin="ann"))
    assert stored(ringward_client) == {"team:1#admin@user:ann"}


@on_sqlite
def test_replace_marks_the_rows_that_it_deletes(engine, start, ringward_client):
    outbox = start()
    run(engine, "CREATE UNIQUE INDEX one ON folders (owner COLLATE NOCASE) WHERE id > 0")
    Base.metadata.create_all(engine)
    run(engine, TWO_FOLDERS, "INSERT INTO users VALUES ('ann')", "INSERT INTO teams VALUES (1), (2)")
    for team in (1, 2):
        run(engine, f"REPLACE INTO memberships VALUES (1, {team}, 'ann', '')")
    run(engine, "REPLACE INTO folders VALUES (3, 'ANN')", "INSERT OR IGNORE INTO folders VALUES (4, 'ben')")
    assert stored(ringward_client) == {"team:2#member@user:ann", "folder:3#owner@user:ANN", BEN}
    run(engine, "UPDATE OR REPLACE folders SET owner = 'ben' WHERE id = 3")
    assert (BEN in stored(ringward_client), outbox.reconcile().differences) == (False, 0)


@on_sqlite
def test_a_value_that_the_orm_cannot_read_blocks_no_other(engine, start, ringward_client):
    outbox = start(folders(key=sa.Enum(Colour)))
    run(engine, "INSERT INTO folders (id, owner) VALUES ('BLUE', 'ann'), ('RED', 'ben')")
    assert (outbox.deliver(), stored(ringward_client)) == (0, {"folder:r#owner@user:ben"})
    assert "BLUE" in str(outbox.status().refused)


@on_postgres
def test_partitions_and_truncation(engine, start, ringward_client):
    partition = "CREATE TABLE {0} PARTITION OF folders FOR VALUES IN ('{0}')".format
    run(engine, "CREATE TABLE folders (id int, owner text, b text) PARTITION BY LIST (owner)", partition("ann"))
    outbox = start(base := folders())
    run(engine, partition("ben"), partition("cy"), TWO_FOLDERS)
    outbox.verify()
    ringward_client.write(undeclared := "document:1#parent@folder:2")
    run(engine, "UPDATE folders SET owner = 'cy' WHERE id = 2", "TRUNCATE ann")
    assert stored(ringward_client) == {undeclared, "folder:2#owner@user:cy"}
    run(engine, "TRUNCATE folders")
    assert stored(ringward_client) == set()
    run(engine, TWO_FOLDERS)
    run(engine, "ALTER TABLE folders DETACH PARTITION ann")
    base.metadata.create_all(engine)
    outbox.deliver()
    assert "without a row here, such as folder:1" in str(outbox.status().refused)
    outbox.reconcile(repair=True)
    assert (stored(ringward_client), outbox.status()) == ({BEN}, (0, 0, {}))


@on_postgres
def test_a_writer_needs_no_privilege_on_the_outbox_and_no_search_path(engine, start, ringward_client, restricted):
    outbox, (other, role) = start(), restricted
    run(engine, f"GRANT INSERT ON folders TO {role}")
    decoy = "CREATE TEMP TABLE ringward_outbox (a int)"
    run(other, "SET search_path = ''", decoy, TWO_FOLDERS.replace("folders", "public.folders"))
    assert (outbox.deliver(), stored(ringward_client)) == (2, {ANN, BEN})


@pytest.mark.slow
@pytest.mark.parametrize("application_uri", ["postgres"], indirect=True)
def test_row_level_security_deletes_nothing_and_blocks_no_revocation_of_another_type(
    engine, start, ringward_client, restricted
):
    with closing(start()):
        run(engine, TWO_FOLDERS, "INSERT INTO documents (title, folder_id) VALUES ('', 2)")
    other, role = restricted
    run(
        engine,
        f"GRANT ALL ON ALL TABLES IN SCHEMA public TO {role}",
        "ALTER TABLE folders ENABLE ROW LEVEL SECURITY",
        "CREATE POLICY own ON folders USING (id::text = current_setting('app.folder'))",
    )
    sa.event.listen(other, "begin", lambda each: each.exec_driver_sql("SELECT set_config('app.folder', '0', true)"))
    with closing(start(engine=other)) as outbox:
        run(other, "SET LOCAL app.folder = 1", "UPDATE folders SET owner = 'cy'")
        run(engine, "DELETE FROM documents", "INSERT INTO documents (title, folder_id) VALUES ('', 1)")
        for attempt in (outbox.deliver, lambda: outbox.reconcile(repair=True)):
            with pytest.raises(InvalidDeclaration, match=r'row-level security.*"folders".*delivery_engine'):
                attempt()
    # The new document waits, since Ann, who no longer owns its folder, would get it.
    assert stored(ringward_client) == {ANN, BEN}
    outbox = start(engine=other, delivery_engine=engine)
    run(other, "SET LOCAL app.folder = 1", "UPDATE folders SET owner = 'di'")
    outbox.deliver()
    assert stored(ringward_client) == {"folder:1#owner@user:di", BEN, "document:2#parent@folder:1"}


@on_postgres
def test_each_translated_schema_has_an_outbox_and_a_tenant(engine, start, ringward_client, ringward_tenant):
    run(engine, "CREATE SCHEMA a", 'CREATE SCHEMA "B b"')
    engines = [engine.execution_options(schema_translate_map={None: each}) for each in ("a", "B b", "c")]
    clients = [ringward_client.using(tenant=ringward_tenant + each) for each in "ab"]
    start()
    for translated, client, owner in zip(engines, clients, ("ann", "ben"), strict=False):
        client.write_schema(SCHEMA)
        start(engine=translated, client=client).verify()
        run(translated, sa.insert(Folder).values(owner=owner))
    assert [*map(stored, (ringward_client, *clients))] == [set(), {ANN}, {"folder:1#owner@user:ben"}]
    with pytest.raises(InvalidDeclaration, match="no outbox would deliver this change of folders"):
        run(engines[2], sa.insert(Folder).values(owner="cy"))


@on_postgres
def test_two_schemas_cannot_share_an_outbox(engine, start):
    run(engine, "CREATE SCHEMA a", "CREATE SCHEMA b")
    first, second = (engine.execution_options(schema_translate_map={"tenant": each}) for each in "ab")
    start(base := folders(schema="tenant"), first)
    with pytest.raises(InvalidDeclaration, match=r"already serves a\.folders"):
        start(base, second)


def test_verify_notices_outdated_triggers_and_their_renewal_loads_the_rows(engine, start, ringward_client, caplog):
    with closing(start(folders())) as older:
        run(engine, "INSERT INTO folders VALUES (1, 'ann', 'ben')")
    with closing(Outbox(ringward_client, engine, base := folders("owner b"))) as newer:
        with pytest.raises(InvalidDeclaration, match="triggers of folder on folders are missing or outdated"):
            newer.verify()
        base.metadata.create_all(engine)
        newer.verify()
        older.verify()  # as during a rolling update
        newer.deliver()
        assert (stored(ringward_client), caplog.text) == ({ANN, "folder:1#owner@user:ben"}, "")
        base.metadata.create_all(engine)
        assert newer.status().undelivered == 0
        base.metadata.drop_all(engine)


@on_postgres
def test_a_migration_without_the_helper_blocks_no_write(engine, start, ringward_client):
    outbox = start(base := folders())
    run(engine, TWO_FOLDERS)
    run(engine, "ALTER TABLE folders ALTER id TYPE bigint", "DELETE FROM folders WHERE id = 2")
    assert stored(ringward_client) == {ANN}
    rename = "ALTER TABLE folders RENAME {} TO {}".format
    run(engine, rename("id", "k"), "UPDATE folders SET owner = 'cy'", rename("k", "id"))
    outbox.deliver()
    assert stored(ringward_client) == {"folder:1#owner@user:cy"}
    for change in ("ALTER owner TYPE text USING upper(owner)", "DROP owner, ADD owner text DEFAULT 'di'"):
        run(engine, f"ALTER TABLE folders {change}")
        base.metadata.create_all(engine)
        outbox.deliver()
        assert outbox.reconcile().differences == 0
    run(engine, "ALTER TABLE folders DISABLE TRIGGER ALL")
    with pytest.raises(InvalidDeclaration, match="missing or outdated"):
        outbox.verify()
    base.metadata.create_all(engine)
    outbox.verify()


def test_an_outage_costs_later_commits_one_probe_at_most(engine, start, new_relay, ringward_tenant, monkeypatch):
    relay = new_relay()
    with Client(relay.address, tenant=ringward_tenant, timeout=60) as client:
        outbox, relay.failures, calls = start(client=client), 100, []
        monkeypatch.setattr(committed, "_PROBE_TIMEOUT_S", 60)
        for pause, failures in ((0, 100), (0, 100), (0, 0), (10**6, 100), (10**6, 100), (10**6, 100)):
            monkeypatch.setattr(committed, "_PAUSE_PER_FAILURE", pause)
            relay.calls, relay.failures = [], failures
            run(engine, sa.insert(Folder).values(owner="ann"))
            calls.append(len(relay.calls))
        # The third commit also delivers the two changes that it must follow.
        assert (calls[:2], calls[3:], outbox.status().undelivered) == ([5, 1], [5, 1, 0], 3)


async def test_a_cancelled_request_still_delivers(application_uri, new_relay, ringward_client, ringward_tenant):
    uri = application_uri.replace("+psycopg", "+asyncpg").replace("sqlite:", "sqlite+aiosqlite:")
    engine, relay, loop = create_async_engine(uri), new_relay(), asyncio.get_running_loop()
    async with AsyncClient(relay.address, tenant=ringward_tenant, timeout=60) as client:
        with closing(AsyncOutbox(client, engine, Base)) as outbox:
            async with engine.begin() as connection:
                await connection.run_sync(Base.metadata.create_all)
            async with AsyncSession(engine) as session:
                with anyio.CancelScope() as request:
                    relay.on_apply = lambda send: loop.call_soon_threadsafe(request.cancel) and send()
                    session.add(Folder(owner="ann"))
                    await session.commit()
            await asyncio.gather(*outbox._tasks)
            async with engine.connect() as connection:
                held = sa.text("SELECT count(*) FROM ringward_leases WHERE substr(entity, 1, 1) <> '/'")
                assert await connection.scalar(held) == 0
    assert (request.cancelled_caught, stored(ringward_client)) == (True, {ANN})
    await engine.dispose()


ENV = """
import os, sqlalchemy
from alembic import context
from tests.sdk.drive.tables import Base

with sqlalchemy.create_engine(os.environ["URI"]).connect() as connection:
    context.configure(connection=connection, target_metadata=Base.metadata)
    with context.begin_transaction():
        context.run_migrations()
"""
REVISION = """
from alembic import op
revision, down_revision = "2", "1"

def upgrade():
    op.execute("DELETE FROM folders WHERE id = 2")
    op.drop_column("folders", "owner")
    op.execute("ALTER TABLE folders ADD owner VARCHAR NOT NULL DEFAULT 'cy'")

def downgrade():
    pass
"""


@pytest.mark.extended
def test_alembic_keeps_the_outbox_and_its_helper_renews_the_triggers(engine, ringward_client, tmp_path):
    def alembic(words):
        variables = {"PYTHONPATH": f"{ROOT}:{ROOT / 'sdk/python'}", "URI": str(engine.url)}
        subprocess.run([sys.executable, "-m", "alembic", *words.split()], cwd=tmp_path, env=variables, check=True)

    if engine.dialect.name == "postgresql":
        run(engine, "DROP SCHEMA public CASCADE", "CREATE SCHEMA public")
    alembic("init steps")
    (tmp_path / "steps/env.py").write_text(ENV)
    alembic("revision --autogenerate --rev-id 1")
    alembic("upgrade head")
    helper = ENV.replace("context.run_migrations()", "run_migrations(context, Base)")
    (tmp_path / "steps/env.py").write_text(f"from ringward_client.sqlalchemy import run_migrations{helper}")
    with closing(Outbox(ringward_client, engine, Base)) as outbox:
        alembic("check")
        with pytest.raises(InvalidDeclaration, match="are missing"):
            outbox.verify()
        alembic("upgrade head")
        run(engine, TWO_FOLDERS)
        assert stored(ringward_client) == {ANN, BEN}
        (tmp_path / "steps/versions/2.py").write_text(REVISION)
        alembic("upgrade head")
        outbox.verify()
        outbox.deliver()
        assert (stored(ringward_client), outbox.status()) == ({"folder:1#owner@user:cy"}, (0, 0, {}))
    alembic("downgrade base")


def test_a_foreign_key_in_another_case_names_the_row_that_it_refers_to(engine, start, ringward_client):
    class Other(DeclarativeBase):
        pass

    kind = sa.Text(collation="NOCASE")
    if engine.dialect.name == "postgresql":
        run(engine, "CREATE EXTENSION citext")
        kind = sa.dialects.postgresql.CITEXT()

    class User(Other):
        __tablename__, id = "users", mapped_column(kind, primary_key=True)

    keys = [sa.Column(each, sa.ForeignKey(f"{each}.id", ondelete="CASCADE")) for each in ("teams", "users")]

    class Team(Other):
        __tablename__, id = "teams", mapped_column(kind, primary_key=True)
        member = relationship(User, secondary=sa.Table("seats", Other.metadata, *keys))
        __ringward__ = Entity(relations=["member"])

    outbox = start(Other)
    run(engine, "INSERT INTO users VALUES ('Ann')", "INSERT INTO teams VALUES ('A')")
    for change, expected in (
        ("INSERT INTO seats VALUES ('a', 'ann')", {"team:A#member@user:Ann"}),
        ("UPDATE users SET id = 'ANN'", {"team:A#member@user:ANN"}),
        ("DELETE FROM users", set()),
    ):
        run(engine, change)
        assert (stored(ringward_client), outbox.reconcile().differences) == (expected, 0)


@on_postgres
@pytest.mark.parametrize("moves_tables", [False, True])
def test_a_renewal_follows_tables_into_another_schema(engine, start, ringward_client, moves_tables):
    start(base := folders()).close()
    moves = ["CREATE SCHEMA b", *(f"ALTER TABLE {each} SET SCHEMA b" for each in base.metadata.tables)]
    run(engine, *(moves if moves_tables else ["ALTER SCHEMA public RENAME TO b"]))
    start(base, moved := engine.execution_options(schema_translate_map={None: "b"})).verify()
    run(moved, sa.insert(base.model).values(owner="ann"))
    assert stored(ringward_client) == {ANN}


def test_a_rebuilt_table_has_triggers_although_its_migration_fails(engine, start):
    def revision():
        for each in (
            "CREATE TABLE b AS SELECT * FROM folders",
            "DROP TABLE folders",
            "ALTER TABLE b RENAME TO folders",
        ):
            connection.exec_driver_sql(each)
        connection.commit()
        raise InterruptedError

    outbox = start(base := folders())
    with engine.connect() as connection:
        running = SimpleNamespace(as_sql=False, opts={}, connection=connection)
        with pytest.raises(InterruptedError):
            run_migrations(SimpleNamespace(get_context=lambda: running, run_migrations=revision), base)
        connection.exec_driver_sql(TWO_FOLDERS)
        connection.commit()
    assert outbox.deliver() == 2
