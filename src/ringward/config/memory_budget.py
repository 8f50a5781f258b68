"""Divides the memory that a node may use among its answer cache, its tenant index and the requests in progress."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import cast

from ringward.config.setting import Value
from ringward.text.value_forms import print_size

_CACHE = "service.permission.cache.max_cost"
_INDEX = "service.permission.index.max_size"
_REQUESTS = "server.max_request_memory"
_CALLS = "server.max_concurrent_requests"

_MIB = 2**20
_PROCESS_BYTES = 112 * _MIB  # interpreter, libraries, connections and compiled schemas
_MIN_REQUEST_BYTES = 16 * _MIB
_CALL_BYTES = 20 * 1024  # a small call that waits for the database


def derived_budgets(values: Mapping[str, Value], *, given: Collection[str], limit: int) -> Mapping[str, int]:
    """The settings that are not given, lowered from their defaults so that all budgets fit into the limit.

    The index gets at most a quarter of the limit, and half of what the others leave; requests get the rest.
    """
    sizes = {key: cast("int", values[key]) for key in (_CACHE, _INDEX, _REQUESTS, _CALLS)}
    free = max(0, limit - _PROCESS_BYTES - sizes[_CACHE])
    if _INDEX not in given:
        share = max(0, free - sizes[_REQUESTS]) if _REQUESTS in given else free // 2
        sizes[_INDEX] = min(sizes[_INDEX], limit // 4, share) // _MIB * _MIB
    if _REQUESTS not in given:
        sizes[_REQUESTS] = min(sizes[_REQUESTS], max(_MIN_REQUEST_BYTES, free - sizes[_INDEX])) // _MIB * _MIB
    if _CALLS not in given:
        sizes[_CALLS] = min(sizes[_CALLS], sizes[_REQUESTS] // _CALL_BYTES)
    return sizes


def overcommit_warning(values: Mapping[str, Value], *, limit: int) -> str:
    """A warning if the budgets together exceed the limit; else empty."""
    total = _PROCESS_BYTES + sum(cast("int", values[key]) for key in (_CACHE, _INDEX, _REQUESTS))
    if total <= limit:
        return ""
    return (
        f"{_CACHE}, {_INDEX}, {_REQUESTS} and the process itself add up to {total // _MIB}MiB, but the node may use"
        f" {print_size(limit // _MIB * _MIB)}: it can be killed under load; lower them, or raise its memory limit"
    )
