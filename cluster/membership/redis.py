"""Finds members by leases in Redis: ``redis://user:password@host:6379/0?cluster=name``, ``rediss://`` with TLS.

Each member writes its description under a key that expires, and renews it three times in that period. Redis measures
the time, so clocks of nodes do not matter. A set holds the addresses of all members, so that no node has to search a
database that others may use too. A member that joins, changes or leaves publishes a message. Messages can be lost, so
nodes also poll. If Redis loses its data, the next renewals restore it.
"""

from __future__ import annotations

import asyncio
import json
import secrets
from collections.abc import AsyncGenerator, Sequence
from contextlib import suppress
from typing import Any

import structlog
from redis.asyncio import Redis
from redis.asyncio.client import PubSub
from redis.exceptions import NoScriptError

from ringward.cluster.member import Member, member_from_texts, member_to_texts
from ringward.cluster.redis_server import RedisServer
from ringward.model.errors import Unavailable

log = structlog.get_logger(__name__)

_LEASE_S = 6.0
_POLL_S = 2.0
_ANSWER_S = 2.0
_WITHDRAWING_S = 1.0
_GATHER_S = 0.05  # changes within this time are reported together, since many nodes may start at once

# KEYS: the set, the lease. ARGV: the address, the description, the duration in ms, the channel.
# The set expires with the youngest lease; the next reader removes addresses whose leases have expired.
_WRITE = """
local before = redis.call('GET', KEYS[2])
redis.call('SET', KEYS[2], ARGV[2], 'PX', ARGV[3])
redis.call('SADD', KEYS[1], ARGV[1])
redis.call('PEXPIRE', KEYS[1], ARGV[3])
if before ~= ARGV[2] then redis.call('PUBLISH', ARGV[4], ARGV[1]) end
"""
# KEYS and ARGV as above. The lease is kept if another process has taken over this address.
_REMOVE = """
if redis.call('GET', KEYS[2]) ~= ARGV[2] then return end
redis.call('DEL', KEYS[2])
redis.call('SREM', KEYS[1], ARGV[1])
redis.call('PUBLISH', ARGV[4], ARGV[1])
"""
# KEYS: the set. ARGV: the prefix of the keys of leases. Returns addresses and descriptions in turn.
_LIST = """
local found = {}
for _, address in ipairs(redis.call('SMEMBERS', KEYS[1])) do
  local description = redis.call('GET', ARGV[1] .. address)
  if description then
    found[#found + 1] = address
    found[#found + 1] = description
  else
    redis.call('SREM', KEYS[1], address)
  end
end
return found
"""


class RedisMembership:
    """Lists the members that have a lease.

    Args:
        lease_s: How long a lease lasts without renewal. Shorter leases remove dead members sooner, but also slow ones.
        poll_s: How often to look for changes without a message.
    """

    def __init__(self, server: RedisServer, *, lease_s: float = _LEASE_S, poll_s: float = _POLL_S) -> None:
        self._server = server
        self._lease_s = lease_s
        self._poll_s = poll_s
        self._unreadable: frozenset[str] = frozenset()

    def __repr__(self) -> str:
        return f"<RedisMembership {self._server}>"

    @classmethod
    def of(cls, text: str) -> RedisMembership:
        """Create the backend from a URL.

        Raises Misconfigured if the URL is invalid.
        """
        return cls(RedisServer.of(text))

    async def announce(self, me: Member) -> None:
        """See ``Membership``."""
        # The random part lets _REMOVE tell this process from a successor at the same address.
        description = json.dumps({**member_to_texts(me), "process": secrets.token_hex(8)})
        async with self._server.connected(_ANSWER_S) as redis:
            try:
                while True:
                    await self._run(redis, _WRITE, me.address, description, within_s=_ANSWER_S)
                    await asyncio.sleep(self._lease_s / 3)
            except asyncio.CancelledError:
                with suppress(Unavailable):  # the lease will expire
                    await self._run(redis, _REMOVE, me.address, description, within_s=_WITHDRAWING_S)
                raise

    async def views(self) -> AsyncGenerator[frozenset[Member]]:
        """See ``Membership``."""
        known: frozenset[Member] | None = None
        async with self._server.connected(_ANSWER_S) as redis, redis.pubsub() as changes:
            async with self._server.request(_ANSWER_S):
                await changes.subscribe(self._key("changes"))
            while True:
                found = await self._list(redis)
                if found != known:
                    known = found
                    yield known
                await self._wait_for_change(changes)

    async def _run(self, redis: Redis, script: str, address: str, description: str, *, within_s: float) -> None:
        keys = (self._key("members"), self._key(f"member:{address}"))
        arguments = (address, description, str(round(self._lease_s * 1000)), self._key("changes"))
        async with self._server.request(within_s):
            await _evaluate(redis, script, keys, arguments)

    async def _list(self, redis: Redis) -> frozenset[Member]:
        async with self._server.request(_ANSWER_S):
            flat = await _evaluate(redis, _LIST, (self._key("members"),), (self._key("member:"),))
        texts = [text.decode(errors="replace") for text in flat]
        members: set[Member] = set()
        unreadable: set[str] = set()
        for address, description in zip(texts[::2], texts[1::2], strict=True):
            try:
                members.add(_read(address, description))
            except ValueError as error:
                unreadable.add(address)
                # Warn once, and not at every poll.
                if address not in self._unreadable:
                    log.warning("a member is left out", engine=str(self._server), member=address, reason=str(error))
        self._unreadable = frozenset(unreadable)
        return frozenset(members)

    async def _wait_for_change(self, changes: PubSub) -> None:
        """Wait for a message, or until it is time to poll."""
        async with self._server.request(self._poll_s + _ANSWER_S):
            if await changes.get_message(ignore_subscribe_messages=True, timeout=self._poll_s) is None:
                return
            await asyncio.sleep(_GATHER_S)
            # Discard the messages that have arrived meanwhile: one listing covers them all.
            while await changes.get_message(timeout=0):
                pass

    def _key(self, name: str) -> str:
        return self._server.key(name)


def _read(address: str, description: str) -> Member:
    """Parse a member's description, or raise ValueError with the reason."""
    fields = json.loads(description)
    if not isinstance(fields, dict):
        raise ValueError(f"expected an object, got {description[:80]!r}")  # noqa: TRY004 - it is input, not a bug
    return member_from_texts(address, fields)


async def _evaluate(redis: Redis, script: str, keys: Sequence[str], arguments: Sequence[str]) -> Any:
    """Run a script, and return its result."""
    # The library loads a missing script once, but the server may restart between loading and running it.
    with suppress(NoScriptError):
        return await redis.register_script(script)(keys, arguments)
    return await redis.register_script(script)(keys, arguments)
