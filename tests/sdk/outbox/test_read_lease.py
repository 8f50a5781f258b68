"""A delivery or a reconciliation that writes nothing waits out the read lease."""

import grpc
import pytest

import ringward_client
from ringward_client import CallFailed
from tests.sdk.outboxes import ANN, BEN, TWO_FOLDERS, engine, on_sqlite, ringward_schema, run, stack, start
from tests.support.commit_waits import fail_lease_waits

__all__ = ("engine", "ringward_schema", "stack", "start")

pytestmark = on_sqlite


def fail_waits(monkeypatch, code):
    return fail_lease_waits(monkeypatch, code, package=ringward_client)


def test_changes_that_are_already_stored_keep_their_marks_until_the_wait(engine, start, ringward_client, monkeypatch):
    outbox = start()
    ringward_client.write(ANN, BEN)
    fail_waits(monkeypatch, grpc.StatusCode.UNKNOWN)
    run(engine, TWO_FOLDERS)
    assert outbox.status().undelivered == 2
    fail_waits(monkeypatch, grpc.StatusCode.UNIMPLEMENTED)
    assert (outbox.deliver(), outbox.status().undelivered) == (2, 0)


def test_a_delivery_that_writes_does_not_wait_twice(engine, start, monkeypatch):
    outbox = start()
    waits = fail_waits(monkeypatch, grpc.StatusCode.UNKNOWN)
    run(engine, TWO_FOLDERS)
    assert (outbox.status().undelivered, waits) == (0, [])


def test_a_repair_without_differences_waits(start, monkeypatch):
    outbox = start()
    fail_waits(monkeypatch, grpc.StatusCode.UNKNOWN)
    with pytest.raises(CallFailed, match="the read lease"):
        outbox.reconcile(repair=True)
