"""OIDC discovery at startup: validation, retries and error messages."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import pytest
from aiohttp import ClientSession, web
from structlog.testing import capture_logs

from ringward.auth.issuer import _may_follow, opened_issuer
from ringward.auth.keys import opened_authenticator
from ringward.model.errors import Misconfigured, Unavailable
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from tests.support.issuer import DISCOVERY, KEYS, RSA, FakeIssuer, oidc, running_issuer


async def starting(at: FakeIssuer, **changes: Any) -> None:
    async with opened_issuer(replace(oidc(at), **changes)):
        pass


async def test_a_slash_at_the_end_of_the_issuer_is_not_doubled(issuer: FakeIssuer) -> None:
    issuer.discovery = {"issuer": f"{issuer.url}/"}
    await starting(issuer, issuer=f"{issuer.url}/")
    assert issuer.asked == {DISCOVERY: 1, KEYS: 1}


async def test_unreachable_issuer_is_retried_then_named_in_the_error(node_settings: NodeSettings) -> None:
    async with running_issuer(RSA) as gone:
        settings = replace(node_settings, auth=oidc(gone))
    with capture_logs() as logs, pytest.raises(Unavailable, match=f"cannot start .*{gone.url}"):
        async with open_node(settings):
            pass
    assert [entry["event"] for entry in logs] == ["the token issuer cannot be reached yet"]


@pytest.mark.parametrize("path", [DISCOVERY, KEYS])
async def test_start_succeeds_if_the_issuer_recovers_in_time(issuer: FakeIssuer, path: str) -> None:
    async def fail_once(_: web.Request) -> web.StreamResponse:
        del issuer.failing[path]
        return web.Response(status=503)

    issuer.failing[path] = fail_once
    await starting(issuer)
    assert issuer.asked[path] == 2


async def test_unresponsive_issuer_times_out(issuer: FakeIssuer) -> None:
    never = asyncio.Event()

    async def silent(_: web.Request) -> web.StreamResponse:
        await never.wait()
        return web.Response()

    issuer.failing[KEYS] = silent
    with pytest.raises(Unavailable, match="no answer in time"):
        await starting(issuer, fetch_timeout_s=0.05)
    never.set()


async def test_an_error_without_a_message_is_named_by_its_type(
    issuer: FakeIssuer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ClientSession, "get", Mock(side_effect=ConnectionResetError))
    with pytest.raises(Unavailable, match=f"{DISCOVERY}: ConnectionResetError$"):
        await starting(issuer, start_tries=1)


@pytest.mark.parametrize(
    ("body", "said"), [(b"<html>", "not JSON"), (b"[]", "not a JSON object"), (b" " * 300_000, "longer than")]
)
@pytest.mark.parametrize("path", [DISCOVERY, KEYS])
async def test_unexpected_response_is_described_in_the_error(
    issuer: FakeIssuer, path: str, body: bytes, said: str
) -> None:
    async def answer(_: web.Request) -> web.StreamResponse:
        return web.Response(body=body)

    issuer.failing[path] = answer
    with pytest.raises(Unavailable, match=said) as refused:
        await starting(issuer)
    assert path in str(refused.value)


async def test_a_redirect_is_not_followed(issuer: FakeIssuer) -> None:
    async def moved(_: web.Request) -> web.StreamResponse:
        raise web.HTTPFound(f"{issuer.url}/elsewhere")

    issuer.failing[DISCOVERY] = moved
    with pytest.raises(Unavailable, match="status 302"):
        await starting(issuer)
    assert "/elsewhere" not in issuer.asked


@pytest.mark.parametrize(
    ("document", "said"),
    [
        ({"issuer": "https://other"}, "speaks for the issuer 'https://other'"),
        ({"issuer": None}, "speaks for the issuer None"),
        ({"jwks_uri": None}, "jwks_uri must be"),
        ({"jwks_uri": 7}, "jwks_uri must be"),
        ({"jwks_uri": "file:///etc/passwd"}, "jwks_uri must be"),
        ({"jwks_uri": "http://[broken"}, "jwks_uri must be"),
    ],
)
async def test_invalid_discovery_document_is_not_retried(
    issuer: FakeIssuer, document: dict[str, Any], said: str
) -> None:
    issuer.discovery = document
    with pytest.raises(Misconfigured, match=said):
        await starting(issuer)
    assert issuer.asked[DISCOVERY] == 1


def test_https_issuer_cannot_downgrade_to_http() -> None:
    assert _may_follow("https://issuer", "https://keys.example/x")
    assert not _may_follow("https://issuer", "http://issuer/keys")
    assert _may_follow("http://localhost", "http://localhost/keys")


async def test_proxies_of_the_environment_are_not_used(issuer: FakeIssuer, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("HTTP_PROXY", "http_proxy", "ALL_PROXY"):
        monkeypatch.setenv(name, "http://127.0.0.1:1")
    await starting(issuer)


async def test_repr_shows_the_issuer_and_no_token(issuer: FakeIssuer) -> None:
    token = RSA.sign(issuer.claims())
    async with opened_authenticator(oidc(issuer)) as authenticator:
        await authenticator.authenticate(f"Bearer {token}")
        assert issuer.url in repr(authenticator)
        assert "<GoodTokens 1 of" in repr(authenticator)
        assert token not in repr(authenticator)
