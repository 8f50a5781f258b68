"""Bearer header parsing and preshared keys."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence

import grpc
import pytest
from hypothesis import given
from hypothesis import strategies as st

from ringward.auth.authenticator import NoAuthentication, bearer_token
from ringward.auth.keys import Keys
from ringward.auth.settings import PresharedSettings
from ringward.model.caller import ANONYMOUS
from ringward.model.errors import ErrorCode, Misconfigured, Unauthenticated
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from ringward.proto.base.v1 import service_pb2 as pb
from tests.support.client import Client

KEYS = ("first-key-of-the-node", "second-key-of-the-node")


def keys(*keys: str) -> Keys:
    return Keys(keys)


@given(st.text(min_size=1, max_size=40))
def test_the_token_is_all_that_follows_the_first_space(token: str) -> None:
    assert bearer_token(f"Bearer {token}") == token


@given(st.text(max_size=40).filter(lambda text: not text.lower().startswith("bearer ")))
def test_malformed_header_is_rejected_without_quoting_it(header: str) -> None:
    with pytest.raises(Unauthenticated) as refused:
        bearer_token(header)
    assert refused.value.code is ErrorCode.MISSING_BEARER_TOKEN
    assert str(refused.value) == "expected the header or metadata 'authorization: Bearer <token>'"


@pytest.mark.parametrize("key", KEYS)
async def test_each_configured_key_authenticates(key: str) -> None:
    await keys(*KEYS).authenticate(f"Bearer {key}")
    await keys(*KEYS).authenticate(f"bearer {key}")


@pytest.mark.parametrize(
    "token", [f" {KEYS[0]}", f"{KEYS[0]} ", KEYS[0][:-1], KEYS[0].upper(), ",".join(KEYS), "\udcff"]
)
async def test_unknown_key_is_rejected(token: str) -> None:
    with pytest.raises(Unauthenticated) as refused:
        await keys(*KEYS).authenticate(f"Bearer {token}")
    assert refused.value.code is ErrorCode.INVALID_KEY
    assert token.strip() not in str(refused.value)


def test_a_preshared_key_has_a_stable_name_that_does_not_reveal_it() -> None:
    first, second = (keys(*KEYS).known(f"Bearer {key}").name for key in KEYS)
    assert first == keys(KEYS[0]).known(f"bearer {KEYS[0]}").name != second
    assert first == hashlib.pbkdf2_hmac("sha256", KEYS[0].encode(), b"ringward", 10_000).hex()[:8]


@pytest.mark.parametrize("given", [(), ("",), ("good-key-of-the-node", ""), (" ",)])
def test_at_least_one_key_is_required(given: Sequence[str]) -> None:
    with pytest.raises(Misconfigured, match="at least one key"):
        keys(*given)


def test_no_repr_shows_a_key() -> None:
    settings = NodeSettings(auth=PresharedSettings(KEYS))
    assert "key-of-the-node" not in f"{settings!r} {settings.auth!r} {keys(*KEYS)!r}"
    assert repr(keys(*KEYS)) == "<Keys 2 only>"


async def test_disabled_authentication_accepts_any_caller() -> None:
    assert await NoAuthentication().authenticate(None) is ANONYMOUS
    assert await NoAuthentication().authenticate("nonsense") is ANONYMOUS


async def test_node_with_keys_requires_a_valid_key() -> None:
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, auth=PresharedSettings(KEYS))
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        assert node.asks_for_tokens
        await Client(channel, authorization=f"Bearer {KEYS[1]}").call("Tenancy.List", pb.TenantListRequest())
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await Client(channel, authorization="Bearer wrong").call("Tenancy.List", pb.TenantListRequest())
        assert refused.value.code() is grpc.StatusCode.UNAUTHENTICATED
        assert refused.value.details() == "ERROR_CODE_INVALID_KEY"
