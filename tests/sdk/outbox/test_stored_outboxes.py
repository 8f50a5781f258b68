"""The marks, journal entries and triggers that earlier releases left in an application's database are read."""

import pytest

from ringward_client import InvalidDeclaration
from ringward_client.sqlalchemy import Outbox
from tests.sdk.drive import stored
from tests.sdk.outboxes import (
    ANN,
    assert_closed,
    engine,
    engine_18,
    folders,
    grant_by_default,
    on_postgres,
    on_sqlite,
    restricted,
    ringward_schema,
    run,
    stack,
)
from tests.support.forking import APPLICATION, run_python
from tests.support.releases import since, source_of

__all__ = ("engine", "engine_18", "restricted", "ringward_schema", "stack")

# Leaves a delivered change, and an undelivered one.
APPLICATION_CODE = """
import sys, sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, mapped_column
from ringward_client import Client, Entity, Related
from ringward_client.sqlalchemy import Outbox

class Base(DeclarativeBase):
    pass

class Folder(Base):
    __tablename__ = "folders"
    id, owner, b = mapped_column(sa.Integer, primary_key=True), mapped_column(sa.Text), mapped_column(sa.Text)
    __ringward__ = Entity(relations={"owner": [Related(each, type="user") for each in sys.argv[4].split()]})

engine = sa.create_engine(sys.argv[1])
outbox = Outbox(Client(sys.argv[2], tenant=sys.argv[3], timeout=60), engine, Base)
Base.metadata.create_all(engine)
with engine.begin() as connection:
    connection.execute(sa.insert(Folder), [{"id": 1, "b": "ann"}, {"id": 2, "b": "ben"}])
outbox.deliver()
with engine.begin() as connection:
    connection.execute(sa.delete(Folder).where(Folder.id == 2))
"""


@pytest.fixture
def take_over(stack, ringward_client, ringward_address, ringward_tenant):
    """Has a release set up a database, and returns today's outbox and base for it."""

    def take_over(release, engine, columns="b", code=APPLICATION_CODE):
        command = ["-c", code, str(engine.url), ringward_address, ringward_tenant, columns]
        done = run_python(*command, source=APPLICATION, cwd=source_of(release), env={"PYTHONPATH": "sdk/python"})
        assert done.returncode == 0, done.stderr
        outbox = Outbox(ringward_client, engine, base := folders(columns))
        stack.callback(outbox.close)
        return outbox, base

    return take_over


@pytest.mark.slow
@since("0.2.0")
def test_the_outbox_of_a_release_is_delivered(release, engine, take_over, ringward_client):
    outbox, base = take_over(release, engine)
    assert (len(stored(ringward_client)), outbox.deliver(), stored(ringward_client)) == (2, 1, {ANN})
    base.metadata.create_all(engine)
    outbox.verify()
    run(engine, "DELETE FROM folders")
    assert (outbox.deliver(), stored(ringward_client), outbox.status()) == (0, set(), (0, 0, {}))


@pytest.mark.slow
def test_the_triggers_of_0_9_0_work_without_a_renewal(engine, take_over, ringward_client):
    outbox, base = take_over("0.9.0", engine)
    outbox.verify()
    outbox.deliver()
    base.metadata.create_all(engine)
    assert outbox.status() == (0, 0, {})  # a renewal would have left a mark
    run(engine, "UPDATE folders SET b = 'cy'")
    assert stored(ringward_client) == {"folder:1#owner@user:cy"}


@pytest.mark.slow
def test_after_a_rollback_0_9_0_delivers_the_marks_that_wait_for_a_stage(engine, take_over, ringward_client):
    take_over("0.9.0", engine)[0].deliver()
    with engine.begin() as connection:
        connection.exec_driver_sql("CREATE INDEX ringward_outbox_stage ON ringward_outbox (due_at, changed_at)")
        connection.exec_driver_sql("UPDATE folders SET b = 'cy'")
        assert connection.exec_driver_sql("UPDATE ringward_outbox SET due_at = -2").rowcount
    assert stored(ringward_client) == {ANN}
    take_over("0.9.0", engine, code=APPLICATION_CODE.partition("with engine")[0] + "outbox.deliver()")
    assert stored(ringward_client) == {"folder:1#owner@user:cy"}


@on_postgres
def test_the_outbox_of_0_10_0_is_closed_but_keeps_its_marks_and_grants(engine, take_over, restricted, ringward_client):
    other, role = restricted
    run(engine, f"CREATE ROLE worker_{role}", f"ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO worker_{role}")
    grant_by_default(engine, role)
    outbox, base = take_over("0.10.0", engine)
    run(engine, f"GRANT DELETE ON ringward_outbox TO worker_{role}")
    run(other, "TABLE ringward_outbox")
    base.metadata.create_all(engine)
    assert_closed(other)
    run(engine, f"SET LOCAL ROLE worker_{role}", "DELETE FROM ringward_outbox WHERE id < 0")
    assert (outbox.deliver(), stored(ringward_client)) == (1, {ANN})
    run(other, "UPDATE folders SET b = 'cy'")
    take_over("0.10.0", engine, code=APPLICATION_CODE.partition("with engine")[0] + "outbox.deliver()")  # a rollback
    assert stored(ringward_client) == {"folder:1#owner@user:cy"}


def assert_renewed(outbox, base, engine):
    with pytest.raises(InvalidDeclaration, match="missing or outdated"):
        outbox.verify()
    base.metadata.create_all(engine)
    outbox.verify()
    outbox.deliver()


@pytest.mark.slow
@on_sqlite
def test_triggers_of_0_3_0_that_lack_a_unique_key_are_renewed(engine, take_over, ringward_client):
    run(engine, "CREATE TABLE folders (id integer PRIMARY KEY, owner text, b text)")
    run(engine, "CREATE UNIQUE INDEX one ON folders (lower(b))")
    assert_renewed(*take_over("0.3.0", engine), engine)
    run(engine, "REPLACE INTO folders (id, b) VALUES (3, 'ANN')")
    assert stored(ringward_client) == {"folder:3#owner@user:ANN"}


@pytest.mark.extended
def test_triggers_of_0_3_0_that_compute_no_virtual_column_are_renewed(engine_18, take_over, ringward_client):
    run(engine_18, "CREATE TABLE folders (id int, b text, owner text GENERATED ALWAYS AS (lower(b)))")
    assert_renewed(*take_over("0.3.0", engine_18, "owner b"), engine_18)
    assert stored(ringward_client) == {ANN}
