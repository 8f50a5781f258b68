"""Metrics of nodes are parsed and added up."""

from __future__ import annotations

from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import pytest

from ringward.bench.node_metrics import MetricsUnavailable, read_cache_counts, read_check_counts, read_metric
from ringward.bench.results import CheckCounts
from ringward.tools.local.ports import free_port

TEXT = """# HELP ringward_requests_total Calls that have ended.
# TYPE ringward_requests_total counter
ringward_requests_total{code="OK",rpc="base.v1.Permission/Check",transport="grpc"} 40.0
ringward_requests_total{code="INTERNAL",rpc="base.v1.Permission/Check",transport="grpc"} 2.0
ringward_requests_total{code="OK",rpc="base.v1.Data/Write",transport="grpc"} 7.0
ringward_check_rounds_bucket{le="1.0"} 3.0
ringward_check_rounds_count 10.0
ringward_check_rounds_sum 1.05e+02
peer_lookups 1.2e+06
peer_lookups_invalid 5
peer_hits 900000
"""


@pytest.fixture
def address() -> Iterator[str]:
    """Where these metrics are served."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200 if self.path == "/metrics" else 404)
            self.end_headers()
            self.wfile.write(TEXT.encode())

        def log_message(self, *_: object) -> None:
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


async def test_a_metric_is_the_sum_of_its_series_or_of_those_with_a_label(address: str) -> None:
    assert await read_metric(address, "ringward_requests_total") == 49
    assert await read_metric(address, "ringward_requests_total", rpc="base.v1.Permission/Check") == 42
    assert await read_metric(address, "ringward_check_rounds_sum") == 105
    assert await read_metric(address, "there_is_no_such_metric") == 0


async def test_answered_checks_are_counted_over_all_nodes(address: str) -> None:
    assert await read_check_counts([address, address]) == CheckCounts(asked=80, evaluated=20, rounds=210)
    assert await read_check_counts([]) == CheckCounts(0, 0, 0)


async def test_the_cache_of_a_peer_is_counted_and_a_missing_counter_is_an_error(address):
    counts = await read_cache_counts(address, lookups="peer_lookups", hits="peer_hits")
    assert counts.since(CheckCounts(200_000, 100_000)) == CheckCounts(1_000_000, 200_000, None)
    with pytest.raises(MetricsUnavailable, match="lack peer_renamed"):
        await read_cache_counts(address, lookups="peer_lookups", hits="peer_renamed")


async def test_a_node_without_metrics_is_an_error_that_names_it() -> None:
    nowhere = f"127.0.0.1:{free_port()}"
    with pytest.raises(MetricsUnavailable, match=nowhere):
        await read_metric(nowhere, "ringward_requests_total")


def test_counts_are_compared_with_those_of_an_earlier_moment() -> None:
    assert CheckCounts(10, 5, 20).since(CheckCounts(4, 3, 2)) == CheckCounts(6, 2, 18)
