from __future__ import annotations

import json
import os
import re
import signal
import time
from contextlib import closing
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import grpc
import pytest

from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.tools.client.connection import NodeAccess, connected
from ringward.tools.client.pages import pages
from ringward.tools.shadow.known_differences import NO_LONGER_FITS, STORED_BEFORE_CONTEXT, USERSETS_LISTED
from tests.support.commands import SCHEMA, Run
from tests.support.permify_api import permify
from tests.support.programs import node, read_until, started
from tests.tools.shadow.harness import Start, Tenants, fill


@pytest.mark.slow
def test_callers_get_the_primarys_answers_and_differences_are_saved(
    shadow: Start, tenants: Tenants, run: Run, address: str, other_address: str, tmp_path: Path
) -> None:
    tenants(other_address)("data", "delete", "team:a#member@user:bob")
    with shadow(address, other_address, "--lag=100ms") as running:
        asked = tenants(running.grpc)
        asked("check", "document:plan#view@user:ann", "document:plan#view@user:bob")
        assert asked("lookup", "document#view@user:bob").output == "document:plan\n"
        assert asked("lookup", "user:ann", "document:plan").output == "print\nview\n"
        summary = running.stop(code=1)
    assert (summary["passed_on"], summary["agree"], summary["different"]) == (4, 2, 2)
    first = running.differences[0]
    assert first["question"] == "document:plan#view@user:bob"
    assert (first["primary"], first["second"]) == ("allowed", "denied")
    assert first["cause"] == f"{other_address} lacks team:a#member@user:bob"
    assert run("validate", str(tmp_path / first["file"])).exit_code == 0


@pytest.mark.extended
def test_a_lagging_secondary_gets_time_to_catch_up(
    shadow: Start, tenants: Tenants, address: str, other_address: str
) -> None:
    tenants(address)("data", "write", "document:late#owner@user:ann")
    with shadow(address, other_address, "--lag=20s") as running:
        tenants(running.grpc)("check", "document:late#view@user:ann")
        tenants(other_address)("data", "write", "document:late#owner@user:ann")
        summary = running.stop()
    assert (summary["agree"], summary["behind"], summary["different"]) in {(0, 1, 0), (1, 0, 0)}


@pytest.mark.extended
def test_a_slow_comparison_is_finished_at_the_end(shadow: Start, tenants: Tenants, address: str) -> None:
    def deny_slowly(*_: Any) -> bytes:
        time.sleep(0.7)
        return b"\x08\x02"

    with permify(address, {"Check": deny_slowly}) as slow, shadow(address, slow, "--lag=100ms") as running:
        tenants(running.grpc)("check", "document:plan#view@user:ann")
        assert running.stop(code=1)["different"] == 1


@pytest.mark.extended
def test_an_unreachable_or_slow_secondary_does_not_affect_callers(
    shadow: Start, tenants: Tenants, address: str
) -> None:
    def sleep(*_: Any) -> bytes:
        time.sleep(30)
        return b""

    with permify(address, {"Check": sleep}) as slow:
        for second in (slow, "127.0.0.1:1"):
            with shadow(address, second, "--timeout=500ms") as running:
                tenants(running.grpc)("check", "document:plan#view@user:ann")
                summary = running.stop(code=2)
            assert sum(summary["not_compared"].values()) == 1
            assert second in next(iter(summary["not_compared"]))


@pytest.mark.extended
def test_known_permify_differences_are_classified_separately(shadow: Start, tenants: Tenants, address: str) -> None:
    def runs_out_of_depth(_: bytes, context: grpc.ServicerContext) -> bytes:
        context.abort(grpc.StatusCode.INVALID_ARGUMENT, "ERROR_CODE_DEPTH_NOT_ENOUGH")

    with (
        permify(address, {"SubjectPermission": runs_out_of_depth, "LookupEntity": lambda *_: b""}) as first,
        shadow(first, address, "--lag=100ms") as running,
    ):
        asked = tenants(running.grpc)
        asked("lookup", "document:plan", "user:ann", code=2)
        assert asked("lookup", "document#view@user:ann").output == ""
        assert asked("lookup", "document#vew@user:ann").output == ""
        summary = running.stop()
    assert sorted(summary["known"].values()) == [1, 1, 1]
    assert summary["different"] == 0


