"""``ringward data``: writes, reads, counts, deletes and watches relationships and attributes."""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any

import click
import grpc

from ringward.api.rest.json_form import to_object
from ringward.cli.arguments import DURATION, MOMENT, TextForm, parse_texts
from ringward.cli.ignored_options import warn_of_ignored
from ringward.cli.mistyped_bans import literal_values_option, refuse_mistyped_bans
from ringward.cli.node_commands.apply import apply
from ringward.cli.node_commands.as_of import as_of_option, state_fields
from ringward.cli.node_commands.cascade import RELATION, CascadeOptions, delete_cascade
from ringward.cli.node_commands.command import ALL_OR_NOTHING, FAILED, ClientCommand, connected_to, long_running
from ringward.cli.node_commands.impact import ImpactOptions, impact_options, print_impacts
from ringward.cli.node_commands.output import list_output_option, output_option, print_each, print_list, print_one
from ringward.cli.node_commands.preview import guard_change, preview_change
from ringward.cli.node_commands.undo_id import say_undo_on_write
from ringward.cli.node_commands.warnings import (
    may_match_grants,
    unmatched_wildcards,
    warn_of_restrictions,
    warn_of_unmatched,
    warn_of_wildcards,
    written_warnings,
)
from ringward.cli.terminal import confirm, give_up, say_line, warn
from ringward.convert import attribute_to_proto, tuple_to_proto
from ringward.model.attributes import Attribute
from ringward.model.errors import InvalidRequest
from ringward.model.periods import ALWAYS, Period, Relationship, time_at
from ringward.model.tuples import RelationTuple
from ringward.proto.base.v1.base_pb2 import RelationReference
from ringward.proto.ringward.v1.changes_pb2 import ApplyResponse
from ringward.proto.ringward.v1.feed_pb2 import FeedChange, FeedRequest, FeedResponse
from ringward.proto.ringward.v1.relationships_pb2 import (
    CountRelationshipsRequest,
    CountRelationshipsResponse,
    ReadRelationshipsRequest,
)
from ringward.tools.client.change_request import DELETE, delete_request
from ringward.tools.client.connection import CallFailed, NodeClient
from ringward.tools.client.data_text import DataItem, DataPattern, parse_item, without_times
from ringward.tools.client.feed import follow, follow_to_present, in_batches, item_of, present_token
from ringward.tools.client.pages import PAGE_SIZE, read_items, read_narrowed, readable_snap_token
from ringward.tools.transfer.following.change_copier import ChangeCopier, CopyOptions
from ringward.tools.transfer.following.copy_position import CopyPosition
from ringward.tools.transfer.ledger import epoch_of
from ringward.tools.transfer.writing import delete_by_pattern, write_items

_EPILOG = """\b
Examples:
  ringward data write document:plan#owner@user:ann 'document:plan$public|boolean:true'
  ringward data write document:plan#viewer@user:ben --for 8h
  ringward data read document:plan                everything about an entity
  ringward data read document#owner@user:ann      what somebody owns
  ringward data count team:sales#member
  ringward data delete document:plan#owner@user:ann
  ringward data delete organization:acme --cascade project#organization
  ringward data apply --delete document:plan#owner --write document:plan#owner@user:bob
  ringward data apply --write team:sales#member@user:eve --dry-run     who would gain or lose access
  ringward data watch

For files of any size: ringward import."""

_PATTERN = TextForm(DataPattern.parse, "pattern")
_REFUSED = 1
_PATTERNS_PER_CALL = 5000  # each is up to two filters
_SIGNS = {FeedChange.OPERATION_CREATE: "+", FeedChange.OPERATION_DELETE: "-", FeedChange.OPERATION_SCHEDULE: "~"}


@click.group(epilog=_EPILOG, short_help="Write, read, delete and watch relationships and attributes.")
def data() -> None:
    """Write, read, count, delete and watch relationships and attributes of a tenant."""


data.add_command(apply)


def _given_token(_context: click.Context, option: click.Parameter, token: str | None) -> str:
    """Return the snap token of an option, with a warning if it is given but empty.

    An empty token is accepted, since a script may not have saved one yet. But it may also be the result of a failure.
    """
    if token == "":
        warn(f"{option.opts[0]} is empty, so the present state is used")
    return token or ""


