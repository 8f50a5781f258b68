"""A repair writes the bans of all entities before any grant."""

import pytest
import sqlalchemy as sa

from ringward_client.rows import StoredRows
from ringward_client.sqlalchemy import Outbox
from tests.sdk.drive import SCHEMA
from tests.sdk.drive.tables import Base, engine_for


@pytest.fixture
def ringward_schema():
    """The owner of a folder is barred from its documents."""
    return SCHEMA.replace("or public or parent.view", "or public not parent.owner").replace(
        "relation owner @user  permission view = owner }", "relation owner @user }"
    )


@pytest.mark.parametrize("is_marked", [False, True])
def test_a_ban_on_a_later_entity_comes_first(application_uri, ringward_client, monkeypatch, is_marked):
    engine = engine_for(application_uri)
    outbox = Outbox(ringward_client, engine, Base)
    Base.metadata.create_all(engine)
    with engine.begin() as connection:
        connection.execute(sa.text("INSERT INTO users VALUES ('zoe')"))
        connection.execute(sa.text("INSERT INTO folders VALUES (1, 'zoe')"))
        connection.execute(sa.text("INSERT INTO documents (id, title, folder_id, owner_id) VALUES (1, '', 1, 'zoe')"))
        if not is_marked:
            connection.execute(sa.text("DELETE FROM ringward_outbox"))
    written = []
    repair = StoredRows.repair
    monkeypatch.setattr(
        StoredRows,
        "repair",
        lambda self, found, **more: written.append([*map(str, found)]) or repair(self, found, **more),
    )
    try:
        assert outbox.reconcile(repair=True).missing == 3
        assert outbox.reconcile().differences == 0
    finally:
        outbox.close()
        engine.dispose()
    assert [*filter(None, written)] == [
        ["missing document:1#parent@folder:1", "missing folder:1#owner@user:zoe"],
        ["missing document:1#owner@user:zoe"],
    ]
