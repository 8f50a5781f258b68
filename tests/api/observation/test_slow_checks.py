"""The request id of a slow call leads to its records, on every path of a check. Here every call counts as slow."""

import asyncio
from contextlib import AsyncExitStack, suppress
from dataclasses import replace

import aiohttp
import grpc
import pytest
from click.testing import CliRunner
from google.protobuf.json_format import ParseDict

from ringward.api.checks import grpc_checks
from ringward.api.observation import slow_calls
from ringward.api.settings import DecisionLogSettings, DecisionRule, DecisionSink, LimitSettings, RestSettings
from ringward.cli.main import main
from ringward.cluster.invoker.routing.router import Forwarding
from ringward.cluster.invoker.state.snapshot_resolver import SnapshotResolver
from ringward.cluster.peers import forwarding
from ringward.node.node import open_node
from ringward.node.settings import ClusterSettings, DatabaseEngine, DatabaseSettings, GrpcTransport, NodeSettings
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.proto.ringward.v1.erasure_pb2 import EraseSubjectRequest
from ringward.storage.postgres.settings import PostgresSettings
from ringward.telemetry.logs import add_call_ids
from tests.support.client import Client, check_request, context
from tests.support.eventually import eventually, wait_until
from tests.support.insight_calls import SETTINGS, logged, records
from tests.support.needs import if_native
from tests.support.patience import NEVER_S, PATIENCE_S
from tests.support.processes import free_ports
from tests.support.reporting import SCHEMA

ALWAYS_S = 1e-9
QUESTION = "doc:plan#viewer@user:ann"
DOC, ANN = {"type": "doc", "id": "plan"}, {"type": "user", "id": "ann"}
ITEM = {"entity": DOC, "permission": "viewer", "subject": ANN}
DEEP = {"tenant_id": "t1", "metadata": {"depth": 20}}
EVALUATION = {"resource": DOC, "action": {"name": "viewer"}, "subject": ANN}
GRPC_CALLS = {
    "Permission.Check": ParseDict({**DEEP, **ITEM}, pb.PermissionCheckRequest()),
    "Permission.BulkCheck": ParseDict({**DEEP, "items": [ITEM] * 2}, pb.PermissionBulkCheckRequest()),
    "Checks.Decide": ParseDict({**DEEP, "items": [ITEM] * 2}, pb.PermissionBulkCheckRequest()),
    "Permission.SubjectPermission": pb.PermissionSubjectPermissionRequest(**DEEP, entity=DOC, subject=ANN),
}
REST_CALLS = {
    "v1/tenants/t1/permissions/check": {**DEEP, **ITEM},
    "v1/tenants/t1/permissions/bulk-check": {**DEEP, "items": [ITEM] * 2},
    "access/v1/evaluation": EVALUATION,
    "access/v1/evaluations": {**EVALUATION, "evaluations": [{}, {"context": {"a": 1}}]},
}
TRANSPORTS = [if_native("native"), "grpcio"]


@pytest.fixture
def lines(monkeypatch):
    """The lines about slow checks, with their request ids."""
    found = []

    class Log:
        def warning(self, _event, **fields):
            if any(word in fields["method"] for word in ("Permission/", "Checks/", "access/")):
                found.append(add_call_ids(None, "", fields))

    monkeypatch.setattr(slow_calls, "log", Log())
    monkeypatch.setattr(slow_calls, "LINES_PER_WINDOW", 1000)
    return found


@pytest.fixture
async def start(tmp_path):
    async with AsyncExitStack() as stack:

        async def started(*, transport="auto", log=None, **more):
            decisions = DecisionLogSettings(path=tmp_path / "log", sample_allowed=0, sample_denied=0, keeps_slow=True)
            settings = NodeSettings(
                host="127.0.0.1",
                grpc_port=0,
                grace_s=0.1,
                http=RestSettings(port=0),
                grpc_transport=GrpcTransport(transport),
                slow_call_s=ALWAYS_S,
                decisions=replace(decisions, **(log or {})),
            )
            node = await stack.enter_async_context(open_node(replace(settings, **more)))
            channel = await stack.enter_async_context(grpc.aio.insecure_channel(node.grpc_address))
            client = Client(channel)
            await client.write_schema(SCHEMA)
            await client.write(QUESTION)
            return node, channel, client

        yield started


