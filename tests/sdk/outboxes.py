"""Fixtures and small SQLAlchemy applications for the tests of triggers and drift."""

from argparse import ArgumentParser, Namespace
from contextlib import ExitStack, closing
from uuid import uuid4

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, Session, mapped_column

from ringward_client import Entity, Related
from ringward_client.outbox import commands
from ringward_client.outbox.triggers.installation import triggers_of
from ringward_client.sqlalchemy import Outbox
from ringward_client.sqlalchemy.database import SqlalchemyTransaction
from tests.sdk.drive import SCHEMA
from tests.sdk.drive.tables import Base, engine_for
from tests.support.postgres import postgres_version

on_postgres = pytest.mark.parametrize(
    "application_uri", [pytest.param("postgres", marks=pytest.mark.slow)], indirect=True
)
on_sqlite = pytest.mark.parametrize("application_uri", ["sqlite"], indirect=True)

TWO_FOLDERS = "INSERT INTO folders (id, owner) VALUES (1, 'ann'), (2, 'ben')"
ANN, BEN = "folder:1#owner@user:ann", "folder:2#owner@user:ben"


@pytest.fixture
def ringward_schema():
    return SCHEMA


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def engine(application_uri, stack):
    engine = engine_for(application_uri)
    stack.callback(engine.dispose)
    return engine


@pytest.fixture
def engine_18(stack):
    engine = engine_for(stack.enter_context(postgres_version(18)).uri().replace("postgresql:", "postgresql+psycopg:"))
    stack.callback(engine.dispose)
    return engine


@pytest.fixture
def start(engine, ringward_client, stack):
    def start(base=Base, engine=engine, client=ringward_client, **options):
        outbox = stack.enter_context(closing(Outbox(client, engine, base, **options)))
        base.metadata.create_all(engine)
        return outbox

    return start


def run(engine, *statements):
    with Session(engine) as session, session.begin():
        for each in statements:
            session.execute(sa.text(each) if isinstance(each, str) else each)


def drop_triggers(engine, table):
    with engine.begin() as connection:
        triggers = triggers_of(SqlalchemyTransaction(connection))
        for name in (name for name, found in triggers.installed.items() if found == table):
            for statement in triggers.removal(name):
                connection.exec_driver_sql(statement)


def command(outbox, name, **options):
    """Run a command of the outbox with its default options, and return its exit code and its output."""
    parser, lines = ArgumentParser(), []
    commands.add_arguments(parser)
    options = Namespace(**vars(parser.parse_args([name])) | options)
    code = outbox.run_command(lambda each: commands.run(each, options, out=lines.append, err=lines.append))
    return code, "\n".join(lines)


def folders(relation="owner", *, key=sa.Integer, **options):
    """A base with one declared class, which has two columns of names."""
    base = type("Other", (DeclarativeBase,), {})
    columns = {"id": mapped_column(key, primary_key=True), **{each: mapped_column(sa.Text) for each in ("owner", "b")}}
    entity = Entity(relations={"owner": [Related(each, type="user") for each in relation.split()]})
    values = {"__tablename__": "folders", "__table_args__": options, "__ringward__": entity}
    base.model = type("Folder", (base,), values | columns)
    return base


@pytest.fixture
def restricted(engine, stack):
    """An engine with a new role, and that role."""
    run(engine, f"CREATE ROLE {(role := f'r{uuid4().hex}')} LOGIN")
    stack.callback((other := sa.create_engine(engine.url.set(username=role))).dispose)
    return other, role


def grant_by_default(engine, roles):
    """Give roles all that is created in ``public`` from now on, as Supabase does."""
    for kind in ("TABLES", "SEQUENCES", "FUNCTIONS"):
        run(engine, f"ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON {kind} TO {roles}")


def assert_closed(engine):
    """The engine's role can neither read nor change the outbox."""
    with engine.connect() as connection:
        function = connection.scalar(sa.text("SELECT proname FROM pg_proc WHERE proname ~ '^ringward_'"))
    for statements in (
        ["TABLE ringward_outbox"],
        ["DELETE FROM ringward_outbox"],
        ["TRUNCATE ringward_outbox"],
        ["INSERT INTO ringward_leases VALUES ('folder:1', '', 1e12)"],
        ["SELECT setval('ringward_outbox_id_seq', 1)"],
        ["CREATE TEMP TABLE own ()", f"CREATE TRIGGER own AFTER DELETE ON own EXECUTE FUNCTION {function}()"],
    ):
        with pytest.raises(sa.exc.ProgrammingError, match="permission denied"):
            run(engine, *statements)
