"""Admits calls: authentication, roles and limits, applied on every transport before the request is read.

The order is: authentication, the caller's role, overload (``overload.py``), the node's rate limit, the limit of
concurrent calls, and the cluster's rate limit if there is one. A refused call uses up no limit, and its request is
neither parsed nor validated. ``api/services.py`` refuses a tenant that the caller may not use, after parsing.

``AdmissionControl.admit`` applies the three limits to every call: with a task or without, alone or in a group.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from math import inf
from types import TracebackType
from typing import NamedTuple

from google.protobuf.message import DecodeError
from google.protobuf.wrappers_pb2 import StringValue

from ringward.api.headers import read_headers
from ringward.api.limits.cluster_limit import ClusterLimit
from ringward.api.limits.overload import OVERLOADED, Flow, FlowKey, OverloadControl, flow_key
from ringward.api.limits.request_memory import RequestBudget
from ringward.api.settings import LimitSettings
from ringward.auth.authenticator import Authenticator, NoAuthentication
from ringward.auth.roles import REQUIREMENTS, authorize
from ringward.model.caller import Caller, Role
from ringward.model.current_call import (
    EXACT,
    CallHeaders,
    StalenessBound,
    current_call,
)
from ringward.model.errors import LimitExceeded, Unauthenticated
from ringward.proto.served import SERVICE_FILES

SLOT_RETRY_S = 1.0
_ONE_TOKEN = 1 - 1e-6  # one token, less rounding: a client that retries after the advised time must get in
_MAX_TENANT_CHARACTERS = 128
_SHED_RPCS = frozenset(
    {
        "/base.v1.Permission/Expand",
        "/ringward.v1.Grants/List",
        *(rpc for rpc, needs in REQUIREMENTS.items() if needs.role is Role.CHECK),
    }
)
"""Checks and lookups. Overload refuses no other call, so that revocations get through."""

_RPCS_WITH_TENANT = frozenset(rpc for rpc, needs in REQUIREMENTS.items() if needs.tenant_field or rpc in _SHED_RPCS)


class CallOrigin(NamedTuple):
    """What a transport knows of a call before it parses the request.

    Attributes:
        rpc: The full name of the RPC; it may be that of reflection.
        authorization: The header or metadata of that name, if given.
        tenant: The tenant, not validated yet.
        left_s: The time until the deadline.
        waited_s: How long the call has waited in the transport.
    """

    rpc: str
    authorization: str | None = None
    tenant: str = ""
    left_s: float | None = None
    waited_s: float = 0.0


def tenant_in(message: bytes) -> str:
    """Return the first field of a serialized request, which is the tenant if the request has one.

    Returns an empty string if that field is not text.
    """
    try:
        # StringValue has only a string field with the number 1, so the other fields are not decoded.
        return StringValue.FromString(message).value
    except DecodeError:
        return ""


def usable_tenant(caller: Caller, tenant: str) -> str:
    """Return a tenant that is not validated yet, or an empty string if the call will be refused for it."""
    is_usable = len(tenant) <= _MAX_TENANT_CHARACTERS and (caller.tenants.is_all or tenant in caller.tenants)
    return tenant if is_usable else ""


def flow_of(rpc: str, caller: Caller, tenant: str, left_s: float | None) -> FlowKey:
    """Return the flow of a call.

    A call that will be refused for its tenant does not count against that tenant.
    """
    return flow_key(usable_tenant(caller, tenant), rpc, left_s)


class AdmissionControl:
    """Authenticates and limits calls.

    Health checks are exempt: a load balancer has no key, and must reach a busy node.

    Attributes:
        staleness: The staleness bound of calls that do not state one.
        unauthenticated: How many calls were refused for a missing or invalid token.
    """

    def __init__(
        self,
        authenticator: Authenticator | None = None,
        limits: LimitSettings | None = None,
        cluster_limit: ClusterLimit | None = None,
        staleness: StalenessBound = EXACT,
    ) -> None:
        limits = limits or LimitSettings()
        self.authenticator = authenticator or NoAuthentication()
        self._anonymous = self.authenticator.known(None)
        self.overload = OverloadControl()
        self.bucket = TokenBucket(limits.calls_per_s)
        self.cluster_limit = cluster_limit
        self.staleness = staleness
        self.calls = ConcurrencyLimit(limits.calls_at_once, "calls")
        self.streams = ConcurrencyLimit(limits.streams_at_once, "streams")
        self.memory = RequestBudget(limits.request_bytes)
        self.unauthenticated = 0
        self._streaming = _streaming_rpcs()

    def __repr__(self) -> str:
        return f"<AdmissionControl {self.authenticator} {self.bucket} {self.calls} {self.streams}>"

    def admitted(self, call: CallOrigin) -> Admission:
        """Return a context manager that admits the current call, and holds its slot until it exits.

        Entering it sets the call's caller and deadline, and reads its headers. That raises Unauthenticated,
        PermissionDenied, InvalidRequest or LimitExceeded, or Unavailable if the caller cannot be authenticated now.
        """
        return Admission(call, self)

    def concurrency_limit_of(self, rpc: str) -> ConcurrencyLimit:
        """Return the concurrency limit that applies to an RPC."""
        return self.streams if rpc in self._streaming else self.calls

    def admit(self, rpc: str, caller: Caller, tenant: str = "", *, group: int = 0) -> Awaitable[None] | None:
        """Admit a call, or a group of calls, from the tokens that this node has.

        Once this returns, each call holds a slot in ``concurrency_limit_of(rpc)``, which must be released.

        Args:
            group: The number of calls, if they form a group. A group is admitted whole or not at all. Its refusal is
                not counted, since its calls then try one by one.

        Returns:
            Normally None. If the node must first lease tokens of the cluster's rate limit, as after a quiet period, an
            awaitable that must be awaited before the calls go on. If it raises LimitExceeded or is cancelled, release
            the calls' tokens in ``bucket`` too.

        Raises:
            PermissionDenied: If the caller lacks the role.
            LimitExceeded: If a limit is reached. Nothing is taken then.
        """
        authorize(caller, rpc)
        calls = group or 1
        slots = self.concurrency_limit_of(rpc)
        self.bucket.take(rpc, tenant, group=group)
        try:
            slots.take(rpc, tenant, group=group)
        except LimitExceeded:
            self.bucket.release(calls)
            raise
        if self.cluster_limit is None:
            return None
        # The cluster's limit comes last, since a token cannot be returned to Redis.
        try:
            return self.cluster_limit.take(rpc, group=group)
        except LimitExceeded:
            self.bucket.release(calls)
            slots.release(calls)
            raise

    def known_caller(self, call: CallHeaders) -> Caller | None:
        """Return the caller if authentication needs no waiting, else None."""
        return self._anonymous or self.authenticator.known(call.header("authorization"))


class Admission:
    """The admission of a call that has a task, as a context."""

    __slots__ = ("_began_s", "_call", "_concurrency_limit", "_control", "_deadline_s", "_flow")

    def __init__(self, call: CallOrigin, control: AdmissionControl) -> None:
        self._call = call
        self._control = control
        self._concurrency_limit = control.concurrency_limit_of(call.rpc)

    async def __aenter__(self) -> None:
        control = self._control
        rpc, authorization, tenant, left_s, waited_s = self._call
        now_s = time.perf_counter()
        self._began_s = now_s - waited_s
        self._deadline_s = inf if left_s is None else now_s + left_s
        call = current_call()
        call.set_deadline(left_s)
        try:
            caller = await control.authenticator.authenticate(authorization)
        except Unauthenticated:
            control.unauthenticated += 1
            raise
        # Ahead of admit(), so that a caller without the role is not told to retry by overload control.
        authorize(caller, rpc)
        call.caller = caller
        if waited_s:
            call.add_wait("queue", waited_s)
        flow = flow_of(rpc, caller, tenant, left_s)
        flow_tenant = flow[0]
        if rpc in _RPCS_WITH_TENANT:
            # So that a call which is refused or invalid counts for its tenant too.
            call.tenant = flow_tenant
        # Tools send the headers of an RPC to reflection too, where they mean nothing.
        if not rpc.startswith("/grpc."):
            read_headers(call, control.staleness, is_stream=self._concurrency_limit is control.streams)
        if rpc in _SHED_RPCS and control.overload.refuses(flow):
            raise OVERLOADED.error
        token = control.admit(rpc, caller, flow_tenant)
        if token is not None:
            try:
                await token
            except BaseException:
                control.bucket.release()
                self._concurrency_limit.release()
                raise
        self._flow: Flow | None = control.overload.enter(flow, self._began_s) if rpc in _SHED_RPCS else None

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._concurrency_limit.release()
        if error is not None:
            current_call().timeout_s = self._deadline_s - self._began_s
        if self._flow is not None:
            is_given_up = isinstance(error, asyncio.CancelledError)
            self._control.overload.leave(self._flow, self._began_s, 0.0 if is_given_up else self._deadline_s)


def _streaming_rpcs() -> frozenset[str]:
    """Return the contract's streaming RPCs, which hold their slots for long.

    Reflection is short-lived, and counts as a call.
    """
    return frozenset(
        f"/{service.full_name}/{method.name}"
        for file in SERVICE_FILES
        for service in file.services_by_name.values()
        for method in service.methods
        if method.server_streaming
    )


class _Contenders:
    """Counts the calls that have recently hit a limit, by RPC and tenant.

    An RPC and tenant with fewer than half as many such calls as the top contender may exceed the limit by a tenth. So
    one tenant's flood of checks shuts out neither its writes nor other tenants.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._counts: Counter[tuple[str, str]] = Counter()
        self._max_count = 0
        self._halved_at_s = clock()

    def allowance(self, rpc: str, tenant: str, limit: int) -> int:
        """Count a call, and return by how much it may exceed the limit."""
        if seconds := int(self._clock() - self._halved_at_s):
            # Halve all counts for each second that has passed. The unary plus drops those that reach zero.
            self._counts = +Counter({key: count >> seconds for key, count in self._counts.items()})
            self._max_count >>= seconds
            self._halved_at_s += seconds
        count = self._counts[rpc, tenant] = self._counts[rpc, tenant] + 1
        self._max_count = max(self._max_count, count)
        return limit // 10 if 2 * count < self._max_count else 0


