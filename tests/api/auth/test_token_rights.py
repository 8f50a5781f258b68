"""Roles and tenants of OpenID Connect tokens."""

from __future__ import annotations

from dataclasses import replace

import grpc
import pytest

from ringward.api.auth.token_rights import TokenRights
from ringward.api.settings import KeyFileSettings
from ringward.model.caller import ALL_ROLES, UNSCOPED_ROLES, Role
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from tests.support.client import Client
from tests.support.issuer import RSA, oidc


def caller(claims, roles_claim="", tenants_claim=""):
    return TokenRights(roles_claim, tenants_claim, "ringward:", "ringward:insight").caller(claims)


@pytest.mark.parametrize(
    ("claim", "claims", "roles"),
    [
        ("", {"scope": "ringward:check"}, UNSCOPED_ROLES),
        ("", {"scope": "ringward:insight"}, ALL_ROLES),
        ("scope", {"scope": "openid ringward:check read", "scp": ["ringward:write-data"]}, {"check", "write-data"}),
        ("scope", {"scope": "ringward:admin"}, ALL_ROLES),
        ("scope", {}, set()),
        ("realm_access.roles", {"realm_access": {"roles": ["ringward:read", "admin", None]}}, {Role.READ}),
        ("realm_access.roles", {"realm_access": "ringward:admin"}, set()),
        ("https://example.com/roles", {"https://example.com/roles": "ringward:read"}, {Role.READ}),
        ("groups", {"groups": "team ringward:admin"}, set()),
    ],
)
def test_roles_come_from_the_configured_claim(claim, claims, roles):
    assert caller(claims, claim).roles == roles


@pytest.mark.parametrize(
    ("claim", "claims", "tenants"),
    [
        ("", {}, ["acme", "eu-1", "7"]),
        ("org", {}, []),
        ("org", {"org": "acme"}, ["acme"]),
        ("org", {"org": [7, "eu-1", True]}, ["eu-1", "7"]),
        ("org", {"org": ["*", "eu-*", "ringward:tenant:*", "other acme"]}, []),
        ("scope", {"scope": "acme ringward:tenant:eu-* ringward:tenant:7"}, ["eu-1", "7"]),
    ],
)
def test_tenants_come_from_the_configured_claim(claim, claims, tenants):
    scope = caller(claims, tenants_claim=claim).tenants
    assert [tenant for tenant in ("acme", "eu-1", "7") if tenant in scope] == tenants


def test_a_token_is_named_by_its_subject_or_else_its_client():
    assert [caller(claims).name for claims in ({"sub": "a", "client_id": "b"}, {"client_id": "b"}, {})] == [
        "a",
        "b",
        "",
    ]


async def test_a_node_limits_tokens_and_accepts_named_keys_beside_them(issuer, tmp_path):
    path = tmp_path / "keys.yaml"
    path.write_text("- {name: deploy, key: the-key-for-deployments, roles: write-schema, tenants: t1}")
    auth = replace(oidc(issuer), roles_claim="scope", tenants_claim="org", key_file=KeyFileSettings(path))
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, auth=auth)
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        schema = "entity user {}\nentity doc { relation owner @user }"
        await Client(channel, authorization="Bearer the-key-for-deployments").write_schema(schema)
        client = Client(channel, authorization=f"Bearer {RSA.sign(issuer.claims(scope='ringward:check', org='t1'))}")
        for _ in range(3):  # verified, then cached
            assert not await client.can("doc:1#owner@user:ann")
            with pytest.raises(grpc.aio.AioRpcError, match="no role in the tenant 't2'"):
                await client.can("doc:1#owner@user:ann", tenant="t2")
            with pytest.raises(grpc.aio.AioRpcError, match="needs the role 'write-data'"):
                await client.write("doc:1#owner@user:ann")
