"""Errors as clients see them."""

from __future__ import annotations

import pytest
from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from grpc import StatusCode

from ringward.api.errors import message_of, rich_status, status_of
from ringward.model.caller import Caller, Role, TenantScope
from ringward.model.errors import (
    ErrorCode,
    InvalidRequest,
    LimitExceeded,
    Misconfigured,
    NotFound,
    OutcomeUnknown,
    PermissionDenied,
    Unauthenticated,
)


@pytest.mark.parametrize("code", [code for code in ErrorCode if code.value < 2000 or code is ErrorCode.INVALID_KEY])
def test_unauthenticated_status_does_not_depend_on_the_error_code(code: ErrorCode) -> None:
    error = Unauthenticated("no", code)
    assert status_of(error) == (StatusCode.UNAUTHENTICATED, 401)
    assert message_of(error) == code.wire_name
    assert rich_status(error).code == 16


def test_error_code_overrides_the_exception_type() -> None:
    assert status_of(InvalidRequest("x", ErrorCode.SUBJECT_TYPE_NOT_FOUND)) == (StatusCode.NOT_FOUND, 404)
    assert status_of(NotFound("x", ErrorCode.VALIDATION)) == (StatusCode.INVALID_ARGUMENT, 400)


def test_limit_error_has_a_retry_delay_only_if_retryable() -> None:
    info, retry = ErrorInfo(), RetryInfo()
    first, second = rich_status(LimitExceeded("slow down", retry_after_s=1.25)).details
    assert first.Unpack(info)
    assert second.Unpack(retry)
    assert info.metadata["explanation"] == "slow down"
    assert retry.retry_delay.ToMilliseconds() == 1250
    (only,) = rich_status(LimitExceeded("too large")).details
    assert only.Unpack(info)


def test_a_write_whose_outcome_is_unknown_has_a_reason_and_a_status_that_clients_do_not_retry() -> None:
    info = ErrorInfo()
    error = OutcomeUnknown("the write may or may not have been applied")
    status = rich_status(error)
    assert status_of(error) == (StatusCode.DEADLINE_EXCEEDED, 504)
    assert status.message == "the write may or may not have been applied"
    assert status.details[0].Unpack(info)
    assert info.reason == "OutcomeUnknown"


def test_misconfiguration_is_an_internal_error() -> None:
    assert status_of(Misconfigured("x")) == (StatusCode.INTERNAL, 500)


def test_a_refusal_lists_some_tenants_of_the_caller_with_ids_first() -> None:
    caller = Caller("app", roles=frozenset(), tenants=TenantScope([*(f"eu{n}-*" for n in range(20)), "shop"]))
    for refuse in (lambda: caller.require_tenant("t1"), lambda: caller.require_role(Role.READ, "reading")):
        with pytest.raises(PermissionDenied) as refused:
            refuse()
        info = ErrorInfo()
        rich_status(refused.value).details[0].Unpack(info)
        tenants = info.metadata["tenants"].split(" ")
        assert (tenants[:2], len(tenants)) == (["shop", "eu0-*"], 10)