_at_option = click.option(
    "--at", "snap_token", callback=_given_token, metavar="TOKEN", help="Read the state of this snap token."
)
_prefix_option = click.option("--id-prefix", metavar="TEXT", help="Only entities whose id begins with this text.")
_relations_option = click.option(
    "--relation", "relations", multiple=True, metavar="NAME", help="Only this relation; may be repeated."
)


@data.command(cls=ClientCommand, writes=True, short_help="Write relationships and attributes.")
@click.argument("texts", nargs=-1, required=True, metavar="TEXT...")
@click.option("--from", "start", type=MOMENT, metavar="TIME", help="When the relationships start; else at once.")
@click.option("--until", "end", type=MOMENT, metavar="TIME", help="When they end, such as 2027-01-31T17:00Z.")
@click.option("--for", "duration", type=DURATION, help="How long they last, such as 90m, 8h or 7d.")
@literal_values_option
@output_option
def write(
    node: NodeClient,
    texts: Sequence[str],
    *,
    start: datetime | None,
    end: datetime | None,
    duration: timedelta | None,
    literal_values: bool,
    output: str,
) -> None:
    """Write relationships and attributes in one transaction, all of them or none.

    Each TEXT is TYPE:ID#RELATION@TYPE:ID[#RELATION] or 'TYPE:ID$ATTRIBUTE|KIND:VALUE'; `-` reads one from each line of
    standard input. An attribute gets the new value, and a relationship the new times: without any it is permanent.
    `from TIME` and `until TIME` after a relationship give it times of its own.

    Exit code: 0 on success, 2 on error.
    """
    stored = list(parse_texts(parse_item, texts))
    if not literal_values:
        refuse_mistyped_bans(node, stored)
    if (period := _period_of(start, end, duration)) != ALWAYS:
        stored = [_timed(item, period) for item in stored]
    say_undo_on_write(node)
    token = write_items(node, node.tenant, stored)
    times = f" {period}".rstrip()
    for warning in written_warnings(node, stored):
        warn(warning)
    print_one({"snap_token": token}, f"written: {len(stored)}{times}, snap token {token}", output)


@data.command(cls=ClientCommand, short_help="Print relationships and attributes.")
@click.argument("patterns", nargs=-1, type=_PATTERN, metavar="[PATTERN]...")
@_prefix_option
@_relations_option
@_at_option
@as_of_option
@list_output_option
def read(
    node: NodeClient,
    patterns: Sequence[DataPattern],
    *,
    id_prefix: str | None,
    relations: Sequence[str],
    snap_token: str,
    output: str,
) -> None:
    """Print the relationships and attributes that match a pattern, or all of them.

    A PATTERN is a relationship or attribute with parts left out: document, document:plan, document#owner,
    document:plan#owner@user, 'document$public'. With --id-prefix or --relation, only relationships are printed.

    Exit code: 0 on success, also if nothing is found; 2 on error.
    """
    patterns = patterns or [DataPattern()]
    found: Iterable[Iterable[DataItem]] = (read_items(node, pattern, snap_token=snap_token) for pattern in patterns)
    if id_prefix is not None or relations:
        request = partial(ReadRelationshipsRequest, tenant_id=node.tenant, snap_token=snap_token, page_size=PAGE_SIZE)
        found = [read_narrowed(node, request(**_selection(each, id_prefix, relations))) for each in patterns]
    _print_stored(node, zip(patterns, found, strict=True), output, narrowing=(id_prefix, *relations))


@data.command("count", cls=ClientCommand, short_help="Count relationships.")
@click.argument("pattern", required=False, type=_PATTERN, metavar="[PATTERN]")
@_prefix_option
@_relations_option
@_at_option
@as_of_option
@output_option
def count_matching(
    node: NodeClient,
    pattern: DataPattern | None,
    *,
    id_prefix: str | None,
    relations: Sequence[str],
    snap_token: str,
    output: str,
) -> None:
    """Print how many relationships match a pattern and hold now; see `ringward data read --help`.

    A subject set counts as one relationship. A pattern that no version of the schema lets match is refused.

    Exit code: 0 on success, also for the count 0; 2 on error.
    """
    selection = _selection(pattern or DataPattern(), id_prefix, relations)
    request = CountRelationshipsRequest(tenant_id=node.tenant, snap_token=snap_token, **selection)
    found = node.call("/ringward.v1.Relationships/Count", request, CountRelationshipsResponse)
    if not found.count:
        warn_of_wildcards(pattern, id_prefix)
    value = {"count": found.count, "snap_token": found.snap_token}
    print_one(value | state_fields(node), str(found.count), output)


