"""Each RPC has a kind, and each error is the fault of either the service or the caller."""

from contextvars import Context

import pytest

from ringward.api.auth.roles import REQUIREMENTS
from ringward.api.errors import code_of
from ringward.api.rest.authzen.routes import PATHS
from ringward.api.services import Rpc
from ringward.model import errors
from ringward.model.caller import Role
from ringward.model.current_call import CurrentCall, set_call
from ringward.model.errors import ErrorCode
from ringward.proto.served import SERVICE_FILES
from ringward.telemetry.call_outcomes import OPEN_ENDED_RPCS, OutcomeLog, kind_of, outcome_of

RPCS = {
    Rpc.of(method).name[1:]: Rpc.of(method)
    for file in SERVICE_FILES
    for service in file.services_by_name.values()
    for method in service.methods
}
CHECK, WRITE, WATCH = "base.v1.Permission/Check", "ringward.v1.Changes/Apply", "base.v1.Watch/Watch"


def outcome(rpc, error, taken_s=0.001):
    return Context().run(outcome_of, rpc, code_of(error).name if error else "CANCELLED", error, taken_s)


def test_writes_are_the_rpcs_that_change_what_is_stored():
    writes = {name for name in RPCS if kind_of(name) == "write"}
    roles = (Role.WRITE_DATA, Role.WRITE_SCHEMA, Role.ADMIN)
    assert writes == {name for name in RPCS if REQUIREMENTS[f"/{name}"].role in roles}
    assert writes == {name for name, rpc in RPCS.items() if rpc.writes}
    services = {"Data", "Changes", "Schema", "Tenancy", "Bundle", "Erasure", "Backup"}
    assert {RPCS[name].descriptor.containing_service.name for name in writes} == services


def test_checks_are_the_questions_of_all_three_apis():
    checks = {name for name in (*RPCS, *(path[1:] for path in PATHS)) if kind_of(name) == "check"}
    asked = {name[1:] for name, needs in REQUIREMENTS.items() if needs.role is Role.CHECK}
    assert checks == {*asked, "base.v1.Permission/Expand"}


def test_only_health_and_reflection_have_no_kind():
    assert all(map(kind_of, RPCS))
    assert kind_of("ringward.v2.New/Thing") == "other"
    assert {kind_of(name[1:]) for name in REQUIREMENTS if name.startswith("/grpc.")} == {None}
    assert all(RPCS[name].descriptor.server_streaming for name in OPEN_ENDED_RPCS)


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (errors.InvalidRequest("a nameless argument", ErrorCode.INTERNAL), "invalid"),
        (errors.RuleFailed("no such key"), "invalid"),
        (errors.DepthExhausted("too deep"), "invalid"),
        (errors.SnapshotExpired("too old"), "invalid"),
        (errors.Unauthenticated("bad key", ErrorCode.INVALID_KEY), "invalid"),
        (errors.PermissionDenied("no role"), "invalid"),
        (errors.OutsideSchema("no such type"), "invalid"),
        (errors.Conflict("exists"), "invalid"),
        (errors.FailedPrecondition("changed"), "invalid"),
        (errors.NotServed("switched off"), "invalid"),
        (errors.LimitExceeded("too costly"), "invalid"),
        (errors.LimitExceeded("too many rows", ErrorCode.MAX_DATA_PER_WRITE_EXCEEDED), "invalid"),
        (errors.LimitExceeded("too busy", retry_after_s=1), "refused"),
        (errors.OutcomeUnknown("no acknowledgement"), "failed"),
        (errors.Unavailable("no database"), "failed"),
        (errors.StorageFailed("disk full"), "failed"),
        (errors.RulesUnavailable("no library"), "failed"),
        (KeyError("a bug"), "failed"),
    ],
    ids=repr,
)
def test_the_class_of_an_error_decides_however_long_the_call_took(error, expected):
    assert [outcome(WRITE, error, taken_s) for taken_s in (0.001, 60)] == [expected] * 2


@pytest.mark.parametrize("error", [None, errors.DeadlineExceeded("not_after has passed")], ids=["hang-up", "deadline"])
@pytest.mark.parametrize("rpc", [CHECK, WRITE])
def test_a_call_that_was_given_up_has_failed_only_after_a_real_wait(rpc, error):
    assert [outcome(rpc, error, taken_s) for taken_s in (0.01, 0.098, 3)] == ["invalid", "failed", "failed"]


def test_a_watch_fails_by_its_store_but_not_by_a_shutdown():
    assert outcome(WATCH, errors.Unavailable("the node is stopping"), 60) == "ok"
    assert outcome(WATCH, errors.Unavailable("no database", ErrorCode.EXECUTION), 60) == "failed"


def test_the_cause_says_what_a_call_waited_for_and_quotes_no_bug():
    def causes():
        log, call = OutcomeLog(), CurrentCall(None, None)
        set_call(call)
        call.add_wait("lock", 2.9)
        log.add(WRITE, "CANCELLED", None, 3.0)
        log.add(CHECK, "INTERNAL", KeyError("secret"), 0.0)
        return [each.cause for each in log.latest.values()]

    assert Context().run(causes) == [
        "the caller gave up after 3.0 s, while the call waited for a lock in the database",
        "internal error (KeyError); the node's log has the traceback",
    ]
