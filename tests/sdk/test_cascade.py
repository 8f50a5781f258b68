"""Cascades of both Python clients. languages/scenarios.yaml has what they share with the other clients."""

import math
from types import SimpleNamespace

import grpc
import pytest

from ringward_client import PreconditionFailed, SharedEntity, Unavailable
from tests.sdk.languages.proxies import Faults, grpc_proxy
from tests.support.commands import run
from tests.support.customers import LINKS, SCHEMA

__all__ = ("run",)

ROWS = ("folder:plans#organization@organization:acme", "doc:plan#folder@folder:plans")


@pytest.fixture
def ringward_schema():
    return SCHEMA


async def test_the_request_id_undoes_a_cascade(authz, run, ringward_address, ringward_tenant):
    await authz.write(*ROWS)
    plan = await authz.plan_cascade("organization:acme", belongs_to=iter(LINKS), timeout=math.inf)
    result = await authz.apply_cascade(plan)
    assert (plan.deleted, result.deleted, result.snap_token.deleted, await authz.count()) == (2, 2, 2, 0)
    target = ("--address", ringward_address, "--tenant", ringward_tenant)
    assert run("undo", "--request-id", result.request_id, "--yes", *target).exit_code == 0
    assert await authz.count() == 2


async def test_lists_of_several_messages_are_joined(authz):
    teams = [f"team:{number}" for number in range(301)]
    await authz.write(*(f"{team}#organization@organization:{name}" for team in teams for name in ("acme", "beta")))
    plan = await authz.plan_cascade(["organization:acme"], belongs_to="team#organization")
    assert set(plan.shared) == {SharedEntity(team, "organization:beta") for team in teams}
    await authz.write_schema(SCHEMA + "entity added {}")
    with pytest.raises(PreconditionFailed, match="outdated"):
        await authz.apply_cascade(plan)


async def test_an_incomplete_answer_is_an_unknown_outcome(connect, ringward_address):
    with grpc_proxy(SimpleNamespace(grpc=ringward_address), faults := Faults()) as address:
        authz = connect(address)
        plan = await authz.plan_cascade("organization:acme", belongs_to=LINKS)
        faults.planned = ["empty", "hang"]
        with pytest.raises(Unavailable, match="without a summary"):
            await authz.apply_cascade(plan)
        with pytest.raises(Unavailable, match=r"within 0\.1 s") as raised:
            await authz.apply_cascade(plan, timeout=0.1)
        assert raised.value.code is grpc.StatusCode.DEADLINE_EXCEEDED