def on_postgres(uri):
    database = DatabaseSettings(DatabaseEngine.POSTGRES, postgres=PostgresSettings(uri))
    return {"database": database, "log": {"sink": DecisionSink.POSTGRES, "mask": ("ip",)}}


async def post(node, path, body):
    async with aiohttp.request("POST", f"{node.rest_url}/{path}", json=body) as response:
        assert response.status == 200


async def records_of_lines(channel, lines, count):
    """Return the records, which must all be slow, and belong to exactly the calls of the lines."""
    found = await logged(channel, count, slow=True)
    assert len(await records(channel)) == count
    assert {record.request_id for record in found} == {line["request_id"] for line in lines}
    assert "plan" not in str(lines)
    assert "ann" not in str(lines)
    return found


@pytest.mark.parametrize("transport", TRANSPORTS)
@pytest.mark.parametrize(
    "log",
    [{}, {"is_durable": True}, {"sample_allowed": 1}, {"sample_allowed": 1, "rules": (DecisionRule("t1", "", 0),)}],
    ids=["unsampled", "durable", "sampled", "excluded"],
)
async def test_each_slow_check_has_one_record(start, lines, transport, log):
    node, channel, client = await start(transport=transport, log=log)
    for method, request in GRPC_CALLS.items():
        await client.call(method, request)
    for path, body in REST_CALLS.items():
        await post(node, path, body)
    found = await records_of_lines(channel, lines, 12)
    assert len(lines) == 8
    assert all(each.can and each.snap_token and each.entity == "doc:plan" for each in found)
    assert {each.sampling_rate for each in found} == {int(log == {"sample_allowed": 1})}


@pytest.mark.parametrize("transport", [if_native("native")])
@pytest.mark.parametrize("share", [0, 1])
async def test_resent_responses_are_recorded_with_their_own_request_ids(start, lines, monkeypatch, transport, share):
    groups = []
    end_slow = grpc_checks._RepeatedCalls._end_slow

    def counted(self, marks, *more):
        groups.append(len(marks))
        end_slow(self, marks, *more)

    monkeypatch.setattr(grpc_checks._RepeatedCalls, "_end_slow", counted)
    _, channel, _ = await start(transport=transport, log={"sample_allowed": share})
    check = channel.unary_unary("/base.v1.Permission/Check")
    message = check_request(QUESTION).SerializeToString()
    for _ in range(5):
        await check(message)
    await asyncio.gather(*(check(message, metadata=[("x-request-id", f"r{number}")]) for number in range(20)))
    ids = {record.request_id for record in await logged(channel, 25, slow=True)}
    assert len(ids) == 25
    assert ids >= {f"r{number}" for number in range(20)} | {line["request_id"] for line in lines}
    assert sum(groups) >= 20


@pytest.mark.parametrize("transport", TRANSPORTS)
async def test_checks_whose_callers_leave_are_recorded(start, lines, monkeypatch, transport):
    node, channel, client = await start(transport=transport)
    waiting = asyncio.Event()

    async def hang(*_):
        waiting.set()
        await asyncio.sleep(NEVER_S)

    monkeypatch.setattr(SnapshotResolver, "refresh", hang)
    monkeypatch.setattr(SnapshotResolver, "answer_lookup", hang)
    calls = [(client.call, *each) for each in GRPC_CALLS.items()] + [(post, node, *each) for each in REST_CALLS.items()]
    for number, (call, *arguments) in enumerate(calls, 1):
        waiting.clear()
        task = asyncio.create_task(call(*arguments))
        await waiting.wait()
        task.cancel()
        await asyncio.wait([task])
        await wait_until(lambda number=number: len(lines) == number)
    assert all(each.error.startswith("CANCELLED") for each in await records_of_lines(channel, lines, 12))


@pytest.mark.parametrize("transport", [if_native("native")])
async def test_a_check_that_expires_before_the_node_takes_it_is_recorded(start, lines, transport):
    node, channel, _ = await start(transport=transport)
    # This client blocks the node's event loop.
    with grpc.insecure_channel(node.grpc_address) as blocking, suppress(grpc.RpcError):
        grpc.channel_ready_future(blocking).result(PATIENCE_S)
        blocking.unary_unary("/base.v1.Permission/Check")(check_request(QUESTION).SerializeToString(), timeout=0.5)
    (record,) = await records_of_lines(channel, lines, 1)
    assert (record.subject, lines[0]["tenant"]) == ("user:ann", "t1")


