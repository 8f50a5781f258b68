"""Checks the settings for authentication, encryption and rate limits.

Settings that would leave a node unintentionally open, or closed to everybody, are problems. Only what the user has
explicitly turned off causes a mere warning.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from urllib.parse import urlsplit

from ringward.auth.settings import ASYMMETRIC_METHODS, SHARED_SECRET_METHODS
from ringward.cluster.redis_server import RedisServer
from ringward.config.access import open_ports
from ringward.config.setting import Value, items_of
from ringward.model.caller import Role, is_tenant_pattern
from ringward.model.errors import Misconfigured
from ringward.text.placeholders import UNFILLED, has_placeholder
from ringward.transport.addresses import is_loopback

_SHORT_KEY = 16  # characters
_LONG_SKEW_S = 300

METHODS = ("preshared", "oidc")

_TLS_GROUPS = ("server.grpc.tls", "server.http.tls", "distributed.tls")
_SWITCH_OF_SECRET = {
    "authn.preshared.keys": "authn.enabled",
    "insight.keys": "authn.enabled",
    "distributed.cluster_key": "distributed.enabled",
    "profiler.token": "profiler.enabled",
}


def security_problems(values: Mapping[str, Value], places: Mapping[str, str]) -> Iterator[str]:
    """Yield the problems that keep a node from starting."""
    if values["authn.enabled"] is True:
        method = values["authn.method"]
        if method == "preshared":
            yield from _key_problems(values)
        elif method == "oidc":
            yield from _oidc_problems(values)
        elif not method:
            yield "authn.method: must be given, since there are both preshared keys and an issuer: preshared or oidc"
        else:
            yield f"authn.method: expected {' or '.join(METHODS)}, got {method!r}"
        if not all(items_of(values, "insight.keys")):
            yield "insight.keys: a key is empty; whoever sent nothing would be let in"
    secrets = [key for key, switch in _SWITCH_OF_SECRET.items() if values[switch] is True]
    yield from placeholder_problems(values, places, secrets)
    for prefix in _TLS_GROUPS:
        if f"{prefix}.enabled" not in places and (values[f"{prefix}.cert"] or values[f"{prefix}.key"]):
            yield f"{prefix}.enabled: must be given, since there is a certificate or key; set it to true to encrypt"
        else:
            yield from tls_problems(values, prefix)
    yield from _limit_problems(str(values["server.rate_limit_redis"]))


def placeholder_problems(values: Mapping[str, Value], places: Mapping[str, str], keys: Iterable[str]) -> Iterator[str]:
    """Yield a problem for each of these settings that is given, but still has a placeholder such as ``${TOKEN}``."""
    for key in keys:
        if key in places and any(map(has_placeholder, items_of(values, key))):
            yield f"{places[key]}: {key}: {UNFILLED}"


def security_warnings(values: Mapping[str, Value]) -> Iterator[str]:
    """Yield warnings about settings that leave a node open, perhaps by mistake."""
    if values["authn.enabled"] is True:
        yield from _method_warnings(values)
        yield from _plain_text_warnings(values)
    else:
        for key in ("authn.preshared.keys", "authn.keys_file", "authn.oidc.issuer", "insight.keys"):
            if values[key]:
                yield f"{key}: given, but authn.enabled is false: EVERYBODY MAY ASK AND CHANGE EVERYTHING"
    for prefix in _TLS_GROUPS:
        if values[f"{prefix}.enabled"] is not True and (values[f"{prefix}.cert"] or values[f"{prefix}.key"]):
            yield f"{prefix}: certificate or key given, but {prefix}.enabled is false: nothing is encrypted"
    yield from _short_key_warnings(values, "distributed.cluster_key")
    if values["server.rate_limit_redis"] and not _is_above_zero(values["server.rate_limit"]):
        yield "server.rate_limit_redis: ignored, since server.rate_limit says there is no limit"


def open_to_all(values: Mapping[str, Value]) -> str:
    """Return a warning if the node is open to the network, else an empty string.

    A node logs it at its start.
    """
    ports = open_ports(values)
    if not ports or is_loopback(str(values["server.host"])):
        return ""
    return (
        f"no authentication: whoever reaches {' or '.join(ports.values())} may read and change everything;"
        " set authn.keys_file, or server.host to 127.0.0.1"
    )


def _key_problems(values: Mapping[str, Value]) -> Iterator[str]:
    keys = items_of(values, "authn.preshared.keys")
    if not (keys or values["authn.keys_file"] or values["insight.keys"]):
        yield (
            "authn.preshared.keys: at least one key must be given, or authn.keys_file or authn.oidc.issuer; to run"
            " without authentication, set authn.enabled to false"
        )
    if not all(keys):
        yield "authn.preshared.keys: a key is empty; whoever sent nothing would be let in"


def _oidc_problems(values: Mapping[str, Value]) -> Iterator[str]:
    issuer = str(values["authn.oidc.issuer"])
    client_ids = items_of(values, "authn.oidc.client_ids")
    if not issuer:
        yield "authn.oidc.issuer: must be given, since authn.method is oidc"
    if not values["authn.oidc.audience"] and not client_ids:
        yield "authn.oidc.audience: must be given, since authn.method is oidc (or authn.oidc.client_ids)"
    if not all(client_ids):
        yield "authn.oidc.client_ids: an id is empty"
    if issuer and not _is_issuer(issuer):
        yield "authn.oidc.issuer: expected a URL such as https://login.example.com, without user, query or fragment"
    yield from _token_problems(values)
    for name in ("refresh_interval", "backoff_interval"):
        if not values[f"authn.oidc.{name}"]:
            yield f"authn.oidc.{name}: must be above 0s, since authn.method is oidc"
    methods = set(items_of(values, "authn.oidc.valid_methods"))
    for unknown in sorted(methods - ASYMMETRIC_METHODS - SHARED_SECRET_METHODS):
        yield f"authn.oidc.valid_methods: expected some of {', '.join(sorted(ASYMMETRIC_METHODS))}, got {unknown!r}"
    if not methods & ASYMMETRIC_METHODS:
        yield "authn.oidc.valid_methods: no method among them could verify a token: an issuer's keys are public"


def _token_problems(values: Mapping[str, Value]) -> Iterator[str]:
    roles = {role.lower() for role in items_of(values, "authn.oidc.roles")}
    if not roles and not values["authn.oidc.roles_claim"]:
        yield (
            "authn.oidc.roles_claim: must be given, to say what a token may do; or name the roles of all tokens in"
            " authn.oidc.roles, such as check,read"
        )
    if not roles <= set(Role):
        yield f"authn.oidc.roles: expected some of {', '.join(Role)}"
    tenants = items_of(values, "authn.oidc.tenants")
    if not tenants and not values["authn.oidc.tenants_claim"]:
        yield (
            "authn.oidc.tenants_claim: must be given, to say which tenants a token may use; or name the tenants of all"
            " tokens in authn.oidc.tenants, such as t1, or * if no customer holds a token"
        )
    if tenants and values["authn.oidc.tenants_claim"]:
        yield "authn.oidc.tenants: cannot be given with authn.oidc.tenants_claim; remove one of them"
    if not all(map(is_tenant_pattern, tenants)):
        yield "authn.oidc.tenants: expected tenant ids, prefixes such as eu-*, or *"
    if values["authn.oidc.enforce_expiry"] is not True:
        yield "authn.oidc.enforce_expiry: cannot be false, since every token needs an expiry; remove the setting"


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
        yield from _short_key_warnings(values, name)
    if is_preshared and set(items_of(values, "insight.keys")) & set(items_of(values, "authn.preshared.keys")):
        yield "insight.keys: a key is among authn.preshared.keys, too, so clients that have it may have insight"
    yield from _other_method_warnings(values)
    if values["authn.method"] == "oidc":
        issuer = str(values["authn.oidc.issuer"])
        if issuer.lower().startswith("http:") and not is_loopback(urlsplit(issuer).hostname or ""):
            yield "authn.oidc.issuer: met without encryption, so an attacker on the network can replace its keys"
        skew = values["authn.oidc.clock_skew"]
        if isinstance(skew, float) and skew > _LONG_SKEW_S:
            yield "authn.oidc.clock_skew: expired tokens are accepted for longer than five minutes"


def _short_key_warnings(values: Mapping[str, Value], name: str) -> Iterator[str]:
    if any(0 < len(key) < _SHORT_KEY for key in items_of(values, name)):
        yield f"{name}: a key is shorter than {_SHORT_KEY} characters and may be guessed"


def _other_method_warnings(values: Mapping[str, Value]) -> Iterator[str]:
    """Yield warnings about settings of the authentication method that is not chosen."""
    if values["authn.method"] == "oidc" and values["authn.preshared.keys"]:
        yield "authn.preshared.keys: clients cannot use them, since authn.method is oidc; authn.keys_file adds keys"
    if values["authn.method"] != "preshared":
        return
    for name in ("authn.oidc.roles", "authn.oidc.roles_claim", "authn.oidc.tenants", "authn.oidc.tenants_claim"):
        if values[name]:
            yield f"{name}: ignored, since authn.method is preshared; authn.keys_file limits keys"
    for name in ("authn.oidc.issuer", "authn.oidc.audience", "authn.oidc.client_ids"):
        if values[name]:
            yield f"{name}: ignored, since authn.method is preshared"


def _plain_text_warnings(values: Mapping[str, Value]) -> Iterator[str]:
    if is_loopback(str(values["server.host"])):
        return
    for name, is_served in (("grpc", True), ("http", values["server.http.enabled"] is True)):
        if is_served and values[f"server.{name}.tls.enabled"] is not True:
            yield f"server.{name}.tls.enabled: tokens travel unencrypted; fine only behind something that encrypts"
