"""Each RPC has a kind, and each error is the fault of either the service or the caller."""

from contextvars import Context

import pytest

from ringward.api.errors import code_of
from ringward.api.rest.authzen.routes import PATHS
from ringward.api.services import Rpc
from ringward.auth.roles import REQUIREMENTS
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
GIVEN_UP = pytest.mark.parametrize("error", [None, errors.DeadlineExceeded("too late")], ids=["hang-up", "deadline"])


def outcome(rpc, error, taken_s=0.001, *, waits_s=(), **more):
    context, call = Context(), CurrentCall()
    context.run(set_call, call)
    for phase, waited_s in dict(waits_s).items():
        call.add_wait(phase, waited_s)
    return context.run(outcome_of, rpc, code_of(error).name if error else "CANCELLED", error, taken_s, **more)


def test_writes_are_the_rpcs_that_change_what_is_stored():
    writes = {name for name in RPCS if kind_of(name) == "write"}
    roles = (Role.WRITE_DATA, Role.WRITE_SCHEMA, Role.ADMIN)
    # The lease and the members are settings: a failure to change them says nothing about grants and revocations.
    of_settings = {"ringward.v1.Lease/Show", "ringward.v1.Lease/Set", "ringward.v1.Cluster/Drain"}
    previews = {"ringward.v1.Restrictions/PlanDelete", "ringward.v1.Restrictions/PlanApply"}
    assert writes | of_settings | previews == {name for name in RPCS if REQUIREMENTS[f"/{name}"].role in roles}
    assert writes == {name for name, rpc in RPCS.items() if rpc.writes}
    services = {"Data", "Changes", "Schema", "Tenancy", "Bundle", "Erasure", "Backup", "Undo", "Cascade"}
    assert {RPCS[name].descriptor.containing_service.name for name in writes} == services


def test_checks_are_the_questions_of_all_three_apis():
    checks = {name for name in (*RPCS, *(path[1:] for path in PATHS)) if kind_of(name) == "check"}
    asked = {name[1:] for name, needs in REQUIREMENTS.items() if needs.role is Role.CHECK}
    assert checks == {*asked, "base.v1.Permission/Expand", "ringward.v1.Grants/List"}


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


@GIVEN_UP
@pytest.mark.parametrize("rpc", [CHECK, WRITE])
@pytest.mark.parametrize(
    ("taken_s", "waits_s", "expected"),
    [
        (0.01, {"store": 0.01}, "invalid"),
        (0.049, {"store": 0.01, "lock": 0.037}, "failed"),
        (0.5, {"queue": 0.001}, "invalid"),  # as for a huge request that had to be parsed
        (0.98, {}, "failed"),
    ],
)
def test_a_call_that_was_given_up_has_failed_only_after_a_real_wait(rpc, error, taken_s, waits_s, expected):
    assert outcome(rpc, error, taken_s, waits_s=waits_s) == expected


@GIVEN_UP
def test_other_calls_have_failed_only_after_about_a_second(error):
    found = [outcome("base.v1.Schema/Read", error, each, waits_s={"store": each}) for each in (0.5, 0.98)]
    assert found == ["invalid", "failed"]


@GIVEN_UP
def test_while_commits_hang_every_write_that_was_given_up_has_failed(error):
    assert [outcome(rpc, error, do_commits_hang=True) for rpc in (WRITE, CHECK)] == ["failed", "invalid"]
    assert outcome(WRITE, errors.InvalidRequest("no tuple"), do_commits_hang=True) == "invalid"


def test_a_watch_fails_by_its_store_but_not_by_a_shutdown():
    assert outcome(WATCH, errors.Unavailable("the node is stopping"), 60) == "ok"
    assert outcome(WATCH, errors.Unavailable("no database", ErrorCode.EXECUTION), 60) == "failed"


def test_the_cause_says_what_a_call_waited_for_and_quotes_no_bug():
    def causes():
        log, call = OutcomeLog(), CurrentCall()
        set_call(call)
        call.add_wait("lock", 2.9)
        log.add(WRITE, "CANCELLED", None, 3.0)
        log.add(CHECK, "INTERNAL", KeyError("secret"), 0.0)
        return [each.cause for each in log.latest.values()]

    assert Context().run(causes) == [
        "the caller gave up after 3.00 s, while the call waited for a lock in the database",
        "internal error (KeyError); the node's log has the traceback",
    ]


@GIVEN_UP
def test_waiting_out_the_read_lease_is_no_failure_and_hides_none(error):
    assert outcome(WRITE, error, 1.0, waits_s={"store": 0.005, "lease": 0.99}) == "invalid"
    assert outcome("ringward.v1.Lease/Wait", error, 1.0, waits_s={"lease": 1.0}) == "invalid"
    assert outcome("ringward.v1.Lease/Set", error, 1.0) == "invalid"
    assert outcome(WRITE, error, 1.0, waits_s={"lock": 0.5, "lease": 0.5}) == "failed"