class TokenBucket:
    """A bucket of ``per_s`` tokens that refills at ``per_s`` a second; each call takes one.

    Attributes:
        refused: How many calls found no token.
    """

    def __init__(self, per_s: int, clock: Callable[[], float] = time.monotonic) -> None:
        self.per_s = per_s
        self.refused = 0
        self._clock = clock
        self._tokens = float(per_s)
        self._counted_at_s = clock()
        self._contenders = _Contenders(clock)

    def __repr__(self) -> str:
        return f"<TokenBucket {self._tokens:.0f} of {self.per_s}>"

    def take(self, rpc: str, tenant: str = "", *, group: int = 0) -> None:
        """Take a token, or one for each call of a ``group``; see ``AdmissionControl.admit``.

        Raises LimitExceeded, with the time until the next token, if there is none.
        """
        if self.per_s <= 0:
            return
        tokens = self._refill()
        if group and tokens < group:
            raise LimitExceeded(f"this node has no tokens for {group} calls")
        if tokens < _ONE_TOKEN and tokens + self._contenders.allowance(rpc, tenant, self.per_s) < _ONE_TOKEN:
            self.refused += 1
            text = f"{rpc} is rejected: this node accepts {self.per_s} calls per second, please retry later"
            raise LimitExceeded(text, retry_after_s=(1 - tokens) / self.per_s)
        self._tokens -= group or 1

    def release(self, tokens: int = 1) -> None:
        """Return the tokens of calls that another limit has refused."""
        self._tokens = min(self.per_s, self._tokens + tokens)

    def _refill(self) -> float:
        """Add the tokens that have accrued since the last refill, and return the new total."""
        now_s = self._clock()
        self._tokens = min(self.per_s, self._tokens + (now_s - self._counted_at_s) * self.per_s)
        self._counted_at_s = now_s
        return self._tokens


