"""REST calls: errors, limits, timeouts and headers."""

from __future__ import annotations

import asyncio
import gc
import weakref
from collections.abc import AsyncIterator, Mapping
from typing import Any

import aiohttp
import pytest
from structlog.testing import capture_logs

from ringward.api.health import Health
from ringward.api.limits.admission import AdmissionControl, CallOrigin
from ringward.api.rest import exchange
from ringward.api.settings import RestSettings
from ringward.model.errors import (
    AuthzError,
    ErrorCode,
    InvalidRequest,
    LimitExceeded,
    NotFound,
    OutsideSchema,
    StorageFailed,
    Unauthenticated,
    Unavailable,
)
from ringward.proto.base.v1 import base_pb2 as base
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.transport.http import connection
from tests.support.eventually import eventually
from tests.support.patience import PATIENCE_S
from tests.support.rest import CAN, CHECK, Rest, Works, check_by, client_of, host_of, served


async def allow(_request: pb.PermissionCheckRequest) -> pb.PermissionCheckResponse:
    return pb.PermissionCheckResponse(can=base.CHECK_RESULT_ALLOWED)


async def never(_request: pb.PermissionCheckRequest) -> pb.PermissionCheckResponse:
    await asyncio.Event().wait()
    raise AssertionError("nobody lets it go")


class Doorman(AdmissionControl):
    """Raises what it is told to, and remembers who came."""

    def __init__(self, error: AuthzError | None = None) -> None:
        super().__init__()
        self.error = error
        self.came: list[CallOrigin] = []

    def admitted(self, call: CallOrigin) -> Any:
        self.came.append(call)
        if self.error is not None:
            raise self.error
        return super().admitted(call)


# --- requests ---


async def test_the_path_names_the_tenant() -> None:
    seen: list[str] = []

    async def remember(request: pb.PermissionCheckRequest) -> pb.PermissionCheckResponse:
        seen.append(request.tenant_id)
        return pb.PermissionCheckResponse()

    async with served(check_by(remember)) as rest:
        await rest.post(CHECK, {**CAN, "tenant_id": "t1"})
        await rest.post("/v1/tenants/a%40b/permissions/check", CAN)
    assert seen == ["t1", "a@b"]


async def test_any_content_type_is_read_as_json() -> None:
    body = '{"metadata":{"depth":20},"entity":{"type":"d","id":"1"},"permission":"v","subject":{"type":"u","id":"1"}}'
    async with served(check_by(allow)) as rest:
        answer = await rest.call("POST", CHECK, data=body, headers={"Content-Type": "text/plain"})
    assert answer.status == 200
    assert answer.body == {"can": "CHECK_RESULT_ALLOWED", "metadata": None}
    assert answer.headers["Content-Type"] == "application/json"
    assert answer.headers["Grpc-Metadata-Content-Type"] == "application/grpc"
    assert "Server" not in answer.headers
    assert answer.headers["Date"].endswith("GMT")


async def test_rules_of_the_contract_are_checked() -> None:
    async with served(check_by(allow)) as rest:
        answer = await rest.post(CHECK, {})
    assert answer.status == 400
    assert answer.body["code"] == 3
    assert answer.body["message"] == "invalid PermissionCheckRequest.Metadata: value is required"


async def test_json_that_cannot_be_read_is_refused_with_an_explanation() -> None:
    async with served(check_by(allow)) as rest:
        answer = await rest.call("POST", CHECK, data="{")
    assert (answer.status, answer.body["code"]) == (400, 3)
    assert "not JSON" in answer.body["message"]


@pytest.mark.parametrize("path", ["/v1", "/v1/tenants/t1/permissions/check/", "/v1/tenants/t1/permissions/Check", "/x"])
@pytest.mark.parametrize("method", ["GET", "POST"])
async def test_an_unknown_path_is_not_found(path: str, method: str) -> None:
    async with served(check_by(allow)) as rest:
        answer = await rest.call(method, path)
    assert (answer.status, answer.body) == (404, {"code": 5, "message": "Not Found", "details": []})


@pytest.mark.parametrize("method", ["GET", "PUT", "DELETE", "PATCH", "OPTIONS"])
async def test_a_known_path_with_another_method_is_not_implemented(method: str) -> None:
    async with served(check_by(allow)) as rest:
        answer = await rest.call(method, CHECK)
        head = await rest.call("HEAD", CHECK)
    assert (answer.status, answer.body) == (501, {"code": 12, "message": "Method Not Allowed", "details": []})
    assert answer.headers["Allow"] == "POST"
    assert (head.status, head.body) == (501, "")


