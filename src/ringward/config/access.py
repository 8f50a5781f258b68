"""Derives who can reach a node from the settings that the user has given: authentication, and the hosts to listen on.

Any setting of authentication turns authentication on, and a node without authentication listens on loopback. Only an
explicit ``authn.enabled: false`` or ``server.host`` changes that.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

from ringward.config.setting import Value
from ringward.transport.addresses import LOOPBACK

CLIENT_CAS = ("server.grpc.tls.client_ca", "server.http.tls.client_ca")
"""The settings that make the API's ports ask for client certificates."""

_AUTHENTICATION = ("authn", "insight.keys")
_PORT_NAMES = {"grpc": "gRPC", "http": "REST"}


def setting_that_asks_for_authentication(given: Iterable[str]) -> str | None:
    """Return the first of the given settings that only makes sense with authentication, or None."""
    return next((key for key in given if key.startswith(_AUTHENTICATION)), None)


def implied_method(values: Mapping[str, Value]) -> str:
    """Return the method of authentication that the other settings are for; empty if they are for both."""
    if not values["authn.oidc.issuer"] and not values["authn.oidc.audience"]:
        return "preshared"
    return "" if values["authn.preshared.keys"] else "oidc"


def derived_hosts(values: Mapping[str, Value]) -> Mapping[str, Value]:
    """Return the hosts that the node listens on, by the keys of their settings; empty means every interface."""
    host = values["server.host"] or values["server.default_host"] or (LOOPBACK if open_ports(values) else "")
    return {"server.host": host} | {key: values[key] or host for key in ("metrics.host", "distributed.host")}


def open_ports(values: Mapping[str, Value]) -> Mapping[str, str]:
    """Return the names of the API's ports that need no authentication, by their section of ``server``."""
    if values["authn.enabled"] is True:
        return {}
    return {port: _PORT_NAMES[port] for port in _served(values) if not _asks_for_certificates(values, port)}


def has_authentication(values: Mapping[str, Value]) -> bool:
    """Return whether callers of any of the API's ports need a token or a certificate."""
    return len(open_ports(values)) < len(_served(values))


def access_problems(values: Mapping[str, Value], places: Mapping[str, str]) -> Iterator[str]:
    """Yield the problems of a node that is open, although its other settings suggest that it must be reachable."""
    ports = open_ports(values)
    if ports and has_authentication(values):
        # A user who protects the other port in some other way says so with these two settings.
        if not {"authn.enabled", "server.host"} <= places.keys():
            ((port, name),) = ports.items()
            other_remedy = "set server.http.enabled to false, or " if port == "http" else ""
            yield (
                f"server.{port}.tls.client_ca: must be given, since {name} would be open although the other port needs"
                f" client certificates; or {other_remedy}require keys with authn.keys_file"
            )
    elif ports and values["distributed.enabled"] is True and "server.host" not in places:
        yield (
            "server.host: must be given for a member of a cluster without authentication, such as 127.0.0.1 for a"
            " cluster on this machine; or require keys with authn.keys_file"
        )


def blank_problems(values: Mapping[str, Value], *, given: Collection[str], blank: Mapping[str, str]) -> Iterator[str]:
    """Yield a problem for each empty setting whose default is unsafe; it usually comes from a variable that is not set.

    Args:
        given: The keys of the settings that have a value.
        blank: The places of the settings and sections that a source names without a value, by key.
    """
    for key, place in blank.items():
        if key in given:
            continue
        empty = f"{place}: {key}: is empty"
        if key.startswith(_AUTHENTICATION + CLIENT_CAS) and open_ports(values) and "authn.enabled" not in given:
            yield f"{empty}, so the node would be open; give it a value, or set authn.enabled to false"
        elif key == "database.uri" and "database.engine" not in given:
            yield f"{empty}, so the node would use a local SQLite file; give it a value, or remove it"


def _served(values: Mapping[str, Value]) -> tuple[str, ...]:
    return ("grpc", "http") if values["server.http.enabled"] is True else ("grpc",)


def _asks_for_certificates(values: Mapping[str, Value], port: str) -> bool:
    return values[f"server.{port}.tls.enabled"] is True and bool(values[f"server.{port}.tls.client_ca"])
