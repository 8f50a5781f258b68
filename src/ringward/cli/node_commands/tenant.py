"""``ringward tenant``: creates, deletes and lists tenants."""

from __future__ import annotations

import click

from ringward.api.rest.json_form import to_object
from ringward.cli.node_commands.command import ALL_OR_NOTHING, ClientCommand, long_running
from ringward.cli.node_commands.output import output_option, print_each, print_one
from ringward.cli.terminal import confirm, say, warn
from ringward.proto.base.v1 import base_pb2
from ringward.proto.base.v1 import service_pb2 as pb
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.pages import pages, stored_tenant_ids
from ringward.tools.transfer.refusals import if_implemented

_EPILOG = """\b
Examples:
  ringward tenant create acme --name "Acme Corp."
  ringward tenant list --output json
  ringward tenant list --all
  ringward tenant delete acme

Schemas and data can be written without creating their tenant. `tenant list` shows such a tenant only with --all."""


@click.group(epilog=_EPILOG, short_help="Create, delete and list tenants.")
def tenant() -> None:
    """Create, delete and list tenants."""


@tenant.command(cls=ClientCommand, takes_tenant=False, writes=True, short_help="Create a tenant.")
@click.argument("tenant_id", metavar="ID")
@click.option("--name", default="", help="A name for people; else the id.")
@output_option
def create(node: NodeClient, tenant_id: str, name: str, output: str) -> None:
    """Create a tenant.

    Exit code: 0 on success, 2 on error.
    """
    request = pb.TenantCreateRequest(id=tenant_id, name=name or tenant_id)
    created = node.call("/base.v1.Tenancy/Create", request, pb.TenantCreateResponse).tenant
    print_one(to_object(created), f"created {created.id}", output)


@tenant.command(cls=ClientCommand, takes_tenant=False, writes=True, short_help="Delete a tenant with all its data.")
@click.argument("tenant_id", metavar="ID")
@click.option("--yes", is_flag=True, help="Do not ask; nothing is asked either where no terminal answers.")
@output_option
def delete(node: NodeClient, tenant_id: str, yes: bool, output: str) -> None:
    """Delete a tenant with its schemas, relationships, attributes and bundles.

    Exit code: 0 on success, 1 if you decline at the prompt, 2 on error.
    """
    confirm(f"All schemas and data of tenant {tenant_id!r} at {node.address} are deleted.", is_confirmed=yes)
    request = pb.TenantDeleteRequest(id=tenant_id)
    with long_running(node, "deleting", if_cancelled=f"the deletion {ALL_OR_NOTHING}") as client:
        client.call("/base.v1.Tenancy/Delete", request, pb.TenantDeleteResponse)
    print_one({"id": tenant_id}, f"deleted {tenant_id}", output)


@tenant.command("list", cls=ClientCommand, takes_tenant=False, short_help="List the tenants.")
@click.option("--all", "lists_all", is_flag=True, help="Also those that have a schema or data but were never created.")
@output_option
def list_tenants(node: NodeClient, output: str, *, lists_all: bool) -> None:
    """List the tenants that were created, each with its name and the time of its creation.

    A tenant also comes into being with its first schema, perhaps by a typo. Without --all, the number of such tenants
    is printed on standard error.

    Exit code: 0 on success, 2 on error.
    """
    paged = pages(node, "/base.v1.Tenancy/List", pb.TenantListRequest(), pb.TenantListResponse)
    created = [each for page in paged for each in page.tenants]
    if lists_all:
        listed = sorted([*created, *_never_created(node, created)], key=lambda each: each.id)
        print_each(listed, text=_line, value=to_object, output=output)
        return
    print_each(created, text=_line, value=to_object, output=output)
    try:
        count = len(_never_created(node, created))
    except CallFailed as error:
        # The list is complete, so this is no failure of the command.
        warn(f"tenants that were never created cannot be counted: {error}")
        return
    if count == 1:
        say("left out 1 tenant that was never created; --all lists it", is_error=True)
    elif count:
        say(f"left out {count} tenants that were never created; --all lists them", is_error=True)


def _never_created(node: NodeClient, created: list[base_pb2.Tenant]) -> list[base_pb2.Tenant]:
    """Return the other tenants that have something stored, with only their ids; warn if the node cannot list them."""
    known = {each.id for each in created}
    with if_implemented():
        return [base_pb2.Tenant(id=each) for each in stored_tenant_ids(node) if each not in known]
    warn(f"{node.address} lists only tenants that were created; others may have a schema and data")
    return []


def _line(found: base_pb2.Tenant) -> str:
    if not found.HasField("created_at"):
        return f"{found.id}  never created"
    return f"{found.id}  {found.created_at.ToJsonString()}  {found.name}"
