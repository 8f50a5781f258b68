"""``ringward history``: lists who changed what in a tenant, when, and why."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from copy import deepcopy
from datetime import UTC, datetime, timedelta
from itertools import islice
from typing import Any

import click

from ringward.api.rest.json_form import to_object
from ringward.cli.arguments import TIME, UNTIL
from ringward.cli.node_commands.command import ClientCommand
from ringward.cli.node_commands.output import output_option, print_each
from ringward.cli.node_commands.warnings import warn_of_unknown_types, warn_of_wildcards
from ringward.cli.terminal import say_line, warn
from ringward.convert import period_from_proto, tuple_from_proto
from ringward.model.errors import InvalidRequest
from ringward.model.history import RENAME_CALLER, UNDO_BUNDLE, ItemKind, means_text
from ringward.model.periods import text_of_time
from ringward.model.times import WrittenTime
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.tools.client.connection import NodeClient
from ringward.tools.client.data_text import DataPattern
from ringward.tools.client.pages import PAGE_SIZE, pages

_DEFAULT_LIMIT = 50
_KINDS = {kind.name.lower(): f"HISTORY_KIND_{kind.name}" for kind in ItemKind}
_PREFIXES = {
    pb.HISTORY_KIND_SCHEMA: "schema ",
    pb.HISTORY_KIND_BUNDLE: "bundle ",
    pb.HISTORY_KIND_TENANT: "tenant ",
    pb.HISTORY_KIND_ERASURE: "erased a subject of the type ",
}

_EPILOG = """\b
Examples:
  ringward history                                the newest changes of the tenant
  ringward history document:plan                  changes of its relationships and attributes
  ringward history user:ann --deleted --since 1h  what Ann lost in the last hour
  ringward history document:plan#viewer@user:ann  one relationship
  ringward history --kind schema --kind bundle"""


@click.command(cls=ClientCommand, epilog=_EPILOG, short_help="List who changed what, when and why.")
@click.argument("pattern", default="", metavar="[TYPE:ID|PATTERN]")
@click.option("--entity", default="", metavar="TYPE[:ID]", help="Only changes of this entity.")
@click.option("--subject", default="", metavar="TYPE[:ID][#RELATION]", help="Only relationships with this subject.")
@click.option("--relation", default="", metavar="NAME", help="Only this relation or attribute.")
@click.option("--caller", default="", metavar="NAME", help="Only changes by this key or token subject, or `anonymous`.")
@click.option("--request-id", default="", metavar="ID", help="Only changes by the call with this x-request-id.")
@click.option("--kind", "kinds", multiple=True, type=click.Choice([*_KINDS]), help="May be repeated.")
@click.option("--written", "operation", flag_value="WRITE", help="Only writes, such as grants.")
@click.option("--deleted", "operation", flag_value="DELETE", help="Only deletions, such as revocations.")
@click.option("--since", type=TIME, metavar="TIME|DURATION", help="Changes from then on.")
@click.option("--until", type=UNTIL, metavar="TIME|DURATION", help="Changes up to then.")
@click.option(
    "--limit",
    type=click.IntRange(0, 2**32 - 1),
    metavar="N",
    help=f"The newest N; 0 for all. Default: {_DEFAULT_LIMIT}, or all with --since.",
)
@output_option
def history(node: NodeClient, limit: int | None, output: str, **given: Any) -> None:
    """Print what was written (+) and deleted (-), newest first, with the time, the caller and the reason.

    A row that a rename has copied to another name, or dropped under its former name, is marked with ~.

    TYPE:ID selects changes in which it is the entity or the subject. For PATTERN see `ringward data read --help`.

    Exit code: 0 on success, also if nothing is found; 2 on error.
    """
    if limit is None:
        limit = 0 if given["since"] else _DEFAULT_LIMIT
    request = _request(**given)
    request.tenant_id = node.tenant
    # One entry more than the limit shows whether there are older changes.
    request.page_size = min(limit + 1, PAGE_SIZE) if limit else PAGE_SIZE
    entries = _entries(node, request)
    count = print_each(islice(entries, limit or None), text=_line_of, value=to_object, output=output)
    if not count:
        warn_of_wildcards(
            *(given[name] for name in ("pattern", "entity", "subject", "relation", "caller", "request_id"))
        )
        warn_of_unknown_types(node, request.involving, request.entity, request.subject)
    if not count and output == "text":
        say_line(f"no matching changes in the history of tenant {node.tenant!r}", style="dim", is_error=True)
    elif next(entries, None):
        say_line("there are older changes; --limit 0 prints all", style="dim", is_error=True)
    if given["until"] and (last := last_change_cut_off(node, request, given["until"])):
        warn(cut_off_note(given["until"], last))


def last_change_cut_off(node: NodeClient, where: pb.HistoryRequest, until: WrittenTime) -> datetime | None:
    """Return the time of the last matching change that is after ``until``, but within its last digit.

    Only a time with seconds is examined, since it may be that of an entry with its decimals cut off.
    """
    if until.unit > timedelta(seconds=1) or until.upper_bound == until.end:
        return None
    rest = deepcopy(where)
    rest.since.FromDatetime(until.time + timedelta(microseconds=1))
    rest.until.FromDatetime(until.end)
    rest.page_size = 1
    rest.continuous_token = ""
    return next((entry.time.ToDatetime(UTC) for entry in _entries(node, rest)), None)


def cut_off_note(until: WrittenTime, last: datetime) -> str:
    """Return the advice for a result of ``last_change_cut_off``."""
    return (
        f"--until {text_of_time(until.time)} leaves out matching changes of the same second;"
        f" use --until {text_of_time(last)} to include them, or {until.time:%Y-%m-%dT%H:%M:%S.%fZ} to leave them out"
    )


def caller_text(author: pb.Author) -> str:
    """Return ``by CALLER``, with the bundle or the undo that made the change."""
    return f"by {author.caller or 'an unknown caller'}{means_text(UNDO_BUNDLE if author.undo else author.bundle)}"


def _request(
    *,
    pattern: str,
    kinds: Sequence[str],
    operation: str | None,
    since: datetime | None,
    until: WrittenTime | None,
    **fields: Any,
) -> pb.HistoryRequest:
    for name, value in _fields_of(pattern).items():
        if value and fields.get(name):
            raise click.UsageError(f"{pattern!r} already names the {name}; leave out --{name}")
        fields[name] = value or fields.get(name, "")
    request = pb.HistoryRequest(
        kinds=[_KINDS[kind] for kind in kinds], operation=f"HISTORY_OPERATION_{operation or 'UNSPECIFIED'}", **fields
    )
    if since:
        request.since.FromDatetime(since)
    if until:
        request.until.FromDatetime(until.upper_bound)
    return request


def _fields_of(text: str) -> dict[str, str]:
    """Return the fields of the request that a pattern sets."""
    try:
        pattern = DataPattern.parse(text) if text else DataPattern()
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    entity = ":".join(filter(None, (pattern.entity_type, pattern.entity_id)))
    subject = ":".join(filter(None, (pattern.subject_type, pattern.subject_id)))
    relation = pattern.relation or pattern.attribute
    # A bare TYPE:ID selects the changes in which it is either the entity or the subject.
    if pattern.entity_id and not relation and not subject:
        return {"involving": entity}
    return {"entity": entity, "relation": relation, "subject": f"{subject}#{pattern.subject_relation}".rstrip("#")}


def _entries(node: NodeClient, request: pb.HistoryRequest) -> Iterator[pb.HistoryEntry]:
    for page in pages(node, "/ringward.v1.Insight/History", request, pb.HistoryResponse):
        yield from page.entries


def _line_of(entry: pb.HistoryEntry) -> str:
    time = entry.time.ToDatetime().isoformat(timespec="microseconds")
    sign = "-" if entry.operation == pb.HISTORY_OPERATION_DELETE else "+"
    if entry.author.caller == RENAME_CALLER:
        sign = "~"
    item = f"{_PREFIXES.get(entry.kind, '')}{entry.item} {period_from_proto(entry)}".rstrip()
    if entry.HasField("renamed_tuple"):
        item += f" (now named {tuple_from_proto(entry.renamed_tuple)})"
    elif entry.HasField("renamed_attribute"):
        item += f" (now named {entry.renamed_attribute.attribute})"
    line = f"{time}Z  {sign} {item}  {caller_text(entry.author)}"
    return f"{line}: {entry.author.reason}" if entry.author.reason else line
