"""The swap and the way back: tokens, pinned versions, and commands that call a Permify."""

from __future__ import annotations

import json
import re
import signal
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import grpc
import pytest

from ringward.proto.base.v1 import service_pb2 as pb
from ringward.tools.client import retries as patient_calls
from ringward.tools.client.connection import NodeAccess, connected
from ringward.tools.client.data_text import parse_stored
from ringward.tools.shadow.known_differences import NO_LONGER_FITS, TOKEN_REFUSED
from ringward.tools.transfer.writing import BatchWriter
from tests.support.commands import SCHEMA, Run
from tests.support.patience import PATIENCE_S
from tests.support.permify_api import permify
from tests.support.programs import node, read_until, started
from tests.tools.shadow.harness import Start, Tenants, fill

ANN = "document:plan#view@user:ann"


def token_of(tenants: Tenants, place: str) -> str:
    return tenants(place)("data", "write", "team:z#member@user:zoe").output.split()[-1]


@pytest.mark.extended
def test_a_missing_pinned_version_is_a_difference(
    shadow: Start, tenants: Tenants, address: str, other_address: str
) -> None:
    version = tenants(address)("schema", "list").output.split()[0]
    with permify(address, {}) as first, shadow(first, other_address, "--lag=10ms") as running:
        tenants(running.grpc)("check", ANN, "--schema-version", version)
        tenants(running.grpc)("check", ANN, "--at", token_of(tenants, first))
        assert running.stop(code=1)["agree"] == 1
    assert [found["cause"] for found in running.differences] == [f"{other_address} lacks schema version {version}"]


@pytest.mark.extended
def test_a_misread_token_is_a_difference(shadow: Start, tenants: Tenants, address: str) -> None:
    def check(asked: bytes, _: grpc.ServicerContext) -> bytes:
        has_token = pb.PermissionCheckRequest.FromString(asked).metadata.snap_token
        return b"" if has_token else pb.PermissionCheckResponse(can="CHECK_RESULT_ALLOWED").SerializeToString()

    with permify(address, {"Check": check}) as second, shadow(address, second, "--lag=10ms") as running:
        tenants(running.grpc)("check", ANN, "--at", token_of(tenants, address))
        running.stop(code=1)
    assert "agrees only without snap token" in running.differences[0]["cause"]


@pytest.mark.extended
def test_a_ban_that_no_longer_fits_is_a_difference(shadow: Start, tenants: Tenants, address: str) -> None:
    text = (
        "entity user {} entity document { relation owner @user relation banned @%s permission view = owner not banned }"
    )
    tenants(address)("schema", "write", "-", stdin=text % "user")
    tenants(address)("data", "write", "document:plan#banned@user:ann")
    tenants(address)("schema", "write", "-", "--lift-bans", stdin=text % "document")
    with permify(address, {"Check": lambda *_: b""}) as first, shadow(first, address, "--lag=10ms") as running:
        tenants(running.grpc)("check", ANN, code=1)
        running.stop(code=1)
    assert running.differences[0]["cause"] == f"{NO_LONGER_FITS}, such as document:plan#banned@user:ann"


@pytest.mark.extended
def test_going_back_needs_drop_tokens(shadow: Start, tenants: Tenants, address: str, other_address: str) -> None:
    check = ("check", ANN, "--at", token_of(tenants, address))
    with permify(other_address, {}) as old:
        with shadow(address, old, "--lag=10ms") as running:
            tenants(running.grpc)(*check)
            assert running.stop()["known"] == {TOKEN_REFUSED: 1}
        with shadow(old, address, "--lag=10ms") as running:
            tenants(running.grpc)(*check, code=2)
            running.stop(code=1)
        assert running.differences[0]["cause"] == TOKEN_REFUSED
        with shadow(old, address, "--drop-tokens") as running:
            tenants(running.grpc)(*check)
            assert "NOT_FOUND" in tenants(running.grpc)("check", "nothing:1#view@user:ann", code=2).stderr
            assert running.stop()["agree"] == 2


