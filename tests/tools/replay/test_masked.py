"""Checks with masked contexts, from a real node's log to the exit code of ``ringward replay``."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest
from click.testing import Result

from tests.support.client import Client, context
from tests.support.commands import Run
from tests.support.programs import node

DATA = {"ip": "secret", "user": {"email": "secret", "age": 30}, "user.email": "secret", "cards": [{"pin": "secret"}]}
BY_IP = "context.data.ip == 'secret'"


def schema(rule: str, view: str = "owner or fits(size)") -> str:
    return f"""
    entity user {{}}
    entity doc {{
      relation owner @user
      attribute size integer
      permission view = {view}
    }}
    rule fits(size integer) {{ {rule} }}
    """


class LoggingNode:
    """A node with a durable log, so that a record can be read right after its answer."""

    def __init__(self, address: str, log: Path) -> None:
        self.address = address
        self.log = log

    async def record(self, rule: str, *tuples: str, data: dict[str, Any] = DATA) -> dict[str, Any]:
        async with grpc.aio.insecure_channel(self.address) as channel:
            client = Client(channel)
            await client.write_schema(schema(rule))
            await client.can("doc:1#view@user:ann", context=context(*tuples, data=data))
        return json.loads(self.log.read_text().splitlines()[-1])

    def replay(self, run: Run, record: dict[str, Any], text: str) -> Result:
        file = self.log.with_name("new.perm")
        file.write_text(text)
        result = run("replay", "-", f"--schema={file}", f"--address={self.address}", stdin=json.dumps(record))
        assert ("nobody gains or loses" in result.output) == (result.exit_code == 0), result.output
        assert ("1 could not be judged" in result.output) == (result.exit_code == 2), result.output
        assert ("1 loses access" in result.output) == (result.exit_code == 1), result.output
        return result


@pytest.fixture(scope="module")
def logging(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LoggingNode]:
    home = tmp_path_factory.mktemp("masked")
    options = ("enabled", "durable", "sample-allowed=1", "mask=ip,user.email,cards.pin")
    with node(home, *(f"--decisions-{option}" for option in options)) as (_, address):
        yield LoggingNode(address, home / "decisions.jsonl")


@pytest.mark.parametrize(
    ("rule", "code"),
    [
        ("context.data.ip == 'other'", 2),
        ("!has(context.data.ip)", 2),
        ("!('email' in context.data.user)", 2),
        ("context.data['user.email'] == ''", 2),
        ("context.data.cards.all(card, !has(card.pin))", 2),
        ("context.data.size() == 2", 2),
        ("context.data.user.age > 18.0", 0),
        ("context.data['user'].age > 40.0", 1),
    ],
)
async def test_a_rule_is_judged_unless_it_reads_masked_data(
    logging: LoggingNode, run: Run, rule: str, code: int
) -> None:
    record = await logging.record(BY_IP)
    assert "secret" not in json.dumps(record)
    assert logging.replay(run, record, schema(rule)).exit_code == code


@pytest.mark.parametrize("is_old_format", [False, True])
async def test_relationships_may_decide_a_masked_check(logging: LoggingNode, run: Run, *, is_old_format: bool) -> None:
    record = await logging.record(BY_IP, "doc:1#owner@user:ann")
    if is_old_format:
        del record["masked_fields"]
    for view, code in (("fits(size) or owner", 0), ("fits(size) not owner", 1), ("owner not fits(size)", 2)):
        assert logging.replay(run, record, schema("has(context.data.ip)", view)).exit_code == code


async def test_a_check_whose_context_was_too_large_is_not_judged(logging: LoggingNode, run: Run) -> None:
    record = await logging.record("false", *(f"doc:{number}#owner@user:ann" for number in range(101)))
    assert logging.replay(run, record, schema("false", "fits(size)")).exit_code == 2


@pytest.mark.parametrize("rule", ["{'a': 1}[context.data.ip] == 1", "timestamp(0).getHours(context.data.ip) == 1"])
@pytest.mark.parametrize("padding", [0, 20_000])
async def test_a_rule_error_does_not_quote_masked_data(logging: LoggingNode, rule: str, padding: int) -> None:
    with pytest.raises(grpc.aio.AioRpcError, match="secret"):
        await logging.record(rule, data={**DATA, "padding": "x" * padding})
    line = logging.log.read_text().splitlines()[-1]
    assert "failed to evaluate expression" in line
    assert "secret" not in line