@pytest.mark.extended
def test_stored_data_explains_permify_differences(shadow: Start, tenants: Tenants, address: str) -> None:
    allowed = pb.PermissionCheckResponse(can=base_pb2.CHECK_RESULT_ALLOWED).SerializeToString()

    def check(asked: bytes, _: grpc.ServicerContext) -> bytes:
        return allowed if pb.PermissionCheckRequest.FromString(asked).entity.id == "plan" else b""

    at_node = tenants(address)
    at_node("data", "write", "document:big#owner@user:ann", "document:big$size|integer:30")
    at_node("schema", "write", "-", stdin=SCHEMA.replace("owner @user @team#member", "owner @user"))
    with (
        permify(address, {"Check": check}) as first,
        shadow(first, address, "--lag=100ms") as running,
    ):
        asked = tenants(running.grpc)
        asked("check", "document:plan#view@user:bob")
        asked("check", "document:big#print@user:ann", "--with", "document:big$size|integer:3", code=1)
        summary = running.stop()
    assert summary["known"] == {NO_LONGER_FITS: 1, STORED_BEFORE_CONTEXT: 1}


@pytest.mark.extended
def test_usersets_in_permify_subject_lookups_are_a_known_difference(
    shadow: Start, tenants: Tenants, address: str
) -> None:
    """But not a subject that is stored nowhere."""

    def list_all(asked: bytes, _: grpc.ServicerContext) -> bytes:
        kind = pb.PermissionLookupSubjectRequest.FromString(asked).subject_reference.type
        ids = {"team": ["a"], "user": ["ann", "bob", "zoe"]}[kind]
        return pb.PermissionLookupSubjectResponse(subject_ids=ids).SerializeToString()

    tenants(address)("data", "write", "document:open$public|boolean:true")
    with permify(address, {"LookupSubject": list_all}) as first, shadow(first, address, "--lag=100ms") as running:
        asked = tenants(running.grpc)
        asked("lookup", "document:open#view@team")
        asked("lookup", "document:open#view@user")
        summary = running.stop(code=1)
    assert summary["known"] == {USERSETS_LISTED: 1}
    assert [found["question"] for found in running.differences] == ["document:open#view@user:zoe"]


@pytest.mark.extended
def test_another_answer_from_the_same_data_fails_in_validate(
    shadow: Start, tenants: Tenants, run: Run, address: str, tmp_path: Path
) -> None:
    with permify(address, {"Check": lambda *_: b""}) as first, shadow(first, address, "--lag=100ms") as running:
        tenants(running.grpc)("check", "document:plan#view@user:bob", code=1)
        running.stop(code=1)
    (found,) = running.differences
    assert found["cause"] == "schema and data are the same"
    assert run("validate", str(tmp_path / found["file"])).exit_code == 1


@pytest.mark.extended
def test_each_page_of_a_lookup_is_compared_with_the_ids_it_covers(
    shadow: Start, tenants: Tenants, tenant: str, address: str, other_address: str
) -> None:
    for place in (address, other_address):
        tenants(place)("data", "write", *(f"document:{name}#owner@user:dan" for name in "abcde"))
    tenants(other_address)("data", "delete", "document:c#owner@user:dan")
    request = pb.PermissionLookupEntityRequest(
        tenant_id=tenant,
        metadata=pb.PermissionLookupEntityRequestMetadata(depth=20),
        entity_type="document",
        permission="view",
        subject=base_pb2.Subject(type="user", id="dan"),
        page_size=2,
    )
    with shadow(address, other_address, "--lag=100ms") as running:
        with connected(NodeAccess(running.grpc)) as node:
            found = pages(node, "/base.v1.Permission/LookupEntity", request, pb.PermissionLookupEntityResponse)
            assert [list(page.entity_ids) for page in found] == [["a", "b"], ["c", "d"], ["e"]]
        summary = running.stop(code=1)
    assert (summary["agree"], summary["different"]) == (2, 1)
    assert running.differences[0]["question"] == "document:c#view@user:dan"


@pytest.mark.extended
def test_without_the_comparing_process_calls_are_passed_on(shadow: Start, tenants: Tenants, address: str) -> None:
    with shadow(address, address) as running:
        (child,) = Path(f"/proc/{running.process.pid}/task/{running.process.pid}/children").read_text().split()
        os.kill(int(child), signal.SIGKILL)
        read_until(running.process, "no longer compared", from_stderr=True)
        tenants(running.grpc)("check", "document:plan#view@user:bob")


@pytest.mark.extended
def test_shadowing_works_with_primary_and_secondary_swapped(shadow: Start, tenants: Tenants, address: str) -> None:
    with (
        permify(address, {"LookupEntity": lambda *_: b""}) as second,
        shadow(address, second, "--lag=100ms") as running,
    ):
        assert tenants(running.grpc)("lookup", "document#view@user:ann").output == "document:plan\n"
        assert list(running.stop()["known"].values()) == [1]


