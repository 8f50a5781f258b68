"""Authenticates tokens of an OpenID Connect issuer, and caches those that were valid.

A cached token needs no signature check. Invalid tokens are never cached: they could only evict valid ones.
"""

from __future__ import annotations

import math
import time
from collections import OrderedDict
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager
from functools import partial

import structlog
from jwt import Key, PyJWS, PyJWTError

from ringward.auth.authenticator import bearer_token, digest_of
from ringward.auth.claims import ClaimRules, claims_of
from ringward.auth.issuer import IssuerKeys, opened_issuer
from ringward.auth.key_ring import KeyRing
from ringward.auth.settings import OidcSettings
from ringward.auth.token_rights import TokenRights
from ringward.model.caller import Caller, TenantScope
from ringward.model.errors import ErrorCode, Unauthenticated
from ringward.text.memory_limit import usable_memory_bytes

log = structlog.get_logger(__name__)

_MIN_CAPACITY = 10_000  # tokens
_MAX_CAPACITY = 100_000
_MEMORY_PER_TOKEN = 100_000  # bytes; a token takes about 1 kB, so the cache gets a hundredth of the memory
_MAX_EVICTIONS_PER_MINUTE = 1_000  # without a warning; verifying so many again takes under a hundredth of a core
_WARN_EVERY_S = 3_600.0
_EXPIRED_AT_ONCE = 100
_TENANTS_PER_ENTRY = 8  # this many tenants of a token take as much memory as one more token
_MAX_KEY_ID_LENGTH = 1_000  # characters
_JWS = PyJWS()


class OidcTokens:
    """An ``Authenticator`` that verifies tokens with the keys of a ``KeyRing``.

    Source: RFC 8725.

    Args:
        insight_scope: See ``TokenRights``.
    """

    def __init__(
        self, settings: OidcSettings, ring: KeyRing, now_s: Callable[[], float] = time.time, *, insight_scope: str = ""
    ) -> None:
        self._rights = TokenRights(
            settings.roles_claim,
            settings.tenants_claim,
            settings.role_prefix,
            insight_scope,
            settings.roles,
            TenantScope(settings.tenants),
        )
        self._ring = ring
        self._methods = settings.methods
        self._rules = ClaimRules(settings.issuer, settings.audience, settings.clock_skew_s, settings.client_ids)
        self._now_s = now_s
        self._cache = GoodTokens()

    def __repr__(self) -> str:
        return f"<OidcTokens of {self._rules.issuer} {self._ring} {self._cache}>"

    @property
    def issuer_error(self) -> str:
        """See ``Authenticator``."""
        return self._ring.fetch_error

    def known(self, authorization: str | None) -> Caller | None:
        """Return the caller of a cached token that is still valid; see ``Authenticator``."""
        try:
            digest = digest_of(bearer_token(authorization))
        except Unauthenticated:
            return None
        return self._cache.get(digest, self._ring.keys, self._now_s())

    async def authenticate(self, authorization: str | None) -> Caller:
        """Return the caller if the token is the issuer's, for this audience, and valid now.

        Raises Unauthenticated with the contract's code if not; for Unavailable and LimitExceeded see ``KeyRing.find``.
        """
        token = bearer_token(authorization)
        digest = digest_of(token)
        if caller := self._cache.get(digest, self._ring.keys, self._now_s()):
            return caller
        key_id, method = signer_of(token, self._methods)
        if not await self._ring.find(key_id):
            raise _invalid("the issuer has no such key as the token names")
        keys = self._ring.keys
        payload = verified_payload(token, keys, key_id, method)
        expires_s = self._rules.check(payload, self._now_s())
        caller = self._rights.caller(claims_of(payload))
        caller.verify = partial(self._ensure_still_valid, keys, (key_id, method), expires_s)
        self._cache.remember(digest, keys, expires_s=expires_s, caller=caller, now_s=self._now_s())
        return caller

    async def keep_current(self) -> None:
        """Fetch the issuer's keys, until cancelled."""
        await self._ring.refresh_forever()

    def _ensure_still_valid(self, keys: IssuerKeys, name: tuple[str, str], expires_s: float) -> None:
        """Raise Unauthenticated if a stream must end, because its token is no longer valid.

        Args:
            keys: The keys that verified the token.
            name: The id and the method of the signing key.
        """
        present = self._ring.keys
        if present is not keys and present.by_id_and_method.get(name) != keys.by_id_and_method[name]:
            raise _invalid("the issuer has withdrawn the key that signed the token")
        if self._now_s() >= expires_s:
            raise _invalid("the token has expired")


@asynccontextmanager
async def opened_tokens(settings: OidcSettings, *, insight_scope: str) -> AsyncIterator[OidcTokens]:
    """Yield the authenticator of an issuer.

    Raises Misconfigured or Unavailable if its keys cannot be fetched.
    """
    async with opened_issuer(settings) as (issuer, keys):
        yield OidcTokens(settings, KeyRing(issuer, keys, settings), insight_scope=insight_scope)