@data.command("token", cls=ClientCommand, short_help="Print the snap token of the present state.")
@output_option
def current_token(node: NodeClient, output: str) -> None:
    """Print the snap token of the present state.

    To copy everything and then follow without a gap, pass it to `ringward data read --at` and to
    `ringward data watch --since`.

    Exit code: 0 on success, 2 on error.
    """
    found = readable_snap_token(node)
    print_one({"snap_token": found}, found, output)


@data.command(cls=ClientCommand, writes=True, short_help="Delete relationships and attributes.")
@click.argument("patterns", nargs=-1, required=True, type=_PATTERN, metavar="PATTERN...")
@click.option(
    "--cascade",
    "belongs_to",
    multiple=True,
    type=RELATION,
    metavar="TYPE#RELATION",
    help="Also remove the entities that belong to a removed one by this relation; may be repeated.",
)
@click.option("--lift-restrictions", is_flag=True, help="Cascade even if remaining entities lose restrictions.")
@click.option("--dry-run", is_flag=True, help="Delete nothing; print the matches, and who would gain or lose access.")
@click.option("--yes", is_flag=True, help="Do not ask; nothing is asked either where no terminal answers.")
@impact_options
@output_option
def delete(
    node: NodeClient,
    patterns: Sequence[DataPattern],
    *,
    belongs_to: Sequence[RelationReference],
    lift_restrictions: bool,
    dry_run: bool,
    yes: bool,
    output: str,
    **more: Any,
) -> None:
    """Delete the relationships and attributes that match a pattern; see `ringward data read --help`.

    `document:plan` deletes all that is stored of the entity itself, and no relationships in which it is the subject.
    Prints how many rows were deleted, and warns if that lifts restrictions. A pattern that no version of the schema
    lets match is refused. --dry-run prints the rows, and on standard error who would gain and who would lose access.

    With --cascade, each PATTERN is one entity. It is removed in one transaction, with all that belongs to it, and with
    the relationships in which any of these is the subject. That needs the roles read and write-data.

    Exit code: 0 on success; 1 if you decline at the prompt, or a cascade needs --lift-restrictions; 2 on error; 3 if a
    --fail-on option applies, and nothing was deleted.
    """
    options = ImpactOptions(**more)
    if belongs_to:
        if options.may_fail:
            raise click.UsageError("a cascade does not compare access; it stops if it would lift a restriction")
        warn_of_ignored("examples", "time_limit", reason="with --cascade")
        delete_cascade(node, patterns, CascadeOptions(belongs_to, lift_restrictions, dry_run, yes, output))
        return
    if lift_restrictions:
        raise click.UsageError("--lift-restrictions is for --cascade; a plain delete only warns of restrictions")
    if dry_run:
        _preview_deletion(node, patterns, options, output)
        return
    # A filter without a subject relation also matches that subject's usersets, such as group:staff#member.
    for pattern in patterns:
        if pattern.is_relationship and not pattern.subject_relation and not yes:
            _require_no_userset(node, pattern)
    guard_change(node, delete_request(node.tenant, patterns), options)
    _warn_of_restrictions(node, patterns)
    if wide := [str(pattern) for pattern in patterns if not (pattern.is_relationship or pattern.is_attribute)]:
        place = f"from tenant {node.tenant!r} at {node.address}"
        confirm(f"Everything that matches {', '.join(wide)} is deleted {place}; --dry-run shows it.", is_confirmed=yes)
    _delete_matching(node, patterns, output)


