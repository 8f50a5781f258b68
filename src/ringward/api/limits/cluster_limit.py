"""Limits the calls per second of all nodes together, with a token bucket in Redis that the nodes share.

Every call has passed the limit of its node before. So while Redis cannot be reached, calls are let through, each node
keeps the limit by itself, and the log says so once. Nodes lease tokens ahead, so that few calls wait for Redis. A call
that finds none waits for at most two requests to Redis: the one in progress when it arrives, and the one made for it.
A group of calls waits like one call. If it does not get all its tokens, its calls try again one by one.

A leased token lets this node admit one call, and expires after ``LEASE_S``. So every call admitted in a period used
a token leased in that period or at most ``LEASE_S`` before it. The shared bucket gives out at most one burst and what
flows in, so all nodes together, however many, admit in T seconds at most

    per_s * (1 + T + LEASE_S)

The number of tokens leased follows the demand of the last ``AHEAD_S``, rejected calls included. A node with less than
one call in that time leases none ahead and wastes none. After the shared bucket gave fewer than were asked for, it is
left alone for a pause, so that thousands of rejected calls cost one request to Redis for each pause.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from itertools import count
from typing import TYPE_CHECKING, NamedTuple, NoReturn, Protocol

import structlog

from ringward.api.settings import LimitSettings
from ringward.cluster.redis_server import RedisServer
from ringward.model.backoff import Backoff
from ringward.model.errors import LimitExceeded, Unavailable

if TYPE_CHECKING:
    from redis.asyncio import Redis

log = structlog.get_logger(__name__)

LEASE_S = 0.1  # how long a leased token is valid
AHEAD_S = 0.05  # tokens are leased for this much demand in advance
PAUSE_S = 0.005  # the shortest pause after the shared bucket ran empty

_ROUND_TRIP_S = 0.05
_CONNECT_S = 1.0

_FIRST_PAUSE_S = 1.0
_MAX_PAUSE_S = 30.0

# KEYS: the bucket. ARGV: tokens per second, which is also the capacity; how many are wanted. The clock is that of
# Redis; if it goes backwards, no time has passed. The key expires once the bucket is full: a missing one is full.
_LEASE_SCRIPT = """
local time = redis.call('TIME')
local now = tonumber(time[1]) + tonumber(time[2]) / 1000000
local per_s, wanted = tonumber(ARGV[1]), tonumber(ARGV[2])
local kept = redis.call('HMGET', KEYS[1], 'tokens', 'at')
local passed = math.max(0, now - (tonumber(kept[2]) or now))
local tokens = math.min(per_s, (tonumber(kept[1]) or per_s) + passed * per_s)
local given = math.min(wanted, math.floor(tokens + 0.000001))
tokens = tokens - given
redis.call('HSET', KEYS[1], 'tokens', string.format('%.6f', tokens), 'at', string.format('%.6f', now))
redis.call('PEXPIRE', KEYS[1], math.ceil((per_s - tokens) / per_s * 1000) + 1000)
return {given, string.format('%.6f', math.max(0, 1 - tokens) / per_s)}
"""


class SharedTokens(Protocol):
    """A bucket of tokens that all nodes lease from."""

    async def lease(self, tokens: int, *, within_s: float) -> LeasedTokens:
        """Lease up to this many tokens; 0 only tests the connection.

        Raises Unavailable on a failure, or after ``within_s``.
        """


class ClusterLimit:
    """Admits a call if the cluster has a token for it.

    ``keep_filled`` must run in the background.

    Args:
        trip_s: The timeout of a request to the bucket; no ``take`` waits longer than twice that.
        pause_s: The first backoff after the bucket has failed to answer; it doubles up to half a minute.

    Attributes:
        refused: How many calls were rejected because the cluster had no token.
    """

    def __init__(
        self,
        tokens: SharedTokens,
        per_s: int,
        *,
        clock: Callable[[], float] = time.monotonic,
        trip_s: float = _ROUND_TRIP_S,
        pause_s: float = _FIRST_PAUSE_S,
    ) -> None:
        self._tokens = tokens
        self._per_s = per_s
        self._clock = clock
        self._trip_s = trip_s
        self._backoff = Backoff(pause_s, _MAX_PAUSE_S, jitter=(0.75, 1.25))
        self._lease = TokenLease(per_s, clock())
        self._waiting: deque[_TokenWaiter] = deque()
        self._is_needed = asyncio.Event()
        self._is_unreachable = True
        self.refused = 0

    def __repr__(self) -> str:
        return f"<ClusterLimit {'away' if self._is_unreachable else self._lease}>"

    @property
    def is_unreachable(self) -> bool:
        """Whether the shared bucket is unreachable, so that each node limits calls by itself."""
        return self._is_unreachable

    def take(self, rpc: str, *, group: int = 0) -> Awaitable[None] | None:
        """Take a leased token, or one for each call of a ``group``; see ``AdmissionControl.admit``.

        Returns:
            None if the node had the tokens, else an awaitable that waits for the shared bucket, and raises like this.

        Raises:
            LimitExceeded: If the cluster has no token, with the time until the next may be available.
        """
        if self._is_unreachable:
            # Fail open: the call has passed this node's own limit.
            return None
        now_s = self._clock()
        calls = group or 1
        # While tokens are scarce, a group must not wait: single calls behind it would get all of each small lease.
        # This precedes ask(), since the calls count as demand when they try one by one.
        if group and self._lease.is_scarce and self._lease.available(now_s) < group:
            self._refuse(rpc, PAUSE_S, group=group)
        if self._lease.ask(now_s, calls):
            if self._lease.is_low(now_s):
                self._is_needed.set()
            return None
        # During a pause the bucket is known to be empty, so refuse without asking it.
        if retry_after_s := self._lease.pause_s(now_s):
            self._refuse(rpc, retry_after_s, group=group)
        # Queue now: the next lease may arrive before the caller starts to await.
        waiter = _TokenWaiter(calls, asyncio.get_running_loop().create_future())
        self._waiting.append(waiter)
        self._is_needed.set()
        return self._wait_for_tokens(rpc, waiter, group=group)

    async def connect(self) -> None:
        """Try the shared bucket once, so that the limit applies to the first calls too.

        If that fails, ``keep_filled`` retries.
        """
        with suppress(Unavailable):
            await self._tokens.lease(0, within_s=_CONNECT_S)
            self._is_unreachable = False

    async def keep_filled(self) -> None:
        """Lease tokens as they are needed, until cancelled."""
        while True:
            if self._is_unreachable:
                await self._wait_for_bucket()
            await self._is_needed.wait()
            self._is_needed.clear()
            try:
                await self._renew_lease()
            except Unavailable:
                self._is_unreachable = True
                self._release_waiting()

    async def _wait_for_tokens(self, rpc: str, waiter: _TokenWaiter, *, group: int) -> None:
        if retry_after_s := await waiter.answer:
            self._refuse(rpc, retry_after_s, group=group)

    def _refuse(self, rpc: str, retry_after_s: float, *, group: int) -> NoReturn:
        if not group:
            self.refused += 1
        text = f"{rpc} is rejected: the cluster accepts {self._per_s} calls per second, please retry later"
        raise LimitExceeded(text, retry_after_s=retry_after_s)

    async def _renew_lease(self) -> None:
        leased_at_s = self._clock()
        waiting = sum(waiter.calls for waiter in self._waiting if not waiter.answer.done())
        asked = self._lease.tokens_to_lease(waiting, leased_at_s)
        if asked:
            leased = await self._tokens.lease(asked, within_s=self._trip_s)
            self._lease.add_leased(
                leased.tokens, asked=asked, leased_at_s=leased_at_s, next_in_s=leased.next_in_s, now_s=self._clock()
            )
        self._hand_out()

    def _hand_out(self) -> None:
        """Give tokens to the waiting calls, in order of arrival.

        Calls that arrived during the request to the bucket may need another request.
        """
        now_s = self._clock()
        while self._waiting:
            if self._waiting[0].answer.done():  # it has been cancelled
                self._waiting.popleft()
            elif self._lease.take(now_s, self._waiting[0].calls):
                self._waiting.popleft().answer.set_result(0.0)
            elif pause_s := self._lease.pause_s(now_s):
                self._waiting.popleft().answer.set_result(pause_s)
            else:
                self._is_needed.set()
                return

    def _release_waiting(self) -> None:
        for waiter in self._waiting:
            if not waiter.answer.done():
                waiter.answer.set_result(0.0)
        self._waiting.clear()

    async def _wait_for_bucket(self) -> None:
        """Retry with backoff until the bucket answers again.

        The failure that led here is not logged; only a further one is.
        """
        is_reported = False
        for retries in count():
            try:
                await self._tokens.lease(0, within_s=_CONNECT_S)
                break
            except Unavailable as error:
                if not is_reported:
                    log.warning("the cluster's rate limit cannot be kept, each node keeps it alone", reason=str(error))
                    is_reported = True
            await asyncio.sleep(self._backoff.pause_s(retries))
        if is_reported:
            log.info("the cluster's rate limit is kept again")
        self._is_unreachable = False


@asynccontextmanager
async def opened_cluster_limit(settings: LimitSettings) -> AsyncIterator[ClusterLimit | None]:
    """Yield the rate limit that all nodes share, or None if none is configured."""
    if settings.shared_in is None or settings.calls_per_s <= 0:
        yield None
        return
    async with settings.shared_in.connected(_CONNECT_S) as redis:
        limit = ClusterLimit(RedisTokens(settings.shared_in, redis, settings.calls_per_s), settings.calls_per_s)
        await limit.connect()
        yield limit


class _TokenWaiter(NamedTuple):
    """A call or a group that waits for tokens.

    Attributes:
        answer: Gets 0 if the calls are admitted, else the seconds after which they may retry.
    """

    calls: int
    answer: asyncio.Future[float]


class LeasedTokens(NamedTuple):
    """The result of a lease.

    Attributes:
        tokens: How many were granted, perhaps fewer than requested.
        next_in_s: The time until the bucket has another.
    """

    tokens: int
    next_in_s: float


class RedisTokens:
    """A token bucket in Redis that the nodes of a cluster share; it holds and refills ``per_s`` a second."""

    def __init__(self, server: RedisServer, redis: Redis, per_s: int) -> None:
        self._server = server
        self._script = redis.register_script(_LEASE_SCRIPT)
        self._per_s = per_s

    def __repr__(self) -> str:
        return f"<RedisTokens {self._per_s} per second in {self._server}>"

    async def lease(self, tokens: int, *, within_s: float) -> LeasedTokens:
        """Lease up to this many tokens, in one round trip.

        Raises Unavailable on a failure, or after ``within_s``.
        """
        async with self._server.request(within_s):
            given, next_in_s = await self._script((self._server.key("rate-limit"),), (self._per_s, tokens))
            return LeasedTokens(int(given), float(next_in_s))


class TokenLease:
    """The tokens that this node has leased and not used yet.

    Times are those of the caller's monotonic clock.

    Args:
        per_s: The refill rate of the shared bucket.

    Attributes:
        is_scarce: Whether the last lease got fewer tokens than it asked for.
    """

    def __init__(self, per_s: int, now_s: float) -> None:
        self._per_s = per_s
        self._batches: deque[tuple[float, int]] = deque()  # expiry time and number of tokens, oldest first
        self._tokens = 0
        self._asked = 0
        self._last_lease_at_s = now_s
        self._demand_per_s = 0.0
        self._pauses_until_s = now_s
        self.is_scarce = False

    def __repr__(self) -> str:
        return f"<TokenLease {self._tokens} tokens, {self._demand_per_s:.0f} asked for per second>"

    def available(self, now_s: float) -> int:
        """Drop the expired tokens, and return how many are left."""
        batches = self._batches
        while batches and batches[0][0] <= now_s:
            self._tokens -= batches.popleft()[1]
        return self._tokens

    def ask(self, now_s: float, calls: int = 1) -> bool:
        """Count new calls as demand, and ``take`` tokens for them."""
        self._asked += calls
        return self.take(now_s, calls)

    def take(self, now_s: float, calls: int = 1) -> bool:
        """Take the oldest tokens for calls that are already counted, all or none, and return whether it did."""
        if self.available(now_s) < calls:
            return False
        self._tokens -= calls
        missing = calls
        while missing > 0:
            ends_at_s, tokens = self._batches.popleft()
            if tokens > missing:
                self._batches.appendleft((ends_at_s, tokens - missing))
            missing -= tokens
        return True

    def is_low(self, now_s: float) -> bool:
        """Return whether to lease more tokens before they run out."""
        return self._tokens < self._ahead() / 2 and not self.pause_s(now_s)

    def pause_s(self, now_s: float) -> float:
        """Return the seconds until the shared bucket may be asked again.

        Until then, calls without a token are rejected.
        """
        return max(0.0, self._pauses_until_s - now_s)

    def tokens_to_lease(self, waiting: int, now_s: float) -> int:
        """Update the estimate of demand, and return how many tokens to lease for it and for the waiting calls."""
        elapsed_s = now_s - self._last_lease_at_s
        # A moving average: the old estimate fades out within AHEAD_S.
        old_weight = max(0.0, 1 - elapsed_s / AHEAD_S)
        self._demand_per_s = self._demand_per_s * old_weight + self._asked / max(elapsed_s, AHEAD_S)
        self._asked = 0
        self._last_lease_at_s = now_s
        return waiting + max(0, self._ahead() - self.available(now_s))

    def add_leased(self, tokens: int, *, asked: int, leased_at_s: float, next_in_s: float, now_s: float) -> None:
        """Add tokens that the shared bucket has granted.

        Args:
            asked: How many were requested. Getting fewer starts a pause.
            leased_at_s: When they were requested; the lease counts from then.
            next_in_s: The time until the shared bucket has another.
        """
        if tokens:
            self._batches.append((leased_at_s + LEASE_S, tokens))
            self._tokens += tokens
        self.is_scarce = tokens < asked
        if self.is_scarce:
            self._pauses_until_s = now_s + max(PAUSE_S, next_in_s)

    def _ahead(self) -> int:
        return int(min(self._demand_per_s, self._per_s) * AHEAD_S)
