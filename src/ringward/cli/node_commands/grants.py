"""``ringward grants``: lists the grants and bans that reach a permission on an entity."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

import click
from google.protobuf.timestamp_pb2 import Timestamp

from ringward.api.rest.json_form import to_object
from ringward.cli.arguments import TextForm
from ringward.cli.node_commands.as_of import state_fields
from ringward.cli.node_commands.command import ClientCommand
from ringward.cli.node_commands.output import list_output_option, print_list
from ringward.cli.node_commands.questions import DENIED, context_of, question_options
from ringward.cli.terminal import say_line
from ringward.convert import context_to_proto, entity_from_proto, period_from_proto, subject_from_proto, time_from_proto
from ringward.model.errors import InvalidRequest
from ringward.model.periods import text_of_time
from ringward.model.tuples import SubjectRef
from ringward.proto.base.v1 import base_pb2
from ringward.proto.ringward.v1.grants_pb2 import Grant, ListGrantsRequest, ListGrantsResponse
from ringward.tools.client.connection import DEPTH, NodeClient
from ringward.tools.client.pages import pages

_PAGE_SIZE = 10_000  # the maximum, since a list fails if it changes between two pages
_FLAGS = ("direct", "partial", "bannable", "required")
_MAX_SHOWN_LINKS = 4
_MAX_ALIGNED = 60  # one long id must not push the notes of all lines aside

_EPILOG = """\b
Examples:
  ringward grants document:plan#view                       what gives access to the plan, and what takes it away
  ringward grants document:plan#view --subject user:ann    through what may Ann view the plan

Exit code: 0 on success, also if nothing is found; 1 if the subject is denied; 2 on error."""


def _permission(text: str) -> SubjectRef:
    """Parse ``type:id#permission``, or raise InvalidRequest."""
    if "@" in text.partition("#")[2]:
        raise InvalidRequest(f"expected type:id#permission, got {text!r}; pass the subject with --subject")
    if ":" not in text.partition("#")[0] or not text.partition("#")[2]:
        raise InvalidRequest(f"expected type:id#permission, such as document:plan#view, got {text!r}")
    return SubjectRef.parse(text)


@click.command(cls=ClientCommand, epilog=_EPILOG, short_help="List the grants and bans that reach a permission.")
@click.argument("asked", type=TextForm(_permission, "text"), metavar="ENTITY#PERMISSION")
@click.option(
    "--subject",
    type=TextForm(SubjectRef.parse, "text"),
    metavar="SUBJECT",
    help="List only the grants through which this subject has access.",
)
@question_options
@list_output_option
def grants(node: NodeClient, asked: SubjectRef, subject: SubjectRef | None, output: str, **given: Any) -> None:
    """List the relationships and conditions that reach a permission on an entity, without expanding groups.

    \b
    Each line begins with grant, ban or exception (to a ban), and may end with:
      direct     it is stored on the entity itself
      via        it is inherited through these entities; --json has the whole chain
      partial    it stands under an `and`, so it is not enough alone
      bannable   it stands before a `not`, so it can be overruled
      required   without it, the subject would lose access
      until      its end, or that of its chain; with --subject also that of a membership, or of the access

    If the subject is denied, the bans that apply to it go to standard error.
    """  # noqa: D301 - click needs the character
    request = ListGrantsRequest(
        tenant_id=node.tenant,
        metadata={"schema_version": given["schema_version"], "snap_token": given["snap_token"], "depth": DEPTH},
        entity={"type": asked.type, "id": asked.id},
        permission=asked.relation,
        subject=subject._asdict() if subject else None,
        context=context_to_proto(context_of(node, given)),
        page_size=_PAGE_SIZE,
    )
    reader = node.at_snapshot() if given["snap_token"] else node
    # Read all pages first: a failure must not leave a grant printed without its ban.
    listed = list(pages(reader, "/ringward.v1.Grants/List", request, ListGrantsResponse))
    found = [grant for page in listed for grant in page.grants]
    text = partial(_line, widths=_widths(found))
    print_list(found, text=text, value=to_object, output=output, state=partial(state_fields, node))
    if listed[0].can == base_pb2.CHECK_RESULT_DENIED:
        until = (
            f" until {_time(listed[0].until)}" if listed[0].HasField("until") and not listed[0].until_unknown else ""
        )
        say_line(f"{asked}@{subject} is denied{until}; `ringward explain` says why", is_error=True)
        bans = [ban for page in listed for ban in page.bans]
        for line in map(partial(_line, widths=_widths(bans)), bans):
            say_line(line, is_error=True)
        raise click.exceptions.Exit(DENIED)


def _widths(found: Sequence[Grant]) -> tuple[int, int]:
    """Return the widths of the first two columns."""
    lengths = [length for length in map(len, map(_source, found)) if length <= _MAX_ALIGNED]
    return max(map(len, map(_effect, found)), default=0), max(lengths, default=0)


def _line(grant: Grant, widths: tuple[int, int]) -> str:
    notes = [flag for flag in _FLAGS if getattr(grant, flag)]
    if grant.chain and not grant.direct:
        entities = [link.partition("#")[2].partition("@")[2] for link in grant.chain]
        if len(entities) > _MAX_SHOWN_LINKS:
            entities[1:-1] = [f"({len(entities) - 2} more)"]
        notes.insert(0, f"via {' > '.join(entities)}")
    if period := str(period_from_proto(grant)):
        notes.append(period)
    if grant.end_unknown:
        notes.append("may end earlier" if grant.HasField("ends_at") else "end unknown")
    if grant.remains_unknown:
        notes.append("without it the end of access is unknown")
    elif grant.HasField("remains_until"):
        notes.append(f"without it access ends {_time(grant.remains_until)}")
    return f"{_effect(grant):{widths[0]}}  {_source(grant):{widths[1]}}  {', '.join(notes)}"


def _time(time: Timestamp) -> str:
    return text_of_time(time_from_proto(time))


def _effect(grant: Grant) -> str:
    return Grant.Effect.Name(grant.effect).removeprefix("EFFECT_").lower()


def _source(grant: Grant) -> str:
    """Return the relationship as ``data delete`` takes it, or the condition."""
    entity = entity_from_proto(grant.entity)
    if grant.condition:
        return f"{entity} if {grant.condition}"
    return f"{entity}#{grant.relation}@{subject_from_proto(grant.subject)}"
