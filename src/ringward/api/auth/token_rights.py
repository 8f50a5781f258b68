"""Derives a caller's name, roles and tenants from the claims of a verified token."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from ringward.model.caller import (
    ALL_TENANTS,
    UNSCOPED_ROLES,
    Caller,
    Role,
    TenantScope,
    granted_roles,
    is_tenant_pattern,
)

_SCOPE = "scope"
_LONGEST_NAME = 200

Claims = Mapping[str, object]


@dataclass(frozen=True, slots=True)
class TokenRights:
    """Which claims limit a token; see ``OidcSettings``. insight_scope: grants the role insight; empty for none."""

    roles_claim: str
    tenants_claim: str
    prefix: str
    insight_scope: str

    def caller(self, claims: Claims) -> Caller:
        """The caller of a token. A configured claim that is missing grants nothing."""
        name = claims.get("sub") or claims.get("client_id")
        return Caller(
            name[:_LONGEST_NAME] if isinstance(name, str) else "",
            roles=self._roles(claims),
            tenants=self._tenants(claims),
        )

    def _roles(self, claims: Claims) -> frozenset[Role]:
        roles = UNSCOPED_ROLES
        if self.roles_claim:
            values = _values(claims, self.roles_claim)
            roles = granted_roles(role for role in Role if self.prefix + role in values)
        has_insight = self.insight_scope and self.insight_scope in _values(claims, _SCOPE)
        return roles | {Role.INSIGHT} if has_insight else roles

    def _tenants(self, claims: Claims) -> TenantScope:
        """A claim of its own holds plain ids: a customer who names an organisation ``*`` must gain nothing."""
        if not self.tenants_claim:
            return ALL_TENANTS
        values = _values(claims, self.tenants_claim)
        if self.tenants_claim in (_SCOPE, self.roles_claim):
            marker = f"{self.prefix}tenant:"
            patterns = [value.removeprefix(marker) for value in values if value.startswith(marker)]
        else:
            patterns = [value for value in values if "*" not in value]
        return TenantScope(filter(is_tenant_pattern, patterns))


def _values(claims: Claims, name: str) -> Sequence[str]:
    """The texts of a claim, found by its name or else by a path with dots.

    Scopes are separated by spaces, and some issuers call them ``scp``. Source: RFC 8693 §4.2.
    """
    if name == _SCOPE:
        return [scope for claim in (_SCOPE, "scp") for text in _texts(claims.get(claim)) for scope in text.split()]
    if name in claims:
        return _texts(claims[name])
    value: object = claims
    for part in name.split("."):
        value = value.get(part) if isinstance(value, Mapping) else None
    return _texts(value)


def _texts(value: object) -> Sequence[str]:
    """Numbers count as their digits, since organisations often have numeric ids."""
    return [str(item) for item in (value if isinstance(value, list) else [value]) if type(item) in (str, int)]