def signer_of(token: str, methods: Collection[str]) -> tuple[str, str]:
    """Return the key id and the signature method that a token names, unverified.

    Raises Unauthenticated if the token is malformed, or its method is not accepted.
    """
    try:
        header = _JWS.get_unverified_header(token)
    except PyJWTError, UnicodeError:
        header = None
    # PyJWT accepts a critical extension and padding, which we don't.
    if header is None or "crit" in header or "=" in token:
        raise _invalid("the bearer token is not a signed JSON web token")
    key_id = header.get("kid")
    method = header.get("alg")
    if not key_id or len(key_id) > _MAX_KEY_ID_LENGTH:
        raise _invalid("the token does not name its key (kid)")
    if not isinstance(method, str) or method not in methods:
        raise _invalid(f"the token must be signed by one of {', '.join(sorted(methods))}")
    return key_id, method


def verified_payload(token: str, keys: IssuerKeys, key_id: str, method: str) -> bytes:
    """Verify a token's signature, and return its payload.

    Raises Unauthenticated if the key is not for that method, or the signature is not of that key.
    """
    key = keys.by_id_and_method.get((key_id, method))
    if key is None:
        raise _invalid("the key of the token is not for the signature method of the token")
    try:
        return bytes(_JWS.decode(token, Key.load(key, method), algorithms=[method]))
    except PyJWTError as error:
        raise _invalid("the signature of the token is not the issuer's") from error


class GoodTokens:
    """Caches the callers of valid tokens by digest, until the token expires or the issuer's keys change.

    Args:
        max_weight: The capacity, in tokens with few tenants. By default it depends on the node's memory.
    """

    def __init__(self, max_weight: int | None = None) -> None:
        if max_weight is None:
            max_weight = min(_MAX_CAPACITY, max(_MIN_CAPACITY, usable_memory_bytes() // _MEMORY_PER_TOKEN))
        self._max_weight = max_weight
        self._entries: OrderedDict[bytes, tuple[float, Caller]] = OrderedDict()  # expiry time and caller, oldest first
        self._keys: IssuerKeys | None = None
        self._weight = 0
        self._evictions = 0  # of valid tokens, in the current minute
        self._minute = 0.0
        self._warned_at_s = -math.inf

    def __repr__(self) -> str:
        return f"<GoodTokens {len(self._entries)} of {self._max_weight}>"

    def get(self, digest: bytes, keys: IssuerKeys, now_s: float) -> Caller | None:
        """Return the caller of a token that was valid under these keys and has not expired since, else None."""
        entry = self._entries.get(digest)
        return entry[1] if entry is not None and keys is self._keys and now_s < entry[0] else None

    def remember(self, digest: bytes, keys: IssuerKeys, *, expires_s: float, caller: Caller, now_s: float) -> None:
        """Add a token that is valid under these keys; evicts the oldest while they are expired or the cache is full."""
        if keys is not self._keys:
            self._entries.clear()
            self._keys = keys
            self._weight = 0
        if known := self._entries.pop(digest, None):
            self._weight -= _weight_of(known[1])
        self._entries[digest] = expires_s, caller
        self._weight += _weight_of(caller)
        self._evict(now_s)

    def _evict(self, now_s: float) -> None:
        evicted = 0
        while self._entries:
            expires_s, caller = next(iter(self._entries.values()))
            is_valid = now_s < expires_s
            # Remove only a few expired tokens at a time: after a quiet hour, all of them have expired.
            if self._weight <= self._max_weight and (is_valid or evicted >= _EXPIRED_AT_ONCE):
                return
            self._entries.popitem(last=False)
            self._weight -= _weight_of(caller)
            evicted += 1
            if is_valid:
                self._count_eviction(now_s)

    def _count_eviction(self, now_s: float) -> None:
        if now_s // 60 != self._minute:
            self._minute = now_s // 60
            self._evictions = 0
        self._evictions += 1
        if self._evictions > _MAX_EVICTIONS_PER_MINUTE and now_s - self._warned_at_s >= _WARN_EVERY_S:
            self._warned_at_s = now_s
            advice = "use fewer tokens" + (", or give the node more memory" if self._max_weight < _MAX_CAPACITY else "")
            log.warning(
                "more tokens are in use than the node can cache, so it verifies them repeatedly",
                cached=len(self._entries),
                advice=advice,
            )


def _weight_of(caller: Caller) -> int:
    return 1 + len(caller.tenants.patterns) // _TENANTS_PER_ENTRY


def _invalid(text: str) -> Unauthenticated:
    return Unauthenticated(text, ErrorCode.INVALID_BEARER_TOKEN)
