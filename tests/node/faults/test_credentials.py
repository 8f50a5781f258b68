"""A node reports the faults of its keys, issuer and certificates, until they end."""

import json
from contextlib import AsyncExitStack
from datetime import UTC, datetime, timedelta

import grpc
import pytest
import trustme
from aiohttp import web

from ringward.api.tls import ListenerTls
from ringward.auth import key_ring
from ringward.auth.settings import InsightSettings, KeyFileSettings, PresharedSettings
from ringward.node.faults.credentials import certificate_findings
from tests.support.certificates import Files, issue
from tests.support.client import Client
from tests.support.eventually import eventually
from tests.support.findings import exported, shows
from tests.support.issuer import EC, KEYS, SigningKey, oidc, running_issuer
from tests.support.reporting import SCHEMA, described, opened

pytestmark = pytest.mark.usefixtures("endless_step")

QUESTION = "doc:1#viewer@user:ann"
DAY = timedelta(days=1)


def key(name, tenants="*"):
    return {"name": name, "key": name * 8, "roles": ["admin"], "tenants": [tenants]}


def using(client, token):
    return Client(client._channel, authorization=f"Bearer {token}")


def write_keys(folder, *more):
    (folder / "new").write_text(json.dumps([key("admin"), key("scoped", "own"), *more]))
    return (folder / "new").replace(folder / "keys.yaml")


async def opened_with_keys(stack, folder):
    file = KeyFileSettings(write_keys(folder, key("billing")), check_interval_s=0.01)
    node, client = await opened(stack, metrics=True, auth=PresharedSettings((), file))
    return node, *(using(client, name * 8) for name in ("admin", "scoped", "billing"))


async def is_rejected(call):
    with pytest.raises(grpc.aio.AioRpcError) as failure:  # also if it is admitted, since there is no schema
        await call
    return failure.value.code().name in ("UNAUTHENTICATED", "PERMISSION_DENIED")


@pytest.mark.parametrize("left", [[], [key("billing") | {"roles": ["read"]}], [key("billing", "other")]])
async def test_a_key_file_that_locks_the_applications_out_is_failing(tmp_path, left):
    async with AsyncExitStack() as stack:
        node, admin, scoped, billing = await opened_with_keys(stack, tmp_path)
        write_keys(tmp_path, *left)
        for _ in range(3):
            await eventually(lambda: is_rejected(billing.can(QUESTION)))
        await shows(node, admin, "callers_locked_out", "failing")
        assert "billing" in str((await described(admin)).verdict)
        assert "billing" not in str(await described(scoped))
        write_keys(tmp_path, key("billing"))
        await shows(node, admin, "callers_locked_out", None)
        await billing.write_schema(SCHEMA)
        assert (await described(admin)).verdict.state == "healthy"


async def test_unknown_keys_and_foreign_tenants_are_degraded_until_a_call_is_accepted(tmp_path):
    async with AsyncExitStack() as stack:
        node, admin, scoped, billing = await opened_with_keys(stack, tmp_path)
        for call in (using(admin, "wrong").can, using(admin, "wrong").write, scoped.can):
            assert await is_rejected(call(QUESTION))
        await shows(node, admin, "all_calls_rejected", "degraded")
        assert "failing" not in (await exported(node)).values()
        await billing.write_schema(SCHEMA)
        await shows(node, admin, "all_calls_rejected", None)


async def test_a_broken_key_file_is_degraded_and_a_scoped_key_gets_no_cause(tmp_path):
    async with AsyncExitStack() as stack:
        node, admin, scoped, _ = await opened_with_keys(stack, tmp_path)
        write_keys(tmp_path, key("broken", "a secret tenant"))
        await shows(node, admin, "key_file_invalid", "degraded")
        assert "tenants[0]" in (await described(admin)).verdict.findings[0].cause
        assert "tenants[0]" not in str(await described(scoped))
        write_keys(tmp_path)
        await shows(node, admin, "key_file_invalid", None)


async def test_the_issuers_keys_are_stale_until_a_retry_succeeds(monkeypatch):
    async def fail(_):
        return web.Response(status=503)

    monkeypatch.setattr(key_ring, "_RETRY_S", 0.01)
    async with running_issuer(EC) as issuer, AsyncExitStack() as stack:
        node, client = await opened(stack, metrics=True, auth=oidc(issuer), insight=InsightSettings(keys=("admin",)))
        issuer.failing[KEYS] = fail
        with pytest.raises(grpc.aio.AioRpcError):
            await using(client, SigningKey("new", "ES256").sign(issuer.claims())).can(QUESTION)
        await shows(node, using(client, "admin"), "issuer_keys_stale", "degraded")
        issuer.failing.clear()
        await shows(node, using(client, "admin"), "issuer_keys_stale", None)


async def test_an_expired_certificate_is_failing_until_a_renewal_can_be_loaded(tmp_path):
    files = Files(tmp_path)
    files.write(issue(trustme.CA(), expires=datetime.now(UTC) - DAY))
    async with AsyncExitStack() as stack:
        node, client = await opened(stack, metrics=True, http_tls=files.settings())
        files.key.write_text("half a key")
        await shows(node, client, "certificate_file_invalid", "degraded")
        await shows(node, client, "certificate_expired", "failing")
        files.write(issue(trustme.CA()))
        await shows(node, client, "certificate_expired", None)
        await shows(node, client, "certificate_file_invalid", None)


@pytest.mark.parametrize(
    ("age_days", "days_left", "kinds"),
    [
        (350, 15, []),
        (352, 13, ["certificate_expiring"]),
        (0.7, 0.3, []),
        (0.9, 0.1, ["certificate_expiring"]),
        (-1, 90, ["certificate_not_yet_valid"]),
    ],
)
def test_the_notice_of_expiry_depends_on_the_lifetime(tmp_path, age_days, days_left, kinds):
    now = datetime.now(UTC)
    files = Files(tmp_path)
    files.write(trustme.CA().issue_cert("localhost", not_before=now - age_days * DAY, not_after=now + days_left * DAY))
    assert [each.kind for each in certificate_findings("grpc", ListenerTls(files.settings()), now=now)] == kinds


@pytest.mark.parametrize(("days_left", "kind"), [(1, "ca_expiring"), (-1, "ca_expired")])
def test_the_intermediate_and_the_client_ca_expire_too(tmp_path, days_left, kind):
    root = trustme.CA()
    files = Files(tmp_path)
    files.write(issue(root.create_child_ca(), expires=datetime(9000, 1, 1, tzinfo=UTC)))
    files.client_ca.write_bytes(root.cert_pem.bytes())
    tls = ListenerTls(files.settings(asks_clients=True))
    now = tls.identity.authorities["client CA"].end - days_left * DAY
    assert [each.kind for each in certificate_findings("peer", tls, now=now)] == [kind, kind]
