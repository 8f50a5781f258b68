"""Lets several nodes on one machine, its *instances*, run with the same configuration.

With ``server.instances: 4`` and ``server.grpc.port: 3501``, instance 3 listens on 3503. It gets a quarter of the memory
limit (``memory_budget.py``) and of the database's connections.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import combinations
from typing import cast

from ringward.config.checks import profiler_port
from ringward.config.setting import Value

USUAL_CONNECTIONS = 20

_LAST_PORT = 65535
_SWITCH_OF_PORT = {
    "server.grpc.port": "",
    "server.http.port": "server.http.enabled",
    "distributed.port": "distributed.enabled",
    "metrics.port": "metrics.enabled",
    "profiler.port": "profiler.enabled",
}


def instance_count(values: Mapping[str, Value]) -> int:
    """Return how many nodes share the machine."""
    return cast("int", values["server.instances"])


def port_offset(values: Mapping[str, Value]) -> int:
    """Return what this instance adds to each of its own ports."""
    return cast("int", values["server.instance"]) - 1


def max_connections(values: Mapping[str, Value]) -> int:
    """Return the size of the pool; as in Permify, 0 means that the older name counts, or else a built-in value."""
    return cast(
        "int", values["database.max_connections"] or values["database.max_open_connections"] or USUAL_CONNECTIONS
    )


def values_of_instance(values: Mapping[str, Value]) -> Mapping[str, Value]:
    """Return the values that differ for this instance: its ports, and its share of the connections."""
    if instance_count(values) == 1:
        return {}
    offset = port_offset(values)
    own: dict[str, Value] = {key: port + offset for key, port in _ports(values).items()}
    if "profiler.port" in own:
        own["profiler.port"] = str(own["profiler.port"])
    host, _, port = str(values["distributed.advertise"]).rpartition(":")
    # ``checks.py`` reports an address without a port.
    if port.isascii() and port.isdecimal():
        own["distributed.advertise"] = f"{host}:{int(port) + offset}"
    own["database.max_connections"] = max(1, max_connections(values) // instance_count(values))
    return own


def instance_problems(values: Mapping[str, Value]) -> Iterator[str]:
    """Yield what keeps the instances from running side by side, given the values that they share."""
    count = instance_count(values)
    if port_offset(values) >= count:
        yield (
            f"server.instance: expected 1 to server.instances, which is {count}, got {values['server.instance']};"
            " raise server.instances, and restart the other nodes of this machine"
        )
    if count == 1:
        return
    if values["database.engine"] == "sqlite":
        yield "server.instances: an SQLite file belongs to one node; expected database.engine postgres"
    if values["database.engine"] == "postgres" and max_connections(values) < count:
        yield f"database.max_connections: {count} instances share it, so expected at least {count}"
    if str(values["distributed.address"]).lower().startswith(("dns:", "kubernetes:")):
        yield "distributed.address: a name has one port for each machine, so it cannot list instances; use serf"
    ports = _ports(values)
    for key, port in ports.items():
        if port + count - 1 > _LAST_PORT:
            yield f"{key}: {count} instances need the ports from {port} to {port + count - 1}"
    for (one, first), (other, second) in combinations(ports.items(), 2):
        if abs(first - second) < count:
            yield f"{one}, {other}: {count} instances need as many ports from {first} and from {second}, which overlap"


def _ports(values: Mapping[str, Value]) -> Mapping[str, int]:
    """Return the ports that the first instance listens on, except those that the system picks."""
    ports: dict[str, int] = {}
    for key, switch in _SWITCH_OF_PORT.items():
        if not switch or values[switch] is True:
            with suppress(ValueError):  # ``checks.py`` reports it
                ports[key] = profiler_port(str(values[key])) if key == "profiler.port" else cast("int", values[key])
    return {key: port for key, port in ports.items() if port}
