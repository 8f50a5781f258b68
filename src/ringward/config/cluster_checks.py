"""Checks the settings of a cluster's member: how it finds the others, and how nodes authenticate each other."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from ringward.cluster.hashring.ring import MAX_WEIGHT
from ringward.cluster.membership.backends import gossip_address, membership_of
from ringward.config.access import CLIENT_CAS, has_authentication
from ringward.config.setting import Value, items_of
from ringward.model.errors import Misconfigured
from ringward.transport.addresses import is_loopback

_KEY = "distributed.cluster_key"
_NEW_KEY = "give all nodes the same new secret, such as from `openssl rand -hex 32`"


def cluster_problems(values: Mapping[str, Value]) -> Iterator[str]:
    """Yield the problems that keep a member of a cluster from starting."""
    if values["distributed.enabled"] is not True:
        return
    yield from _membership_problems(values)
    yield from _peer_port_problems(values)


def cluster_warnings(values: Mapping[str, Value]) -> Iterator[str]:
    """Yield a warning if a node has the address of a cluster, but does not join it."""
    if values["distributed.enabled"] is not True and values["distributed.address"]:
        yield "distributed.address: given, but distributed.enabled is false: this node is alone"


def _membership_problems(values: Mapping[str, Value]) -> Iterator[str]:
    address, port, weight = (values[f"distributed.{name}"] for name in ("address", "port", "weight"))
    if not address:
        yield "distributed.address: must be given, since distributed.enabled is true"
    else:
        try:
            membership_of(str(address), peer_port=int(str(port)))
        except Misconfigured as error:
            yield f"distributed.address: {error}"
    if values["database.engine"] != "postgres":
        yield (
            f"distributed.enabled: nodes of a cluster share a database, but database.engine is"
            f" {values['database.engine']!r}, which each has to itself; expected postgres"
        )
    if not isinstance(weight, int) or weight > MAX_WEIGHT:
        yield f"distributed.weight: expected 1 to {MAX_WEIGHT}, got {weight}"
    advertised = str(values["distributed.advertise"])
    host, _, port = advertised.rpartition(":")
    # isdecimal() alone would accept the digits of other scripts.
    if advertised and not (host and port.isascii() and port.isdecimal() and 0 < int(port) < 65536):
        yield f"distributed.advertise: expected host:port, got {advertised!r}"
    if values["distributed.scope"] == "zone" and not values["distributed.zone"]:
        yield "distributed.zone: must be given, since distributed.scope is zone"


def _peer_port_problems(values: Mapping[str, Value]) -> Iterator[str]:
    """Yield a problem if anyone but the nodes could use the peer port, on which no roles apply."""
    has_tls = values["distributed.tls.enabled"] is True
    if has_tls and not values["distributed.tls.client_ca"]:
        yield "distributed.tls.client_ca: must be given, since distributed.tls.enabled is true: nodes check each other"
    if values[_KEY]:
        if values[_KEY] in (*items_of(values, "authn.preshared.keys"), *items_of(values, "insight.keys")):
            yield f"{_KEY}: is a client's key too, with which that client could act as a node; {_NEW_KEY}"
    elif has_tls:
        if setting := _setting_with_the_nodes_authority(values):
            yield f"{_KEY}: must be given, since {setting} has the nodes' CA, so clients could act as nodes; {_NEW_KEY}"
    elif reason := _reason_for_a_key(values):
        yield f"{_KEY}: must be given, or distributed.tls.enabled be true, since {reason}; {_NEW_KEY}"


def _reason_for_a_key(values: Mapping[str, Value]) -> str:
    """Return why nodes must authenticate each other; empty for a cluster on loopback that is open anyway."""
    if has_authentication(values):
        return "the peer port would be a way around the authentication of clients"
    advertised = str(values["distributed.advertise"]).rpartition(":")[0]
    if not is_loopback(str(values["distributed.host"])) or (advertised and not is_loopback(advertised)):
        return "other machines can reach the peer port"
    with suppress(Misconfigured):  # reported as a problem of the address
        gossip = gossip_address(str(values["distributed.address"]))
        if gossip and not is_loopback(gossip.rpartition(":")[0]):
            return f"other machines can join the cluster by gossip on {gossip}"
    return ""


def _setting_with_the_nodes_authority(values: Mapping[str, Value]) -> str | None:
    """Return the key of a CA file for clients that shares a certificate with the CA file for nodes, if any."""
    from ringward.api.tls import read_certificates  # noqa: PLC0415 - cryptography is slow to load

    def authorities(key: str) -> set[object]:
        with suppress(Misconfigured):  # the start fails when it reads the file
            return set(read_certificates(Path(str(values[key])).expanduser()))
        return set()

    of_clients = (key for key in CLIENT_CAS if values[key])
    return next((key for key in of_clients if authorities(key) & authorities("distributed.tls.client_ca")), None)
