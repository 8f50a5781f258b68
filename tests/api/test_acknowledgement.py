"""Whatever tells a caller that a change has happened first waits out the read lease."""

import asyncio
import re
from contextlib import nullcontext
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from unittest.mock import patch

import grpc
import pytest
from google.protobuf.empty_pb2 import Empty

from ringward.api.limits.background import BackgroundCalls
from ringward.api.services import Rpc, Services
from ringward.api.settings import DecisionLogSettings, RestSettings, WatchSettings
from ringward.auth.roles import REQUIREMENTS
from ringward.model import errors
from ringward.model.caller import Role
from ringward.model.pacer import Pacer
from ringward.node.node import open_node
from ringward.proto.base.v1.service_pb2 import TenantDeleteRequest
from ringward.proto.served import SERVICE_FILES
from tests.api.feed_calls import feed
from tests.support.api import SCHEMA
from tests.support.commit_waits import HeldWait
from tests.support.eventually import wait_until
from tests.support.every_call import CALLS, any_caller

_METHODS = [each for file in SERVICE_FILES for service in file.services_by_name.values() for each in service.methods]
RPCS = {rpc.name: rpc for rpc in map(Rpc.of, _METHODS)}
UNARY_AND_STREAM = ["/base.v1.Data/Write", "/ringward.v1.Undo/Apply"]


@pytest.fixture
def held(monkeypatch):
    return HeldWait().install(monkeypatch)


@pytest.fixture
def node_settings(node_settings, tmp_path):
    decisions = DecisionLogSettings(path=tmp_path / "decisions.jsonl", sample_allowed=1.0)
    return replace(node_settings, http=RestSettings(port=0), watch=WatchSettings(enabled=True), decisions=decisions)


@pytest.fixture
async def caller(request, node_settings):
    protocol = getattr(request, "param", "grpc")
    async with open_node(node_settings) as node, any_caller(node.grpc_address, node.rest_url, protocol) as caller:
        await caller.succeed(CALLS["schemaWrite"])
        yield caller


async def steps_of(name, error=None):
    """Call an RPC with a stand-in for its handler, and return what happens, in order."""
    steps = []

    async def answer(_request):
        steps.append("handle")
        if error:
            raise error("refused")
        return "response"

    async def stream(request):
        yield await answer(request)
        yield "response"

    async def wait():
        assert steps == ["handle"]
        steps.append("wait")

    async def send_all(responses, _stream):
        async for response in responses:
            steps.append(response)  # noqa: PERF401 - in order with the other steps

    method = RPCS[name].descriptor
    attribute = re.sub(r"\B([A-Z])", r"_\1", method.name).lower()
    service = SimpleNamespace(**{attribute: stream if method.server_streaming else answer})
    services = Services.of(
        {method.containing_service.name: service}, SimpleNamespace(wait=wait), BackgroundCalls(Pacer())
    )
    with (
        patch("ringward.api.services.RequestReader.of_message", return_value=(None, None)),
        patch("ringward.api.services.send_all", send_all),
        pytest.raises(error) if error else nullcontext(),
    ):
        if method.server_streaming:
            await services.endpoints[name].send_all(Empty(), stream=None)
        else:
            steps.append(await services.answer(name, Empty()))
    return steps


async def test_every_rpc_that_needs_more_than_a_reading_role_waits_once_before_it_answers():
    # By role, so that a new write is found whatever its name.
    reading = (Role.CHECK, Role.READ, Role.INSIGHT)
    writes = {name for name in RPCS if REQUIREMENTS[name].role not in reading and ".Lease/" not in name}
    writes.remove("/ringward.v1.Restrictions/PlanDelete")  # only a warning before a delete, which waits itself
    writes.remove("/ringward.v1.Restrictions/PlanApply")
    writes.remove("/ringward.v1.Cluster/Drain")  # changes no data
    for name, rpc in RPCS.items():
        waits = ["wait"] if name in {*writes, "/ringward.v1.Undo/Plan", "/ringward.v1.Cascade/Plan"} else []
        responses = ["response"] * (2 if rpc.descriptor.server_streaming else 1)
        assert await steps_of(name) == ["handle", *waits, *responses], name


@pytest.mark.parametrize("name", UNARY_AND_STREAM)
async def test_errors_that_may_reveal_stored_state_wait(name):
    for error in (errors.FailedPrecondition, errors.Conflict, errors.NotFound, errors.InvalidRequest):
        assert await steps_of(name, error) == ["handle", "wait"]


