"""Parses JSON web tokens, verifies their signatures and checks their claims.

Tokens are parsed here rather than by PyJWT, which takes 0.1 ms per KiB: its loop over the characters would block the
event loop for whatever strangers send. PyJWT verifies the signatures. Source: RFC 7515 §3.1, §5.2.
"""

from __future__ import annotations

import json
import math
from base64 import b64decode, b64encode
from dataclasses import dataclass

from jwt.algorithms import AllowedPublicKeys, get_default_algorithms

from ringward.api.auth.issuer import json_object
from ringward.model.errors import ErrorCode, Unauthenticated

_ALGORITHMS = get_default_algorithms()
_FARTHEST_S = 2**53  # what a float still counts by seconds; Python's JSON also knows NaN, which is within no bounds


class InvalidJws(ValueError):
    """Not a token, or not signed as it says; the text quotes nothing of it."""


@dataclass(frozen=True, slots=True)
class Jws:
    """A token as it says it is signed: nothing of it is known to be true. The repr shows none of it.

    key_id and method: ``kid`` and ``alg``, or None where the header has no text there.
    """

    key_id: str | None
    method: str | None
    _signed: bytes
    _payload: bytes
    _signature: bytes

    def __repr__(self) -> str:
        return "<Jws>"

    @classmethod
    def parse(cls, token: str) -> Jws:
        """Take a token apart. Raises InvalidJws if it is none, or has extensions that must be understood (``crit``)."""
        try:
            header, payload, signature = token.encode("ascii").split(b".")
            members, proof = json_object(_decoded(header)), _decoded(signature)
        except ValueError as error:
            raise InvalidJws("not three parts of base64url, the first a JSON object") from error
        if "crit" in members:
            raise InvalidJws("extensions that must be understood and are not")
        key_id, method = members.get("kid"), members.get("alg")
        return cls(
            key_id if isinstance(key_id, str) else None,
            method if isinstance(method, str) else None,
            header + b"." + payload,
            payload,
            proof,
        )

    def payload(self, key: AllowedPublicKeys, method: str) -> bytes:
        """What was signed. Raises InvalidJws if it was not signed with this key by this method.

        method: one that belongs to the key; given rather than taken from the token, so that the caller must know it.
        """
        algorithm = _ALGORITHMS[method]
        if method != self.method or not algorithm.verify(self._signed, key, self._signature):
            raise InvalidJws("wrong signature")
        return _decoded(self._payload)


def _decoded(segment: bytes) -> bytes:
    """The bytes of a base64url text without padding, in its one proper form."""
    try:
        decoded = b64decode(segment + b"=" * (-len(segment) % 4), altchars=b"-_", validate=True)
    except ValueError as error:
        raise InvalidJws("not base64url") from error
    if b64encode(decoded, altchars=b"-_").rstrip(b"=") != segment:
        raise InvalidJws("not the one proper form of base64url")
    return decoded


@dataclass(frozen=True, slots=True)
class ClaimRules:
    """For whom and by whom tokens must be issued, and by how much clocks may differ.

    audience: may be empty if there are client_ids: those of clients whose tokens need not name an audience.
    """

    issuer: str
    audience: str
    clock_skew_s: float
    client_ids: frozenset[str] = frozenset()

    def check(self, payload: bytes, now_s: float) -> float:
        """Until when the token is good, in seconds since 1970; infinity if it does not expire.

        Times that are given must hold: ``exp`` lies ahead, ``nbf`` and ``iat`` do not; each give or take the skew.
        Raises Unauthenticated with the contract's code for what does not hold. Source: RFC 7519 §4.1.
        """
        claims = claims_of(payload)
        expires_s, not_before_s, issued_s = (_time(claims, name) for name in ("exp", "nbf", "iat"))
        if expires_s is not None and now_s >= expires_s + self.clock_skew_s:
            raise _invalid("the token has expired")
        if not_before_s is not None and now_s < not_before_s - self.clock_skew_s:
            raise _invalid("the token is not valid yet")
        if issued_s is not None and now_s < issued_s - self.clock_skew_s:
            raise _invalid("the token was issued in the future")
        if claims.get("iss") != self.issuer:
            raise Unauthenticated("the token is not from the issuer of this node", ErrorCode.INVALID_ISSUER)
        if not self._is_for_us(claims):
            raise Unauthenticated("the token is not for the audience of this node", ErrorCode.INVALID_AUDIENCE)
        return math.inf if expires_s is None else expires_s + self.clock_skew_s

    def _is_for_us(self, claims: dict[str, object]) -> bool:
        audience = claims.get("aud")
        if audience is None:
            client_id = claims.get("client_id")
            return isinstance(client_id, str) and client_id in self.client_ids
        audiences = audience if isinstance(audience, list) else [audience]
        return bool(self.audience) and self.audience in audiences


def claims_of(payload: bytes) -> dict[str, object]:
    """The claims in a payload. Raises Unauthenticated (INVALID_CLAIMS) if it is not a JSON object."""
    try:
        claims = json.loads(payload)
    except (ValueError, RecursionError):
        claims = None
    if not isinstance(claims, dict):
        raise Unauthenticated("the claims of the token are not a JSON object", ErrorCode.INVALID_CLAIMS)
    return claims


def _time(claims: dict[str, object], name: str) -> float | None:
    value = claims.get(name)
    if value is None:
        return None
    if isinstance(value, bool) or not isinstance(value, int | float) or not -_FARTHEST_S <= value <= _FARTHEST_S:
        raise _invalid(f"the claim {name} is not a time")
    return float(value)


def _invalid(text: str) -> Unauthenticated:
    return Unauthenticated(text, ErrorCode.INVALID_BEARER_TOKEN)
