"""The interface that identifies callers by their bearer token, and the parsing of that token."""

from __future__ import annotations

from hashlib import sha256
from typing import Protocol

from ringward.model.caller import ANONYMOUS, Caller
from ringward.model.errors import ErrorCode, Unauthenticated

_MAX_TOKEN_LENGTH = 16 * 1024  # characters; bounds the work of verifying a token on the event loop


class Authenticator(Protocol):
    """Identifies callers by their ``authorization`` header."""

    @property
    def issuer_error(self) -> str:
        """Why the latest fetch of the token issuer's keys failed; empty if it succeeded, or there is no issuer."""
        return ""

    def known(self, authorization: str | None) -> Caller | None:  # noqa: ARG002 - a default
        """Return the caller if ``authenticate`` would return it without waiting, else None.

        None does not mean that the token is invalid.
        """
        return None

    async def authenticate(self, authorization: str | None) -> Caller:
        """Return the caller whose token the header has.

        Raises Unauthenticated if it has no valid one, and Unavailable if that cannot be known now. Suspends only where
        something must be fetched; may be cancelled.
        """
        ...

    async def keep_current(self) -> None:
        """Refresh keys until cancelled; returns if there are none to refresh."""
        ...


class NoAuthentication:
    """The ``Authenticator`` of an open node: every caller is anonymous and has all roles."""

    issuer_error = ""

    def __repr__(self) -> str:
        return "<NoAuthentication>"

    def known(self, authorization: str | None) -> Caller:  # noqa: ARG002 - a port
        """See ``Authenticator``."""
        return ANONYMOUS

    async def authenticate(self, authorization: str | None) -> Caller:  # noqa: ARG002 - a port
        """See ``Authenticator``."""
        return ANONYMOUS

    async def keep_current(self) -> None:
        """Nothing to do."""


def bearer_token(authorization: str | None) -> str:
    """Return the token of ``Bearer <token>``: everything after the first space, further spaces included.

    The scheme is case-insensitive. Raises Unauthenticated (MISSING_BEARER_TOKEN) for anything else, without quoting it:
    it may be a secret in the wrong form.
    """
    scheme, _, token = (authorization or "").partition(" ")
    if not token or (scheme != "Bearer" and scheme.lower() != "bearer"):
        text = "expected the header or metadata 'authorization: Bearer <token>'"
        raise Unauthenticated(text, ErrorCode.MISSING_BEARER_TOKEN)
    if len(token) > _MAX_TOKEN_LENGTH:
        text = f"the bearer token is longer than {_MAX_TOKEN_LENGTH} characters"
        raise Unauthenticated(text, ErrorCode.INVALID_BEARER_TOKEN)
    return token


def digest_of(token: str) -> bytes:
    """Return the SHA-256 digest of a key or token."""
    return sha256(token.encode("utf-8", "surrogatepass")).digest()
