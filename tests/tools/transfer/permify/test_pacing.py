"""The first copy from Permify gives way, without losing its snapshot or delaying changes."""

import signal
from functools import partial

import pytest

from ringward.cli.transfer_commands import import_permify
from ringward.tools.transfer import importing
from ringward.tools.transfer.permify import database, tenant_mirror
from ringward.tools.transfer.permify.mirror import Mirror
from tests.support.permify import DEFINITIONS
from tests.tools.transfer.paced_calls import READ, STARTS_AGAIN, answered_calls, marked_methods

pytestmark = pytest.mark.slow

ROWS = [f"document:{number}#owner@user:ann" for number in range(6)]


@pytest.fixture
def copy(run, address, permify, permify_uri, tenant, monkeypatch):
    monkeypatch.setattr(importing, "BATCH_SIZE", 2)
    monkeypatch.setattr(tenant_mirror, "BATCH_SIZE", 2)
    monkeypatch.setattr(import_permify, "_PACED_ROUND_S", 0)
    monkeypatch.setattr(import_permify, "_ROUND_S", 0)
    monkeypatch.setattr(import_permify, "_MAX_PAUSE_S", 0)
    permify.write(tenant, *ROWS)

    def copy(*options, code=0):
        result = run("import", permify_uri, "--address", address, *options)
        assert result.exit_code == code, result.output
        return " ".join(result.output.split())

    return copy


def after_rounds(monkeypatch, *actions):
    """Run one action after each round, and press Ctrl-C after the next."""
    update = Mirror.update
    left = iter([*actions, partial(signal.raise_signal, signal.SIGINT)])

    def updating(*arguments, **options):
        update(*arguments, **options)
        next(left, list)()

    monkeypatch.setattr(Mirror, "update", updating)


@pytest.mark.extended
def test_a_comparison_is_marked_but_changes_and_repairs_are_not(copy, permify, tenant):
    copy()
    permify.delete(tenant, ROWS[0])
    permify.write(tenant, "document:new#owner@user:ann")
    with answered_calls(100) as calls:
        copy()
    assert marked_methods(calls) == {READ, "/base.v1.Data/ReadAttributes"}
    permify.delete(tenant, ROWS[1])
    with answered_calls(100) as calls:
        copy("--reconcile")
    assert not marked_methods(calls)


def test_changes_arrive_during_a_paced_copy_and_following_marks_nothing(copy, permify, tenant, monkeypatch):
    def add_tenant():
        permify.write_schema(f"{tenant}-new", **DEFINITIONS)
        permify.write(f"{tenant}-new", ROWS[0])

    after_rounds(monkeypatch, partial(permify.delete, tenant, ROWS[0]), list, add_tenant)
    with answered_calls(100) as calls:
        assert "equal, 5" in copy("--follow", "--rate=5000")
    writes = [(call.tuples, call.is_marked) for call in calls if call.tuples or call.method.endswith("RunBundle")]
    assert writes[:4] == [(2, True), (0, False), (2, True), (2, True)]
    assert set(writes[4:]) == {(1, False)}
    assert READ not in marked_methods(calls)


def test_a_deletion_that_is_collected_within_a_round_is_reported_before_the_end(copy, permify, tenant, monkeypatch):
    def lose_deletion():
        permify.delete(tenant, ROWS[0])
        permify.execute("DELETE FROM relation_tuples WHERE expired_tx_id <> $1", permify.live)
        permify.execute("DELETE FROM transactions WHERE id <> (SELECT id FROM transactions ORDER BY id DESC LIMIT 1)")

    after_rounds(monkeypatch, lose_deletion, list, list)
    output = copy("--follow", "--rate=5000", code=1)
    assert output.index(f"only here: {ROWS[0]}") < output.index("stopping")


def test_a_copy_goes_on_however_often_its_transaction_is_ended(copy, monkeypatch):
    monkeypatch.setattr("ringward.tools.client.retries._CALL_PAUSES_S", [0])
    live = database.PermifySnapshot.live
    failures = [database.PermifyUnavailable("broke the connection")] * 2

    def breaking(*arguments):
        for number, record in enumerate(live(*arguments)):
            if number == 2 and failures:
                raise failures.pop()
            yield record

    monkeypatch.setattr(database.PermifySnapshot, "live", breaking)
    with answered_calls(100) as calls:
        output = copy()
    assert STARTS_AGAIN in output
    assert "equal, 6" in output
    assert [call.is_marked for call in calls if call.tuples] == [True, False, False]