# --- errors ---

ERRORS: list[tuple[AuthzError, int, int, str]] = [
    (InvalidRequest("no", ErrorCode.VALIDATION), 400, 3, "ERROR_CODE_VALIDATION"),
    (Unauthenticated("who?", ErrorCode.MISSING_BEARER_TOKEN), 401, 16, "ERROR_CODE_MISSING_BEARER_TOKEN"),
    (NotFound("none", ErrorCode.NOT_FOUND), 404, 5, "ERROR_CODE_NOT_FOUND"),
    (OutsideSchema("no type", ErrorCode.SCHEMA_NOT_FOUND), 404, 5, "ERROR_CODE_SCHEMA_NOT_FOUND"),
    (LimitExceeded("slow down", retry_after_s=1.2), 429, 8, "slow down"),
    (Unavailable("later"), 503, 14, "later"),
]


@pytest.mark.parametrize("expected", ERRORS, ids=lambda expected: type(expected[0]).__name__)
async def test_an_error_has_its_status_its_code_and_an_explanation(expected: tuple[AuthzError, int, int, str]) -> None:
    error, status, code, message = expected

    async def fail(_request: pb.PermissionCheckRequest) -> pb.PermissionCheckResponse:
        raise error

    async with served(check_by(fail)) as rest:
        answer = await rest.post(CHECK, CAN)
    assert (answer.status, answer.body["code"], answer.body["message"]) == (status, code, message)
    info = answer.body["details"][0]
    assert info["@type"] == "type.googleapis.com/google.rpc.ErrorInfo"
    assert info["metadata"]["explanation"] == str(error)
    assert info["metadata"].get("code") == {OutsideSchema: "OUTSIDE_SCHEMA", NotFound: "OTHER"}.get(type(error))
    assert answer.headers.get("Retry-After") == ("2" if status == 429 else None)
    assert answer.headers.get("WWW-Authenticate") == ("Bearer" if status == 401 else None)


async def test_internal_error_is_logged_and_hidden_from_the_client() -> None:
    async def fail(_request: pb.PermissionCheckRequest) -> pb.PermissionCheckResponse:
        raise ZeroDivisionError("secret")

    with capture_logs() as logs:
        async with served(check_by(fail)) as rest:
            answer = await rest.post(CHECK, CAN)
    (detail,) = answer.body.pop("details")
    assert (answer.status, answer.body) == (500, {"code": 13, "message": "internal error"})
    assert detail["@type"].endswith("RequestInfo")
    assert [entry["method"] for entry in logs if entry["event"] == "call failed"] == ["/base.v1.Permission/Check"]


async def test_store_error_details_are_only_logged() -> None:
    async def fail(_request: pb.PermissionCheckRequest) -> pb.PermissionCheckResponse:
        raise StorageFailed("/secret/path is full", ErrorCode.DATASTORE)

    with capture_logs() as logs:
        async with served(check_by(fail)) as rest:
            answer = await rest.post(CHECK, CAN)
    assert answer.status == 500
    assert "/secret" not in str(answer.body)
    assert "/secret/path is full" in [entry.get("error") for entry in logs]


# --- admission control ---


async def test_admission_rejects_before_the_body_is_read() -> None:
    doorman = Doorman(Unauthenticated("no token"))

    async def endless() -> AsyncIterator[bytes]:
        yield b"{"
        await asyncio.Event().wait()

    async with served(check_by(allow), admission=doorman) as rest:
        answer = await rest.call("POST", CHECK, data=endless(), headers={"Authorization": "Bearer x"})
    assert answer.status == 401
    assert doorman.came == [CallOrigin("/base.v1.Permission/Check", "Bearer x", "t1")]


async def test_health_and_unknown_paths_bypass_admission() -> None:
    doorman = Doorman(Unauthenticated("no token"))
    async with served(check_by(allow), admission=doorman) as rest:
        assert (await rest.call("GET", "/healthz?service=x")).status == 200
        assert (await rest.call("GET", "/nowhere")).status == 404
    assert doorman.came == []


async def test_a_degraded_node_is_ready_and_says_how_old_its_answers_are() -> None:
    async def ping() -> None:
        raise Unavailable("10.0.0.1:5432 refuses connections")

    health = Health()
    health.serve(ping, lambda: 12.5)
    async with served(health=health) as rest:
        answer = await rest.call("GET", "/readyz")
    assert answer.status == 200
    assert answer.body == {"status": "DEGRADED", "reason": "the store does not answer", "staleness_s": 12.5}