@data.command(cls=ClientCommand, writes=True, changes="other", short_help="Print changes as they are committed.")
@click.option(
    "--since", "snap_token", callback=_given_token, metavar="TOKEN", help="Begin behind this state; else now."
)
@click.option("--to", "other", metavar="NODE", help="HOST:PORT or saved connection that gets the same changes.")
@click.option("--type", "types", multiple=True, metavar="NAME", help="Only entities of this type; may be repeated.")
@_relations_option
@click.option(
    "--schemas",
    is_flag=True,
    help="Also print the latest schema version, at first and when it changes. With --to, copy versions and bundles.",
)
@click.option("--once", is_flag=True, help="With --to and --since: end when all changes up to now are copied.")
@click.option("--allow-rejected-bans", is_flag=True, help="With --to: go on even if a refused row may be a ban.")
@click.option(
    "--allow-split-bans", is_flag=True, help="With --to: copy the rows that can both deny and allow in batches."
)
@output_option
def watch(  # noqa: PLR0913 - one argument for each option
    node: NodeClient,
    *,
    snap_token: str,
    other: str | None,
    types: Sequence[str],
    relations: Sequence[str],
    schemas: bool,
    once: bool,
    allow_rejected_bans: bool,
    allow_split_bans: bool,
    output: str,
) -> None:
    """Print each relationship and attribute that is written (+) or deleted (-), until Ctrl-C.

    A relationship is printed with its times, and with ~ if it starts later. Its start and its end are changes too.
    With --relation, attributes are left out.

    If the connection breaks, it is made again, and no change is missed. The node needs `service.watch.enabled`. JSON is
    always one value on each line. To go on after a line, pass its `resume_token` to --since: its `snap_token` would
    skip the rest of its transaction.

    --to skips and reports the rows that no schema version of the other node admits, but stops at one that may be a ban.
    With --schemas, that node gets each version, with its id, before the rows that need it. It must have no version of
    its own.

    Exit code: 130 after Ctrl-C and 0 after --once, or 1 if the copy of --to then differs; 2 on error.
    """
    previous_token = snap_token

    def show(response: FeedResponse) -> None:
        nonlocal previous_token
        transaction = response.changes
        if version := response.schema_version:
            value = {"schema_version": version, "snap_token": transaction.snap_token}
            print_one(value, f"schema version {version}", "text" if output == "text" else "jsonl")
        changes = transaction.data_changes
        # Resuming from a transaction's own token would skip its remaining changes. So all but the last change get the
        # previous token, which repeats some changes instead.
        with_resume_tokens = (
            (change, transaction.snap_token if number == len(changes) else previous_token)
            for number, change in enumerate(changes, 1)
        )
        print_each(
            with_resume_tokens,
            text=lambda each: f"{_SIGNS.get(each[0].operation, '?')} {item_of(each[0])}",
            value=lambda each: {
                **{name: value for name, value in to_object(each[0]).items() if value is not None},
                "snap_token": transaction.snap_token,
                "resume_token": each[1],
            },
            # An endless stream could never close a JSON list.
            output="text" if output == "text" else "jsonl",
        )
        previous_token = transaction.snap_token

    if node.access.reason and not other:
        raise click.UsageError("--reason is for the changes that --to makes")
    if other and (types or relations):
        raise click.UsageError("--to copies all changes, so it takes no --type or --relation")
    if once and not (other and snap_token):
        raise click.UsageError("--once copies the changes from a snap token up to now, so it needs --to and --since")
    if other == "":
        warn("--to is empty, so nothing is copied")
    if other:
        options = CopyOptions(schemas, allow_rejected_bans, allow_split_bans)
        _copy(node, other, options, snap_token=snap_token, once=once, show=show)
        return
    warn_of_ignored("allow_rejected_bans", "allow_split_bans", reason="without --to")
    # No type or relation has a wildcard in its name, so such a filter can never match.
    warn_of_wildcards(*types, *relations)
    for each in follow(node, snap_token, FeedRequest(entity_types=types, relations=relations, with_schemas=schemas)):
        show(each)


def _selection(pattern: DataPattern, id_prefix: str | None, relations: Sequence[str]) -> dict[str, Any]:
    """Return the request fields that select which relationships to read or count."""
    if pattern.attribute:
        raise click.UsageError(f"{str(pattern)!r} names an attribute; only relationships can be counted or narrowed")
    if id_prefix is not None and not (id_prefix and pattern.entity_type and not pattern.entity_id):
        raise click.UsageError("--id-prefix needs a text, and a pattern with a type and no id, such as `document`")
    if relations and pattern.relation:
        raise click.UsageError(f"{str(pattern)!r} has a relation; give it either there or with --relation")
    return {"filter": pattern.tuple_filter, "entity_id_prefix": id_prefix, "relations": relations}


