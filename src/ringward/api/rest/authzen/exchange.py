"""Holds what AuthZEN's endpoints share: their paths, the tenant, request ids and the form of errors."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from math import ceil

from ringward.api.errors import LimitRefusal, code_of, explanation_of, shorten, status_of
from ringward.api.observation.observation import RecordedCall
from ringward.api.rest.exchange import ErrorResponse, Exchange, PathFields
from ringward.api.rest.json_form import print_json
from ringward.model.caller import is_tenant_pattern
from ringward.model.current_call import REQUEST_ID, current_call
from ringward.model.errors import AuthzError, InvalidRequest
from ringward.transport.http.request import encode_headers

DEFAULT_TENANT = "t1"
"""The tenant of paths that name none."""

EVALUATION = "/access/v1/evaluation"
EVALUATIONS = "/access/v1/evaluations"
SEARCH_SUBJECT = "/access/v1/search/subject"
SEARCH_RESOURCE = "/access/v1/search/resource"
SEARCH_ACTION = "/access/v1/search/action"

DENIED: Mapping[str, object] = {"decision": False}
NO_RESULTS: Mapping[str, object] = {"results": []}

_JSON = "application/json"
_JSON_HEADER = encode_headers([("content-type", _JSON), ("cache-control", "no-store")])


class Unanswerable(AuthzError):
    """A well-formed request names something that cannot exist.

    The client gets status 200 and the negative answer, with the reason.
    """

    def __init__(self, reason: AuthzError, answer: Mapping[str, object]) -> None:
        super().__init__(str(reason))
        self.reason = reason
        self.answer = answer


def with_reason(answer: Mapping[str, object], error: AuthzError) -> bytes:
    """Return the JSON of a negative answer, with the error that caused it in its context."""
    reason = {"status": status_of(error).http, "message": shorten(explanation_of(error))}
    return print_json({**answer, "context": {"error": reason}})


def tenant_of(fields: PathFields) -> str:
    """Return the tenant in a path, or the default tenant.

    Raises InvalidRequest if it is not a valid id.
    """
    tenant = fields[0][1] if fields else DEFAULT_TENANT
    if tenant.endswith("*") or not is_tenant_pattern(tenant):
        raise InvalidRequest(
            f"the tenant {tenant[:200]!r} in the path is not an id: use up to 128 of a-z A-Z 0-9 _-@.:+"
        )
    return tenant


def require_access(exchange: Exchange) -> None:
    """Raise PermissionDenied unless the caller may use the tenant, and InvalidRequest unless the body is JSON."""
    fields = exchange.path_fields
    call = current_call()
    call.tenant = tenant_of(fields) if fields else DEFAULT_TENANT
    call.caller.require_tenant(call.tenant)
    declared = exchange.request.headers.get("content-type", "")
    if declared != _JSON and declared.partition(";")[0].strip().lower() != _JSON:
        raise InvalidRequest(f"expected the content type {_JSON}, got {declared[:100]!r}")


class AuthzenExchange(Exchange):
    """An exchange whose errors are a JSON string, and which returns any request id unchanged."""

    __slots__ = ()

    @property
    def tenant(self) -> str:
        """See ``Exchange``."""
        return super().tenant or DEFAULT_TENANT

    def refuse(self, error: Exception, rpc: str, record: RecordedCall) -> None:
        """See ``Exchange``."""
        if isinstance(error, Unanswerable):
            record.failed(code_of(error.reason), error.reason)
            self.respond(with_reason(error.answer, error.reason))
            return
        refusal = ErrorResponse.of(error, rpc)
        record.failed(code_of(error), error)
        message = shorten(explanation_of(error)) if isinstance(error, AuthzError) else refusal.content["message"]
        self.respond(print_json(message), refusal.http_status, refusal.headers.items())

    def send_refusal(self, refusal: LimitRefusal) -> None:
        """See ``Exchange``."""
        self.respond(print_json(refusal.text), 429, [("Retry-After", str(ceil(refusal.retry_after_ms / 1000)))])

    def _encoded(self, headers: Collection[tuple[str, str]]) -> bytes:
        if (given_id := self.request.headers.get(REQUEST_ID)) is not None:
            headers = ((REQUEST_ID, given_id), *headers)
        common = _JSON_HEADER + self._cors_headers
        return common + encode_headers(headers) if headers else common
