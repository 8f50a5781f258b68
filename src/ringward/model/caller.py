"""Defines what the caller of an RPC may do: its roles, its tenants, and the risky effects that it asks for."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Callable, Iterable
from enum import StrEnum
from typing import NoReturn

from ringward.model.errors import ErrorCode, InvalidRequest, PermissionDenied, Unauthenticated

ALLOW = "ringward-allow"
"""The header that lists allowances, with commas between them."""

_MAX_QUOTED = 100
_TENANT_PATTERN = re.compile(r"[a-zA-Z0-9_\-@.:+]{1,128}\*?|\*", re.ASCII)


class Role(StrEnum):
    """A group of RPCs that a caller may be allowed to use; ``auth/roles.py`` assigns them."""

    CHECK = "check"
    READ = "read"
    WRITE_DATA = "write-data"
    WRITE_SCHEMA = "write-schema"
    INSIGHT = "insight"
    ADMIN = "admin"


class Allowance(StrEnum):
    """An effect that a node refuses, unless the call asks for it in the header ``ringward-allow``."""

    LIFTED_BANS = "lifted-bans"
    """A schema version may orphan stored bans."""

    REVIVED_GRANTS = "revived-grants"
    """A schema version may make orphaned grants count again."""

    INEFFECTIVE_ROWS = "ineffective-rows"
    """A write may store what has no effect, such as a ban that bans nobody. Restores and copies ask for it."""

    KEPT_GRANTS = "kept-grants"
    """A delete leaves the grant of a relationship with a condition. Copies ask for it, since they name every row."""


ALL_ROLES = frozenset(Role)

UNSCOPED_ROLES = ALL_ROLES - {Role.INSIGHT}
"""The roles of preshared keys."""


def granted_roles(named: Iterable[Role]) -> frozenset[Role]:
    """Return the effective roles of a caller who was given these; admin includes all others."""
    roles = frozenset(named)
    return ALL_ROLES if Role.ADMIN in roles else roles


def is_tenant_pattern(text: str) -> bool:
    """Return whether a text is a tenant id, a prefix followed by ``*``, or ``*`` alone."""
    return _TENANT_PATTERN.fullmatch(text) is not None


def tenant_pattern(text: str) -> str:
    """Return the text if ``is_tenant_pattern``, else raise InvalidRequest."""
    if not is_tenant_pattern(text):
        raise InvalidRequest(f"expected a tenant id, a prefix such as 'acme-*', or '*', got {text[:200]!r}")
    return text


class TenantScope:
    """A set of tenants, given as ids and as prefixes that end in ``*``."""

    __slots__ = ("_ids", "_prefixes", "_starts", "is_all")

    def __init__(self, patterns: Iterable[str]) -> None:
        given = set(patterns)
        self._ids = frozenset(pattern for pattern in given if not pattern.endswith("*"))
        self._prefixes = tuple(pattern[:-1] for pattern in given if pattern.endswith("*"))
        self._starts = sorted((*self._ids, *self._prefixes))
        self.is_all = "*" in given

    def __contains__(self, tenant: str) -> bool:
        return tenant in self._ids or tenant.startswith(self._prefixes)

    def __and__(self, other: TenantScope) -> TenantScope:
        # Two patterns that share a tenant are nested, and the inner one matches the outer like an id.
        inner = [pattern for pattern in self.patterns if pattern in other]
        return TenantScope([*inner, *(pattern for pattern in other.patterns if pattern in self)])

    @property
    def patterns(self) -> tuple[str, ...]:
        """The ids and prefixes that make an equal set."""
        return (*self._ids, *(f"{prefix}*" for prefix in self._prefixes))

    def first_from(self, tenant: str) -> str | None:
        """Return the smallest id in the set that is not less than this one; None if there is none."""
        if tenant in self:
            return tenant
        position = bisect_left(self._starts, tenant)
        return self._starts[position] if position < len(self._starts) else None


ALL_TENANTS = TenantScope(["*"])


class Caller:
    """The identity and rights of a client.

    Args:
        name: Shown in the decision log and the history. Never a secret, and empty on a node without authentication.

    Attributes:
        is_revoked: Set when the caller's key is removed or its rights change. This ends its open streams.
        verify: Raises Unauthenticated once the caller's token is no longer valid. This also ends its open streams.
        roles_hint: Appended to refusals, to say where the caller's roles come from.
        tenants_hint: The same for its tenants.
        on_denied: Called when a call is denied for lack of a role or a tenant.
    """

    __slots__ = ("_name", "is_revoked", "on_denied", "roles", "roles_hint", "tenants", "tenants_hint", "verify")

    def __init__(
        self, name: str | Callable[[], str], *, roles: frozenset[Role], tenants: TenantScope = ALL_TENANTS
    ) -> None:
        self._name = name
        self.roles = roles
        self.tenants = tenants
        self.roles_hint = self.tenants_hint = ""
        self.is_revoked = False
        self.verify: Callable[[], None] | None = None
        self.on_denied: Callable[[], None] | None = None

    def __repr__(self) -> str:
        return f"<Caller {self.name!r} {','.join(sorted(self.roles))}>"

    @property
    def name(self) -> str:
        """The name; one that was given as a function is computed on first use."""
        if not isinstance(self._name, str):
            self._name = self._name()
        return self._name

    def require_role(self, role: Role, action: str) -> None:
        """Raise PermissionDenied, naming the role, unless the caller has it.

        Args:
            action: What needs the role, for the message.
        """
        if role not in self.roles:
            held = ", ".join(each for each in Role if each in self.roles) or "none"
            hint = "; insight.keys, insight.scope and authn.keys_file grant it" if role is Role.INSIGHT else ""
            hint += self.roles_hint
            message = f"{action} needs the role '{role}', and the caller {self.name!r} has {held}{hint}"
            self._deny(message)

    def require_tenant(self, tenant: str) -> None:
        """Raise PermissionDenied, naming the tenant, unless the caller may use it."""
        if not (self.tenants.is_all or tenant in self.tenants):
            message = f"the caller {self.name!r} has no role in the tenant {tenant!r}{self.tenants_hint}"
            self._deny(message)

    def require_valid(self) -> None:
        """Raise Unauthenticated if the key or token has lost its validity after the call began."""
        if self.verify is not None:
            self.verify()
        if self.is_revoked:
            raise Unauthenticated(f"the key {self.name!r} was revoked or changed", ErrorCode.INVALID_KEY)

    def _deny(self, message: str) -> NoReturn:
        if self.on_denied is not None:
            self.on_denied()
        raise PermissionDenied(message, tenants=self.tenants.patterns)


ANONYMOUS = Caller("", roles=ALL_ROLES)
"""Every caller of a node without authentication, and calls made inside the process."""


def parse_allowances(text: str) -> frozenset[Allowance]:
    """Return the allowances that a value of the header names, or raise InvalidRequest for an unknown one."""
    names = {name.strip() for name in text.lower().split(",")} - {""}
    if unknown := names.difference(Allowance):
        raise InvalidRequest(f"{ALLOW}: expected some of {', '.join(Allowance)}, got {min(unknown)[:_MAX_QUOTED]!r}")
    return frozenset(map(Allowance, names))