def _period_of(start: datetime | None, end: datetime | None, duration: timedelta | None) -> Period:
    if end and duration is not None:
        raise click.UsageError("give either --until or --for")
    now = datetime.now(UTC)
    if end and end <= now:
        raise click.UsageError(f"--until {end.isoformat()} has passed; `ringward data delete` deletes at once")
    try:
        return Period.between(start, end if duration is None else (start or now) + duration)
    except (InvalidRequest, OverflowError) as error:
        raise click.UsageError(str(error)) from error


def _timed(item: DataItem, period: Period) -> Relationship:
    if not isinstance(item, Relationship) or item.period != ALWAYS:
        raise click.UsageError(f"--from, --until and --for are for relationships without times, got {str(item)!r}")
    return Relationship(item.key, period)


def _print_stored(
    node: NodeClient,
    found: Iterable[tuple[DataPattern, Iterable[DataItem]]],
    output: str,
    *,
    narrowing: Sequence[str | None] = (),
) -> None:
    """Print the items found for each pattern, and warn of wildcards in filters that matched nothing.

    Args:
        narrowing: The values of the options that narrow all patterns.
    """
    unmatched: list[DataPattern] = []

    def items() -> Iterator[DataItem]:
        for pattern, matches in found:
            item = None
            for item in matches:
                yield item
            if item is None:
                unmatched.append(pattern)

    count = print_list(items(), text=str, value=_value_of, output=output, state=partial(state_fields, node))
    warn_of_wildcards(*unmatched, *(() if count else narrowing))


def _value_of(item: DataItem) -> dict[str, Any]:
    """Return an item in the API's JSON form, with ``starts_at`` and ``ends_at`` if a relationship has them."""
    if isinstance(item, Attribute):
        return to_object(attribute_to_proto(item))
    bounds = item.period._asdict().items()
    times = {name: f"{time_at(bound):%Y-%m-%dT%H:%M:%SZ}" for name, bound in bounds if bound is not None}
    return {**to_object(tuple_to_proto(item.key)), **times}


def _preview_deletion(node: NodeClient, patterns: Sequence[DataPattern], options: ImpactOptions, output: str) -> None:
    """Print the rows that a deletion matches, and how it would change access."""
    impacts = None
    if len(patterns) <= _PATTERNS_PER_CALL or options.may_fail:
        impacts = preview_change(node, delete_request(node.tenant, patterns), options, is_needed=options.may_fail)
    else:
        warn(f"who gains or loses access is unknown: there are more than {_PATTERNS_PER_CALL} patterns")
    _print_stored(node, ((pattern, read_items(node, pattern)) for pattern in patterns), output)
    warn_of_unmatched(node, patterns)
    if may_match_grants(node, patterns):
        warn("the deletion also removes matching relationships that have a condition, which are not listed")
    _warn_of_restrictions(node, patterns)
    # Standard output has only the rows, so that a script can keep them.
    print_impacts(impacts or (), options, is_error=True)
    options.enforce(impacts)


def _delete_matching(node: NodeClient, patterns: Sequence[DataPattern], output: str) -> None:
    # Probe before the deletion: afterwards, no pattern matches anything.
    unmatched = unmatched_wildcards(node, patterns)
    parts = _parts_of(patterns)
    unit = "the deletion" if len(parts) == 1 else f"the deletion of each batch of {_PATTERNS_PER_CALL} patterns"
    say_undo_on_write(node)
    try:
        with long_running(node, "deleting", if_cancelled=f"{unit} {ALL_OR_NOTHING}") as client:
            responses = [client.call(DELETE, delete_request(node.tenant, part), ApplyResponse) for part in parts]
    except CallFailed as error:
        if error.code is not grpc.StatusCode.UNIMPLEMENTED:
            raise
        # Permify has only its own call, which returns no count.
        tokens = [delete_by_pattern(node, node.tenant, pattern) for pattern in patterns]
        token = tokens[-1]
        warn(f"{node.address} does not tell how many rows it deleted")
        warn_of_wildcards(*unmatched)
        print_one({"snap_token": token}, f"deleted, snap token {token}", output)
        return
    # Only a read could tell whether the earlier parts have survived, and the key need not allow one.
    if len({epoch_of(response.snap_token) for response in responses} - {0}) > 1:
        give_up("the database failed over or restarted midway, and may have lost deletions; run it again", code=FAILED)
    token = responses[-1].snap_token
    count = sum(response.deleted for response in responses)
    warn_of_wildcards(*(unmatched if count else patterns))
    print_one({"snap_token": token, "deleted": count}, f"deleted: {count}, snap token {token}", output)


