"""Has the native transport refuse the excess calls of an overload, which then cost the event loop nothing.

``OverloadControl`` alone decides who is limited, and by how much. Once it has refused a call, this module puts a
*turnstile* with the same limit in front of all calls of that *kind*: with the same tenant, credentials and kind of
deadline (``native/src/turnstiles.rs``). The calls that pass are admitted like any others.

Ten times a second, the turnstiles get their current limits and report their refusals. A turnstile ends with its limit,
or when its credentials are no longer accepted.
"""

from __future__ import annotations

from asyncio import get_running_loop
from contextvars import Context
from dataclasses import dataclass
from math import ceil
from typing import TYPE_CHECKING

from grpc import StatusCode

from ringward.api.checks.batched_call import CheckRoute
from ringward.api.errors import details_of
from ringward.api.limits.admission import usable_tenant
from ringward.api.limits.overload import OVERLOADED, FlowKey
from ringward.api.limits.queue_limit import TIGHT_DEADLINE_S, QueueLimit
from ringward.model.caller import Role

if TYPE_CHECKING:
    from ringward import _native as native
    from ringward.transport.native import NativeTransport

_UPDATE_S = 0.1
_MAX_KINDS = 4_096  # the event loop refuses the calls of further ones

_Kind = tuple[FlowKey, str | None]
"""A flow, and an ``authorization`` header."""


@dataclass(slots=True)
class _KindLimit:
    """What a kind of calls is held to.

    Attributes:
        spares_known: Whether repeated requests bypass the turnstile. They do until the event loop has to refuse one,
            since resending a response costs little more than a refusal.
    """

    limit: QueueLimit
    spares_known: bool = True


class CheckTurnstiles:
    """The turnstiles of one RPC.

    Attributes:
        native: The table that the transport consults.
    """

    def __init__(self, route: CheckRoute, transport: NativeTransport) -> None:
        self.native = transport.turnstiles(TIGHT_DEADLINE_S)
        self._route = route
        self._transport = transport
        self._guards: dict[_Kind, _KindLimit] = {}
        self._turnstiles: dict[QueueLimit, native.Turnstile] = {}

    def note_refused(self, flow: FlowKey, authorization: str | None, *, was_known: bool = False) -> None:
        """Put a turnstile in front of the calls that are like one that was just refused for overload.

        Args:
            was_known: Whether the call repeated a request whose response was remembered.
        """
        kind = flow, authorization
        guard = self._guards.get(kind)
        if guard is None:
            limit = self._route.admission.overload.limit_of(flow)
            # A flow without a tenant holds the calls that name one which their caller may not use.
            if limit is None or not flow[0] or len(self._guards) >= _MAX_KINDS:
                return
            if not self._guards:
                self._update_later()
            guard = self._guards[kind] = _KindLimit(limit)
        elif not (was_known and guard.spares_known):
            return
        guard.spares_known = not was_known
        self._put(kind, guard)

    def _update_later(self) -> None:
        get_running_loop().call_later(_UPDATE_S, self._update, context=Context())

    def _update(self) -> None:
        overload = self._route.admission.overload
        for kind, guard in tuple(self._guards.items()):
            if overload.limit_of(kind[0]) is guard.limit and self._is_accepted(kind):
                self._put(kind, guard)
            else:
                del self._guards[kind]
                self._count(kind, guard, self.native.remove(_native_kind(kind)))
        self._turnstiles = {guard.limit: self._turnstiles[guard.limit] for guard in self._guards.values()}
        if self._guards:
            self._update_later()

    def _is_accepted(self, kind: _Kind) -> bool:
        """Return whether the credentials still allow the tenant's checks. If not, their calls must get that error."""
        (tenant, _, _), authorization = kind
        caller = self._route.admission.authenticator.known(authorization)
        return caller is not None and Role.CHECK in caller.roles and usable_tenant(caller, tenant) == tenant

    def _put(self, kind: _Kind, guard: _KindLimit) -> None:
        turnstile = self._turnstiles.get(guard.limit)
        if turnstile is None:
            turnstile = self._turnstiles[guard.limit] = self._transport.turnstile(
                StatusCode.RESOURCE_EXHAUSTED,
                OVERLOADED.text,
                details=details_of(OVERLOADED),
                pushback_ms=OVERLOADED.retry_after_ms,
            )
        turnstile.allow(ceil(guard.limit.max_calls))
        self._count(kind, guard, self.native.put(_native_kind(kind), turnstile, guard.spares_known))

    def _count(self, kind: _Kind, guard: _KindLimit, refused: int) -> None:
        if refused:
            (tenant, _, _), _ = kind
            self._route.admission.overload.count_refused(guard.limit, refused)
            self._route.records.count_refused(tenant, refused)


def _native_kind(kind: _Kind) -> tuple[str, bytes | None, bool]:
    (tenant, _, is_tight), authorization = kind
    return tenant, None if authorization is None else authorization.encode(), is_tight
