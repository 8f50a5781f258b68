"""Parsing tokens and verifying their signatures."""

from __future__ import annotations

import base64
import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from jwt.algorithms import get_default_algorithms

from ringward.auth.issuer import IssuerKeys
from ringward.auth.oidc import signer_of, verified_payload
from ringward.model.errors import Unauthenticated
from tests.support.issuer import SigningKey

METHODS = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"]
KEY = SigningKey("jws", "ES256")
TOKEN = KEY.sign({"sub": "ann"})


def payload_of(token: str, key: SigningKey = KEY, method: str = "ES256") -> bytes:
    """The payload, verified with a key that the issuer lists for one method."""
    keys = IssuerKeys({("jws", method): key.pair.public_key()}, frozenset({"jws"}), b"")
    return verified_payload(token, keys, *signer_of(token, METHODS))


def header(members: Any) -> str:
    return base64.urlsafe_b64encode(json.dumps(members).encode()).rstrip(b"=").decode()


@pytest.mark.parametrize("method", METHODS)
def test_only_the_signing_key_verifies_a_token(method: str) -> None:
    key = SigningKey("jws", method)
    token = key.sign(b"anything at all")
    assert signer_of(token, METHODS) == ("jws", method)
    assert payload_of(token, key, method) == b"anything at all"
    with pytest.raises(Unauthenticated, match="signature of the token"):
        payload_of(token, SigningKey("other", method), method)


def test_a_key_verifies_only_its_own_method() -> None:
    rsa = SigningKey("jws")
    with pytest.raises(Unauthenticated, match="not for the signature method"):
        payload_of(rsa.sign(b"x"), rsa, "RS512")


@pytest.mark.parametrize("place", range(0, len(TOKEN), 7))
def test_a_changed_token_is_rejected(place: int) -> None:
    with pytest.raises(Unauthenticated):
        payload_of(TOKEN[:place] + ("A" if TOKEN[place] != "A" else "B") + TOKEN[place + 1 :])


@pytest.mark.parametrize(
    "token",
    [
        "",
        ".",
        "..",
        "a.b",
        f"{TOKEN}.",
        f"{TOKEN}=",
        f"{TOKEN}==",
        f" {TOKEN}",
        f"{TOKEN}\n",
        TOKEN.replace(".", "..", 1),
        f"{header([])}.e30.AAAA",
        f"{header('text')}.e30.AAAA",
        f"{header({'alg': 'ES256', 'kid': 'jws', 'crit': ['b64'], 'b64': False})}.e30.AAAA",
        f"{header({'alg': 'ES256'})}.e30.AAAB=",
        "ünicode.e30.AAAA",
        "\udcff.e30.AAAA",
    ],
    ids=lambda _: "token",  # not the text: keys differ from one worker to the next
)
def test_malformed_tokens_are_rejected(token: str) -> None:
    with pytest.raises(Unauthenticated, match="not a signed JSON web token"):
        signer_of(token, METHODS)


@pytest.mark.parametrize("name", ["kid", "alg"])
@pytest.mark.parametrize("value", [None, 7, ["RS256"], {"a": 1}, True])
def test_key_id_and_method_must_be_strings(name: str, value: Any) -> None:
    with pytest.raises(Unauthenticated):
        signer_of(f"{header({'alg': 'RS256', 'kid': 'jws', name: value})}.e30.AAAA", METHODS)


@given(st.text(alphabet='ab-_=.{}"e30J9\x00ü', max_size=60) | st.text(max_size=40))
def test_random_text_is_rejected(token: str) -> None:
    with pytest.raises(Unauthenticated):
        payload_of(token)


@given(payload=st.binary(max_size=100))
def test_any_payload_is_returned_unchanged(payload: bytes) -> None:
    assert payload_of(KEY.sign(payload)) == payload


def test_a_signed_payload_that_is_not_base64url_is_rejected() -> None:
    signed = f"{header({'alg': 'ES256', 'kid': 'jws'})}.e30!"
    proof = get_default_algorithms()["ES256"].sign(signed.encode(), KEY.pair)
    with pytest.raises(Unauthenticated, match="not a signed JSON web token"):
        payload_of(f"{signed}.{base64.urlsafe_b64encode(proof).rstrip(b'=').decode()}")
