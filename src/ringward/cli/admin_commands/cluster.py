"""``ringward cluster``: shows the state of a cluster and removes nodes from it, by calling any one of its nodes."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

import click
import grpc

from ringward.cli.admin_commands.cluster_report import (
    members_json,
    members_table,
    owners_json,
    owners_table,
    print_status_verdict,
    refusals_table,
    status_json,
    status_tables,
    unreachable_table,
    zones_json,
    zones_table,
)
from ringward.cli.node_commands.command import ClientCommand
from ringward.cli.node_commands.output import format_options
from ringward.cli.terminal import TextTable, give_up, say, say_json, warn
from ringward.model.errors import InvalidRequest
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.proto.ringward.v1 import inspect_pb2 as pb
from ringward.proto.ringward.v1.cluster_pb2 import DrainNodeRequest, DrainNodeResponse
from ringward.tools.client.connection import CallFailed, NodeClient

_EPILOG = """\b
Examples:
  ringward cluster members
  ringward cluster status --address 10.0.0.1:3478
  ringward cluster owner t1 document:plan view user:ann
  ringward cluster drain 10.0.0.2:5000

The command calls one node at its gRPC port, and that node asks the others. The key needs the role insight, and for
`drain` also admin on all tenants."""


class ClusterCommand(ClientCommand):
    """A command about the whole cluster, with ``--output``; a call that fails ends it with exit code 1."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, takes_tenant=False, **kwargs)
        format_options(["table", "json"], "For people or for programs.")(self)
        self._run = self.callback
        self.callback = self._run_connected

    def _run_connected(self, *, node: NodeClient, **given: Any) -> None:
        assert self._run is not None
        try:
            self._run(node=node, **given)
        except CallFailed as error:
            if error.code is grpc.StatusCode.UNIMPLEMENTED:
                give_up(f"{error}. Check that this is a gRPC port (3478 by default), not a peer port (5000)")
            give_up(str(error))


@click.group(epilog=_EPILOG, short_help="Inspect a cluster, and drain nodes.")
def cluster() -> None:
    """Look at a cluster, and take nodes out of it; any of its nodes is asked."""


@cluster.command(cls=ClusterCommand, short_help="List the members and their shares of the ring.")
def members(node: NodeClient, output: str) -> None:
    """Show who is in the ring, with which share of the keys, and who is missing or kept out, and why.

    Exit code: 0 on success, 1 on error.
    """
    found = _describe(node)
    if output == "json":
        say_json(members_json(found))
        return
    _print(members_table(found), refusals_table(found), unreachable_table(found))


@cluster.command(cls=ClusterCommand, short_help="List the zones and their shares of the ring.")
def zones(node: NodeClient, output: str) -> None:
    """Show how many nodes are in each zone, and which share of the keys they have together.

    Exit code: 0 on success, 1 on error.
    """
    found = _describe(node)
    if output == "json":
        say_json(zones_json(found))
    else:
        zones_table(found).print()


@cluster.command(cls=ClusterCommand, short_help="Show the owner of a check.")
@click.argument("tenant_id", metavar="TENANT")
@click.argument("entity")
@click.argument("permission")
@click.argument("subject")
@click.option("--schema-version", default="", metavar="VERSION", help="Without it, the tenant's latest.")
def owner(
    node: NodeClient, output: str, tenant_id: str, entity: str, permission: str, subject: str, schema_version: str
) -> None:
    """Show which node owns a question, such as `t1 document:plan view user:ann`, and keeps the answer.

    Exit code: 0 on success, 1 on error.
    """
    try:
        request = pb.FindOwnerRequest(
            tenant_id=tenant_id,
            entity=EntityRef.parse(entity)._asdict(),
            permission=permission,
            subject=SubjectRef.parse(subject)._asdict(),
            schema_version=schema_version,
        )
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    ownership = node.call("/ringward.v1.Inspect/FindOwner", request, pb.FindOwnerResponse)
    if output == "json":
        say_json(owners_json(ownership))
    else:
        owners_table(ownership).print()


@cluster.command(cls=ClusterCommand, short_help="Show whether the cluster is well, and the counts of each node.")
def status(node: NodeClient, output: str) -> None:
    """Show each node's cache, peers and calls, and then the verdict on the cluster with its reasons.

    Tenants that do not fit in a node's index are listed with their held and missing entity types. The tables with
    a column LAST cover the last minute: each node's calls, errors, CPU and memory, the busiest tenants, and, while
    the read lease is on, the checks that still waited for the database. The other counts are since a node's start.

    Exit code: 0 if the node answered, whatever the verdict; 1 on error.
    """
    found = _describe(node)
    at = datetime.now(UTC)
    if output == "json":
        say_json(status_json(found, at))
        return
    _print(*status_tables(found))
    say()
    # Last, so that it stays on the screen, and scripts find the tables where they were.
    print_status_verdict(found, at)


@cluster.command(cls=ClusterCommand, changes=True, short_help="Have a node leave the cluster and stop.")
@click.argument("member")
@click.option("--force", is_flag=True, help="If the node is unreachable, declare it gone for good.")
def drain(node: NodeClient, output: str, member: str, *, force: bool) -> None:
    """Have the node at MEMBER, as `members` shows it, leave: it turns not ready, hands its keys over, and stops.

    An unreachable node cannot be stopped. With --force, it no longer counts as a fault, until it answers again.

    Exit code: 0 on success, 1 on error.
    """
    request = DrainNodeRequest(address=member, force=force)
    stops = node.call("/ringward.v1.Cluster/Drain", request, DrainNodeResponse).stops
    if not stops:
        warn(f"{member} is unreachable, so it was not stopped. If it still runs, stop it yourself")
    if output == "json":
        say_json({"draining" if stops else "dismissed": member})
    elif stops:
        say(f"{member} leaves the cluster and stops")
    else:
        say(f"the members no longer expect {member}")


def _print(*tables: TextTable) -> None:
    """Print the first table, and each later one that has rows."""
    for number, table in enumerate(tables):
        if not number:
            table.print()
        elif table.rows:
            say()
            table.print()


def _describe(node: NodeClient) -> pb.DescribeClusterResponse:
    """Return the cluster as a node sees it, and warn if the description lacks the nodes' details."""
    request = pb.DescribeClusterRequest(with_details=True)
    found = node.call("/ringward.v1.Inspect/DescribeCluster", request, pb.DescribeClusterResponse)
    called = found.nodes[0]
    if not found.distributed:
        warn(f"the node at {node.address} is in no cluster: its distributed.enabled is off")
    elif not called.HasField("details"):
        warn(
            f"{called.address} has not sent the nodes' weights, counters and peers;"
            " use a key for all tenants, and during an upgrade call an upgraded node"
        )
    return found
