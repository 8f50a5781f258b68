"""Keeps the issuer's keys current: fetches them at intervals, and when a token names an unknown key.

One task fetches for all calls, so there is never more than one request to the issuer at a time. ``FetchAllowance``
rate-limits these requests, since anyone can send tokens with unknown keys. If a fetch fails, the known keys stay. A
call waits for at most two fetches: the one in progress and the next.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Protocol

import structlog

from ringward.auth.issuer import IssuerKeys
from ringward.auth.settings import OidcSettings
from ringward.model.errors import AuthzError, LimitExceeded, Unavailable

log = structlog.get_logger(__name__)

_MAX_WAITING = 1_000  # calls
_RETRY_S = 30.0  # after a failed fetch, so that a short fault does not leave the keys stale for a whole interval


class KeySource(Protocol):
    """Where keys come from."""

    async def fetch_keys(self) -> IssuerKeys:
        """Fetch the current keys.

        Raises Unavailable if that fails.
        """
        ...


class FetchAllowance:
    """Rate-limits the fetches that unknown keys cause.

    It allows a number of fetches within a window that begins with the first, with a pause between them. Finding new
    keys resets the count, but not the pause.
    """

    def __init__(self, settings: OidcSettings) -> None:
        self._settings = settings
        self._began_at_s = float("-inf")
        self._last_at_s = float("-inf")
        self._spent = 0

    def spend(self, now_s: float) -> bool:
        """Return whether a fetch is allowed now, and count it if so."""
        if now_s < self._last_at_s + self._settings.unknown_key_pause_s:
            return False
        if now_s >= self._began_at_s + self._settings.unknown_key_window_s:
            self._began_at_s = now_s
            self._spent = 0
        if self._spent >= self._settings.unknown_key_tries:
            return False
        self._last_at_s = now_s
        self._spent += 1
        return True

    def reset(self) -> None:
        """Reset the count, because a fetch has found new keys."""
        self._spent = 0


class KeyRing:
    """Holds the issuer's keys, and refreshes them.

    Attributes:
        keys: Replaced as a whole, never changed.
        fetch_error: Why the latest fetch failed; empty if it succeeded.
    """

    def __init__(
        self,
        source: KeySource,
        keys: IssuerKeys,
        settings: OidcSettings,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.keys = keys
        self._source = source
        self._interval_s = settings.refresh_interval_s
        self._allowance = FetchAllowance(settings)
        self._clock = clock
        self._wanted = asyncio.Event()
        self._fetched: asyncio.Future[None] | None = None  # None unless a fetch is requested or in progress
        self._waiting = 0
        self.fetch_error = ""

    def __repr__(self) -> str:
        return f"<KeyRing of {len(self.keys.ids)}, {self._waiting} waiting>"

    async def find(self, key_id: str) -> bool:
        """Return whether there is such a key, after a fetch if it is unknown and a fetch is allowed.

        Raises:
            Unavailable: If the key is unknown and the last fetch has failed, so that it may exist after all.
            LimitExceeded: If too many calls are waiting for a fetch.
        """
        # Twice: a fetch in progress may have begun before the key was published; the next one has not.
        for _ in range(2):
            if key_id in self.keys.ids:
                break
            if self._fetched is None:
                is_allowed = self._ask()
                if not is_allowed:
                    break
            await self._next_fetch()
        if key_id in self.keys.ids:
            return True
        if self.fetch_error:
            raise Unavailable("the key of the token is unknown, and the issuer's keys cannot be fetched now")
        return False

    async def refresh_forever(self) -> None:
        """Fetch when asked to and at intervals, until cancelled; a failure is logged."""
        while True:
            pause_s = min(self._interval_s, _RETRY_S) if self.fetch_error else self._interval_s
            try:
                async with asyncio.timeout(pause_s):
                    await self._wanted.wait()
            except TimeoutError:
                pass
            # A periodic fetch gets a future too, so that calls wait for it instead of asking for another.
            self._fetched = self._fetched or asyncio.get_running_loop().create_future()
            await self._refresh()
            self._wanted.clear()
            self._fetched.set_result(None)
            self._fetched = None

    def _ask(self) -> bool:
        """Request a fetch if one is allowed now, and return whether it was."""
        if not self._allowance.spend(self._clock()):
            return False
        self._fetched = asyncio.get_running_loop().create_future()
        self._wanted.set()
        return True

    async def _next_fetch(self) -> None:
        assert self._fetched is not None
        if self._waiting >= _MAX_WAITING:
            raise LimitExceeded("too many calls wait for the keys of the token issuer", retry_after_s=1.0)
        self._waiting += 1
        try:
            # All waiting calls share the future, so one that is cancelled must not cancel it.
            await asyncio.shield(self._fetched)
        finally:
            self._waiting -= 1

    async def _refresh(self) -> None:
        try:
            keys = await self._source.fetch_keys()
        except AuthzError as error:
            self.fetch_error = str(error) or type(error).__name__
            log.warning("the keys of the token issuer cannot be fetched; the known ones stay", error=str(error))
            return
        except Exception as error:
            # A bug in reading keys must not end the node.
            self.fetch_error = f"internal error ({type(error).__name__})"
            log.exception("fetching the keys of the token issuer failed", exc_info=error)
            return
        self.fetch_error = ""
        if not keys.ids <= self.keys.ids:
            self._allowance.reset()
        # Keep the old object if nothing has changed: a new one invalidates the cache of valid tokens.
        if keys.fingerprint != self.keys.fingerprint:
            log.info("the token issuer has other keys", keys=len(keys.ids))
            self.keys = keys
