"""``ringward lease``: shows and changes the read lease, through a node or directly in PostgreSQL."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable
from contextlib import redirect_stdout
from decimal import Decimal
from functools import partial
from typing import Any

import click

from ringward.cli.admin_commands.database import DATABASE_OPTIONS, database_flags, database_of
from ringward.cli.ignored_options import given_flags
from ringward.cli.node_commands.command import FAILED, ClientCommand, connection_flags, long_running
from ringward.cli.node_commands.output import output_option, print_one
from ringward.cli.terminal import give_up, print_library_logs
from ringward.model.errors import AuthzError
from ringward.node.maintenance import opened_lease
from ringward.node.settings import DatabaseSettings
from ringward.proto.ringward.v1 import lease_pb2 as pb
from ringward.storage.lease import CLOCK_MARGIN, MAX_LEASE_MS, NO_LEASE, LeaseStore, ReadLease, change_lease
from ringward.text.value_forms import parse_duration
from ringward.tools.client.connection import NodeClient

_EPILOG = """\b
Examples:
  ringward lease set 50ms
  ringward lease show --output json
  ringward lease set 0 --database-uri postgres://ringward@db.example.com/ringward

The key needs the role admin on all tenants. With --config or a --database option, the command connects to
PostgreSQL instead of a node."""


class _LeaseCommand(ClientCommand):
    """A command whose callback gets the database's settings as ``node``, if a flag names a database.

    Variables alone never choose the database, since a node's container has them too.
    """

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command on a node or on the database."""
        names_database = not given_flags(ctx).isdisjoint(DATABASE_OPTIONS)
        given = {name: ctx.params.pop(name) for name in DATABASE_OPTIONS}
        if not names_database:
            return super().invoke(ctx)
        if flags := [f"--{name.replace('_', '-')}" for name in connection_flags()]:
            ctx.fail(f"{', '.join(flags)} cannot be used with --config or a --database option, which call no node")
        print_library_logs()
        ctx.params = {name: ctx.params[name] for name in ("lease_ms", "output") if name in ctx.params}
        ctx.params["node"] = database_of(given, code=FAILED)
        return click.Command.invoke(self, ctx)


def _read_lease(_context: click.Context, _argument: click.Parameter, text: str) -> int:
    """Parse a duration into milliseconds."""
    try:
        lease_ms = 1000 * Decimal(repr(parse_duration(text)))
    except ValueError as error:
        raise click.BadParameter(f"expected 0 or a duration with a unit, such as 50ms, got {text!r}") from error
    if lease_ms > MAX_LEASE_MS:
        raise click.BadParameter(f"expected at most {MAX_LEASE_MS}ms, got {text!r}")
    if lease_ms != int(lease_ms):
        raise click.BadParameter(f"expected whole milliseconds, got {text!r}")
    return int(lease_ms)


@click.group(epilog=_EPILOG, short_help="Show and set the read lease.")
def lease() -> None:
    """Show and set the read lease, with which exact checks need no round trip to PostgreSQL.

    In return, every write takes that much longer. The lease is stored in the database, and applies to all tenants and
    nodes. It is off by default.
    """


@lease.command(cls=_LeaseCommand, takes_tenant=False, epilog=_EPILOG, short_help="Show the read lease.")
@database_flags
@output_option
def show(node: NodeClient | DatabaseSettings, output: str) -> None:
    """Show the read lease, and whether a change of it is unfinished.

    Exit code: 0 on success, 2 on error.
    """
    if isinstance(node, DatabaseSettings):
        _print(_in_database(node, lambda store: store.read()), output)
        return
    response = node.call("/ringward.v1.Lease/Show", pb.ShowLeaseRequest(), pb.ShowLeaseResponse)
    _print(response.lease, output)


@lease.command(
    "set", cls=_LeaseCommand, takes_tenant=False, changes=True, epilog=_EPILOG, short_help="Change the read lease."
)
@click.argument("lease_ms", metavar="DURATION", callback=_read_lease)
@database_flags
@output_option
def set_lease(node: NodeClient | DatabaseSettings, lease_ms: int, output: str) -> None:
    """Set the read lease to DURATION, in whole milliseconds up to 1s; 0 turns it off.

    This is safe under load. If the command is interrupted, run it again.

    Exit code: 0 on success, 2 on error.
    """
    if isinstance(node, DatabaseSettings):
        stored = _in_database(node, partial(change_lease, lease_ms=lease_ms))
        if lease_ms and not stored.lease_ms:
            give_up("the tables are too old for a read lease; run `ringward migrate up` first", code=FAILED)
        _print(stored, output)
    else:
        advice = "the lease may have changed, so run the command again to finish the change"
        # A change takes seconds at most, so it keeps the default timeout of ``node``.
        with long_running(node, "changing the lease", if_cancelled=advice):
            response = node.call("/ringward.v1.Lease/Set", pb.SetLeaseRequest(lease_ms=lease_ms), pb.SetLeaseResponse)
        _print(response.lease, output)
    if lease_ms and output == "text":
        click.echo("Nodes begin to use a higher lease within about 3 s.")


def _in_database(database: DatabaseSettings, work: Callable[[LeaseStore], Awaitable[ReadLease]]) -> ReadLease:
    async def run() -> ReadLease:
        async with opened_lease(database) as store:
            return NO_LEASE if store is None else await work(store)

    try:
        # Outside a node, the store logs to standard output, which is for the result.
        with redirect_stdout(sys.stderr):
            return asyncio.run(run())
    except AuthzError as error:
        give_up(str(error), code=FAILED)


def _print(stored: ReadLease | pb.StoredLease, output: str) -> None:
    lease_ms = stored.lease_ms
    is_unfinished = stored.wait_ms > lease_ms
    off = "The read lease is not fully off." if is_unfinished else "The read lease is off."
    lines = [f"The read lease is {lease_ms} ms." if lease_ms else off]
    if stored.wait_ms:
        lines.append(
            f"Each write takes about {stored.wait_ms * CLOCK_MARGIN:.0f} ms longer. "
            "Until it is acknowledged, one node may show it before another."
        )
    if is_unfinished:
        value = f"{lease_ms}ms" if lease_ms else "0"
        lines.append(f"A change from {stored.wait_ms} ms is unfinished. To finish it, run: ringward lease set {value}")
    print_one({"lease_ms": lease_ms, "wait_ms": stored.wait_ms, "unfinished": is_unfinished}, "\n".join(lines), output)
