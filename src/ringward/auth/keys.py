"""Authenticates callers by keys: the preshared keys of the configuration, and the named keys of a file."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from functools import partial
from hashlib import pbkdf2_hmac

import structlog

from ringward.auth.authenticator import Authenticator, NoAuthentication, bearer_token, digest_of
from ringward.auth.key_file import NamedKey, parse_keys, read_key_file, remaining_keys
from ringward.auth.revocations import Revocations
from ringward.auth.settings import AuthSettings, InsightSettings, KeyFileSettings, OidcSettings
from ringward.model.caller import ALL_ROLES, UNSCOPED_ROLES, Caller, TenantScope, granted_roles
from ringward.model.errors import ErrorCode, Misconfigured, Unauthenticated

log = structlog.get_logger(__name__)

_NAME_ROUNDS = 10_000  # 5 ms, once for each key, so that a short key can't be guessed from its name
_NAME_DIGITS = 8


class Keys:
    """An ``Authenticator`` that looks up the SHA-256 digest of a token.

    Valid headers are cached, which saves the digest. Neither lookup leaks a key by its timing: a dict compares texts
    only if their hashes are equal, and Python seeds these at random.

    Args:
        preshared: Keys with every role but insight.
        insight: Keys with every role.
        tokens: Authenticates the bearer tokens that are not keys.

    Attributes:
        file_error: Why the file could not be used when it was last read; empty if it could.

    Raises:
        Misconfigured: For an empty key, for no keys at all, and for a file that can't be used.
    """

    def __init__(
        self,
        preshared: Sequence[str] = (),
        *,
        insight: Sequence[str] = (),
        file: KeyFileSettings | None = None,
        tokens: Authenticator | None = None,
    ) -> None:
        if not all(key.strip() for key in (*preshared, *insight)) or not (preshared or insight or file):
            raise Misconfigured("preshared authentication needs at least one key, and none may be empty")
        self._unnamed: dict[bytes, Caller] = {}
        # Insight keys come last, so a key that is in both lists has every role.
        for keys, roles in ((preshared, UNSCOPED_ROLES), (insight, ALL_ROLES)):
            for key in keys:
                self._unnamed[digest_of(key)] = Caller(partial(name_of_key, key), roles=roles)
        self._callers = self._unnamed
        self._by_header: dict[str | None, Caller] = {}
        self._named: dict[NamedKey, Caller] = {}
        self._tokens = tokens
        self._file = file
        self._content = b""  # the last content that was valid
        self._is_reduced = False  # whether an invalid file has revoked some keys of that content
        self._rejected: bytes | None = None  # the last content that was invalid, so that it is not parsed again
        self._is_rejected_searched = False
        self.file_error = ""
        self.revocations = Revocations()
        if file is not None:
            self._content = read_key_file(file.path)
            self._replace_named(self._parse(file, self._content))

    def __repr__(self) -> str:
        return f"<Keys {len(self._callers)} {self._tokens or 'only'}>"

    @property
    def is_file_invalid(self) -> bool:
        """Whether the file could not be used when it was last read, so that earlier keys are in force."""
        return bool(self.file_error)

    @property
    def issuer_error(self) -> str:
        """See ``Authenticator``."""
        return self._tokens.issuer_error if self._tokens else ""

    def has_key(self, name: str) -> bool:
        """Return whether the key file has a key of that name."""
        return any(key.name == name for key in self._named)

    def known(self, authorization: str | None) -> Caller | None:
        """See ``Authenticator``."""
        if caller := self._by_header.get(authorization):
            return caller
        try:
            token = bearer_token(authorization)
        except Unauthenticated:
            return None
        if caller := self._callers.get(digest_of(token)):
            # Cache only the canonical spelling, so that there is at most one entry for each key.
            self._by_header[f"Bearer {token}"] = caller
            return caller
        return self._tokens.known(authorization) if self._tokens else None

    async def authenticate(self, authorization: str | None) -> Caller:
        """Return the caller of a key, or else delegate to ``tokens``; see ``Authenticator``.

        Without ``tokens``, the code of a refusal is INVALID_KEY.
        """
        digest = digest_of(bearer_token(authorization))
        caller = self._callers.get(digest)
        if caller is not None:
            return caller
        self.revocations.note_rejection(digest)
        if self._tokens is None:
            raise Unauthenticated("the bearer token is none of the node's keys", ErrorCode.INVALID_KEY)
        return await self._tokens.authenticate(authorization)

    async def keep_current(self) -> None:
        """See ``Authenticator``."""
        async with asyncio.TaskGroup() as group:
            if self._tokens is not None:
                group.create_task(self._tokens.keep_current())
            while self._file is not None:
                await asyncio.sleep(self._file.check_interval_s)
                await self._reload(self._file)

    async def _reload(self, file: KeyFileSettings) -> None:
        """Load the file's keys if they have changed.

        If the file is invalid, log the reason once, and keep only those of the current keys that it still has. A
        deleted file has none. If a file exists but can't be read, its keys are unknown, and all stay.
        """
        content = None
        try:
            content = await asyncio.to_thread(read_key_file, file.path)
            if content != self._rejected:
                await self._load(file, content)
                return
        except Misconfigured as error:
            if self.file_error != str(error):
                self.file_error = str(error)
                log.error("the key file cannot be used; new keys and roles don't apply", error=str(error))  # noqa: TRY400
            if isinstance(error.__cause__, FileNotFoundError):
                content = b""
        if content is not None:
            await self._revoke_removed(content)

    async def _load(self, file: KeyFileSettings, content: bytes) -> None:
        if content != self._content or self._is_reduced:
            self._replace_named(await asyncio.to_thread(self._parse, file, content))
            self._content = content
            self._is_reduced = False
            log.info("the key file was reloaded", file=str(file.path), keys=len(self._named))
        self._rejected = None
        self.file_error = ""

    async def _revoke_removed(self, invalid: bytes) -> None:
        """Revoke the keys that were removed from an invalid file, so that a typo can't keep a leaked key valid."""
        if invalid != self._rejected:
            # Wait for the next read: this one may have met a file that was half written.
            self._rejected = invalid
            self._is_rejected_searched = False
            return
        if self._is_rejected_searched:
            return
        self._is_rejected_searched = True
        keys = await asyncio.to_thread(remaining_keys, list(self._named), invalid)
        if count := len(self._named) - len(keys):
            self._replace_named(keys)
            self._is_reduced = True
            log.warning("keys that the invalid key file no longer has were revoked", keys=count)

    def _parse(self, file: KeyFileSettings, content: bytes) -> Sequence[NamedKey]:
        keys = parse_keys(content, name=str(file.path))
        reserved = {*self._unnamed, *([digest_of(file.cluster_key)] if file.cluster_key else [])}
        for key in keys:
            if key.digest in reserved:
                raise Misconfigured(
                    f"{file.path}:{key.line}: the key {key.name!r} is also in distributed.cluster_key,"
                    " authn.preshared.keys or insight.keys, where it has no limits; give it a value of its own"
                )
        return keys

    def _replace_named(self, keys: Sequence[NamedKey]) -> None:
        """Replace the named keys, and revoke the callers of those that were changed or removed.

        An unchanged key keeps its ``Caller``, and so its open streams.
        """
        previous = self._named
        self._named = {key: previous.pop(key) if key in previous else _caller_of(key) for key in keys}
        self._callers = self._unnamed | {key.digest: caller for key, caller in self._named.items()}
        self._by_header = {}
        for caller in previous.values():
            caller.is_revoked = True
        self.revocations.update(dropped=previous, current=keys)
        for key in previous:
            if successor := self._callers.get(key.digest):
                successor.on_denied = partial(self.revocations.note_rejection, key.digest)


