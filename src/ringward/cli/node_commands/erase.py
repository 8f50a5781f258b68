"""``ringward erase``: erases a subject from a tenant's data, history and decisions."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from dataclasses import replace

import click
import grpc

from ringward.api.rest.json_form import to_object
from ringward.cli.addresses import is_same_address, refuse_urls
from ringward.cli.ignored_options import warn_of_ignored
from ringward.cli.node_commands.command import FAILED, ClientCommand, long_running
from ringward.cli.node_commands.output import output_option, print_one
from ringward.cli.node_commands.warnings import warn_of_wildcards
from ringward.cli.terminal import confirm, give_up, warn
from ringward.model.erasure import OTHER_NODES, REDACTED
from ringward.model.errors import InvalidRequest
from ringward.model.tuples import EntityRef
from ringward.proto.ringward.v1 import erasure_pb2 as pb
from ringward.text.escapes import printable
from ringward.tools.client.connection import CallFailed, NodeClient, connected

_EPILOG = """\b
Examples:
  ringward erase user:zoe --dry-run
  ringward erase user:zoe --keep-bans --reason DSR-311
  ringward erase user:zoe --nodes node-1:3478,node-2:3478

Exit code: 0 if nothing is known to remain, 1 if something does or may, 2 if it failed. It is safe to repeat."""

_CHOICE = "--keep-bans keeps them, and --lift-bans lifts them"
_COUNTS = {
    "deleted": "relationships and attributes deleted",
    "rows": "stored rows removed",
    "history_entries": "history entries removed",
    "decisions": "decisions removed",
    "redacted": "entries and decisions about others redacted",
}


@click.command(cls=ClientCommand, writes=True, epilog=_EPILOG, short_help="Erase a subject, with its history.")
@click.argument("subject", metavar="TYPE:ID")
@click.option("--dry-run", is_flag=True, help="Show what would happen, and change nothing.")
@click.option("--keep-bans", is_flag=True, help="Keep what excludes the subject from a permission, with its id.")
@click.option("--lift-bans", is_flag=True, help="Erase that too. A subject with bans needs one of the two options.")
@click.option(
    "--nodes",
    multiple=True,
    metavar="HOST:PORT,…",
    help="gRPC ports of all nodes of the database, in place of --address. Each is sent the same token.",
)
@click.option("--yes", is_flag=True, help="Do not ask; nothing is asked either where no terminal answers.")
@output_option
def erase(  # noqa: PLR0913 - the command's options
    node: NodeClient,
    *,
    subject: str,
    dry_run: bool,
    keep_bans: bool,
    lift_bans: bool,
    nodes: Sequence[str],
    yes: bool,
    output: str,
) -> None:
    """Erase a subject's relationships, attributes, pending grants, deleted rows, history and decisions.

    The history records that a subject of this type was erased, but not its id. If it had rows, older snap tokens of the
    tenant expire, and the output lists the permissions for which --as-of no longer answers earlier moments.
    """
    try:
        type_, id_ = EntityRef.parse(subject)
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    if keep_bans and lift_bans:
        raise click.UsageError("give --keep-bans or --lift-bans, not both")
    addresses = " ".join(nodes).replace(",", " ").split()
    if nodes and not addresses:
        raise click.UsageError("--nodes has no address")
    refuse_urls(*addresses)
    if nodes and not any(is_same_address(node.address, each) for each in addresses):
        warn_of_ignored("address", reason="with --nodes; list that node there too")
    request = pb.EraseSubjectRequest(
        tenant_id=node.tenant,
        subject={"type": type_, "id": id_},
        dry_run=True,
        keep_bans=keep_bans,
        lift_bans=lift_bans,
        node_count=len(addresses),
    )
    addresses = addresses or [node.address]
    # Always begin with a dry run, so that the prompt can name the bans that would be lifted. A ban is a row that
    # restricts access, such as `blocked` in `viewer not blocked`.
    erased = _erase_at(node, addresses, request)
    if not erased.found:
        warn_of_wildcards(subject)
    if not dry_run:
        # The node refuses too, but only after the user has confirmed.
        if erased.bans and not (keep_bans or lift_bans):
            bans = "".join(f"\n  {_ban_text(ban, request)}" for ban in erased.bans)
            give_up(printable(f"nothing was erased: {subject} has bans; {_CHOICE}:{bans}"), code=FAILED)
        warning = f"{subject} is erased from tenant {node.tenant!r} at {', '.join(addresses)}, with its history."
        confirm(printable("\n".join([warning, *_past_lines(erased), *_ban_lines(erased, request)])), is_confirmed=yes)
        request.dry_run = False
        erased = _erase_at(node, addresses, request)
    print_one(to_object(erased), _text_of(erased, request), output)
    if erased.remaining:
        sys.exit(1)


def _erase_at(node: NodeClient, addresses: Sequence[str], request: pb.EraseSubjectRequest) -> pb.EraseSubjectResponse:
    """Call one node after the other, and return the sum of their responses."""
    total = pb.EraseSubjectResponse()
    for address in addresses:
        # Pass on which nodes were called so far, so that the last one can tell that the erasure is complete.
        following = pb.EraseSubjectRequest(erased_at=total.erased_at)
        following.MergeFrom(request)
        earlier = total
        total = _call(node, address, following)
        for name in _COUNTS:
            setattr(total, name, getattr(total, name) + getattr(earlier, name))
        total.found |= earlier.found
        named = {ban.fact for ban in total.bans}
        total.bans.extend(ban for ban in earlier.bans if ban.fact not in named)
        lost = {each.permission for each in total.lost_past}
        total.lost_past.extend(each for each in earlier.lost_past if each.permission not in lost)
        total.similar[:] = sorted({*earlier.similar, *total.similar})
        # Drop an earlier node's note that other nodes' decision logs remain. This node repeats it if that is still so.
        unresolved = [text for text in earlier.remaining if not text.startswith(OTHER_NODES)]
        total.remaining[:] = list(dict.fromkeys([*unresolved, *total.remaining]))
    return total


def _call(node: NodeClient, address: str, request: pb.EraseSubjectRequest) -> pb.EraseSubjectResponse:
    if request.dry_run:
        activity = "searching"
        warning = ""
    else:
        activity = "erasing"
        warning = "the erasure may be partial; repeat it"
    try:
        with (
            connected(replace(node.access, address=address)) as other,
            long_running(other, activity, if_cancelled=warning) as client,
        ):
            return client.call("/ringward.v1.Erasure/Erase", request, pb.EraseSubjectResponse)
    except CallFailed as error:
        if warning and error.code is grpc.StatusCode.UNAVAILABLE:
            warn(warning)
        raise


def _text_of(erased: pb.EraseSubjectResponse, request: pb.EraseSubjectRequest) -> str:
    lines = ["dry run: nothing was changed; an erasure would report this"] if request.dry_run else []
    if erased.found:
        lines += (f"{label}: {getattr(erased, name)}" for name, label in _COUNTS.items())
    else:
        lines.append("nothing of this subject was found")
    lines.append(f"older snap tokens of the tenant {'expire' if erased.rows else 'stay valid'}")
    lines += _past_lines(erased)
    lines += _ban_lines(erased, request)
    lines += (f"similar, not changed: {text}" for text in erased.similar)
    lines += (f"not erased: {text}" for text in erased.remaining)
    lines += (f"out of reach: {text}" for text in erased.out_of_reach)
    return "\n".join(lines)


def _past_lines(erased: pb.EraseSubjectResponse) -> list[str]:
    return [f"loses its past{_extent_of(each)}: {each.permission} ({each.reason})" for each in erased.lost_past]


def _extent_of(lost: pb.LostPast) -> str:
    if lost.checks_remain:
        return ", except for checks"
    return " for unknown subjects" if lost.known_subjects_remain else ""


def _ban_lines(erased: pb.EraseSubjectResponse, request: pb.EraseSubjectRequest) -> list[str]:
    outcome = ("to be " if request.dry_run else "") + ("kept" if request.keep_bans else "lifted")
    lines = [f"ban {outcome}: {_ban_text(ban, request)}" for ban in erased.bans]
    if lines and request.keep_bans:
        lines.append("kept bans have the id, and still grant whatever else depends on them, such as a group's access")
    elif lines and request.dry_run and not request.lift_bans:
        lines.append(f"{_CHOICE}; the erasure needs one of the two")
    return lines


def _ban_text(ban: pb.Ban, request: pb.EraseSubjectRequest) -> str:
    start = "; starts later" if ban.pending else ""
    return f"{ban.fact.replace(REDACTED, request.subject.id)} (restricts {ban.permission}{start})"