@pytest.mark.extended
def test_tokens_are_dropped_over_rest(
    shadow: Start, tenants: Tenants, tenant: str, address: str, tmp_path: Path
) -> None:
    body = json.dumps({"metadata": {"snap_token": token_of(tenants, address)}, "filter": {}}).encode()
    with node(tmp_path, "--http-enabled=true", "--http-port=0") as (process, first):
        fill(tenants(first))
        rest = re.findall(r"[\d.]+:\d+", read_until(process, "HTTP"))[0]
        with shadow(first, address, f"--primary-http={rest}", "--drop-tokens") as running:
            for place, expected in ((rest, (400, False)), (running.http, (200, True))):
                with closing(HTTPConnection(place)) as connection:
                    for sent in (body, iter([body[:40], body[40:]]), body):
                        connection.request("POST", f"/v1/tenants/{tenant}/data/relationships/read", sent)
                        response = connection.getresponse()
                        assert (response.status, b'"bob"' in response.read()) == expected
            running.stop()


@pytest.mark.slow
def test_pagination_of_permify_lists_terminates(tenants: Tenants, run: Run, tenant: str, address: str) -> None:
    run("tenant", "create", tenant, "--address", address)
    with permify(address, {}) as old:
        assert tenant in run("tenant", "list", "--address", old).output
        assert "latest" in tenants(old)("schema", "list").output
        assert "team:a#member@user:bob" in run("export", "-", "--address", old, "--tenant", tenant).output
    stuck = pb.SchemaListResponse(continuous_token="a").SerializeToString()
    with permify(address, {"List": lambda *_: stuck}) as old:
        assert "repeats a page" in tenants(old)("schema", "list", code=2).stderr


@pytest.mark.extended
def test_revokes_reach_permify_for_any_id(
    tenants: Tenants, tenant: str, address: str, other_address: str, tmp_path: Path
) -> None:
    revoked = [
        "team:a#member@user:ann@example.com",
        "document:a:b#owner@team:a",
        "document:a:b$size|integer:1",
        "team:b#member@user:b",
    ]
    for place in (address, other_address):
        tenants(place)("schema", "write", "-", stdin=SCHEMA.replace("@team#member", "@team @team#member"))
        tenants(place)("data", "write", *revoked, "document:a:b#owner@team:a#member")
    tenants(other_address)("schema", "write", "-", stdin=SCHEMA.replace("@team#member", ""))  # fits older versions only
    with (
        permify(other_address, {}) as old,
        started("data", "watch", "--address", address, "--tenant", tenant, "--to", old, home=tmp_path) as process,
    ):
        read_until(process, "copying", from_stderr=True)
        with connected(NodeAccess(address, tenant=tenant)) as source:
            BatchWriter(source).delete([parse_stored(text) for text in revoked])
        read_until(process, "- ")
        here, there = (set(tenants(place)("data", "read").output.split()) for place in (address, other_address))
        assert here == there
        tenants(address)("schema", "write", "-", stdin=SCHEMA + "entity log { relation banned @user }")
        tenants(address)("data", "write", "log:1#banned@user:ann")
        read_until(process, "refuses log:1#banned@user:ann", from_stderr=True)
        process.send_signal(signal.SIGINT)
        assert process.wait(PATIENCE_S) == 1


@pytest.mark.slow
def test_copying_probes_its_target_and_gives_up(
    tenants: Tenants, address: str, other_address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(patient_calls, "_CALL_PAUSES_S", (0, 0))
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    token = token_of(tenants, address)
    tenants(address)("data", "write", "team:a#member@user:new")
    for method, status, expected in (
        ("List", grpc.StatusCode.UNAUTHENTICATED, "saved connection"),
        ("List", grpc.StatusCode.NOT_FOUND, "has no schema"),
        ("Write", grpc.StatusCode.INTERNAL, f"--since {token}"),
    ):
        with permify(other_address, {method: lambda _, context, status=status: context.abort(status, "no")}) as old:
            assert expected in tenants(address)("data", "watch", "--since", token, "--to", old, code=2).stderr
