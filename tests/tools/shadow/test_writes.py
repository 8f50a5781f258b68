"""The proxy refuses a write for the same reason as a node."""

from __future__ import annotations

import asyncio
import json
import threading
from typing import Any
from unittest.mock import Mock

import aiohttp
import msgpack
import pytest

from ringward.api.settings import RestSettings
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from ringward.tools.shadow.observed import ComparisonQueue, ObservedCall, write_route
from ringward.tools.shadow.report import WriteReport
from ringward.tools.shadow.writes import WriteValidator, refusal_of

ANN = {"type": "user", "id": "ann"}
ROW = {"entity": ANN, "relation": "boss", "subject": {"type": "user", "id": "bob"}}
USERS = {"entity": {"type": "user"}}
NAN = {"entity": ANN, "attribute": "a", "value": {"@type": "type.googleapis.com/base.v1.DoubleValue", "data": "NaN"}}


def bundles(template: str) -> list[object]:
    return [{"name": "b", "operations": [{"relationships_write": [f"user:{template}#boss@user:bob"]}]}]


def partial(statement: str) -> dict[str, object]:
    return {"metadata": {}, "partials": {"user": {"write": [statement]}}}


# The method, the path, a valid body, and changes that make it invalid.
WRITES: list[tuple[Any, ...]] = [
    ("POST", "create", {"id": "a@b"}, {"id": "a b"}),
    ("POST", "a%40b/schemas/write", {"schema": "entity user {\n relation boss @user\n}"}, {"schema": "entty a {}"}),
    ("PATCH", "a@b/schemas/partial-write", partial("action a = boss"), partial("action b = boss; action c = boss")),
    ("POST", "a@b/data/write", {"metadata": {"depth": 3}}, {"tuple": [ROW]}, {"attributes": [{"entity": ANN}]}),
    ("POST", "a@b/relationships/write", {"metadata": {}, "tuples": [ROW]}, {"tuples": []}),
    ("POST", "a@b/data/delete", {"tuple_filter": USERS, "attribute_filter": {}}, {"tuple_filter": {}}),
    (
        "POST",
        "a@b/relationships/delete",
        {"filter": USERS},
        {"filter": {}},
        {"filter": {"entity": {"type": "user", "ids": []}}},
        {"filter": {"entity": ANN}},
    ),
    ("POST", "a@b/bundle/write", {"bundles": bundles("1{{/* a */}}")}, {"bundles": bundles("{{.a | html}}")}),
    ("POST", "a@b/data/run-bundle", {"name": "b"}, {"args": {"a": "1"}}),
    ("POST", "a@b/bundle/delete", {"name": "b"}, {"names": ["b"]}),
    ("DELETE", "a@b", {}, {"id": "other"}),
]


def observed(path: str, body: object, method: str = "POST") -> tuple[ObservedCall, Any]:
    path = f"/v1/tenants/{path}"
    return ObservedCall(False, path, "", json.dumps(body).encode(), b"", 200, "", method), write_route(path, method)


async def test_each_write_gets_the_verdict_of_a_node() -> None:
    settings = NodeSettings(host="127.0.0.1", grpc_port=0, http=RestSettings(port=0))
    async with open_node(settings) as node, aiohttp.ClientSession(node.rest_url) as session:
        for method, path, valid, *changes in WRITES:
            for change in ({}, *changes):
                call, route = observed(path, valid | change, method)
                reason = refusal_of(call, route)
                async with session.request(method, call.path, data=call.request) as response:
                    assert bool(reason) == bool(change) == (not response.ok), call
                    if reason:
                        answer = await response.json()
                        assert reason in (answer["message"], answer["details"][0]["metadata"]["explanation"])


def test_nan_is_refused() -> None:
    assert "has NaN" in refusal_of(*observed("t1/data/write", {"metadata": {}, "attributes": [NAN]}))


def test_the_default_limits_apply() -> None:
    assert "524288" in refusal_of(*observed("t1/schemas/write", {"schema": " " * 2**20}))
    assert "the body is larger" in refusal_of(*observed("t1/data/write", " " * 2**22))


@pytest.mark.parametrize(
    ("method", "path"), [("POST", "list"), ("OPTIONS", "t1/data/write"), ("POST", "t1/bundle/read")]
)
def test_other_calls_are_no_writes(method: str, path: str) -> None:
    assert write_route(f"/v1/tenants/{path}", method) is None


async def test_a_flood_of_refusals_is_bounded_and_hides_no_other_call() -> None:
    report = WriteReport()
    printed: list[str] = []
    validator = WriteValidator(report, printed.append)
    has_arrived = threading.Event()
    validator._thread.submit(has_arrived.wait)  # else a write may be done before the next one arrives
    flood = asyncio.gather(*(validator.validate(*observed("create", {"id": f"a {n}"})) for n in range(300)))
    await asyncio.sleep(0)
    has_arrived.set()
    await flood
    await validator.validate(*observed("t1/relationships/delete", {}))
    validator.close()
    assert (report.refused.total(), report.not_validated, len(printed)) == (251, 50, 22)
    assert printed[-1].startswith("Data.DeleteRelationships: a delete needs a filter")


def test_a_skipped_write_is_no_skipped_comparison() -> None:
    pipe = Mock(**{"transport.is_closing.return_value": False, "transport.get_write_buffer_size.return_value": 2**30})
    queue = ComparisonQueue(pipe)
    queue.put(observed("t1/data/write", {})[0])
    queue.put_counts()
    assert msgpack.unpackb(pipe.write.call_args.args[0]) == {"passed_on": 0, "skipped": {}, "skipped_writes": 1}
