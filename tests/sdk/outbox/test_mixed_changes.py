"""Mixed rows change in groups that lead from one commit to the next."""

import pytest
import sqlalchemy as sa

from ringward_client.outbox import mixed_changes, tables
from ringward_client.outbox.change_times import ChangeSpan
from ringward_client.sqlalchemy import Outbox
from tests.sdk.drive import SCHEMA, stored
from tests.sdk.drive.tables import Base, engine_for


@pytest.fixture
def ringward_schema():
    """A document's folder, and the folder's owner, can both give and take access."""
    return SCHEMA.replace("permission edit = owner", "permission edit = owner not parent.owner")


@pytest.mark.parametrize(
    ("spans", "groups"),
    [
        ("a11 b11", "a b"),
        ("a11 b11 L11", "abL"),
        ("M33 a44 b22 L11 c00", "c L b M a"),
        ("L11 M33 a13 b22 N55", "LMab N"),
        ("L12 M23 a34 b45 N66", "LMa b N"),
    ],
)
def test_linked_changes_whose_times_overlap_are_inseparable(spans, groups):
    """Each word is an entity, in capitals if it is linked, with its oldest and its newest time."""
    changes = [(name, ChangeSpan(int(oldest), int(newest)), name) for name, oldest, newest in spans.split()]
    assert ["".join(each) for each in mixed_changes.inseparable(changes, str.isupper)] == groups.split()


@pytest.mark.slow
def test_the_worker_delivers_more_of_them_than_a_batch_takes(application_uri, ringward_client, monkeypatch):
    engine = engine_for(application_uri)
    outbox = Outbox(ringward_client, engine, Base)
    Base.metadata.create_all(engine)

    def commit(*statements):
        with engine.begin() as connection:
            for each in statements:
                connection.execute(sa.text(each))

    keys = range(1, 21)
    try:
        commit(*(f"INSERT INTO folders VALUES ({key}, 'ann')" for key in keys))
        commit(*(f"INSERT INTO documents (id, title, folder_id) VALUES ({key}, '', 1)" for key in keys))
        outbox.deliver()
        for module in (mixed_changes, tables):
            monkeypatch.setattr(module, "BATCH_SIZE", 4)
        commit("UPDATE folders SET owner = 'bob'", "UPDATE documents SET folder_id = 2")
        for key in keys:
            commit(f"UPDATE documents SET folder_id = {key} WHERE id = {key}")
        outbox.deliver()
        assert outbox.status().undelivered == 0
    finally:
        outbox.close()
        engine.dispose()
    owners = {f"folder:{key}#owner@user:bob" for key in keys}
    assert stored(ringward_client) == owners | {f"document:{key}#parent@folder:{key}" for key in keys}
