"""The cache, the index and the requests together fit into the node's memory."""

from __future__ import annotations

import pytest

from ringward.config import loading

MIB = 2**20
CACHE, INDEX = "service.permission.cache.max_cost", "service.permission.index.max_size"
REQUESTS, CALLS = "server.max_request_memory", "server.max_concurrent_requests"


@pytest.fixture
def load(monkeypatch):
    def load(limit_mib, given):
        monkeypatch.setattr(loading, "usable_memory_bytes", lambda: limit_mib * MIB)
        flags = {key: [value] for key, value in given.items()}
        return loading.load_configuration(flags=flags, file=None, environment={})

    return load


@pytest.mark.parametrize(
    ("limit", "given", "index", "requests", "calls"),
    [
        (256, {CACHE: "32MiB"}, 56, 56, 2867),
        (1024, {CACHE: "256MiB"}, 256, 384, 10_000),
        (4096, {CACHE: "1536MiB"}, 512, 384, 10_000),
        (256, {CACHE: "32MiB", INDEX: "0"}, 0, 112, 5734),
        (256, {CACHE: "32MiB", REQUESTS: "100MiB", CALLS: "0"}, 12, 100, 0),
    ],
)
def test_budgets_that_are_not_given_fit_the_limit(load, limit, given, index, requests, calls):
    configuration = load(limit, given)
    assert [configuration.values[key] for key in (INDEX, REQUESTS, CALLS)] == [index * MIB, requests * MIB, calls]
    assert (configuration.problems, configuration.warnings) == ((), ())


def test_given_budgets_are_kept_with_a_warning_if_they_exceed_the_limit(load):
    configuration = load(256, {CACHE: "32MiB", INDEX: "200MiB"})
    assert configuration.values[INDEX] == 200 * MIB
    (warning,) = configuration.warnings
    assert "add up to 360MiB, but the node may use 256MiB" in warning
