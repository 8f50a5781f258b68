"""Names callers by what they sent, without telling any secret."""

from __future__ import annotations

from hashlib import pbkdf2_hmac

from ringward.api.auth.authenticator import bearer_token
from ringward.model.errors import Unauthenticated

_ROUNDS = 10_000  # 5 ms, once for each key; so that a short key is not guessed from its name
_DIGITS = 8
_MOST_CHARACTERS = 200


def key_id_of(authorization: str | None) -> str:
    """The subject of an OpenID Connect token, else a name of the preshared key that stays the same.

    authorization: the header of a call that was let in by it. Empty if there is none.
    """
    if authorization is None:
        return ""
    try:
        token = bearer_token(authorization)
    except Unauthenticated:
        return ""
    return (
        _subject_of(token)
        or pbkdf2_hmac("sha256", token.encode("utf-8", "surrogatepass"), b"ringward", _ROUNDS).hex()[:_DIGITS]
    )


def _subject_of(token: str) -> str:
    """The subject that a token names, or its client if it has none; empty for what is no such token."""
    if token.count(".") != 2:
        return ""
    from ringward.api.auth.json_web_token import unverified_claims  # noqa: PLC0415 - as in auth/authenticator.py

    try:
        claims = unverified_claims(token)
    except Unauthenticated:
        return ""
    named = claims.get("sub") or claims.get("client_id")
    return named[:_MOST_CHARACTERS] if isinstance(named, str) else ""
