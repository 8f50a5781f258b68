"""Lists what each RPC and HTTP route requires of its caller.

Anything that is not listed is denied.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from ringward.model.caller import Caller, Role
from ringward.model.errors import PermissionDenied


class Requirement(NamedTuple):
    """What an RPC or a route requires of its caller.

    Attributes:
        role: None if any authenticated caller may call.
        tenant_field: The field of the request that names its tenant; empty if there is none.
        is_public: Whether not even a token is needed.
        second_role: Needed in addition to ``role``.
        other_role: Accepted instead of ``role``.
        needs_all_tenants: Whether the caller's tenants must be ``*``.
    """

    role: Role | None
    tenant_field: str = "tenant_id"
    is_public: bool = False
    second_role: Role | None = None
    other_role: Role | None = None
    needs_all_tenants: bool = False


_CHECK = Requirement(Role.CHECK)
_READ = Requirement(Role.READ)
_WRITE_DATA = Requirement(Role.WRITE_DATA)
_WRITE_DATA_OR_READ = Requirement(Role.WRITE_DATA, other_role=Role.READ)
_WRITE_SCHEMA = Requirement(Role.WRITE_SCHEMA)
_INSIGHT = Requirement(Role.INSIGHT)
_LIST_TENANTS = Requirement(Role.READ, "")  # the handlers list only the caller's tenants
_AUTHZEN = Requirement(Role.CHECK, "")  # the tenant is in the path; api/rest/authzen/ checks it
_ADMIN_OF_ALL = Requirement(Role.ADMIN, "", needs_all_tenants=True)
_AUTHENTICATED = Requirement(None, "")
_PUBLIC = Requirement(None, "", is_public=True)

REQUIREMENTS: Mapping[str, Requirement] = {
    "/base.v1.Permission/Check": _CHECK,
    "/base.v1.Permission/BulkCheck": _CHECK,
    "/base.v1.Permission/SubjectPermission": _CHECK,
    "/base.v1.Permission/LookupEntity": _CHECK,
    "/base.v1.Permission/LookupEntityStream": _CHECK,
    "/base.v1.Permission/LookupSubject": _CHECK,
    "/base.v1.Permission/Expand": _READ,  # returns stored relationships and attribute values
    "/base.v1.Watch/Watch": _READ,
    "/base.v1.Schema/Read": _READ,
    "/base.v1.Schema/List": _READ,
    "/base.v1.Schema/Write": _WRITE_SCHEMA,
    "/base.v1.Schema/PartialWrite": _WRITE_SCHEMA,
    "/base.v1.Data/ReadRelationships": _READ,
    "/base.v1.Data/ReadAttributes": _READ,
    "/base.v1.Data/Write": _WRITE_DATA,
    "/base.v1.Data/WriteRelationships": _WRITE_DATA,
    "/base.v1.Data/Delete": _WRITE_DATA,
    "/base.v1.Data/DeleteRelationships": _WRITE_DATA,
    "/base.v1.Data/RunBundle": _WRITE_DATA,
    "/base.v1.Bundle/Read": _READ,
    "/base.v1.Bundle/Write": _WRITE_SCHEMA,
    "/base.v1.Bundle/Delete": _WRITE_SCHEMA,
    "/base.v1.Tenancy/List": _LIST_TENANTS,
    "/base.v1.Tenancy/Create": Requirement(Role.ADMIN, "id"),
    "/base.v1.Tenancy/Delete": Requirement(Role.ADMIN, "id"),
    "/ringward.v1.Changes/Apply": _WRITE_DATA,
    "/ringward.v1.Changes/ApplyParts": _WRITE_DATA,
    "/ringward.v1.Changes/Add": _WRITE_DATA,
    "/ringward.v1.Changes/ImportRelationships": _WRITE_DATA,
    "/ringward.v1.Changes/Delete": _WRITE_DATA,
    "/ringward.v1.Feed/Watch": _READ,
    "/ringward.v1.Checks/Decide": _CHECK,
    "/ringward.v1.Lookup/Subjects": _CHECK,
    "/ringward.v1.Lookup/Filter": _CHECK,
    "/ringward.v1.Grants/List": _READ,
    "/ringward.v1.Relationships/Read": _READ,
    "/ringward.v1.Relationships/Count": _READ,
    "/ringward.v1.Bundles/List": _READ,
    "/ringward.v1.Backup/ListTenants": _LIST_TENANTS,
    "/ringward.v1.Backup/ReadTenant": _READ,
    "/ringward.v1.Backup/ListSchemas": _READ,
    "/ringward.v1.Backup/WriteSchemas": _WRITE_SCHEMA,
    "/ringward.v1.Backup/WriteTenant": Requirement(Role.ADMIN),
    "/ringward.v1.Erasure/Erase": Requirement(Role.ADMIN),
    "/ringward.v1.Insight/Explain": _INSIGHT,
    "/ringward.v1.Insight/Decisions": _INSIGHT,
    "/ringward.v1.Insight/Replay": _INSIGHT,
    "/ringward.v1.Insight/CompareSchema": _INSIGHT,
    "/ringward.v1.Insight/History": _INSIGHT,
    "/ringward.v1.Past/Ask": _INSIGHT,  # the handler also requires the role of the question's own call
    "/ringward.v1.Undo/Plan": Requirement(Role.INSIGHT, second_role=Role.WRITE_DATA),
    "/ringward.v1.Undo/Apply": Requirement(Role.WRITE_DATA, second_role=Role.INSIGHT),
    "/ringward.v1.Cascade/Plan": Requirement(Role.READ, second_role=Role.WRITE_DATA),
    "/ringward.v1.Cascade/Apply": Requirement(Role.WRITE_DATA, second_role=Role.READ),
    "/ringward.v1.Restrictions/PlanDelete": _WRITE_DATA_OR_READ,  # names rows only to a caller that may read
    "/ringward.v1.Restrictions/PlanApply": _WRITE_DATA_OR_READ,
    "/ringward.v1.Preview/PreviewApply": _READ,  # tells only what follows from the schema and the stored rows
    "/ringward.v1.Preview/PreviewDelete": _READ,
    "/ringward.v1.Inspect/DescribeCluster": Requirement(Role.INSIGHT, ""),  # names only the caller's tenants
    "/ringward.v1.Inspect/FindOwner": _INSIGHT,
    "/ringward.v1.Inspect/ValidateSchema": _READ,
    "/ringward.v1.Inspect/ListIds": _READ,
    # Preshared keys, which applications hold, have admin but not insight.
    "/ringward.v1.Cluster/Drain": _ADMIN_OF_ALL._replace(second_role=Role.INSIGHT),
    "/ringward.v1.Lease/Show": _ADMIN_OF_ALL,
    "/ringward.v1.Lease/Set": _ADMIN_OF_ALL,
    "/ringward.v1.Lease/Wait": _AUTHENTICATED,
    "/ringward.v1.Playground/Validate": Requirement(Role.READ, ""),  # touches no tenant
    "/access/v1/evaluation": _AUTHZEN,
    "/access/v1/evaluations": _AUTHZEN,
    "/access/v1/search/subject": _AUTHZEN,
    "/access/v1/search/resource": _AUTHZEN,
    "/access/v1/search/action": _AUTHZEN,
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo": _AUTHENTICATED,
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": _AUTHENTICATED,
    "/grpc.health.v1.Health/Check": _PUBLIC,
    "/grpc.health.v1.Health/Watch": _PUBLIC,
    "/livez": _PUBLIC,
    "/readyz": _PUBLIC,
    "/healthz": _PUBLIC,
    "/": _PUBLIC,
    "/docs": _PUBLIC,
    "/console": _PUBLIC,
    "/console/": _PUBLIC,
    "/console/{file}": _PUBLIC,
    "/openapi.json": _PUBLIC,
    "/.well-known/authzen-configuration": _PUBLIC,
    "/.well-known/authzen-configuration/{tenant}": _PUBLIC,
}
"""By the full name of an RPC, which also covers its REST route, or by the path of any other HTTP route."""


def authorize(caller: Caller, rpc: str) -> None:
    """Raise PermissionDenied, naming the missing role, unless the caller may call an RPC in some tenant."""
    requirement = REQUIREMENTS.get(rpc)
    if requirement is None:
        raise PermissionDenied(f"{rpc} is not assigned to any role")
    if requirement.role is not None and requirement.other_role not in caller.roles:
        caller.require_role(requirement.role, rpc)
    if requirement.second_role is not None:
        caller.require_role(requirement.second_role, rpc)
    if requirement.needs_all_tenants and not caller.tenants.is_all:
        message = f"{rpc} needs the role '{requirement.role}' on all tenants ('*')"
        message += f", and the caller {caller.name!r} has it only on some{caller.tenants_hint}"
        raise PermissionDenied(message, tenants=caller.tenants.patterns)


def is_public(name: str) -> bool:
    """Return whether an RPC or a route may be served without authentication."""
    return name in REQUIREMENTS and REQUIREMENTS[name].is_public


def tenant_field_of(rpc: str) -> str:
    """See ``Requirement``."""
    return REQUIREMENTS[rpc].tenant_field if rpc in REQUIREMENTS else ""
