"""The outbox may revoke access, so its calls are never background work."""

from ringward_client.connection import Connection
from tests.sdk.outboxes import ANN, TWO_FOLDERS, engine, on_sqlite, ringward_schema, run, stack, start

__all__ = ("engine", "ringward_schema", "stack", "start")

MARK = ("ringward-background", "true")


@on_sqlite
def test_delivery_and_reconciliation_ignore_the_mark_of_their_client(engine, start, ringward_client, monkeypatch):
    sent = set()
    metadata_of = Connection._metadata_of

    def recording(*arguments):
        metadata = metadata_of(*arguments)
        sent.update(metadata)
        return metadata

    monkeypatch.setattr(Connection, "_metadata_of", recording)
    marked = ringward_client.using(background=True)
    outbox = start(client=marked)
    run(engine, TWO_FOLDERS)
    run(engine, "DELETE FROM folders WHERE id = 2")
    assert ringward_client.delete(ANN).deleted == 1
    outbox.reconcile(repair=True)
    assert MARK not in sent
    assert marked.count("folder") == 1
    assert MARK in sent