def _parts_of(patterns: Sequence[DataPattern]) -> Sequence[Sequence[DataPattern]]:
    """Return the patterns of each call."""
    return [patterns[start : start + _PATTERNS_PER_CALL] for start in range(0, len(patterns), _PATTERNS_PER_CALL)]


def _warn_of_restrictions(node: NodeClient, patterns: Sequence[DataPattern]) -> None:
    warn_of_restrictions(node, (delete_request(node.tenant, part) for part in _parts_of(patterns)))


def _require_no_userset(node: NodeClient, pattern: DataPattern) -> None:
    """End the command if the pattern, which names one subject, would delete a userset of that subject, too."""
    for item in map(without_times, read_items(node, pattern)):
        if isinstance(item, RelationTuple) and item.subject_relation:
            give_up(
                f"{pattern} would delete {item}, too: a node cannot tell them apart. --yes deletes both", code=FAILED
            )


def _copy(
    node: NodeClient,
    other: str,
    options: CopyOptions,
    *,
    snap_token: str,
    once: bool,
    show: Callable[[FeedResponse], None],
) -> None:
    """Copy each transaction and schema version to the other node and then show it, until interrupted or caught up.

    At the end, prints the snap token from which to resume.
    """
    # Treat SIGTERM like Ctrl-C, so that the token to resume from is printed.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with connected_to(
        other, reason=node.access.reason, request_id=node.access.request_id, tenant=node.tenant
    ) as target:
        say_undo_on_write(target, second_node=other)
        copier = ChangeCopier(node, target, options)
        position = CopyPosition(target, copier.ledger, snap_token or present_token(node))
        try:
            with position.verified():
                say_line(f"copying changes to {target.address}", is_error=True)
                for batch in _batches_to_copy(node, position.token, schemas=options.with_schemas, once=once):
                    # The first response has a version too. Waiting for it keeps a wrong node's token from doing harm.
                    if any(response.schema_version for response in batch):
                        for version in copier.copy_schemas():
                            show(FeedResponse(changes={"snap_token": position.token}, schema_version=version))
                    for copied in copier.copy(*(response.changes for response in batch)):
                        position.advance(copied.snap_token)
                        show(FeedResponse(changes=copied))
                    copier.ledger.poll()
        except KeyboardInterrupt:
            _require_no_difference(copier, position, target.address)
            raise
        else:
            _require_no_difference(copier, position, target.address)
            target.wait_for_read_lease()
            say_line(f"{target.address} has caught up", is_error=True)
        finally:
            if position.token:
                say_line(f"to go on from here: --since {position.token}", is_error=True)


def _batches_to_copy(node: NodeClient, snap_token: str, *, schemas: bool, once: bool) -> Iterator[list[FeedResponse]]:
    responses = (follow_to_present if once else follow)(node, snap_token, FeedRequest(with_schemas=schemas))
    # One transaction at a time cannot keep up with concurrent writers. But a batch shows states that the source never
    # had, so the plain copy, whose target may be answering checks, does without.
    return in_batches(responses) if schemas else ([each] for each in responses)


def _require_no_difference(copier: ChangeCopier, position: CopyPosition, address: str) -> None:
    """End the command if the copy may differ from its source, now or once it has stopped."""
    differences = [f"{address} refused {copier.refused} changes, so the two differ"] if copier.refused else []
    if bans := copier.refused_bans:
        differences.append(f"{bans} of them may be bans, which have no effect there: its checks may allow too much")
    if position.has_unverified:
        differences.append(f"{address} may lack changes of the last run; confirm the copy with `ringward compare`")
    waiting = copier.waiting.values()
    differences += [f"{address} will miss a start or an end unless the copy goes on: {item}" for item in waiting]
    if differences:
        give_up(*differences, code=_REFUSED)
