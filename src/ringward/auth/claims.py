"""Checks the claims of a JSON web token, with an error code for each kind of fault."""

from __future__ import annotations

import json
from dataclasses import dataclass

from ringward.model.errors import ErrorCode, Unauthenticated

_FARTHEST_S = 2**53  # floats are exact up to here; the range test also rejects NaN, which Python's JSON accepts


@dataclass(frozen=True, slots=True)
class ClaimRules:
    """The issuer and audience that tokens must have, and by how much clocks may differ.

    Attributes:
        audience: May be empty if there are ``client_ids``.
        client_ids: The clients whose tokens need not name an audience.
    """

    issuer: str
    audience: str
    clock_skew_s: float
    client_ids: frozenset[str] = frozenset()

    def check(self, payload: bytes, now_s: float) -> float:
        """Check the claims, and return until when the token is valid, as a Unix time.

        Allowing for the skew, ``exp`` must be in the future, and ``nbf`` and ``iat`` must not, if they are given.
        Raises Unauthenticated with the contract's code for the first claim that fails. Source: RFC 7519 §4.1.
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
        if expires_s is None:
            raise _invalid("the token has no claim exp; every token needs an expiry")
        return expires_s + self.clock_skew_s

    def _is_for_us(self, claims: dict[str, object]) -> bool:
        audience = claims.get("aud")
        if audience is None:
            client_id = claims.get("client_id")
            return isinstance(client_id, str) and client_id in self.client_ids
        audiences = audience if isinstance(audience, list) else [audience]
        return bool(self.audience) and self.audience in audiences


def claims_of(payload: bytes) -> dict[str, object]:
    """Parse the claims of a payload.

    Raises Unauthenticated (INVALID_CLAIMS) if it is not a JSON object.
    """
    try:
        claims = json.loads(payload)
    except ValueError, RecursionError:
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
