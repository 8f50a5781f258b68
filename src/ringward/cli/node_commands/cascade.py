"""``ringward data delete --cascade``: shows a plan to remove entities with their parts, asks, and applies it."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

import click

from ringward.api.rest.json_form import to_object
from ringward.cli.arguments import TextForm
from ringward.cli.node_commands.command import ALL_OR_NOTHING, long_running
from ringward.cli.node_commands.output import print_one
from ringward.cli.node_commands.undo_id import say_undo_command
from ringward.cli.node_commands.warnings import restriction_text
from ringward.cli.terminal import give_up, warn
from ringward.model.errors import InvalidRequest
from ringward.proto.base.v1.base_pb2 import Entity, RelationReference
from ringward.proto.ringward.v1 import cascade_pb2 as pb
from ringward.text.escapes import one_line, printable
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.data_text import DataPattern
from ringward.tools.client.plans import may_be_applied, receive_joined

_REFUSED = 1
_COLUMNS = ("entities", "relationships", "attributes", "references")


def _relation(text: str) -> RelationReference:
    pattern = DataPattern.parse(text)
    if not (pattern.entity_type and pattern.relation) or pattern != DataPattern(
        pattern.entity_type, "", pattern.relation
    ):
        raise InvalidRequest(f"expected TYPE#RELATION, such as project#organization, got {text!r}")
    return RelationReference(type=pattern.entity_type, relation=pattern.relation)


RELATION = TextForm(_relation, "relation")


class CascadeOptions(NamedTuple):
    """The options of ``data delete`` for a cascade."""

    belongs_to: Sequence[RelationReference]
    lift_restrictions: bool
    dry_run: bool
    yes: bool
    output: str


def delete_cascade(node: NodeClient, patterns: Sequence[DataPattern], options: CascadeOptions) -> None:
    """Plan the removal of some entities, and apply the plan unless that is refused, declined or not wanted."""
    request = pb.CascadeRequest(
        tenant_id=node.tenant,
        entities=map(_entity_of, patterns),
        belongs_to=options.belongs_to,
        lift_restrictions=options.lift_restrictions,
    )
    with long_running(node, "planning", if_cancelled="nothing was deleted") as client:
        plan = _call(client, "Plan", request)
    is_refused = bool(plan.restrictions) and not options.lift_restrictions
    may_apply = bool(plan.summary.deleted) and not is_refused and not options.dry_run
    will_ask = may_apply and not options.yes and sys.stdin is not None and sys.stdin.isatty()
    if options.output == "text" or will_ask:
        click.echo(printable(_plan_text(plan)), err=options.output != "text")
    for warning in plan.summary.warnings:
        warn(warning)

    if not may_apply:
        if options.output != "text":
            _print_json(plan, options.output, is_applied=False)
        if is_refused:
            give_up("remaining entities would lose restrictions; --lift-restrictions accepts that", code=_REFUSED)
        return
    if will_ask:
        click.confirm(
            printable(one_line(f"Apply this plan to tenant {node.tenant!r} at {node.address}?")), abort=True, err=True
        )
    request.plan_id = plan.summary.plan_id
    result = _apply(node, request)
    # The cascade is committed, so print its id even if standard output fails.
    say_undo_command(node)
    if options.output == "text":
        click.echo(printable(_result_text(result, plan)))
    else:
        _print_json(result, options.output, is_applied=True)


def _entity_of(pattern: DataPattern) -> Entity:
    if not pattern.entity_id or pattern != DataPattern(pattern.entity_type, pattern.entity_id):
        raise click.UsageError(f"--cascade removes entities, such as organization:acme, got {str(pattern)!r}")
    return Entity(type=pattern.entity_type, id=pattern.entity_id)


def _call(node: NodeClient, method: str, request: pb.CascadeRequest) -> pb.CascadeResponse:
    return receive_joined(node, f"/ringward.v1.Cascade/{method}", request, pb.CascadeResponse)


def _apply(node: NodeClient, request: pb.CascadeRequest) -> pb.CascadeResponse:
    """Apply a plan; if the outcome is unknown, say how to find it out."""
    try:
        with long_running(node, "deleting", if_cancelled="") as client:
            return _call(client, "Apply", request)
    except (KeyboardInterrupt, CallFailed) as error:
        if may_be_applied(error):
            say_undo_command(node)
            warn(f"the cascade {ALL_OR_NOTHING}; repeat the command, which deletes nothing if it was complete")
        raise


def _print_json(response: pb.CascadeResponse, output: str, *, is_applied: bool) -> None:
    """Print a plan or a result, with ``deleted`` and ``snap_token`` at the top as for a plain delete."""
    fields = to_object(response)
    summary = fields.pop("summary")
    print_one({"applied": is_applied, **summary, **fields}, "", output)


def _plan_text(plan: pb.CascadeResponse) -> str:
    """Return a plan for people. No list is shortened, and the counts come last, so that they show at the prompt."""
    sections = [
        _section("These stay, since they have another owner too:", _shared_lines(plan.shared)),
        _section("Remaining entities lose these restrictions:", map(restriction_text, plan.restrictions)),
        _section("To delete:", _count_lines(plan.summary.types)),
    ]
    return "\n".join([*filter(None, sections), f"rows to delete: {plan.summary.deleted}"])


def _result_text(result: pb.CascadeResponse, plan: pb.CascadeResponse) -> str:
    """Return what a cascade has done, with what differs from its plan because of writes in between."""
    summary = f"deleted: {result.summary.deleted}, snap token {result.summary.snap_token}"
    if result.summary.types == plan.summary.types:
        return summary
    return _section("Deleted, after writes since the plan:", _count_lines(result.summary.types)) + summary


def _shared_lines(shared: Iterable[pb.SharedEntity]) -> Iterator[str]:
    return (f"{each.entity} belongs to {each.belongs_to}" for each in shared)


def _count_lines(counts: Sequence[pb.CascadeCount]) -> Iterator[str]:
    if not counts:
        return
    width = max(len("type"), *(len(count.entity_type) for count in counts))
    yield "  ".join(["type".ljust(width), *_COLUMNS])
    for count in counts:
        cells = (str(getattr(count, column)).rjust(len(column)) for column in _COLUMNS)
        yield "  ".join([count.entity_type.ljust(width), *cells])


def _section(heading: str, lines: Iterable[str]) -> str:
    """Return a heading with its lines and a line break; empty if there are no lines."""
    body = "".join(f"  {one_line(line)}\n" for line in lines)
    return body and f"{heading}\n{body}"
