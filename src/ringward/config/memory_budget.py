"""Divides the memory that a node may use among cached answers, compiled schemas, the tenant index and requests."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import cast

from ringward.config.setting import Value
from ringward.text.memory_limit import MemoryLimit
from ringward.text.value_forms import print_size

_CACHE = "service.permission.cache.max_cost"
_SCHEMAS = "service.schema.cache.max_size"
_INDEX = "service.permission.index.max_size"
_REQUESTS = "server.max_request_memory"
_CALLS = "server.max_concurrent_requests"
_BUDGETS = (_CACHE, _SCHEMAS, _INDEX, _REQUESTS)

_MIB = 2**20
_IDLE_BYTES = 96 * _MIB  # interpreter and libraries
_MAX_SMALL_CACHES_BYTES = 64 * _MIB  # parsed requests, tokens, newest snapshots, recent changes and connections
_MIN_BYTES = 16 * _MIB  # for schemas, and for requests
_CALL_BYTES = 20 * 1024  # a small call that waits for the database

MIN_LIMIT_BYTES = _IDLE_BYTES


def share_of_instance(limit: MemoryLimit, instances: int) -> MemoryLimit:
    """Return what each of the nodes on a machine may use of their common limit."""
    if instances == 1:
        return limit
    source = f"{limit.source}, {_text_of(limit.size_bytes)}, divided by {instances} instances"
    return MemoryLimit(limit.size_bytes // instances, source)


def describe_memory(values: Mapping[str, Value], limit: MemoryLimit) -> Mapping[str, str]:
    """Return the fields of the log line about the limit and its division."""
    budgets = dict(zip(("answers", "schemas", "index", "requests"), _BUDGETS, strict=True))
    return {
        "limit": _text_of(limit.size_bytes),
        "source": limit.source,
        "process": _text_of(_process_bytes(limit.size_bytes)),
        **{name: _text_of(cast("int", values[key])) for name, key in budgets.items()},
    }


def derived_budgets(values: Mapping[str, Value], *, given: Collection[str], limit: int) -> Mapping[str, int]:
    """Return the memory budgets, with those that are not given lowered from their defaults to fit the limit.

    The process itself, the answer cache and the given budgets come first. Of the remaining memory, schemas get at most
    a sixth. The index and the requests share the rest, of which half is kept for requests, up to their default. Schemas
    and requests get at least 16 MiB each, even if that exceeds the limit.

    Args:
        given: The keys of the settings that the user has set, which stay as they are.
        limit: The bytes that the process may use.
    """
    sizes = {key: cast("int", values[key]) for key in (*_BUDGETS, _CALLS)}
    free = limit - _process_bytes(limit) - sizes[_CACHE]
    if _SCHEMAS not in given:
        unclaimed = free - sum(sizes[key] for key in (_INDEX, _REQUESTS) if key in given)
        sizes[_SCHEMAS] = _whole_mib(max(_MIN_BYTES, min(sizes[_SCHEMAS], unclaimed // 6)))
    free = max(0, free - sizes[_SCHEMAS])
    if _INDEX not in given:
        requests = sizes[_REQUESTS] if _REQUESTS in given else min(sizes[_REQUESTS], max(_MIN_BYTES, free // 2))
        sizes[_INDEX] = _whole_mib(min(sizes[_INDEX], max(0, free - requests)))
    if _REQUESTS not in given:
        sizes[_REQUESTS] = _whole_mib(min(sizes[_REQUESTS], max(_MIN_BYTES, free - sizes[_INDEX])))
    if _CALLS not in given:
        sizes[_CALLS] = min(sizes[_CALLS], sizes[_REQUESTS] // _CALL_BYTES)
    return sizes


def memory_problems(values: Mapping[str, Value]) -> Iterator[str]:
    """Yield a problem if the given limit is too low for any node, as a number of megabytes without its unit is."""
    limit = cast("int", values["server.memory_limit"])
    if 0 < limit < MIN_LIMIT_BYTES:
        yield f"server.memory_limit: expected at least {print_size(MIN_LIMIT_BYTES)}, got {print_size(limit)}"


def memory_warnings(values: Mapping[str, Value], *, limit: int, detected: MemoryLimit) -> Iterator[str]:
    """Yield a warning if the given limit exceeds the detected one, and if the budgets exceed the node's limit."""
    if cast("int", values["server.memory_limit"]) > detected.size_bytes:
        yield (
            f"server.memory_limit: more than {detected.source}, {_text_of(detected.size_bytes)}, so the node can be"
            " killed under load"
        )
    total = _process_bytes(limit) + sum(cast("int", values[key]) for key in _BUDGETS)
    if total > limit:
        yield (
            f"{', '.join(_BUDGETS)} and the process itself add up to {total // _MIB}MiB, but the node may use"
            f" {print_size(_whole_mib(limit))}: it can be killed under load; lower them, or raise its memory limit"
        )


def _text_of(size_bytes: int) -> str:
    return f"{size_bytes // _MIB}MiB"


def _whole_mib(size_bytes: int) -> int:
    """Round a number of bytes down to a multiple of 1 MiB."""
    return size_bytes // _MIB * _MIB


def _process_bytes(limit: int) -> int:
    return _IDLE_BYTES + min(limit // 16, _MAX_SMALL_CACHES_BYTES)