class ConcurrencyLimit:
    """Limits the number of concurrent calls; each takes a slot, and must release it.

    Args:
        max_calls: The number of slots; 0 or less means no limit.
        what: What is limited, as a plural for messages.

    Attributes:
        refused: How many calls found no slot.
    """

    def __init__(self, max_calls: int, what: str) -> None:
        self.max_calls = max_calls
        self.refused = 0
        self._what = what
        self._taken = 0
        self._contenders = _Contenders()

    def __repr__(self) -> str:
        return f"<ConcurrencyLimit {self._taken} of {self.max_calls} {self._what}>"

    @property
    def taken(self) -> int:
        """The number of slots in use."""
        return self._taken

    def take(self, rpc: str, tenant: str = "", *, group: int = 0) -> None:
        """Take a slot, or one for each call of a ``group``; see ``AdmissionControl.admit``.

        Raises LimitExceeded at once if all are in use.
        """
        if group and 0 < self.max_calls < self._taken + group:
            raise LimitExceeded(f"this node has no slots for {group} {self._what}")
        if 0 < self.max_calls <= self._taken:
            allowance = self._contenders.allowance(rpc, tenant, self.max_calls)
            if self._taken - self.max_calls >= allowance:
                self.refused += 1
                text = f"{rpc} is rejected: this node has {self.max_calls} {self._what} in progress, please retry later"
                raise LimitExceeded(text, retry_after_s=SLOT_RETRY_S)
        self._taken += group or 1

    def release(self, slots: int = 1) -> None:
        """Release slots."""
        self._taken -= slots
