"""Defines the settings of authentication.

``config/loading.py`` fills them. No repr shows a key.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from ringward.model.caller import Role

ASYMMETRIC_METHODS = frozenset(
    {"RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"}
)

SHARED_SECRET_METHODS = frozenset({"HS256", "HS384", "HS512"})


@dataclass(frozen=True, slots=True)
class KeyFileSettings:
    """Settings of a file of named keys.

    Attributes:
        cluster_key: The key of the cluster, which no key in the file may equal.
        check_interval_s: How often the file is checked for changes.
    """

    path: Path
    cluster_key: str = field(default="", repr=False)
    check_interval_s: float = 2.0


@dataclass(frozen=True, slots=True)
class PresharedSettings:
    """Preshared keys, none empty; at least one unless there is a key file or an insight key."""

    keys: tuple[str, ...] = field(repr=False)
    key_file: KeyFileSettings | None = None


@dataclass(frozen=True, slots=True)
class OidcSettings:
    """Settings of an OpenID Connect issuer whose tokens are accepted.

    Attributes:
        issuer: Its URL, exactly as in the tokens.
        audience: What the tokens' ``aud`` must contain. May be empty if there are ``client_ids``.
        methods: The accepted signature methods. Those with a shared secret (HS256 and so on) may be named, but never
            verify anything.
        client_ids: The accepted values of ``client_id`` in tokens without ``aud``. If empty, such tokens are refused.
        refresh_interval_s: How often the keys are fetched; a shorter interval notices withdrawn keys sooner.
        unknown_key_tries: How many extra fetches tokens with unknown keys may cause within ``unknown_key_window_s``.
            More find a new key sooner, but let strangers cause more requests to the issuer.
        unknown_key_pause_s: The shortest time between two such fetches.
        clock_skew_s: By how much the issuer's clock may differ; an expired token is accepted for this long.
        fetch_timeout_s: The timeout of one request to the issuer.
        start_tries: How often the issuer is tried at startup.
        start_pause_s: The first pause between those tries; it doubles each time.
        roles: The roles of every token.
        roles_claim: If set, a token also has the roles that this claim lists, each after ``role_prefix``.
        tenants: Without ``tenants_claim``, the ids and prefixes of the tenants that every token may use.
        tenants_claim: If set, a token may use only the tenants that this claim lists.
        key_file: Named keys that are accepted beside tokens.
    """

    issuer: str
    audience: str
    methods: frozenset[str] = frozenset({"RS256"})
    client_ids: frozenset[str] = frozenset()
    refresh_interval_s: float = 900.0
    unknown_key_tries: int = 6
    unknown_key_window_s: float = 12.0
    unknown_key_pause_s: float = 2.0
    clock_skew_s: float = 30.0
    fetch_timeout_s: float = 5.0
    start_tries: int = 5
    start_pause_s: float = 0.5
    roles: frozenset[Role] = frozenset()
    roles_claim: str = ""
    tenants: tuple[str, ...] = ()
    tenants_claim: str = ""
    role_prefix: str = "ringward:"
    key_file: KeyFileSettings | None = None


AuthSettings = PresharedSettings | OidcSettings


@dataclass(frozen=True, slots=True)
class InsightSettings:
    """Settings of who may have checks explained and read the decision log, where callers must authenticate.

    Attributes:
        keys: Preshared keys with that right. They are accepted for all other calls too.
        scope: The scope that gives the right to the issuer's tokens; empty gives it to none.
    """

    keys: tuple[str, ...] = field(default=(), repr=False)
    scope: str = "ringward:insight"
