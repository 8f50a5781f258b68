"""Signing in with the tokens of an OpenID Connect issuer, in Chromium."""

import time
from dataclasses import replace

import grpc
import pytest
import pytest_asyncio
from playwright.async_api import expect

from ringward.api.settings import RestSettings
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from tests.console.pages import card, column, press
from tests.support.client import Client
from tests.support.issuer import EC, RSA, oidc, running_issuer

pytestmark = [pytest.mark.extended, pytest.mark.asyncio(loop_scope="module")]

WHY = "why?subject=user:ann&permission=viewer&entity=doc:plan"


@pytest_asyncio.fixture(loop_scope="module")
async def issuer():
    async with running_issuer(RSA) as running:
        yield running


def token_of(issuer, *roles, key=RSA, tenants=("acme",), **claims):
    scope = " ".join(f"ringward:{role}" for role in roles or ("check", "read", "insight"))
    return key.sign(issuer.claims(scope=scope, tenants=tenants, **claims))


@pytest_asyncio.fixture(loop_scope="module")
async def console(issuer):
    """The console of a node whose tenants `acme` and `other` have a grant each."""
    auth = replace(oidc(issuer), roles=frozenset(), roles_claim="scope", tenants_claim="tenants")
    http = RestSettings(port=0, console=True)
    async with (
        open_node(NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, http=http, auth=auth)) as node,
        grpc.aio.insecure_channel(node.grpc_address) as channel,
    ):
        token = token_of(issuer, "write-data", "write-schema", tenants=["acme", "other"], sub="auth0|hr")
        client = Client(channel, authorization=f"Bearer {token}")
        for tenant in ("acme", "other"):
            await client.write_schema("entity user {} entity doc { relation viewer @user }", tenant)
            await client.write("doc:plan#viewer@user:ann", tenant=tenant)
        yield node.console_url


async def sign_in(page, token):
    await page.get_by_label("Key").fill(token)
    async with page.expect_event("load"):
        await press(page, "Sign in")


@pytest.mark.parametrize("prefix", ["", "Bearer "])
async def test_a_token_opens_the_link_in_its_tenant_and_stays_out_of_addresses(console, issuer, page, prefix):
    addresses = []
    page.on("request", lambda request: addresses.append(request.url))
    await page.goto(f"{console}#/{WHY}")
    token = token_of(issuer)
    await sign_in(page, prefix + token)
    await expect(card(page, "Verdict")).to_contain_text("Allowed")
    await expect(page.get_by_label("Tenant")).to_have_value("acme")
    await expect(column(page, "Written by")).to_have_text(["auth0|hr"])
    assert not any(token in address for address in [*addresses, page.url])
    await press(page, "Sign out")
    await expect(page.get_by_role("heading", name="Sign in")).to_be_visible()
    assert await page.evaluate("sessionStorage.length + localStorage.length") == 0


async def test_a_token_shows_only_what_its_claims_allow(console, issuer, page):
    await page.goto(f"{console}#/{WHY}&tenant=other")
    await sign_in(page, token_of(issuer, "check", "read"))
    await expect(page.get_by_role("alert")).to_contain_text("Your key does not allow this")
    await page.goto(f"{console}#/access?entity=doc:plan&permission=viewer&type=user&tenant=other")
    await page.get_by_role("alert").get_by_role("link", name="acme").click()
    await page.goto(f"{console}#/access?entity=doc:plan&permission=viewer&type=user&tenant=acme")
    await expect(column(page, "Subject")).to_have_text(["user:ann"])
    await expect(page.get_by_text("needs the role insight")).to_be_visible()


@pytest.mark.parametrize(
    ("changes", "reason"),
    [({"exp": 1, "iat": 0, "nbf": 0}, "expired"), ({"aud": "another"}, "audience"), ({"key": EC}, "key")],
)
async def test_a_refused_token_is_told_why(console, issuer, page, changes, reason):
    await page.goto(f"{console}#/{WHY}")
    await sign_in(page, token_of(issuer, **changes))
    await expect(page.get_by_role("heading", name="The key was not accepted")).to_be_visible()
    await expect(page.locator(".detail")).to_contain_text(reason)


async def test_a_token_that_expires_takes_the_rows_away_and_a_new_one_returns_to_the_view(console, issuer, page):
    await page.goto(f"{console}#/history?kind=relationship&tenant=acme")
    await sign_in(page, token_of(issuer))
    await expect(column(page, "Item")).to_have_text(["doc:plan#viewer@user:ann"])
    expired = token_of(issuer, exp=int(time.time()) - 3600, iat=0, nbf=0)
    await page.evaluate("token => sessionStorage.setItem('ringward.key', token)", expired)
    await expect(page.locator(".detail")).to_contain_text("expired")
    await expect(column(page, "Item")).to_have_count(0)
    await sign_in(page, token_of(issuer))
    await expect(column(page, "Item")).to_have_text(["doc:plan#viewer@user:ann"])
