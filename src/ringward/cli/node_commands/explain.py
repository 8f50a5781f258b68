"""``ringward explain``: prints why a check is allowed or denied, and what would change that."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import Any

import click

from ringward.api.rest.json_form import to_object
from ringward.cli.arguments import TextForm, moment_of, parse_local_time
from ringward.cli.node_commands.as_of import as_of_option, state_fields
from ringward.cli.node_commands.command import ClientCommand
from ringward.cli.node_commands.output import output_option, print_one
from ringward.cli.node_commands.questions import DENIED, ask_first_known, context_of, context_options, parse_question
from ringward.cli.terminal import say
from ringward.convert import context_to_proto, tuple_to_proto
from ringward.model.check import Context
from ringward.model.errors import InvalidRequest
from ringward.model.snapshot import decode_snap_token
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1 import base_pb2, service_pb2
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.tools.client.connection import DEPTH, NodeClient

_METHOD = "/ringward.v1.Insight/Explain"
_PATHS = {"shortest": pb.Paths.PATHS_SHORTEST, "all": pb.Paths.PATHS_ALL}
_STYLES = (
    ("ALLOWED", "bold green"),
    ("DENIED", "bold red"),
    ("To allow", "bold"),
    (" Broader", "yellow"),
    (" Unknown", "yellow"),
    ("          lifts the restriction", "bold yellow"),
    ("          relaxes the restriction", "bold yellow"),
)

_EPILOG = """\b
Examples:
  ringward explain user:ann view document:plan
  ringward explain document:plan#view@user:ann --as-of 2026-12-01T09:00Z
  ringward explain user:ann view document:plan --without document:plan#blocked@user:ann

Exit code: 0 allowed, 1 denied, 2 not answered."""


def _moment(text: str) -> datetime | str:
    """Parse a time, or return the text unchanged if it is a snap token."""
    try:
        return moment_of(parse_local_time(text))
    except InvalidRequest as error:
        with suppress(InvalidRequest):
            decode_snap_token(text)
            return text
        raise InvalidRequest(f"expected a time such as 2026-12-01T09:00Z, or a snap token, got {text!r}") from error


@click.command(cls=ClientCommand, epilog=_EPILOG, short_help="Say why a subject may do something, or why not.")
@click.argument("question", nargs=-1, required=True, metavar="SUBJECT PERMISSION ENTITY")
@click.option("--paths", type=click.Choice([*_PATHS]), default="shortest", show_default=True, help="How much to tell.")
@click.option("--at", type=TextForm(_moment, "moment"), metavar="TIME|TOKEN", help="Explain it at this moment.")
@as_of_option
@click.option(
    "--without",
    multiple=True,
    type=TextForm(RelationTuple.parse, "text"),
    metavar="TEXT",
    help="A stored relationship to leave out. May be given often.",
)
@context_options
@click.option("--schema-version", default="", metavar="VERSION", help="Else the latest, at that moment.")
@output_option
def explain(node: NodeClient, question: Sequence[str], output: str, **given: Any) -> None:
    """Say why a subject has a permission on an entity or why not, and what would change that.

    The question may also be written as ENTITY#PERMISSION@SUBJECT.
    """
    if len(question) not in (1, 3):
        raise click.UsageError(f"expected a question such as user:ann view document:plan, got {' '.join(question)!r}")
    try:
        questions = parse_question(question, RelationTuple.parse)
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    request = _request(
        node.tenant,
        context_of(node, given),
        paths=given["paths"],
        at=given["at"],
        without=given["without"],
        schema_version=given["schema_version"],
    )
    asked = node.at_snapshot() if request.metadata.snap_token else node
    answer = ask_first_known(questions, partial(_ask, asked, request))
    if output != "text":
        print_one(to_object(answer) | state_fields(node), "", output)
    else:
        say_explanation(answer.text)
    if answer.can != base_pb2.CHECK_RESULT_ALLOWED:
        raise click.exceptions.Exit(DENIED)


def say_explanation(text: str) -> None:
    """Print an explanation, coloured on a terminal."""
    for line in text.splitlines():
        say(line, style=next((style for word, style in _STYLES if line.startswith(word)), ""))


def _request(
    tenant: str,
    context: Context,
    *,
    paths: str,
    at: datetime | str | None,
    without: Sequence[RelationTuple],
    schema_version: str,
) -> pb.ExplainRequest:
    request = pb.ExplainRequest(
        tenant_id=tenant,
        metadata=service_pb2.PermissionCheckRequestMetadata(
            schema_version=schema_version, snap_token=at if isinstance(at, str) else "", depth=DEPTH
        ),
        context=context_to_proto(context),
        paths=_PATHS[paths],
        without=map(tuple_to_proto, without),
    )
    if isinstance(at, datetime):
        request.at.FromDatetime(at)
    return request


def _ask(node: NodeClient, request: pb.ExplainRequest, question: RelationTuple) -> pb.ExplainResponse:
    asked = tuple_to_proto(question)
    request.entity.CopyFrom(asked.entity)
    request.subject.CopyFrom(asked.subject)
    request.permission = question.relation
    return node.call(_METHOD, request, pb.ExplainResponse)
