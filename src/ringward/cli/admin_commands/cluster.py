"""``ringward cluster``: shows the state of a cluster and removes nodes from it, by calling any one of its nodes."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, TypeVar

import click

from ringward.cli.addresses import url_error_message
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
from ringward.cli.node_commands.output import format_options
from ringward.cli.node_commands.target import describe_variables, read_variables
from ringward.cli.node_commands.transport_variables import warn_of_unused_tls
from ringward.cli.serve_commands.setting_options import setting_option
from ringward.cli.terminal import TextTable, give_up, say, say_json, warn
from ringward.cluster.invoker.results import NoAnswer
from ringward.cluster.peers.admin import RemoteClusterAdmin
from ringward.config.loading import InvalidConfiguration, cluster_access, load_configuration
from ringward.config.scopes import PEER_CALLS
from ringward.config.settings_table import SETTINGS_BY_KEY
from ringward.model.check import Question
from ringward.model.errors import AuthzError, InvalidRequest
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.node.cluster_access import ClusterAccess, cluster_admin_of

_T = TypeVar("_T")

_EPILOG = """\b
Examples:
  ringward cluster members
  ringward cluster status --address 10.0.0.1:5000 -c /etc/ringward/config.yaml
  ringward cluster owner t1 document:plan view user:ann
  ringward cluster drain 10.0.0.2:5000

One node is asked, by its peer port; it asks the others. The cluster's key and certificates come from where a node has
them: flags, RINGWARD_… variables, its configuration file."""


_PEER_PORT = int(SETTINGS_BY_KEY["distributed.port"].default)
_SETTINGS = (
    "distributed.cluster_key",
    "distributed.tls.enabled",
    "distributed.tls.cert",
    "distributed.tls.key",
    "distributed.tls.client_ca",
    "server.name_override",
)


class ClusterCommand(click.Command):
    """A command with ``--address``, ``--output``, ``--config``, and the settings that a connection to a node needs.

    Its callback receives ``output``, and passes its other keyword arguments to ``access_of``.

    Args:
        changes: Whether the command changes the cluster. If RINGWARD_ADDRESS or RINGWARD_CONTEXT is set and --address
            is not, such a command fails, while the others only warn.
    """

    def __init__(self, *args: Any, changes: bool = False, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._changes = changes
        self.params += [
            click.Option(["--address"], default="", metavar="HOST:PORT", help="Peer port of any node; else localhost."),
            click.Option(
                ["-c", "--config"],
                type=click.Path(path_type=Path),
                metavar="FILE",
                help="Configuration file (YAML) of a node; without it ./config/config.yaml or .yml, if there is one.",
            ),
            *(setting_option(SETTINGS_BY_KEY[key]) for key in _SETTINGS),
        ]
        format_options(["table", "json"], "For people or for programs.")(self)

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command, unless the address is a URL or a variable makes the target of a change ambiguous."""
        if fault := url_error_message(ctx.params["address"], port="peer", default=_PEER_PORT):
            give_up(fault)
        # The variables name a gRPC port, from which the peer port cannot be derived. So the command calls localhost,
        # although the user may mean another cluster.
        variables = {} if ctx.params["address"] else read_variables()
        if names := [name for name in ("address", "context") if name in variables]:
            conflict = f"{describe_variables(names)}, but this command calls the peer port on localhost"
            advice = "choose a node with --address HOST:PEER_PORT"
            if self._changes:
                give_up(f"{conflict}. Nothing was changed; {advice}")
            warn(f"{conflict}; {advice}")
        return super().invoke(ctx)


def access_of(given: dict[str, Any]) -> ClusterAccess:
    """Return the address and credentials of the node to call, or exit with all problems of their settings."""
    flags = {key: given[key.replace(".", "__")] for key in _SETTINGS}
    scope = PEER_CALLS.without("distributed.port") if given["address"] else PEER_CALLS
    configuration = load_configuration(flags=flags, file=given["config"], environment=os.environ, scope=scope)
    for warning in configuration.warnings:
        warn(warning)
    try:
        access = cluster_access(configuration, given["address"])
    except InvalidConfiguration as error:
        give_up(*error.problems)
    if access.tls is None:
        warn_of_unused_tls("this command calls the peer port, which the settings distributed.tls.* encrypt")
    return access


@click.group(epilog=_EPILOG, short_help="Inspect a cluster, and drain nodes.")
def cluster() -> None:
    """Look at a cluster, and take nodes out of it; any of its nodes is asked."""


@cluster.command(cls=ClusterCommand, short_help="List the members and their shares of the ring.")
def members(output: str, **given: Any) -> None:
    """Show who is in the ring, with which share of the keys, and who is missing or kept out, and why.

    Exit code: 0 on success, 1 on error.
    """
    found = _call_node(given, lambda node: node.describe(with_others=True))
    if output == "json":
        say_json(members_json(found))
        return
    _print(members_table(found), refusals_table(found), unreachable_table(found))


@cluster.command(cls=ClusterCommand, short_help="List the zones and their shares of the ring.")
def zones(output: str, **given: Any) -> None:
    """Show how many nodes are in each zone, and which share of the keys they have together.

    Exit code: 0 on success, 1 on error.
    """
    found = _call_node(given, lambda node: node.describe(with_others=False))
    if output == "json":
        say_json(zones_json(found))
    else:
        zones_table(found).print()


@cluster.command(cls=ClusterCommand, short_help="Show the owner of a check.")
@click.argument("tenant")
@click.argument("entity")
@click.argument("permission")
@click.argument("subject")
@click.option("--schema-version", default="", metavar="VERSION", help="Without it, the tenant's latest.")
def owner(
    output: str, tenant: str, entity: str, permission: str, subject: str, schema_version: str, **given: Any
) -> None:
    """Show which node owns a question, such as `t1 document:plan view user:ann`, and keeps the answer.

    Exit code: 0 on success, 1 on error.
    """
    try:
        question = Question(EntityRef.parse(entity), permission, SubjectRef.parse(subject))
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    ownership = _call_node(given, lambda node: node.owners(tenant, schema_version, question))
    if output == "json":
        say_json(owners_json(ownership))
    else:
        owners_table(ownership).print()


@cluster.command(cls=ClusterCommand, short_help="Show whether the cluster is well, and the counts of each node.")
def status(output: str, **given: Any) -> None:
    """Show each node's cache, peers and calls, and then the verdict on the cluster with its reasons.

    Tenants that do not fit in a node's index are listed with their held and missing entity types. The tables with
    a column LAST cover the last minute: each node's calls, errors, CPU and memory, the busiest tenants, and, while
    the read lease is on, the checks that still waited for the database. The other counts are since a node's start.

    Exit code: 0 if the node answered, whatever the verdict; 1 on error.
    """
    found = _call_node(given, lambda node: node.describe(with_others=True, tenants=("*",)))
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
def drain(output: str, member: str, *, force: bool, **given: Any) -> None:
    """Have the node at MEMBER, as `members` shows it, leave: it turns not ready, hands its keys over, and stops.

    An unreachable node cannot be stopped. With --force, it no longer counts as a fault, until it answers again.

    Exit code: 0 on success, 1 on error.
    """
    stops = _call_node(given, lambda node: node.drain(member, force=force))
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


def _call_node(given: dict[str, Any], ask: Callable[[RemoteClusterAdmin], Awaitable[_T]]) -> _T:
    """Call a node and return its answer, or exit with the error."""

    async def run() -> _T:
        return await ask(cluster_admin_of(access_of(given)))

    try:
        return asyncio.run(run())
    except (AuthzError, NoAnswer) as error:
        give_up(str(error))
