"""Roles and tenants of OpenID Connect tokens."""

from __future__ import annotations

from dataclasses import replace

import grpc
import pytest

from ringward.auth.settings import KeyFileSettings
from ringward.auth.token_rights import TokenRights
from ringward.model.caller import ALL_ROLES, Role, TenantScope
from ringward.model.errors import PermissionDenied
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from tests.support.client import Client
from tests.support.issuer import RSA, oidc


def caller(claims, roles_claim="", tenants_claim="", roles=(), tenants=()):
    rights = TokenRights(
        roles_claim, tenants_claim, "ringward:", "ringward:insight", frozenset(roles), TenantScope(tenants)
    )
    return rights.caller(claims)


def test_the_roles_of_all_tokens_add_to_those_of_the_claim():
    claims = {"scope": "ringward:write-data"}
    assert caller(claims, roles=[Role.CHECK]).roles == {"check"}
    assert caller(claims, "scope", roles=[Role.CHECK]).roles == {"check", "write-data"}
    assert caller(claims, roles=[Role.ADMIN]).roles == ALL_ROLES


@pytest.mark.parametrize("claim", ["scope", "roles"])
@pytest.mark.parametrize(
    ("of_all_tokens", "named", "tenants"),
    [
        (["*"], [], {"*"}),
        (["acme", "eu-*"], [], {"acme", "eu-*"}),
        (["*"], ["acme"], {"acme"}),
        (["*"], ["no-such-id!"], set()),
        (["acme", "eu-*"], ["globex", "eu-1"], {"eu-1"}),
        (["acme", "eu-*"], ["*"], {"acme", "eu-*"}),
        (["acme", "eu-*"], ["acme*", "eu-west-*"], {"acme", "eu-west-*"}),
    ],
)
def test_a_token_can_only_narrow_the_tenants_of_all_tokens(claim, of_all_tokens, named, tenants):
    claims = {claim: ["ringward:admin", *(f"ringward:tenant:{each}" for each in named)]}
    assert set(caller(claims, "roles", tenants=of_all_tokens).tenants.patterns) == tenants


@pytest.mark.parametrize(
    ("claim", "claims", "roles"),
    [
        ("", {"scope": "ringward:check"}, set()),
        ("", {"scope": "ringward:insight"}, {Role.INSIGHT}),
        ("scope", {"scope": "openid ringward:check read", "scp": ["ringward:write-data"]}, {"check", "write-data"}),
        ("scope", {"scope": "ringward:admin"}, ALL_ROLES),
        ("scope", {}, set()),
        ("realm_access.roles", {"realm_access": {"roles": ["ringward:read", "admin", None]}}, {Role.READ}),
        ("realm_access.roles", {"realm_access": "ringward:admin"}, set()),
        ("https://example.com/roles", {"https://example.com/roles": "ringward:read"}, {Role.READ}),
        ("groups", {"groups": "team ringward:admin"}, set()),
        ("roles", {"roles": {"ringward:read": {"17": "acme.example"}, "other": {"ringward:admin": {}}}}, {Role.READ}),
        ("roles", {"roles": {"ringward:read": True, "ringward:admin": False, "ringward:check": None}}, {Role.READ}),
        ("roles", {"roles": {"ringward:admin": "false"}}, set()),
        ("roles", {"roles": {"ringward:admin": 0}}, set()),
        ("scope", {"scope": {"ringward:admin": {}, "ringward:insight": {}}}, set()),
    ],
)
def test_roles_come_from_the_configured_claim(claim, claims, roles):
    assert caller(claims, claim).roles == roles


@pytest.mark.parametrize(
    ("claim", "claims", "tenants"),
    [
        ("", {"org": "acme", "scope": "ringward:tenant:acme"}, []),
        ("org", {}, []),
        ("org", {"org": "acme"}, ["acme"]),
        ("org", {"org": [7, "eu-1", True]}, ["eu-1", "7"]),
        ("org", {"org": ["*", "eu-*", "ringward:tenant:*", "other acme"]}, []),
        ("org", {"org": {"acme": {}, "eu-1": {"id": "7", "7": {}}}}, ["acme", "eu-1"]),
        ("org", {"org": ["7", {"acme": {"id": "eu-1"}}]}, ["acme", "7"]),
        ("org", {"org": {"acme": ["member"], "eu-1": [], "7": False}}, ["acme"]),
        ("org", {"org": {"*": {}, "eu-*": {}, "ringward:tenant:*": {}}}, []),
        ("org", {"org": {"id": "7", "acme": {}}}, []),
        ("scope", {"scope": "acme ringward:tenant:eu-* ringward:tenant:7"}, ["eu-1", "7"]),
    ],
)
def test_tenants_come_from_the_configured_claim(claim, claims, tenants):
    scope = caller(claims, tenants_claim=claim).tenants
    assert [tenant for tenant in ("acme", "eu-1", "7") if tenant in scope] == tenants


@pytest.mark.parametrize(("tenants", "roles"), [("17", {"check", "read"}), (["17", "18"], {"check"}), ("19", set())])
def test_a_role_of_one_organization_does_not_hold_in_another(tenants, roles):
    granted = {"ringward:check": {"17": "a.example", "18": "b.example"}, "ringward:read": {"17": "a.example"}}
    assert caller({"roles": granted, "org": tenants}, "roles", "org").roles == roles


@pytest.mark.parametrize(
    ("claims", "ending"),
    [
        ({}, "which the token lacks"),
        ({"a": {"id": "7"}}, "which lists nothing"),
        ({"a": "other"}, "the claim 'a'"),
    ],
)
def test_a_refusal_names_the_claim(claims, ending):
    with pytest.raises(PermissionDenied, match=f"has none; its roles come from .*{ending}$"):
        caller(claims, roles_claim="a").require_role(Role.READ, "reading")
    with pytest.raises(PermissionDenied, match=f"tenant 'acme'; its tenants come from .*{ending}$"):
        caller(claims, tenants_claim="a").require_tenant("acme")


def test_a_token_is_named_by_its_subject_or_else_its_client():
    assert [caller(claims).name for claims in ({"sub": "a", "client_id": "b"}, {"client_id": "b"}, {})] == [
        "a",
        "b",
        "",
    ]


async def test_a_node_limits_tokens_and_accepts_named_keys_beside_them(issuer, tmp_path):
    path = tmp_path / "keys.yaml"
    path.write_text("- {name: deploy, key: the-key-for-deployments, roles: write-schema, tenants: t1}")
    auth = replace(
        oidc(issuer), roles=frozenset(), roles_claim="scope", tenants_claim="org", key_file=KeyFileSettings(path)
    )
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, auth=auth)
    async with open_node(settings) as node, grpc.aio.insecure_channel(node.grpc_address) as channel:
        schema = "entity user {}\nentity doc { relation owner @user }"
        await Client(channel, authorization="Bearer the-key-for-deployments").write_schema(schema)
        client = Client(channel, authorization=f"Bearer {RSA.sign(issuer.claims(scope='ringward:check', org='t1'))}")
        for _ in range(3):  # verified, then cached
            assert not await client.can("doc:1#owner@user:ann")
            with pytest.raises(grpc.aio.AioRpcError, match=r"no role in the tenant 't2'.* claim 'org'"):
                await client.can("doc:1#owner@user:ann", tenant="t2")
            with pytest.raises(grpc.aio.AioRpcError, match=r"needs the role 'write-data'.* claim 'scope'"):
                await client.write("doc:1#owner@user:ann")
