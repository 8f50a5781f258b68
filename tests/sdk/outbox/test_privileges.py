"""The outbox is closed to roles that only default privileges admit, and no change is lost by that."""

import re
from uuid import uuid4

import pytest
import sqlalchemy as sa

from ringward_client import InvalidDeclaration
from tests.sdk.drive import stored
from tests.sdk.outboxes import (
    ANN,
    BEN,
    TWO_FOLDERS,
    assert_closed,
    command,
    engine,
    folders,
    grant_by_default,
    on_postgres,
    restricted,
    ringward_schema,
    run,
    stack,
    start,
)

__all__ = ("engine", "restricted", "ringward_schema", "stack", "start")

pytestmark = on_postgres


@pytest.mark.parametrize("to_public", [False, True])
def test_such_a_role_writes_through_the_triggers_and_cannot_touch_a_mark(
    engine, start, restricted, ringward_client, to_public
):
    other, role = restricted
    grant_by_default(engine, "PUBLIC" if to_public else role)
    outbox = start(folders())
    run(other, TWO_FOLDERS)
    assert_closed(other)
    assert (outbox.deliver(), stored(ringward_client)) == (2, {ANN, BEN})


def test_a_role_that_delivers_is_told_what_to_grant_and_keeps_it(engine, start, restricted, ringward_client, caplog):
    other, role = restricted
    grant_by_default(engine, role)
    owner = start(folders())
    grants = re.search(f"closed to {role}.*run: (.*)", caplog.text)[1].replace("ROLE_NAME", role)
    outbox = start(folders(), engine=other)
    run(other, TWO_FOLDERS)
    with pytest.raises(InvalidDeclaration, match=r"ringward_outbox.*GRANT SELECT, INSERT"):
        outbox.deliver()
    run(engine, *grants.split(";"))
    assert command(owner, "install")[0] == 0
    outbox.deliver()
    run(other, "DELETE FROM folders WHERE id = 2")
    assert (stored(ringward_client), outbox.status()) == ({ANN}, (0, 0, {}))


def test_a_restore_is_closed_again_except_to_the_roles_that_were_admitted(engine, start, restricted, databases):
    other, role = restricted
    run(engine, f"CREATE ROLE {(worker := f'r{uuid4().hex}')}")
    grant_by_default(engine, f"{role}, {worker}")
    outbox = start(folders())
    run(engine, f"GRANT ALL ON ringward_outbox, ringward_leases TO {worker}")
    command(outbox, "install")
    uri, dump = databases.server.uri(engine.url.database), databases.server.folder / f"{role}.dump"
    databases.server.run("pg_dump", "--format=custom", "--table=ringward_[ol]*", "--file", dump, uri)
    databases.server.run("pg_restore", "--clean", "--dbname", uri, dump)
    run(other, "DELETE FROM ringward_outbox")
    command(outbox, "install")
    assert_closed(other)
    run(engine, f"SET LOCAL ROLE {worker}", "DELETE FROM ringward_outbox")


def test_triggers_that_such_a_role_installed_go_on_marking(engine, start, restricted, ringward_client, caplog):
    other, role = restricted
    grant_by_default(engine, "PUBLIC")
    run(engine, f"GRANT CREATE ON SCHEMA public TO {role}")
    with engine.begin() as connection:  # as a migration does that installs no triggers
        for table in (base := folders()).metadata.sorted_tables:
            connection.execute(sa.schema.CreateTable(table))
    start(base, engine=other).close()
    assert "the outbox is open to PUBLIC" in caplog.text
    outbox = start(folders())
    run(engine, TWO_FOLDERS)
    outbox.deliver()
    assert ("closed to PUBLIC" in caplog.text, stored(ringward_client)) == (True, {ANN, BEN})