@pytest.mark.parametrize("path", ["/healthz", "/readyz"])
async def test_health_follows_the_store_and_the_node(path: str) -> None:
    works = Works()
    health = Health(works.ping)
    async with served(health=health) as rest:
        serving = await rest.call("GET", path)
        works.is_broken = True
        broken = await rest.call("GET", path)
        works.is_broken = False
        health.leave()
        leaving = await rest.call("GET", path)
        head = await rest.call("HEAD", path)
    assert (serving.status, serving.body) == (200, {"status": "SERVING"})
    assert (broken.status, broken.body) == (503, {"status": "NOT_SERVING", "reason": "the store fails"})
    assert (leaving.status, leaving.body) == (503, {"status": "NOT_SERVING", "reason": "leaving"})
    assert (head.status, head.body) == (503, "")


async def test_unready_node_is_live() -> None:
    async with served(health=Health()) as rest:
        assert (await rest.call("GET", "/livez")).status == 200
        not_ready = await rest.call("GET", "/readyz")
    assert (not_ready.status, not_ready.body["reason"]) == (503, "opening the store")


# --- sizes ---


@pytest.mark.parametrize("is_chunked", [False, True])
async def test_oversized_body_is_rejected_and_the_next_request_succeeds(is_chunked: bool) -> None:
    async def pieces() -> AsyncIterator[bytes]:
        for _ in range(100):
            yield b" " * 1_000

    async with served(check_by(allow)) as rest:
        answer = await rest.call("POST", CHECK, data=pieces() if is_chunked else b" " * 100_000)
        again = await rest.post(CHECK, CAN)
    assert (answer.status, answer.body["code"]) == (429, 8)
    assert "larger than 10000 bytes" in answer.body["message"]
    assert again.status == 200


async def test_large_messages_are_converted_off_the_event_loop() -> None:
    async def echo(request: pb.PermissionBulkCheckRequest) -> pb.PermissionCheckResponse:
        assert len(request.context.tuples) == 500
        return pb.PermissionCheckResponse(can=base.CHECK_RESULT_DENIED)

    row = {"entity": CAN["entity"], "relation": "viewer", "subject": CAN["subject"]}
    async with served(check_by(echo), max_message_bytes=200_000) as rest:
        answer = await rest.post(CHECK, {**CAN, "context": {"tuples": [row] * 500}})
    assert answer.body["can"] == "CHECK_RESULT_DENIED"


# --- time ---


async def test_client_timeout_is_enforced() -> None:
    async with served(check_by(never)) as rest:
        answer = await rest.post(CHECK, CAN, headers={"Grpc-Timeout": "20m"})
    assert (answer.status, answer.body["code"]) == (504, 4)


@pytest.mark.parametrize("text", ["", "5", "5s", "-5S", "123456789S", "1.5S", "5 S"])
async def test_malformed_timeout_is_rejected(text: str) -> None:
    async with served(check_by(allow)) as rest:
        answer = await rest.post(CHECK, CAN, headers={"Grpc-Timeout": text})
    assert (answer.status, answer.body["code"]) == (400, 3)
    assert "Grpc-Timeout: expected" in answer.body["message"]


@pytest.mark.parametrize("text", ["1H", "1M", "20S", "20000m", "20000000u", "99999999n"])
async def test_timeout_accepts_every_unit(text: str) -> None:
    async with served(check_by(allow)) as rest:
        assert (await rest.post(CHECK, CAN, headers={"Grpc-Timeout": text})).status == 200


async def test_timeout_error_in_a_handler_returns_500() -> None:
    async def fail(_request: pb.PermissionCheckRequest) -> pb.PermissionCheckResponse:
        raise TimeoutError

    async with served(check_by(fail)) as rest:
        assert (await rest.post(CHECK, CAN, headers={"Grpc-Timeout": "20S"})).status == 500


@pytest.fixture
def short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(exchange, "BODY_TIMEOUT_S", 0.05)
    monkeypatch.setattr(connection, "HEAD_TIMEOUT_S", 0.05)


@pytest.mark.usefixtures("short_waits")
async def test_missing_body_times_out() -> None:
    async def endless() -> AsyncIterator[bytes]:
        yield b"{"
        await asyncio.Event().wait()

    async with served(check_by(allow)) as rest:
        answer = await rest.call("POST", CHECK, data=endless())
    assert answer.status == 504
    assert "did not arrive" in answer.body["message"]


