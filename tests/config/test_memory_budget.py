"""The caches, the index and the requests together fit into the node's memory."""

from __future__ import annotations

import pytest

from ringward.config import loading
from ringward.text.memory_limit import MemoryLimit

MIB = 2**20
CACHE, INDEX = "service.permission.cache.max_cost", "service.permission.index.max_size"
SCHEMAS = "service.schema.cache.max_size"
REQUESTS, CALLS = "server.max_request_memory", "server.max_concurrent_requests"


@pytest.fixture
def load(monkeypatch):
    def load(limit_mib, given):
        monkeypatch.setattr(loading, "detected_memory_limit", lambda **_: MemoryLimit(limit_mib * MIB, "the cgroup"))
        flags = {key: [value] for key, value in given.items()}
        return loading.load_configuration(flags=flags, file=None, environment={})

    return load


@pytest.mark.parametrize(
    ("limit", "given", "schemas", "index", "requests", "calls"),
    [
        (256, {CACHE: "12%"}, 18, 47, 48, 2457),
        (1024, {CACHE: "20%"}, 102, 278, 279, 10_000),
        (4096, {CACHE: "20%"}, 409, 2048, 384, 10_000),
        (24 * 1024, {}, 2457, 12 * 1024, 384, 10_000),
        (4096, {CACHE: "1536MiB", SCHEMAS: "1GiB"}, 1024, 992, 384, 10_000),
        (4096, {CACHE: "20%", INDEX: "512MiB", "service.schema.cache.max_cost": "10MiB"}, 409, 512, 384, 10_000),
        (256, {CACHE: "32MiB", INDEX: "0"}, 18, 0, 94, 4812),
        (256, {CACHE: "32MiB", REQUESTS: "90MiB", CALLS: "0"}, 16, 6, 90, 0),
    ],
)
def test_budgets_that_are_not_given_fit_the_limit(load, limit, given, schemas, index, requests, calls):
    configuration = load(limit, given)
    assert configuration.values[SCHEMAS] == schemas * MIB
    assert [configuration.values[key] for key in (INDEX, REQUESTS, CALLS)] == [index * MIB, requests * MIB, calls]
    assert (configuration.problems, configuration.warnings) == ((), ())


def test_given_budgets_are_kept_with_a_warning_if_they_exceed_the_limit(load):
    configuration = load(256, {CACHE: "32MiB", INDEX: "200MiB"})
    assert configuration.values[INDEX] == 200 * MIB
    (warning,) = configuration.warnings
    assert "add up to 376MiB, but the node may use 256MiB" in warning
