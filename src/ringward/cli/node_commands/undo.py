"""``ringward undo``: shows a plan to take back the changes of some calls, asks, and applies it."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from datetime import datetime
from functools import partial
from typing import Any

import click

from ringward.api.rest.json_form import to_object
from ringward.cli.arguments import TIME, UNTIL, TextForm
from ringward.cli.node_commands.command import ALL_OR_NOTHING, FAILED, ClientCommand, long_running
from ringward.cli.node_commands.history import cut_off_note, last_change_cut_off
from ringward.cli.node_commands.output import output_option, print_one
from ringward.cli.node_commands.undo_id import say_undo_command
from ringward.cli.node_commands.undo_text import (
    CAVEAT,
    differences,
    has_work,
    other_changes_note,
    plan_text,
    result_text,
)
from ringward.cli.terminal import give_up, warn
from ringward.model.errors import InvalidRequest
from ringward.model.times import WrittenTime
from ringward.proto.ringward.v1 import insight_pb2
from ringward.proto.ringward.v1 import undo_pb2 as pb
from ringward.text.escapes import one_line, printable
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.plans import may_be_applied
from ringward.tools.client.undo import apply_undo, plan_undo
from ringward.tools.transfer.state_files import forget_import

_EPILOG = """\b
Examples:
  ringward undo --request-id cli-5f0c2a9be1d34c77 --dry-run
  ringward undo --request-id cli-5f0c2a9be1d34c77 --reason INC-204
  ringward undo --caller sync-job --since 2026-12-01T09:00Z --until 2026-12-01T09:15Z