@pytest.mark.extended
def test_a_second_instance_takes_over_the_ports(
    shadow: Start, tenants: Tenants, address: str, other_address: str, tmp_path: Path
) -> None:
    tenants(other_address)("data", "write", "document:new#owner@user:ann")
    with shadow(address, other_address) as first:
        ports = [
            f"--{name}-port={place.rpartition(':')[2]}" for name, place in (("grpc", first.grpc), ("http", first.http))
        ]
        with started("shadow", "--host=127.0.0.1", *ports, "--primary", other_address, home=tmp_path) as process:
            read_until(process, "--take-over", from_stderr=True)
        with shadow(other_address, address, *ports, "--take-over") as second:
            assert (second.grpc, second.http) == (first.grpc, first.http)
            first.stop()
            tenants(second.grpc)("check", "document:new#view@user:ann")


@pytest.mark.extended
def test_rest_passes_byte_for_byte_and_is_compared(
    shadow: Start, tenants: Tenants, tenant: str, other_address: str, tmp_path: Path
) -> None:
    document, ann = {"type": "document", "id": "plan"}, {"type": "user", "id": "ann"}
    about = {"metadata": {"depth": 20}, "permission": "view"}
    questions = {
        "check": {**about, "entity": document, "subject": ann},
        "bulk-check": {**about, "items": [{"entity": document, "permission": "view", "subject": ann}]},
        "subject-permission": {"metadata": {"depth": 20}, "entity": document, "subject": ann},
        "lookup-entity": {**about, "entity_type": "document", "subject": ann},
        "lookup-entity-stream": {**about, "entity_type": "document", "subject": ann},
        "lookup-subject": {**about, "entity": document, "subject_reference": {"type": "user"}},
        "expand": {**about, "entity": document},
        "none": {},
    }
    with node(tmp_path, "--http-enabled=true", "--http-port=0") as (process, first):
        fill(tenants(first))
        rest = re.search(r"[\d.]+:\d+", read_until(process, "HTTP"))[0]
        with (
            shadow(first, other_address, f"--primary-http={rest}", "--lag=100ms") as running,
            closing(HTTPConnection(rest)) as direct,
            closing(HTTPConnection(running.http)) as passed,
        ):
            for name, question in questions.items():
                responses = []
                for connection in (direct, passed):
                    path = f"/v1/tenants/{tenant}/permissions/{name}"
                    connection.request("POST", path, json.dumps(question), {"Authorization": "Bearer x"})
                    response = connection.getresponse()
                    headers = {key: value for key, value in response.getheaders() if key != "date"}
                    responses.append((response.status, headers, response.read()))
                assert responses[0] == responses[1]
            summary = running.stop()
    assert (summary["passed_on"], summary["agree"]) == (8, 7)
    assert summary["not_compared"] == {"calls that cannot be read": 1}


@pytest.mark.extended
def test_writes_that_ringward_would_refuse_are_reported_but_not_sent(shadow: Start, address: str) -> None:
    class Accepting(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")

    received: list[bytes] = []
    recording = dict.fromkeys(("Create", "Delete"), lambda request, _: received.append(request) or b"")
    with (
        HTTPServer(("127.0.0.1", 0), Accepting) as rest,
        permify(address, {"Create": lambda *_: b""}) as first,
        permify(address, recording) as second,
        shadow(first, second, f"--primary-http=127.0.0.1:{rest.server_port}") as running,
        grpc.insecure_channel(running.grpc) as channel,
    ):
        channel.unary_unary("/base.v1.Tenancy/Create")(pb.TenantCreateRequest(id="acme corp").SerializeToString())
        with pytest.raises(grpc.RpcError):  # both refuse this one
            channel.unary_unary("/base.v1.Data/Delete")(b"")
        for entity in ({"id": "plan"}, {"ids": ["plan"]}):
            body = {"metadata": {"snap_token": "x"}, "tuple_filter": {"entity": entity}, "attribute_filter": {}}
            with closing(HTTPConnection(running.http)) as connection:
                connection.request("POST", "/v1/tenants/t1/data/delete?trace=1", json.dumps(body))
                rest.handle_request()
                assert connection.getresponse().read() == b"{}"
        summary = running.stop(code=0)
    assert (summary["writes"]["accepted"], summary["not_compared"], received) == (1, {}, [])
    delete, create = sorted(summary["writes"]["refused"])
    assert delete == "Data.Delete: DataDeleteRequest.tuple_filter.entity has no field 'id'; did you mean 'ids'?"
    assert create.startswith("Tenancy.Create: tenant id 'acme corp'")


@pytest.mark.slow
@pytest.mark.parametrize("host", [(), ("--host=",)], ids=["missing", "empty"])
def test_the_relay_does_not_expose_the_primary_unless_a_host_is_named(tmp_path: Path, host: tuple[str, ...]) -> None:
    ports = ("--grpc-port=0", "--http-port=0")
    with started("shadow", *host, *ports, "--primary=127.0.0.1:1", "--address=127.0.0.1:2", home=tmp_path) as process:
        assert "--host" in read_until(process, "rror", from_stderr=True)
        assert process.wait() == 2