def is_token_subject(authenticator: Authenticator, settings: AuthSettings | None, name: str) -> bool:
    """Return whether a caller of that name is the subject of a token, and not a key."""
    is_key = isinstance(authenticator, Keys) and authenticator.has_key(name)
    return isinstance(settings, OidcSettings) and not is_key


def name_of_key(key: str) -> str:
    """Return a stable name for an unnamed key, which does not reveal the key."""
    return pbkdf2_hmac("sha256", key.encode("utf-8", "surrogatepass"), b"ringward", _NAME_ROUNDS).hex()[:_NAME_DIGITS]


@asynccontextmanager
async def opened_authenticator(
    settings: AuthSettings | None, insight: InsightSettings | None = None
) -> AsyncIterator[Authenticator]:
    """Yield the authenticator of a node; without settings, the node is open to all.

    The caller must run its ``keep_current``. Raises Misconfigured or Unavailable, with the reason, if no caller could
    ever be authenticated.
    """
    insight = insight or InsightSettings()
    if settings is None:
        yield NoAuthentication()
    elif isinstance(settings, OidcSettings):
        from ringward.auth.oidc import opened_tokens  # noqa: PLC0415 - takes a fifth of a node's startup time

        async with opened_tokens(settings, insight_scope=insight.scope) as tokens:
            has_keys = insight.keys or settings.key_file
            yield Keys(insight=insight.keys, file=settings.key_file, tokens=tokens) if has_keys else tokens
    else:
        yield Keys(settings.keys, insight=insight.keys, file=settings.key_file)


def _caller_of(key: NamedKey) -> Caller:
    return Caller(key.name, roles=granted_roles(key.roles), tenants=TenantScope(key.tenants))
