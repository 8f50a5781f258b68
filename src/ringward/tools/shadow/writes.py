"""Finds the writes that the primary accepted and Ringward would refuse, without sending them anywhere.

A request passes the node's own parser and validators, with the default limits on sizes. Rules that need stored data,
such as the tenant's schema or the bundle to run, are not applied.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from google.protobuf.message import Message

from ringward.api.rest.calls import parse_request
from ringward.api.rest.exchange import body_too_large
from ringward.api.rpc.bundle import bundles_of
from ringward.api.rpc.data import deletion_of
from ringward.api.rpc.tenancy import check_tenant_id
from ringward.api.validation import check_fields
from ringward.convert import attribute_from_proto
from ringward.model.errors import InvalidRequest, LimitExceeded
from ringward.node.settings import NodeSettings
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.schema.admission import ensure_not_nan
from ringward.schema.compiler import compile_schema
from ringward.schema.source import require_size
from ringward.schema.syntax.parser import parse_member
from ringward.tools.shadow.answers import messages_in
from ringward.tools.shadow.observed import MAX_CALL_BYTES, ObservedCall, WriteRoute
from ringward.tools.shadow.report import WriteReport

_DEFAULTS = NodeSettings()
_MAX_WAITING_BYTES = 2 * MAX_CALL_BYTES
_MAX_WAITING = 250  # leaves half of the comparer's slots to comparisons


class WriteValidator:
    """Validates writes one at a time on a thread, and counts the outcomes.

    Args:
        on_refusal: Called once with each new key of the report's ``refused``.
    """

    def __init__(self, report: WriteReport, on_refusal: Callable[[str], None]) -> None:
        self._report = report
        self._on_refusal = on_refusal
        self._thread = ThreadPoolExecutor(1)
        self._waiting_sizes: list[int] = []

    async def validate(self, call: ObservedCall, route: WriteRoute) -> None:
        """Validate a write if the primary accepted it, or skip it if too many are waiting."""
        if not call.is_ok:
            return
        # It counts as not validated until it has an outcome, which also covers cancellation.
        self._report.not_validated += 1
        if len(self._waiting_sizes) >= _MAX_WAITING or sum(self._waiting_sizes) > _MAX_WAITING_BYTES:
            return
        self._waiting_sizes.append(len(call.request))
        try:
            reason = await asyncio.get_running_loop().run_in_executor(self._thread, refusal_of, call, route)
        except Exception:  # one odd request must not end the comparison
            return
        finally:
            self._waiting_sizes.remove(len(call.request))
        self._report.not_validated -= 1
        if not reason:
            self._report.accepted += 1
            return
        key = self._report.refuse(route.rpc.descriptor.full_name.removeprefix("base.v1."), reason)
        if self._report.refused[key] == 1:
            self._on_refusal(key)

    def close(self) -> None:
        """Drop the writes that are still waiting."""
        self._thread.shutdown(wait=False, cancel_futures=True)


def refusal_of(call: ObservedCall, route: WriteRoute) -> str:
    """Return why a node would refuse a write; empty if the request alone gives no reason."""
    try:
        _check_request(_request_of(call, route))
    except (InvalidRequest, LimitExceeded) as error:
        return str(error)
    return ""


def _request_of(call: ObservedCall, route: WriteRoute) -> Message:
    if call.is_grpc:  # both services have the same limit on the size of a message
        (request,) = messages_in(call.request, route.rpc.request_type)
        return request
    if len(call.request) > _DEFAULTS.max_message_bytes:
        raise body_too_large(_DEFAULTS.max_message_bytes)
    return parse_request(route.rpc, route.path_fields, call.request)


def _check_request(request: Message) -> None:
    """Run the steps of a write's handler that need no store."""
    check_fields(request)
    match request:
        case pb.DataWriteRequest():
            for attribute in request.attributes:
                ensure_not_nan(attribute_from_proto(attribute))
        case pb.DataDeleteRequest() | pb.RelationshipDeleteRequest():
            deletion_of(request)
        case pb.SchemaWriteRequest():
            require_size(request.schema, _DEFAULTS.max_schema_bytes)
            compile_schema(request.schema)
        case pb.SchemaPartialWriteRequest():
            for partial in request.partials.values():
                for statement in (*partial.write, *partial.update):
                    parse_member(statement)
        case pb.BundleWriteRequest():
            bundles_of(request)
        case pb.TenantCreateRequest():
            check_tenant_id(request.id)
