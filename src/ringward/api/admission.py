"""Admits calls: authentication, roles and limits, applied on every transport before the request is read.

The order is: authentication, the caller's role, the node's rate limit, the cluster's rate limit if there is one, and
the limit of concurrent calls. So refused callers use up no limit, and their requests are neither read nor validated.
The tenant is known only once the request is parsed; ``api/services.py`` checks it. These limits refuse a call at once
instead of queueing it: with a queue in front of an overloaded node every answer is late.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from types import TracebackType
from typing import NamedTuple

from ringward.api.auth.authenticator import Authenticator, NoAuthentication
from ringward.api.auth.roles import authorize
from ringward.api.cluster_limit import ClusterLimit
from ringward.api.observation import CallHead
from ringward.api.request_memory import RequestBudget
from ringward.api.settings import LimitSettings
from ringward.model.caller import Caller, set_caller
from ringward.model.current_call import EXACT, StalenessBound
from ringward.model.errors import LimitExceeded, Unauthenticated
from ringward.proto.served import SERVICE_FILES

PLACE_RETRY_S = 1.0
_ONE = 1 - 1e-6  # whoever waits as long as told must not fail by what floats round off


class CallOrigin(NamedTuple):
    """What a transport knows of a call before it reads the request.

    rpc: the full name of the RPC, of reflection too. authorization: the header or metadata of that name, if given.
    """

    rpc: str
    authorization: str | None = None


class AdmissionControl:
    """Authenticates and limits calls, except those of health: a load balancer has no key, and must reach a busy node.

    staleness: how old answers may be for calls that do not say it. unauthenticated: how many calls were refused for a
    missing or invalid token.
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
        """A context that holds the call's place while it lasts. Entering it raises the AuthzError that turns it away:

        Unauthenticated, PermissionDenied, LimitExceeded, or Unavailable if it cannot be known now who the caller is.
        """
        return Admission(call, self, self.places_of(call.rpc))

    def places_of(self, rpc: str) -> ConcurrencyLimit:
        """Where calls of an RPC have their places."""
        return self.streams if rpc in self._streaming else self.calls

    def admit(self, rpc: str, caller: Caller) -> None:
        """Admit a unary call of a ``known_caller``; its place in ``calls`` must be given back.

        Raises PermissionDenied or LimitExceeded.
        """
        authorize(caller, rpc)
        if self.bucket.per_s > 0:
            self.bucket.take(rpc)
        self.calls.take(rpc)

    def admit_all(self, calls: int) -> bool:
        """Apply the limits to several authorized calls; False, and none is admitted, if there is no room for all."""
        if not self.calls.take_all(calls):
            return False
        if self.bucket.take_all(calls):
            return True
        self.calls.give_back(calls)
        return False

    def known_caller(self, call: CallHead) -> Caller | None:
        """The caller, if admission needs no waiting: its token is known to be valid, and all limits are local."""
        if self.cluster_limit is not None:
            return None
        return self._anonymous or self.authenticator.known(call.header("authorization"))


class Admission:
    """The admission of one call, as a context. A class takes 1.6 µs with all limits, an empty generator 2.2."""

    __slots__ = ("_call", "_control", "_places")

    def __init__(self, call: CallOrigin, control: AdmissionControl, places: ConcurrencyLimit) -> None:
        self._call = call
        self._control = control
        self._places = places

    async def __aenter__(self) -> None:
        try:
            caller = await self._control.authenticator.authenticate(self._call.authorization)
        except Unauthenticated:
            self._control.unauthenticated += 1
            raise
        authorize(caller, self._call.rpc)
        set_caller(caller)
        self._control.bucket.take(self._call.rpc)
        if self._control.cluster_limit is not None:
            await self._take_of_cluster(self._control.cluster_limit)
        self._places.take(self._call.rpc)

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._places.give_back()

    async def _take_of_cluster(self, limit: ClusterLimit) -> None:
        """What the cluster turns away has not come, as far as this node's own limit goes."""
        try:
            await limit.take(self._call.rpc)
        except BaseException:
            self._control.bucket.give_back()
            raise


def _streaming_rpcs() -> frozenset[str]:
    """What holds its place for long: the contract's streams. Reflection is asked in passing and counts as a call."""
    return frozenset(
        f"/{service.full_name}/{method.name}"
        for file in SERVICE_FILES
        for service in file.services_by_name.values()
        for method in service.methods
        if method.server_streaming
    )


class TokenBucket:
    """``per_s`` tokens, refilled at ``per_s`` a second; each call takes one.

    refused: how many calls found none.
    """

    def __init__(self, per_s: int, clock: Callable[[], float] = time.monotonic) -> None:
        self.per_s = per_s
        self.refused = 0
        self._clock = clock
        self._tokens = float(per_s)
        self._counted_at_s = clock()

    def __repr__(self) -> str:
        return f"<TokenBucket {self._tokens:.0f} of {self.per_s}>"

    def take(self, rpc: str) -> None:
        """Take a token. Raises LimitExceeded, saying when the next one is there, if there is none."""
        if self.per_s <= 0:
            return
        tokens = self._refill()
        if tokens < _ONE:
            self.refused += 1
            text = f"{rpc} is rejected: this node accepts {self.per_s} calls per second, please retry later"
            raise LimitExceeded(text, retry_after_s=(1 - tokens) / self.per_s)
        self._tokens = tokens - 1

    def take_all(self, tokens: int) -> bool:
        """Take so many tokens; False, and none is taken, if there are fewer."""
        if self.per_s <= 0:
            return True
        if self._refill() < tokens:
            return False
        self._tokens -= tokens
        return True

    def give_back(self) -> None:
        """Give back a token taken before, for a call that was turned away elsewhere."""
        self._tokens = min(self.per_s, self._tokens + 1)

    def _refill(self) -> float:
        """Add what has flowed in since the last time; how many tokens there are now."""
        now_s = self._clock()
        self._tokens = min(self.per_s, self._tokens + (now_s - self._counted_at_s) * self.per_s)
        self._counted_at_s = now_s
        return self._tokens


class ConcurrencyLimit:
    """Room for ``most`` calls at once; who takes a place gives it back. refused: how many calls found none."""

    def __init__(self, most: int, what: str) -> None:
        self.most = most
        self.refused = 0
        self._what = what
        self._taken = 0

    def __repr__(self) -> str:
        return f"<ConcurrencyLimit {self._taken} of {self.most} {self._what}>"

    @property
    def taken(self) -> int:
        """How many are in use now."""
        return self._taken

    def take(self, rpc: str) -> None:
        """Take a place. Raises LimitExceeded at once if all are in use."""
        if 0 < self.most <= self._taken:
            self.refused += 1
            text = f"{rpc} is rejected: this node has {self.most} {self._what} in progress, please retry later"
            raise LimitExceeded(text, retry_after_s=PLACE_RETRY_S)
        self._taken += 1

    def take_all(self, places: int) -> bool:
        """Take so many places; False, and none is taken, if there are fewer."""
        if 0 < self.most < self._taken + places:
            return False
        self._taken += places
        return True

    def give_back(self, places: int = 1) -> None:
        """Give back places taken before."""
        self._taken -= places