Exit code: 0 if no row is left, 1 if one is (also in a dry run) or you decline, 2 on error or if no change matches."""

_NOT_UNDONE = 1


def _selector(text: str) -> str:
    # The node takes an empty field for "any", so an unset shell variable would select more changes.
    if not text:
        raise InvalidRequest("it is empty; give a value, or leave the option out")
    try:
        text.encode()
    except UnicodeEncodeError as error:
        raise InvalidRequest(f"expected UTF-8, got {text!r}") from error
    return text


def _only_value(_context: click.Context, _option: click.Parameter, values: Sequence[str]) -> str | None:
    # Click would keep the last value, and the user would take all their changes for undone.
    if len(values) > 1:
        raise click.BadParameter("it is given more than once; run an undo for each value, the newest first")
    return values[0] if values else None


_selector_option = partial(click.option, type=TextForm(_selector, "text"), multiple=True, callback=_only_value)


@click.command(cls=ClientCommand, writes=True, epilog=_EPILOG, short_help="Take back changes of data.")
@_selector_option("--request-id", metavar="ID", help="Changes by the calls with this x-request-id.")
@_selector_option("--caller", metavar="NAME", help="Changes by this key or token subject.")
@click.option("--since", type=TIME, metavar="TIME|DURATION", help="Changes from then on; 1h is an hour ago.")
@click.option("--until", type=UNTIL, metavar="TIME|DURATION", help="Changes up to then; 0s is now.")
@click.option("--dry-run", is_flag=True, help="Show the plan, and change nothing.")
@click.option("--yes", is_flag=True, help="Do not ask. Without it, nothing is changed where no terminal answers.")
@click.option(
    "--allow-missing-bans", is_flag=True, help="Undo even if a grant could return without the ban that limited it."
)
@output_option
def undo(node: NodeClient, *, dry_run: bool, yes: bool, allow_missing_bans: bool, output: str, **given: Any) -> None:
    """Take back the changes that some calls made to relationships and attributes, in one transaction.

    Give --request-id, or --caller with --since and --until; `ringward history` shows them. A change must match all that
    are given. The command shows its plan, and then asks. A row that anyone has changed since is left, and listed.

    It needs the roles insight and write-data.
    """
    selection = _selection(node.tenant, **given)
    selection.allow_missing_bans = allow_missing_bans
    with long_running(node, "planning", if_cancelled="nothing was changed") as client:
        if given["until"]:
            _ensure_not_cut_off(client, selection, given["until"])
        plan = plan_undo(client, selection)
    may_apply = has_work(plan.summary) and not dry_run
    will_ask = may_apply and not yes and sys.stdin is not None and sys.stdin.isatty()
    _show_plan(node, plan, output=output, will_ask=will_ask)
    is_confirmed = _ask(node) if will_ask else yes

    if may_apply and is_confirmed:
        result = _apply(node, selection, plan.summary)
        _show_result(node, result, plan, output=output)
        raise click.exceptions.Exit(_NOT_UNDONE if result.summary.left else 0)
    if output != "text":
        _print_json(node, to_object(plan), is_applied=False)
    if not may_apply:
        raise click.exceptions.Exit(_NOT_UNDONE if plan.summary.left else 0)
    if not will_ask:
        give_up("nothing was changed, since there is no terminal to ask at; add --yes to apply the plan", code=FAILED)
    click.echo("Nothing was changed.", err=True)
    raise click.exceptions.Exit(_NOT_UNDONE)


def _selection(
    tenant: str, *, request_id: str | None, caller: str | None, since: datetime | None, until: WrittenTime | None
) -> pb.UndoRequest:
    if not request_id and not (caller and since and until):
        raise click.UsageError("give --request-id, or --caller with both --since and --until")
    end = until.upper_bound if until else None
    if since and end and since > end:
        raise click.UsageError(f"--since {since.isoformat()} is later than --until {end.isoformat()}")
    return pb.UndoRequest(tenant_id=tenant, request_id=request_id, caller=caller, since=since, until=end)


def _ensure_not_cut_off(node: NodeClient, selection: pb.UndoRequest, until: WrittenTime) -> None:
    """Refuse a time that may have lost its decimals, if that matters: half of a job can be a grant without its ban."""
    where = insight_pb2.HistoryRequest(
        tenant_id=selection.tenant_id,
        caller=selection.caller,
        request_id=selection.request_id,
        kinds=[insight_pb2.HISTORY_KIND_RELATIONSHIP, insight_pb2.HISTORY_KIND_ATTRIBUTE],
    )
    if last := last_change_cut_off(node, where, until):
        raise click.UsageError(cut_off_note(until, last))


def _show_plan(node: NodeClient, plan: pb.UndoResponse, *, output: str, will_ask: bool) -> None:
    """Print the plan for people.

    With JSON output it goes to the error stream, and shrinks to its warnings unless someone has to agree to it.
    """
    if output == "text" or will_ask:
        click.echo(printable(plan_text(plan, address=node.address, tenant=node.tenant)), err=output != "text")
        return
    if plan.summary.other_changes:
        warn(other_changes_note(plan.summary))
    for warning in plan.summary.warnings:
        warn(warning)
    if has_work(plan.summary):
        warn(CAVEAT)


def _ask(node: NodeClient) -> bool:
    return click.confirm(printable(one_line(f"Apply this plan to tenant {node.tenant!r} at {node.address}?")), err=True)


def _apply(node: NodeClient, selection: pb.UndoRequest, plan: pb.UndoSummary) -> pb.UndoResponse:
    """Apply a plan; if the outcome is unknown, say how to find it out."""
    # An unfinished import must not resume behind undone rows. Do this first, since the call may get no answer.
    for call in plan.calls:
        forget_import(call.author.request_id, node.tenant)
    try:
        with long_running(node, "undoing", if_cancelled="") as client:
            return apply_undo(client, selection, plan)
    except (KeyboardInterrupt, CallFailed) as error:
        if may_be_applied(error):
            warn(
                f"the undo {ALL_OR_NOTHING}. It is complete if `ringward history --request-id {node.access.request_id}`"
                f" lists changes in tenant {node.tenant!r}. Otherwise repeat it; that never changes a row twice"
            )
        raise


def _show_result(node: NodeClient, result: pb.UndoResponse, plan: pb.UndoResponse, *, output: str) -> None:
    try:
        if output == "text":
            click.echo(printable(result_text(result, plan)))
            return
        value = to_object(result)
        # Only a plan has the bans and all warnings, and the reader of the JSON sees no plan.
        bans = {row.key: row.lifts_ban for row in plan.rows if row.lifts_ban}
        for row in value["rows"]:
            if row["action"] in {"UNDO_ACTION_RESTORE", "UNDO_ACTION_REMOVE"}:
                row["lifts_ban"] = bans.get(row["key"], "")
        value["summary"]["warnings"] = list(plan.summary.warnings)
        value["not_as_planned"] = [row.key for row in differences(result, plan)]
        _print_json(node, value, is_applied=True)
    finally:
        # The undo is committed, so print its id even if standard output fails.
        if has_work(result.summary):
            say_undo_command(node)


def _print_json(node: NodeClient, fields: dict[str, Any], *, is_applied: bool) -> None:
    """Print a plan or a result on one line: indenting tens of thousands of rows would double the time."""
    print_one({"address": node.address, "tenant": node.tenant, "applied": is_applied, **fields}, "", "jsonl")
