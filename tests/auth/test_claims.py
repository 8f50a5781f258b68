"""Validation of token claims: times, audience and client."""

from __future__ import annotations

import json
import math
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.auth.claims import ClaimRules
from ringward.model.errors import ErrorCode, Unauthenticated

RULES = ClaimRules("https://issuer", "api", clock_skew_s=30.0)
GOOD = {"iss": "https://issuer", "aud": "api", "exp": 2**40}


def check(now_s: float = 1_000.0, **claims: object) -> float:
    return RULES.check(json.dumps(GOOD | claims).encode(), now_s)


@given(expires_s=st.integers(0, 2**40), now_s=st.floats(0, 2**40))
def test_token_is_valid_until_expiry_plus_clock_skew(expires_s: int, now_s: float) -> None:
    if now_s < expires_s + 30.0:
        assert check(now_s, exp=expires_s) == expires_s + 30.0
    else:
        with pytest.raises(Unauthenticated, match="expired"):
            check(now_s, exp=expires_s)


@pytest.mark.parametrize("name", ["nbf", "iat"])
def test_token_is_valid_from_its_start_time_minus_clock_skew(name: str) -> None:
    claims: dict[str, Any] = {name: 1_000}
    check(970.0, **claims)
    with pytest.raises(Unauthenticated):
        check(969.9, **claims)


def test_a_token_needs_an_expiry() -> None:
    with pytest.raises(Unauthenticated, match="no claim exp"):
        check(exp=None)


@pytest.mark.parametrize("name", ["exp", "nbf", "iat"])
@pytest.mark.parametrize("time", ["1000", True, [1000], {}, math.nan, math.inf, -math.inf, 10**400, "", 1e300])
def test_invalid_time_claim_is_rejected(name: str, time: object) -> None:
    claims: dict[str, Any] = {name: time}
    with pytest.raises(Unauthenticated, match=f"the claim {name} is not a time"):
        check(**claims)


@pytest.mark.parametrize("audience", ["apix", "ap", "", 7, {"api": 1}, [], [["api"]], ["x", None]])
def test_audience_must_match_exactly(audience: object) -> None:
    with pytest.raises(Unauthenticated) as refused:
        check(aud=audience)
    assert refused.value.code is ErrorCode.INVALID_AUDIENCE


COGNITO = ClaimRules("https://issuer", "", clock_skew_s=30.0, client_ids=frozenset({"web", "batch"}))
"""Amazon Cognito's access tokens name the client they were issued to, and no audience."""


def check_by(rules: ClaimRules, **claims: object) -> None:
    rules.check(json.dumps({"iss": "https://issuer", "exp": 2**40, "token_use": "access"} | claims).encode(), 1_000.0)


def test_a_token_without_audience_is_good_if_its_client_is_known() -> None:
    check_by(COGNITO, client_id="web")
    check_by(replace(COGNITO, audience="api"), client_id="batch")
    check_by(replace(COGNITO, audience="api"), aud="api", client_id="stranger")


@pytest.mark.parametrize(
    "claims",
    [{}, {"client_id": "we"}, {"client_id": ""}, {"client_id": ["web"]}, {"client_id": None}]
    + [{"client_id": "web", "aud": audience} for audience in ("", "other", [], ["other"], "web")],
)
def test_unknown_client_or_wrong_audience_is_rejected(claims: dict[str, Any]) -> None:
    for rules in (COGNITO, replace(COGNITO, audience="api"), RULES):
        with pytest.raises(Unauthenticated) as refused:
            check_by(rules, **claims)
        assert refused.value.code is ErrorCode.INVALID_AUDIENCE


@given(st.binary(max_size=60))
def test_random_payload_raises_unauthenticated(payload: bytes) -> None:
    with pytest.raises(Unauthenticated):
        RULES.check(payload, 0.0)


@pytest.mark.parametrize("payload", [b"[" * 100_000, b'{"a":' * 100_000, b"9" * 10_000])
def test_malformed_payload_is_rejected_as_invalid_claims(payload: bytes) -> None:
    with pytest.raises(Unauthenticated) as refused:
        RULES.check(payload, 0.0)
    assert refused.value.code is ErrorCode.INVALID_CLAIMS