async def test_every_rpc_waits_once_before_it_refuses_a_snapshot():
    for name in RPCS:
        assert await steps_of(name, errors.SnapshotExpired) == ["handle", "wait"], name


@pytest.mark.parametrize("name", UNARY_AND_STREAM)
async def test_outages_overload_and_missing_rights_do_not_wait(name):
    for error in (errors.Unavailable, errors.OutcomeUnknown, errors.LimitExceeded, errors.PermissionDenied):
        assert await steps_of(name, error) == ["handle"]


@pytest.mark.parametrize("caller", ["grpc", "rest"], indirect=True)
async def test_a_waiting_write_does_not_block_another_of_the_same_rows(caller, held):
    first = await held.holding(caller.succeed(CALLS["dataWrite"]))
    held.is_holding = False
    await caller.succeed(CALLS["dataWrite"])
    assert (held.waits, first.done()) == (2, False)
    held.release()
    await first


@pytest.mark.extended
async def test_not_after_does_not_end_the_wait(caller, held):
    not_after = datetime.now(UTC) + timedelta(seconds=5)
    call = CALLS["changesApply"].having(preconditions=[], not_after=not_after.isoformat())
    write = await held.holding(caller.succeed(call))
    await wait_until(lambda: datetime.now(UTC) > not_after)
    held.release()
    await write


async def test_an_erasure_removes_decisions_that_were_logged_during_the_lease(caller, held, monkeypatch):
    monkeypatch.setattr("ringward.corrections.erasure.SETTLE_S", 0.0)
    check = CALLS["permissionCheck"]
    call = CALLS["erasureErase"].having(subject=check.body["subject"], dry_run=False)
    erasure = await held.holding(caller.succeed(call))
    await caller.succeed(check)
    held.release()
    assert int((await erasure).get("decisions", 0)) == 1


async def test_the_feed_waits_before_it_reports_a_schema_version(client, channel, held, monkeypatch):
    monkeypatch.setattr("ringward.api.rpc.feed_options._SCHEMA_POLL_S", 0.01)
    async with feed(channel, with_schemas=True) as read:
        assert (await read()).schema_version
        assert held.waits == 2  # for the start, and for the version that was read after that
        write = await held.holding(client.write_schema(SCHEMA + "\nentity another {}"))
        report = asyncio.ensure_future(read())
        await wait_until(lambda: held.waits == 4 or report.done())
        assert not report.done()
        held.release()
        await write
        assert (await report).schema_version


async def delete_tenant(caller):
    await caller.succeed(CALLS["tenancyDelete"]._replace(tenant="t1"))


async def erase_subject(caller):
    subject = CALLS["dataWrite"].body["tuples"][0]["subject"]
    await caller.succeed(CALLS["erasureErase"].having(subject=subject, dry_run=False))


async def test_a_watch_waits_before_it_ends_for_the_deletion_of_its_tenant(client, channel, held):
    async with feed(channel) as read:
        held.waits = 0
        deletion = await held.holding(client.call("Tenancy.Delete", TenantDeleteRequest(id="t1")))
        end = asyncio.ensure_future(read())
        await wait_until(lambda: held.waits == 2 or end.done())
        has_waited = not end.done()
        held.release()
        await deletion
        with pytest.raises(grpc.aio.AioRpcError, match="was deleted"):
            await end
        assert has_waited


@pytest.mark.parametrize("caller", ["grpc", "rest"], indirect=True)
@pytest.mark.parametrize("change", [delete_tenant, erase_subject])
async def test_the_refusal_of_a_token_waits_since_it_tells_of_a_deletion(caller, held, change, monkeypatch):
    monkeypatch.setattr("ringward.corrections.erasure.SETTLE_S", 0.0)
    token = (await caller.succeed(CALLS["dataWrite"]))["snap_token"]
    await change(caller)
    for name in ("watch", "feedWatch", "dataReadRelationships", "dataReadAttributes", "relationshipsRead"):
        call = await held.holding(caller.send(CALLS[name].having(snap_token=token, metadata={"snap_token": token})))
        held.release()
        assert "is too old" in str((await call).last), name


async def test_a_read_waits_before_it_says_that_the_schema_is_gone(caller, held):
    await delete_tenant(caller)
    call = await held.holding(caller.send(CALLS["schemaRead"]))
    held.release()
    assert "SCHEMA_NOT_FOUND" in (await call).last


async def test_the_feed_waits_before_it_warns_that_the_schema_is_gone(channel, held):
    async with feed(channel, tenant="gone", send_start=True) as read:
        assert (await read()).start.warnings
        assert held.waits == 2  # for the start, and for the head that was read after that
