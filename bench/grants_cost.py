"""Measures lists of grants on a running node: ``python -m ringward.bench.grants_cost HOST:PORT REST_URL``.

A folder inherits from 19 others, each of the 20 has five grants or bans, and one of those grants is for a team. The
figure is the median time of a call with its parsed response, one call at a time. Each call with a subject asks about
another member of the team. It writes a schema and data to the tenant ``grants-cost``.
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Callable, Iterator
from contextlib import closing
from http.client import HTTPConnection
from itertools import batched, count
from statistics import median
from time import perf_counter
from typing import Any
from urllib.parse import urlsplit

import grpc

from ringward.proto.ringward.v1.grants_pb2 import ListGrantsRequest, ListGrantsResponse
from ringward.sdk import Client, Relationship, SubjectSet

_TENANT = "grants-cost"
_LEVELS = 20
_ROWS = 100
_SCHEMA = """
entity user {}
entity team { relation member @user }
entity folder {
  relation parent @folder
  relation viewer @user @team#member
  relation banned @user
  permission view = (viewer or parent.view) not banned
}
"""

type _Send = Callable[[dict[str, Any]], int]
"""Sends the fields of a request, and returns the number of grants."""


def measure(address: str, rest_url: str, *, members: int, calls: int) -> dict[str, float]:
    """Return the median milliseconds of a call, by protocol and kind of call."""
    with Client(address, tenant=_TENANT, timeout=60) as client:
        client.write_schema(_SCHEMA)
        for rows in batched(_rows(members), 1000, strict=False):
            client.write(*rows)
    with grpc.insecure_channel(address) as channel, closing(HTTPConnection(urlsplit(rest_url).netloc)) as connection:
        stub: Any = channel.unary_unary(
            "/ringward.v1.Grants/List", ListGrantsRequest.SerializeToString, ListGrantsResponse.FromString
        )

        def by_grpc(fields: dict[str, Any]) -> int:
            return len(stub(ListGrantsRequest(tenant_id=_TENANT, **fields)).grants)

        def by_rest(fields: dict[str, Any]) -> int:
            connection.request("POST", f"/v1/tenants/{_TENANT}/permissions/grants", json.dumps(fields).encode())
            return len(json.load(connection.getresponse())["grants"])

        subjects = ({"type": "user", "id": f"m{number % members}"} for number in count())
        found = {}
        for name, send in (("gRPC", by_grpc), ("REST", by_rest)):
            found[f"{name}, all grants"] = _median_ms(send, calls, None)
            found[f"{name}, one subject"] = _median_ms(send, calls, subjects)
        return found


def _rows(members: int) -> Iterator[Relationship]:
    for level in range(_LEVELS):
        folder = f"folder:f{level}"
        if level:
            yield Relationship(folder, "parent", f"folder:f{level - 1}")
        yield from (Relationship(folder, "viewer", f"user:u{level}-{number}") for number in range(3))
        yield Relationship(folder, "viewer", SubjectSet(f"team:t{level}", "member"))
        yield Relationship(folder, "banned", f"user:b{level}")
    yield from (Relationship("team:t0", "member", f"user:m{number}") for number in range(members))


def _median_ms(send: _Send, calls: int, subjects: Iterator[dict[str, str]] | None) -> float:
    fields = {"metadata": {"depth": 100}, "entity": {"type": "folder", "id": f"f{_LEVELS - 1}"}, "permission": "view"}
    times = []
    for _ in range(calls):
        asked = fields | {"subject": next(subjects)} if subjects else fields
        began_s = perf_counter()
        listed = send(asked)
        times.append(perf_counter() - began_s)
        if listed != (1 if subjects else _ROWS):
            sys.exit(f"the node has listed {listed} grants; the tenant {_TENANT} must have no other data")
    return 1000 * median(times)


def main() -> None:
    """Run the command line at the top of this file."""
    parser = argparse.ArgumentParser(description="Measure lists of grants on a running node.")
    parser.add_argument("address", help="the node's gRPC address")
    parser.add_argument("rest_url", help="such as http://localhost:3476")
    parser.add_argument("--members", type=int, default=100_000, help="the size of the team")
    parser.add_argument("--calls", type=int, default=500, help="for each figure")
    given = parser.parse_args()
    for name, time_ms in measure(given.address, given.rest_url, members=given.members, calls=given.calls).items():
        sys.stdout.write(f"{name}: {time_ms:.1f} ms\n")


if __name__ == "__main__":
    main()