@pytest.mark.usefixtures("short_waits")
@pytest.mark.parametrize("sent", [b"", b"POST /v1"])
async def test_incomplete_request_head_closes_the_connection(sent: bytes) -> None:
    host = host_of(check_by(allow))
    await host.start()
    reader, writer = await asyncio.open_connection("127.0.0.1", int(host.url.rpartition(":")[2]))
    writer.write(sent)
    async with asyncio.timeout(PATIENCE_S):
        assert await reader.read() == b""
    writer.close()
    await host.stop(0.0)


async def test_old_connection_ends_with_connection_close() -> None:
    async with served(check_by(allow), connection_age_s=0.1) as rest:
        answers = [await rest.post(CHECK, CAN)]
        async with asyncio.timeout(PATIENCE_S):
            while answers[-1].headers.get("Connection") != "close":
                answers.append(await rest.post(CHECK, CAN))
        answers.append(await rest.post(CHECK, CAN))
    assert {answer.status for answer in answers} == {200}
    assert answers[0].headers.get("Connection") is None, "the connection was new"
    assert answers[-1].headers.get("Connection") is None, "and so is the next one"


@pytest.mark.parametrize("headers", [{}, {"Grpc-Timeout": "50m"}], ids=["client leaves", "time runs out"])
@pytest.mark.usefixtures("no_half_close")
async def test_a_call_that_was_cut_off_is_freed_without_the_garbage_collector(headers: Mapping[str, str]) -> None:
    begun: asyncio.Future[weakref.ref[Any]] = asyncio.get_running_loop().create_future()

    async def wait(_request: pb.PermissionCheckRequest) -> pb.PermissionCheckResponse:
        begun.set_result(weakref.ref(asyncio.current_task()))
        return await never(_request)

    async with served(check_by(wait)) as rest:
        gc.disable()
        try:
            asking = asyncio.ensure_future(rest.post(CHECK, CAN, headers=headers))
            task = await begun
            if headers:
                assert (await asking).status == 504
            else:
                asking.cancel()

            async def is_freed() -> bool:
                return task() is None

            await eventually(is_freed)
        finally:
            gc.enable()


@pytest.mark.usefixtures("no_half_close")
async def test_client_disconnect_cancels_the_call() -> None:
    begun, ended = asyncio.Event(), asyncio.Event()

    async def wait(_request: pb.PermissionCheckRequest) -> pb.PermissionCheckResponse:
        begun.set()
        try:
            return await never(_request)
        finally:
            ended.set()

    async with served(check_by(wait)) as rest, asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        call = group.create_task(rest.post(CHECK, CAN))
        await begun.wait()
        call.cancel()
        await ended.wait()


# --- stopping ---


async def test_a_running_call_is_finished_before_the_host_ends() -> None:
    begun, let_go = asyncio.Event(), asyncio.Event()

    async def wait(request: pb.PermissionCheckRequest) -> pb.PermissionCheckResponse:
        begun.set()
        await let_go.wait()
        return await allow(request)

    host = host_of(check_by(wait))
    await host.start()
    async with client_of(host.url) as rest, asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        call = group.create_task(rest.post(CHECK, CAN))
        await begun.wait()
        stopping = group.create_task(host.stop(PATIENCE_S))
        with pytest.raises(aiohttp.ClientConnectionError):
            await call_without_end(rest)
        assert not stopping.done()
        let_go.set()
        assert (await call).status == 200


async def call_without_end(rest: Rest) -> None:
    while True:
        await rest.call("GET", "/healthz")


async def test_call_that_outlasts_the_grace_gets_a_shutdown_error() -> None:
    begun = asyncio.Event()

    async def wait(request: pb.PermissionCheckRequest) -> pb.PermissionCheckResponse:
        begun.set()
        return await never(request)

    host = host_of(check_by(wait))
    await host.start()
    async with client_of(host.url) as rest, asyncio.timeout(PATIENCE_S), asyncio.TaskGroup() as group:
        call = group.create_task(rest.post(CHECK, CAN))
        await begun.wait()
        await host.stop(0.01)
        answer = await call
    assert (answer.status, answer.body["code"], answer.body["message"]) == (503, 14, "the node is stopping")


async def test_port_in_use_is_named_in_the_error() -> None:
    host = host_of()
    await host.start()
    port = int(host.url.rpartition(":")[2])
    other = host_of(settings=RestSettings(port=port))
    with pytest.raises(Unavailable, match=f"cannot listen on 127.0.0.1:{port}: address already in use"):
        await other.start()
    await other.stop(0.0)
    await host.stop(0.0)
