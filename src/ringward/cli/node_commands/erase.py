"""``ringward erase``: erases a subject from a tenant's data, history and decisions."""

from __future__ import annotations

import sys

import click

from ringward.api.rest.json_form import to_object
from ringward.cli.node_commands.command import ClientCommand
from ringward.cli.node_commands.output import output_option, print_one
from ringward.cli.terminal import confirm
from ringward.model.errors import InvalidRequest
from ringward.model.tuples import EntityRef
from ringward.node_access.connection import NodeClient
from ringward.proto.ringward.v1 import erasure_pb2 as pb

_EPILOG = """\b
Example:
  ringward erase user:zoe --reason DSR-311

Exit code: 0 if nothing is known to remain, 1 if something does, 2 if the call failed. It is safe to repeat."""


@click.command(cls=ClientCommand, writes=True, epilog=_EPILOG, short_help="Erase a subject, with its history.")
@click.argument("subject", metavar="TYPE:ID")
@click.option("--yes", is_flag=True, help="Do not ask; nothing is asked either where no terminal answers.")
@output_option
def erase(node: NodeClient, subject: str, yes: bool, output: str) -> None:
    """Erase a subject's relationships, attributes, pending grants, deleted rows, history and decisions.

    The history records that a subject of this type was erased, but not its id. Older snap tokens of the tenant expire.
    """
    try:
        type_, id_ = EntityRef.parse(subject)
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    confirm(f"{subject} is erased from {node.tenant!r} at {node.address}, with its history.", is_confirmed=yes)
    request = pb.EraseSubjectRequest(tenant_id=node.tenant, subject={"type": type_, "id": id_})
    erased = node.call("/ringward.v1.Erasure/EraseSubject", request, pb.EraseSubjectResponse)
    print_one(to_object(erased), _text_of(erased), output)
    if erased.remaining:
        sys.exit(1)


def _text_of(erased: pb.EraseSubjectResponse) -> str:
    counts = {
        "relationships and attributes deleted": erased.deleted,
        "stored rows removed": erased.rows,
        "history entries removed": erased.history_entries,
        "decisions removed": erased.decisions,
        "entries and decisions about others redacted": erased.redacted,
    }
    lines = [f"{name}: {count}" for name, count in counts.items()]
    if not any(counts.values()):
        lines = ["nothing of this subject was found"]
    lines += (f"not erased: {text}" for text in erased.remaining)
    lines += (f"out of reach: {text}" for text in erased.out_of_reach)
    return "\n".join(lines)
