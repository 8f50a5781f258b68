"""Valid and invalid requests get responses that match the OpenAPI document.

Requests are made up by schemathesis, a fixed number for each operation, some that keep the rules and some that break
them. The node has the schema and the data of the examples.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest
import requests
import schemathesis
from hypothesis import HealthCheck, settings
from schemathesis.checks import not_a_server_error
from schemathesis.specs.openapi.checks import (
    content_type_conformance,
    response_schema_conformance,
    status_code_conformance,
)

from ringward.api.rest.description import _DOCUMENT
from ringward.api.settings import RestSettings
from ringward.node.node import open_node
from ringward.node.settings import NodeSettings
from ringward.proto.openapi.examples import EXAMPLES
from tests.support.patience import PATIENCE_S

pytestmark = pytest.mark.extended

EXAMPLES_EACH = 20
CHECKS = (not_a_server_error, status_code_conformance, content_type_conformance, response_schema_conformance)

document = schemathesis.openapi.from_path(_DOCUMENT)
document.config.phases.coverage.unexpected_methods = set()  # 501, as the contract has it
answering = document.exclude(
    operation_id=["watch", "feedWatch", "insightDecisions"]
)  # may go on until the client leaves
bounded = settings(max_examples=EXAMPLES_EACH, deadline=None, suppress_health_check=list(HealthCheck), database=None)


@contextmanager
def node_beside() -> Iterator[str]:
    """The URL of a node on a loop of its own: schemathesis calls it from this thread and waits."""
    is_up, stop, url = threading.Event(), asyncio.Event(), ""
    loop = asyncio.new_event_loop()

    async def run() -> None:
        nonlocal url
        told = NodeSettings(host="127.0.0.1", grpc_port=0, grace_s=0.1, http=RestSettings(port=0, console=True))
        async with open_node(told) as node:
            url = node.rest_url
            is_up.set()
            await stop.wait()

    thread = threading.Thread(target=loop.run_until_complete, args=[run()])
    thread.start()
    assert is_up.wait(PATIENCE_S)
    try:
        yield url
    finally:
        loop.call_soon_threadsafe(stop.set)
        thread.join()
        loop.close()


def new_session() -> requests.Session:
    """Keeps its connection, and does not look for proxies in the environment with each request."""
    session = requests.Session()
    session.trust_env = False
    return session


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with node_beside() as url:
        with new_session() as session:
            for tenant in ("t1", "0"):
                for rpc, path in (("Schema.Write", "schemas/write"), ("Data.Write", "data/write")):
                    body = EXAMPLES[f"base.v1.{rpc}"]
                    session.post(f"{url}/v1/tenants/{tenant}/{path}", json=body, timeout=PATIENCE_S).raise_for_status()
        yield url


@pytest.fixture
def session() -> Iterator[requests.Session]:
    """Not shared: the node ends old connections, and a new one would count as a leak of the test that opens it."""
    with new_session() as session:
        yield session


@answering.parametrize()
@bounded
def test_fuzzed_requests_get_documented_responses(case: Any, url: str, session: requests.Session) -> None:
    response = case.call(base_url=url, session=session, timeout=PATIENCE_S)
    is_stream = "A stream:" in case.operation.definition.raw["responses"]["200"]["description"]
    checks = CHECKS[:3] if is_stream and response.status_code == 200 else CHECKS  # lines of JSON are not one JSON
    if response.status_code == 504 and "not_after is" in response.text:  # the request's own deadline has passed
        checks = checks[1:]
    case.validate_response(response, checks=checks)
    assert "Traceback" not in response.text
