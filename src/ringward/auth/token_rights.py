"""Derives a caller's name, roles and tenants from the claims of a verified token."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from ringward.model.caller import Caller, Role, TenantScope, granted_roles, is_tenant_pattern

_SCOPE = "scope"
_MAX_NAME_LENGTH = 200
_TENANTS_HINT = "; its tenants are those of authn.oidc.tenants, or only those of them that it names"

Claims = Mapping[str, object]


@dataclass(frozen=True, slots=True)
class TokenRights:
    """The claims that limit a token; see ``OidcSettings``.

    Attributes:
        insight_scope: The scope that grants the role insight; empty for none.
        roles: The roles of every token.
        tenants: Without ``tenants_claim``, the tenants of every token.
    """

    roles_claim: str
    tenants_claim: str
    prefix: str
    insight_scope: str
    roles: frozenset[Role]
    tenants: TenantScope

    def caller(self, claims: Claims) -> Caller:
        """Return the caller of a token.

        A configured claim that is missing grants nothing.
        """
        name = claims.get("sub") or claims.get("client_id")
        tenants = self._tenants(claims)
        caller = Caller(
            name[:_MAX_NAME_LENGTH] if isinstance(name, str) else "",
            roles=self._roles(claims, tenants),
            tenants=tenants,
        )
        caller.roles_hint = _hint(claims, self.roles_claim, "roles") or "; its roles come from authn.oidc.roles"
        caller.tenants_hint = _hint(claims, self.tenants_claim, "tenants") or _TENANTS_HINT
        if any(role not in caller.roles for role in self._listed_roles(claims)):
            caller.roles_hint += f", which lists some only for other tenants than those in {self.tenants_claim!r}"
        return caller

    @property
    def _has_plain_tenants(self) -> bool:
        """Whether tenants have a claim of their own, which lists plain ids such as ``acme``.

        Otherwise they share the claim of roles or scopes, and are listed as ``ringward:tenant:acme``.
        """
        return self.tenants_claim not in ("", _SCOPE, self.roles_claim)

    def _listed_roles(self, claims: Claims) -> dict[Role, object]:
        """Return the roles that a token lists, each with its value in the claim; see ``_holds_in``."""
        values = _values(claims, self.roles_claim) if self.roles_claim else {}
        return {role: values[self.prefix + role] for role in Role if self.prefix + role in values}

    def _roles(self, claims: Claims, tenants: TenantScope) -> frozenset[Role]:
        listed = [role for role, where in self._listed_roles(claims).items() if self._holds_in(tenants, where)]
        roles = granted_roles([*self.roles, *listed])
        has_insight = self.insight_scope and self.insight_scope in _values(claims, _SCOPE)
        return roles | {Role.INSIGHT} if has_insight else roles

    def _holds_in(self, tenants: TenantScope, where: object) -> bool:
        """Return whether a role holds in all of the token's tenants.

        Zitadel lists under each role the organisations that granted it. The role must not carry over to another one.

        Args:
            where: The role's value in the claim. Only an object or a list of organisations restricts the role.
        """
        if not (self._has_plain_tenants and where and isinstance(where, Mapping | list)):
            return True
        return all(tenant in where for tenant in tenants.patterns)

    def _tenants(self, claims: Claims) -> TenantScope:
        """Return the tenants that a token may use."""
        if self._has_plain_tenants:
            # No patterns here: a customer who names an organisation * must gain nothing.
            patterns = [value for value in _values(claims, self.tenants_claim) if "*" not in value]
        else:
            # Even without a claim for tenants, a token that names its tenants is meant for no others.
            names = [self.tenants_claim] if self.tenants_claim else [_SCOPE, self.roles_claim]
            values = [value for name in names if name for value in _values(claims, name)]
            marker = f"{self.prefix}tenant:"
            patterns = [value.removeprefix(marker) for value in values if value.startswith(marker)]
        named = TenantScope(filter(is_tenant_pattern, patterns))
        if self.tenants_claim:
            return named
        return named & self.tenants if patterns else self.tenants


def _hint(claims: Claims, name: str, what: str) -> str:
    """Return the end of a refusal's text, which names the claim and never quotes it.

    It is empty if no claim is configured.
    """
    if not name:
        return ""
    hint = f"; its {what} come from the claim {name!r}"
    if _values(claims, name):
        return hint
    return hint + (", which the token lacks" if _claim(claims, name) is None else ", which lists nothing")


def _claim(claims: Claims, name: str) -> object:
    """Return a claim by its name, or else by a dotted path; None if there is none."""
    if name in claims:
        return claims[name]
    value: object = claims
    for part in name.split("."):
        value = value.get(part) if isinstance(value, Mapping) else None
    return value


def _values(claims: Claims, name: str) -> Mapping[str, object]:
    """Return the texts that a claim lists, each mapped to its value if it is the key of an object, else to True.

    Scopes are separated by spaces, and some issuers call them ``scp``. Source: RFC 8693 §4.2.
    """
    if name == _SCOPE:
        return {
            scope: True for claim in (_SCOPE, "scp") for text in _texts(claims.get(claim)) for scope in text.split()
        }
    claim = _claim(claims, name)
    values: dict[str, object] = dict.fromkeys(_texts(claim), True)
    for item in _items(claim):
        # An object with a text or a number is a record, such as {"id": 7, "name": "Acme"}: its keys are field names.
        if isinstance(item, Mapping) and not any(type(value) in (str, int, float) for value in item.values()):
            values |= {key: value for key, value in item.items() if value not in (False, None, [])}
    return values


def _texts(claim: object) -> Sequence[str]:
    """Return a claim's items as texts; integers count too, since organisations often have numeric ids."""
    return [str(item) for item in _items(claim) if type(item) in (str, int)]


def _items(claim: object) -> Sequence[object]:
    return claim if isinstance(claim, list) else [claim]