@pytest.mark.parametrize("transport", TRANSPORTS)
async def test_failed_and_refused_checks_are_recorded(start, lines, transport):
    _, channel, client = await start(transport=transport, limits=LimitSettings(calls_per_s=10))
    calls = (client.can("doc:plan#viewer@user:ann", schema_version="none") for _ in range(40))
    await asyncio.gather(*calls, return_exceptions=True)

    async def is_admitted():
        with suppress(grpc.aio.AioRpcError):
            return len(await records(channel, failed=True, slow=True)) == 40
        return False

    await eventually(is_admitted)
    assert {line["code"] for line in lines} == {"NOT_FOUND", "RESOURCE_EXHAUSTED"}


@pytest.mark.parametrize("transport", TRANSPORTS)
async def test_a_caller_without_a_key_causes_no_record(lines, transport, tmp_path):
    settings = replace(SETTINGS, slow_call_s=ALWAYS_S, grpc_transport=GrpcTransport(transport))
    decisions = DecisionLogSettings(path=tmp_path / "log", keeps_slow=True)
    async with (
        open_node(replace(settings, decisions=decisions)) as node,
        grpc.aio.insecure_channel(node.grpc_address) as channel,
    ):
        with pytest.raises(grpc.aio.AioRpcError):
            await Client(channel, authorization="Bearer wrong").can(QUESTION)
    assert (len(lines), (tmp_path / "log").read_text()) == (1, "")


async def test_quick_checks_are_not_recorded_or_marked(start):
    _, channel, client = await start(slow_call_s=NEVER_S, log={"sample_denied": 1})
    for _ in range(5):
        assert await client.can(QUESTION)
    assert not await client.can("doc:plan#viewer@user:bob", context=context(data={"a": 1, "slow": True}))
    assert [record.slow for record in await logged(channel, 1)] == [False]
    assert not await records(channel, slow=True)


async def test_a_table_is_searched_masked_explained_and_erased(start, lines, database):
    node, channel, client = await start(**on_postgres(database))
    await client.can(QUESTION, context=context(data={"ip": "10.0.0.1", "nul": "\0"}))
    (record,) = await records_of_lines(channel, lines, 1)
    assert (list(record.masked_fields), list(record.context.data)) == (["ip"], ["nul"])
    _, _, quick = await start(
        **{**on_postgres(database), "log": {"sink": DecisionSink.POSTGRES, "sample_denied": 1}}, slow_call_s=NEVER_S
    )
    await quick.can("doc:plan#viewer@user:bob", context=context(data={"a": 1, "slow": True}))

    async def decisions(*words):
        return await asyncio.to_thread(
            CliRunner().invoke, main, ["decisions", f"--address={node.grpc_address}", *words]
        )

    await logged(channel, 2)
    (line,) = (await decisions("--request-id", lines[0]["request_id"])).stdout.splitlines()
    assert (await decisions("--slow")).output.splitlines() == [line]
    assert QUESTION in (await decisions("show", line.split()[1])).stdout
    await client.call("Erasure.Erase", EraseSubjectRequest(tenant_id="t1", subject=ANN))
    assert not await records(channel, slow=True)


@pytest.mark.slow
async def test_forwarded_checks_are_recorded_by_the_called_node(start, lines, database, monkeypatch):
    monkeypatch.setattr(forwarding, "PATIENCE_S", NEVER_S)
    ports = free_ports(2)
    engine = "static://" + ",".join(f"127.0.0.1:{port}" for port in ports)
    for port in ports:
        cluster = ClusterSettings(engine, port=port, forwarding=Forwarding.ALL, joining_s=0.01, grace_s=0.1)
        _, channel, client = await start(**on_postgres(database), cluster=cluster)

    async def is_forwarded():
        await client.can(f"doc:d{len(lines)}#viewer@user:u{len(lines)}")
        return "peer" in lines[-1]

    await eventually(is_forwarded)
    found = await records_of_lines(channel, lines, len(lines))
    assert all(each.node == f"127.0.0.1:{ports[1]}" and each.can and each.snap_token for each in found)
