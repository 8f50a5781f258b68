"""Opens the membership backend that a URL names."""

from __future__ import annotations

from ringward.cluster.membership.base import Membership, PeerTls
from ringward.cluster.service_url import ServiceUrl, shown_form
from ringward.model.errors import Misconfigured

URL_FORMS = (
    "serf://host:7373",
    "consul://host:8500/service",
    "redis://host:6379/0",
    "kubernetes:///service.namespace:5000",
    "dns:///name:5000",
    "static://host:5000,host:5000",
)
"""What a URL may look like; options, where a backend has some, follow after a question mark."""


def membership_of(
    url: str, peer_tls: PeerTls | None = None, *, peer_port: int | None = None, port_offset: int = 0
) -> Membership:
    """Return the backend that a URL (``--distributed-address``) names, not connected yet.

    Each driver is imported only when it is needed.

    Args:
        peer_tls: Given if peer ports are encrypted.
        peer_port: The port of members for which the URL has none.
        port_offset: Added to the ports of the node's serf agent, if the machine has several nodes.

    Raises:
        Misconfigured: If the URL is invalid. The message shows it without its secrets.
    """
    # ruff: noqa: PLC0415 - see above
    scheme, separator, _ = url.partition("://")
    match scheme.lower() if separator else "":
        case "consul":
            from ringward.cluster.membership.consul import ConsulMembership

            return ConsulMembership.of(url, peer_tls)
        case "dns" | "kubernetes":
            from ringward.cluster.membership.dns import DnsMembership

            return DnsMembership.of(url, peer_port=peer_port or None)
        case "redis" | "rediss":
            from ringward.cluster.membership.redis import RedisMembership

            return RedisMembership.of(url)
        case "serf":
            from ringward.cluster.membership.serf import SerfMembership

            return SerfMembership.of(url, port_offset)
        case "static":
            from ringward.cluster.membership.static import StaticMembership

            return StaticMembership.of(url, peer_port=peer_port or None)
    raise Misconfigured(f"{shown_form(url)!r} names no membership backend; expected {' or '.join(URL_FORMS)}")


def gossip_address(url: str) -> str:
    """Return the ``host:port`` on which the node's own serf agent listens for others; empty if it starts no agent.

    Raises:
        Misconfigured: If the URL is invalid.
    """
    parsed = ServiceUrl.parse(url)
    if parsed.scheme != "serf":
        return ""
    from ringward.cluster.membership.serf import serf_settings

    agent = serf_settings(parsed).agent
    return agent.bind if agent else ""
