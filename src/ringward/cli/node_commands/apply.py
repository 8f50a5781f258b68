"""``ringward data apply``: tests preconditions, deletes and writes in one transaction."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import Any

import click
import grpc

from ringward.api.rest.json_form import to_object
from ringward.cli.arguments import TextForm, parse_texts
from ringward.cli.mistyped_bans import literal_values_option, refuse_mistyped_bans
from ringward.cli.node_commands.command import ALL_OR_NOTHING, ClientCommand, long_running
from ringward.cli.node_commands.impact import ImpactOptions, impact_options, print_impacts
from ringward.cli.node_commands.output import output_option, print_one
from ringward.cli.node_commands.preview import guard_change, preview_change
from ringward.cli.node_commands.undo_id import say_undo_on_write
from ringward.cli.node_commands.warnings import (
    unmatched_wildcards,
    warn_of_restrictions,
    warn_of_unmatched,
    warn_of_wildcards,
    written_warnings,
)
from ringward.cli.terminal import give_up, warn
from ringward.model.errors import InvalidRequest
from ringward.proto.ringward.v1.changes_pb2 import ApplyRequest, ApplyResponse
from ringward.tools.client.change_request import APPLY, PatternChange, apply_request
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.data_text import DataPattern, parse_item

_EPILOG = """\b
Example, which moves a document unless somebody else has moved it:
  ringward data apply --require document:plan#folder@folder:drafts \\
    --delete document:plan#folder --write document:plan#folder@folder:final

Exit code: 0 applied, 1 a precondition failed and nothing was written, 2 any other error, 3 a --fail-on option
applies and nothing was written."""

_PATTERN = TextForm(DataPattern.parse, "pattern")
_PRECONDITION_FAILED = 1


@click.command(cls=ClientCommand, writes=True, epilog=_EPILOG, short_help="Test, delete and write in one transaction.")
@click.option("--require", multiple=True, type=_PATTERN, help="Something must match this before the change.")
@click.option("--forbid", multiple=True, type=_PATTERN, help="Nothing may match this before the change.")
@click.option("--delete", multiple=True, type=_PATTERN, help="Delete what matches this.")
@click.option("--write", multiple=True, metavar="TEXT", help="Write this item; `-` reads one from each line of input.")
@click.option("--dry-run", is_flag=True, help="Change nothing; print who would gain and who would lose access.")
@literal_values_option
@impact_options
@output_option
def apply(
    node: NodeClient,
    *,
    require: Sequence[DataPattern],
    forbid: Sequence[DataPattern],
    delete: Sequence[DataPattern],
    write: Sequence[str],
    dry_run: bool,
    output: str,
    **more: Any,
) -> None:
    """Test preconditions, then delete, then write, in one transaction. Each of the four options may be repeated.

    No check sees the state between, and a relationship that is deleted and written again stays as it is. A PATTERN
    (see `ringward data read --help`) must have the id of an entity or of a subject. The command warns if the
    change lifts restrictions. Comparing access, for --dry-run or a --fail-on option, needs the role read.
    """
    literal_values = more.pop("literal_values")
    options = ImpactOptions(**more)
    written = list(parse_texts(parse_item, write))
    # The command before the pipe may have failed. Going on would turn a replacement into a deletion.
    if write and not written:
        raise click.UsageError("standard input is empty, so nothing was changed; to only delete, leave out --write")
    if not literal_values:
        refuse_mistyped_bans(node, written)
    change = PatternChange(require, forbid, delete, written)
    if change.is_empty:
        raise click.UsageError("nothing to apply; give --require, --forbid, --delete or --write")
    # Probe before the change: afterwards, a deleted pattern matches nothing in any case.
    warn_of_wildcards(*unmatched_wildcards(node, [*require, *forbid, *delete]))
    try:
        request = apply_request(node.tenant, change)
        if dry_run:
            warn_of_unmatched(node, delete)
            for warning in written_warnings(node, written):
                warn(warning)
            _preview(node, request, options, output)
            return
        guard_change(node, request, options)
        warn_of_restrictions(node, [request])
        response = _apply(node, request)
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    except CallFailed as error:
        if error.code is not grpc.StatusCode.FAILED_PRECONDITION:
            raise
        give_up(str(error), code=_PRECONDITION_FAILED)
    for warning in written_warnings(node, written):
        warn(warning)
    token = response.snap_token
    counts = {"deleted": response.deleted} if delete else {}
    deleted = f"deleted: {response.deleted}, " if counts else ""
    print_one({"snap_token": token, **counts}, f"applied, {deleted}snap token {token}", output)


def _apply(node: NodeClient, request: ApplyRequest) -> ApplyResponse:
    say_undo_on_write(node)
    calling: AbstractContextManager[NodeClient]
    # Only a deletion by pattern can take minutes, so other changes keep the default timeout.
    if request.deletes:
        calling = long_running(node, "applying", if_cancelled=f"the change {ALL_OR_NOTHING}")
    else:
        calling = nullcontext(node)
    with calling as client:
        return client.call(APPLY, request, ApplyResponse)


def _preview(node: NodeClient, request: ApplyRequest, options: ImpactOptions, output: str) -> None:
    impacts = preview_change(node, request, options, is_needed=True) or ()
    warn_of_restrictions(node, [request])
    if output == "text":
        print_impacts(impacts, options)
    else:
        print_one({"access": [to_object(each) for each in impacts]}, "", output)
    options.enforce(impacts)
