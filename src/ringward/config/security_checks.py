"""Checks the settings for authentication, encryption and rate limits.

Settings that would leave a node unintentionally open, or closed to everybody, are problems. If Permify accepts settings
that leave a node open, they cause only warnings, since its configuration files must keep working.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping
from urllib.parse import urlsplit

from ringward.api.settings import ASYMMETRIC_METHODS, SHARED_SECRET_METHODS
from ringward.cluster.redis_server import RedisServer
from ringward.config.setting import Value
from ringward.model.errors import Misconfigured

_SHORT_KEY = 16  # characters
_LONG_SKEW_S = 300

METHODS = ("preshared", "oidc")


def security_problems(values: Mapping[str, Value]) -> Iterator[str]:
    """Yield the problems that keep a node from starting."""
    if values["authn.enabled"] is True:
        method = values["authn.method"]
        if method == "preshared":
            yield from _key_problems(_items(values, "authn.preshared.keys"), has_file=bool(values["authn.keys_file"]))
        elif method == "oidc":
            yield from _oidc_problems(values)
        else:
            yield f"authn.method: expected {' or '.join(METHODS)}, since authn.enabled is true, got {method!r}"
        if not all(_items(values, "insight.keys")):
            yield "insight.keys: a key is empty; whoever sent nothing would be let in"
    for prefix in ("server.grpc.tls", "server.http.tls", "distributed.tls"):
        yield from tls_problems(values, prefix)
    yield from _limit_problems(str(values["server.rate_limit_redis"]))


def security_warnings(values: Mapping[str, Value]) -> Iterator[str]:
    """Yield warnings about settings that leave a node open, perhaps by mistake."""
    if values["authn.enabled"] is True:
        yield from _method_warnings(values)
        yield from _plain_text_warnings(values)
    else:
        for key in ("authn.preshared.keys", "authn.keys_file", "authn.oidc.issuer", "insight.keys"):
            if values[key]:
                yield f"{key}: given, but authn.enabled is false: EVERYBODY MAY ASK AND CHANGE EVERYTHING"
    for prefix in ("server.grpc.tls", "server.http.tls", "distributed.tls"):
        if values[f"{prefix}.enabled"] is not True and (values[f"{prefix}.cert"] or values[f"{prefix}.key"]):
            yield f"{prefix}: certificate or key given, but {prefix}.enabled is false: nothing is encrypted"
    if values["server.rate_limit_redis"] and not _is_above_zero(values["server.rate_limit"]):
        yield "server.rate_limit_redis: ignored, since server.rate_limit says there is no limit"


def open_to_all(values: Mapping[str, Value]) -> str:
    """Return a warning if the node is open to the network or to all users of an issuer, else an empty string.

    A node logs it at its start. `ringward config` does not show it, since it applies to the default settings too.
    """
    if values["authn.enabled"] is True and values["authn.method"] == "oidc" and not values["authn.oidc.roles_claim"]:
        return "any valid token may change and delete data; set authn.oidc.roles_claim and authn.oidc.tenants_claim"
    if values["authn.enabled"] is True or _is_loopback(str(values["server.host"])):
        return ""
    served = {"grpc": "gRPC", "http": "REST"} if values["server.http.enabled"] is True else {"grpc": "gRPC"}
    is_open = [name for prefix, name in served.items() if not _asks_for_certificates(values, f"server.{prefix}.tls")]
    if not is_open:
        return ""
    return (
        f"no authentication: whoever reaches {' or '.join(is_open)} may read and change everything;"
        " set authn.enabled, or server.host to 127.0.0.1"
    )


def _asks_for_certificates(values: Mapping[str, Value], prefix: str) -> bool:
    return values[f"{prefix}.enabled"] is True and bool(values[f"{prefix}.client_ca"])


def _key_problems(keys: tuple[str, ...], *, has_file: bool) -> Iterator[str]:
    if not keys and not has_file:
        yield "authn.preshared.keys: at least one key must be given, since authn.method is preshared (or a keys_file)"
    if not all(keys):
        yield "authn.preshared.keys: a key is empty; whoever sent nothing would be let in"


def _oidc_problems(values: Mapping[str, Value]) -> Iterator[str]:
    issuer = str(values["authn.oidc.issuer"])
    client_ids = _items(values, "authn.oidc.client_ids")
    if not issuer:
        yield "authn.oidc.issuer: must be given, since authn.method is oidc"
    if not values["authn.oidc.audience"] and not client_ids:
        yield "authn.oidc.audience: must be given, since authn.method is oidc (or authn.oidc.client_ids)"
    if not all(client_ids):
        yield "authn.oidc.client_ids: an id is empty"
    if issuer and not _is_issuer(issuer):
        yield "authn.oidc.issuer: expected a URL such as https://login.example.com, without user, query or fragment"
    for name in ("refresh_interval", "backoff_interval"):
        if not values[f"authn.oidc.{name}"]:
            yield f"authn.oidc.{name}: must be above 0s, since authn.method is oidc"
    methods = set(_items(values, "authn.oidc.valid_methods"))
    for unknown in sorted(methods - ASYMMETRIC_METHODS - SHARED_SECRET_METHODS):
        yield f"authn.oidc.valid_methods: expected some of {', '.join(sorted(ASYMMETRIC_METHODS))}, got {unknown!r}"
    if not methods & ASYMMETRIC_METHODS:
        yield "authn.oidc.valid_methods: no method among them could verify a token: an issuer's keys are public"


def _is_issuer(text: str) -> bool:
    try:
        parts = urlsplit(text)
    except ValueError:
        return False
    is_bare = not (parts.query or parts.fragment or "@" in parts.netloc)
    return parts.scheme in ("http", "https") and bool(parts.hostname) and is_bare


def tls_problems(values: Mapping[str, Value], prefix: str) -> Iterator[str]:
    """Yield the problems of one group of TLS settings, such as ``distributed.tls``."""
    is_on = values[f"{prefix}.enabled"] is True
    for name in ("cert", "key"):
        if is_on and not values[f"{prefix}.{name}"]:
            yield f"{prefix}.{name}: must be given, since {prefix}.enabled is true"
    if values[f"{prefix}.client_ca"] and not is_on:
        yield f"{prefix}.client_ca: clients can be asked for certificates only if {prefix}.enabled is true"


def _limit_problems(url: str) -> Iterator[str]:
    try:
        if url:
            RedisServer.of(url)
    except Misconfigured as error:
        yield f"server.rate_limit_redis: {error}"


def _is_above_zero(value: Value) -> bool:
    return isinstance(value, int) and value > 0


def _method_warnings(values: Mapping[str, Value]) -> Iterator[str]:
    is_preshared = values["authn.method"] == "preshared"
    # With OIDC, clients cannot use authn.preshared.keys, and those get a warning of their own below.
    for name in ("authn.preshared.keys", "insight.keys") if is_preshared else ("insight.keys",):
        if any(len(key) < _SHORT_KEY for key in _items(values, name)):
            yield f"{name}: a key is shorter than {_SHORT_KEY} characters and may be guessed"
    if is_preshared and set(_items(values, "insight.keys")) & set(_items(values, "authn.preshared.keys")):
        yield "insight.keys: a key is among authn.preshared.keys, too, so clients that have it may have insight"
    yield from _other_method_warnings(values)
    if values["authn.method"] == "oidc":
        issuer = str(values["authn.oidc.issuer"])
        if issuer.lower().startswith("http:") and not _is_loopback(urlsplit(issuer).hostname or ""):
            yield "authn.oidc.issuer: met without encryption, so whoever is between can put keys of his own in place"
        skew = values["authn.oidc.clock_skew"]
        if isinstance(skew, float) and skew > _LONG_SKEW_S:
            yield "authn.oidc.clock_skew: expired tokens are accepted for longer than five minutes"


def _other_method_warnings(values: Mapping[str, Value]) -> Iterator[str]:
    """Yield warnings about settings of the authentication method that is not chosen."""
    if values["authn.method"] == "oidc" and values["authn.preshared.keys"]:
        yield "authn.preshared.keys: clients cannot use them, since authn.method is oidc; authn.keys_file adds keys"
    if values["authn.method"] != "preshared":
        return
    for name in ("authn.oidc.roles_claim", "authn.oidc.tenants_claim"):
        if values[name]:
            yield f"{name}: ignored, since authn.method is preshared; authn.keys_file limits keys"
    for name in ("authn.oidc.issuer", "authn.oidc.audience", "authn.oidc.client_ids"):
        if values[name]:
            yield f"{name}: ignored, since authn.method is preshared"


def _plain_text_warnings(values: Mapping[str, Value]) -> Iterator[str]:
    if _is_loopback(str(values["server.host"])):
        return
    for name, is_served in (("grpc", True), ("http", values["server.http.enabled"] is True)):
        if is_served and values[f"server.{name}.tls.enabled"] is not True:
            yield f"server.{name}.tls.enabled: tokens travel unencrypted; fine only behind something that encrypts"


def _is_loopback(host: str) -> bool:
    if host == "localhost":
        return True
    try:
        return ipaddress.ip_address(host.strip("[]")).is_loopback
    except ValueError:
        return False


def _items(values: Mapping[str, Value], key: str) -> tuple[str, ...]:
    items = values[key]
    return items if isinstance(items, tuple) else ()
