"""``ringward decisions``: searches and follows the decision log, and explains what it has recorded."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Any

import click
from google.protobuf import json_format

from ringward.cli.arguments import TIME, UNTIL
from ringward.cli.ignored_options import warn_of_ignored
from ringward.cli.node_commands.command import FAILED, ClientCommand
from ringward.cli.node_commands.explain import say_explanation
from ringward.cli.node_commands.output import output_option, print_each, print_one
from ringward.cli.node_commands.warnings import warn_of_unknown_types, warn_of_wildcards
from ringward.cli.terminal import give_up, say, say_line, warn
from ringward.model.errors import InvalidRequest
from ringward.model.times import WrittenTime
from ringward.model.tuples import EntityRef, SubjectRef
from ringward.proto.base.v1 import base_pb2, service_pb2
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.proto.ringward.v1 import inspect_pb2
from ringward.tools.client.connection import DEPTH, CallFailed, NodeClient
from ringward.tools.client.data_text import wildcard_note
from ringward.tools.client.feed import follow_decisions
from ringward.tools.client.retries import TRANSIENT

_METHOD = "/ringward.v1.Insight/Decisions"
_USUAL_LIMIT = 20
_MAX_NODES_NAMED = 10
_RESULTS = {"allowed": base_pb2.CHECK_RESULT_ALLOWED, "denied": base_pb2.CHECK_RESULT_DENIED}
_WORDS = {base_pb2.CHECK_RESULT_ALLOWED: "ALLOWED", base_pb2.CHECK_RESULT_DENIED: "DENIED"}

_EPILOG = """\b
Examples:
  ringward decisions                              the newest records
  ringward decisions --denied --since 1h          what was denied in the last hour
  ringward decisions --subject user:ann --follow  what Ann is answered from now on
  ringward decisions --slow                       the newest slow checks
  ringward decisions show 19b4a9d3c1f4c0a2b1      one record, and why it was answered so

The node needs `decisions.enabled`. A log in a file holds only the checks that were sent to that node."""


@click.command(cls=ClientCommand, epilog=_EPILOG, short_help="Search the log of answered checks.")
@click.argument("words", nargs=-1, metavar="[show ID]")
@click.option("--since", type=TIME, metavar="TIME|DURATION", help="Records from then on.")
@click.option("--until", type=UNTIL, metavar="TIME|DURATION", help="Records up to then.")
@click.option("--allowed", "wanted", flag_value="allowed", help="Allowed checks alone.")
@click.option("--denied", "wanted", flag_value="denied", help="Denied checks alone.")
@click.option("--failed", "wanted", flag_value="failed", help="Checks alone that could not be decided.")
@click.option("--slow", is_flag=True, help="Only slow checks; the node needs decisions.keep_slow.")
@click.option("--subject", default="", metavar="TYPE[:ID]", help="Who was asked about.")
@click.option("--permission", default="", metavar="NAME", help="The permission asked for.")
@click.option("--entity", default="", metavar="TYPE[:ID]", help="On what.")
@click.option("--request-id", default="", metavar="ID", help="The x-request-id of the call.")
@click.option(
    "--limit",
    type=click.IntRange(0, 2**32 - 1),
    metavar="N",
    help=f"The newest N; 0 for all. Else {_USUAL_LIMIT}, or all with --since.",
)
@click.option("--follow", is_flag=True, help="Go on with new records until Ctrl-C.")
@output_option
def decisions(node: NodeClient, words: Sequence[str], output: str, **given: Any) -> None:
    """Print records of the decision log, the oldest first: time, id, answer, question, and what decided it.

    `show ID` prints one of them in full, and explains it by the data and the schema of its moment.

    Exit code: 0 on success, 2 on error.
    """
    match words:
        case []:
            _search(node, output, **given)
        case ["show", record_id]:
            warn_of_ignored(*given, reason="with `show`")
            _show(node, record_id, output)
        case _:
            raise click.UsageError(f"expected nothing or 'show ID', got {' '.join(words)!r}")


def _search(
    node: NodeClient,
    output: str,
    *,
    since: datetime | None,
    until: WrittenTime | None,
    wanted: str | None,
    limit: int | None,
    follow: bool,
    **equal: Any,
) -> None:
    """Print the matching records, and warn if the log may lack some.

    Args:
        wanted: ``allowed``, ``denied``, ``failed``, or None for all.
        equal: The values that fields of a record must have, by field name, and the flag ``slow``.
    """
    slow = equal.pop("slow")
    if limit is None:
        limit = 0 if since else _USUAL_LIMIT
    request = pb.DecisionsRequest(
        tenant_id=node.tenant,
        can=_RESULTS.get(wanted or ""),
        failed=wanted == "failed",
        slow=slow,
        limit=limit,
        follow=follow,
        **equal,
    )
    if since:
        request.since.FromDatetime(since)
    if until:
        request.until.FromDatetime(until.upper_bound)
    if follow:
        # Following never ends, so the warnings come first, and the output cannot be one JSON list.
        _warn_of_other_nodes(node)
        _warn_of_sampling(node, request)
        warn_of_unknown_types(node, request.subject, request.entity)
        if any(map(wildcard_note, equal.values())) and not _has_records(node, request):
            warn_of_wildcards(*equal.values())
        output = "jsonl" if output == "json" else output
        print_each(follow_decisions(node, request), text=_line_of, value=_value_of, output=output)
        return
    results: set[int] = set()

    def found() -> Iterator[pb.Decision]:
        for decision in _stream(node, request):
            results.add(decision.can)
            yield decision

    if not print_each(found(), text=_line_of, value=_value_of, output=output):
        warn_of_wildcards(*equal.values())
        warn_of_unknown_types(node, request.subject, request.entity)
    _warn_of_other_nodes(node)
    # If no allowed check was found, sampling may be the reason.
    if base_pb2.CHECK_RESULT_ALLOWED not in results:
        _warn_of_sampling(node, request)


def _has_records(node: NodeClient, request: pb.DecisionsRequest) -> bool:
    """Return whether any record already matches a request that is to be followed."""
    newest = pb.DecisionsRequest(limit=1)
    newest.MergeFrom(request)
    newest.follow = False
    return any(_stream(node, newest))


def _warn_of_other_nodes(node: NodeClient) -> None:
    """Warn if the node belongs to a cluster and logs to its own file."""
    try:
        cluster = node.call(
            "/ringward.v1.Inspect/DescribeCluster",
            inspect_pb2.DescribeClusterRequest(),
            inspect_pb2.DescribeClusterResponse,
        )
    except CallFailed:
        return
    if not cluster.distributed or cluster.decision_sink != "file":
        return
    own, *others = (each.address for each in cluster.nodes)
    more = f" and {len(others) - _MAX_NODES_NAMED} more" if len(others) > _MAX_NODES_NAMED else ""
    names = f" ({', '.join(others[:_MAX_NODES_NAMED])}{more})" if others else ""
    warn(
        f"this log holds only the checks that were sent to the node {own}. Other nodes{names} log to their own files. "
        "To search all checks at any node, set `decisions.sink: postgres`."
    )


def _warn_of_sampling(node: NodeClient, request: pb.DecisionsRequest) -> None:
    """Warn that the log holds only a sample of the allowed checks, if the request includes those.

    The sampling rate is taken from the newest allowed record. If that rate is 1, there is no warning.
    """
    if request.failed or request.slow or request.can == base_pb2.CHECK_RESULT_DENIED:
        return
    newest = pb.DecisionsRequest(
        tenant_id=node.tenant, can=base_pb2.CHECK_RESULT_ALLOWED, permission=request.permission, limit=1
    )
    try:
        rates = [decision.sampling_rate for decision in _stream(node, newest)]
    except CallFailed:
        return
    if not rates:
        warn("allowed checks may be missing: by default only 1 in 100 is logged (decisions.sample_allowed)")
    elif rates[0] == 0:
        warn("allowed checks may be missing: the newest was logged only because it was slow (decisions.sample_allowed)")
    elif rates[0] < 1:
        warn(f"allowed checks may be missing: only 1 in {1 / rates[0]:g} is logged (decisions.sample_allowed)")


def _stream(node: NodeClient, request: pb.DecisionsRequest) -> Iterator[pb.Decision]:
    for response in node.stream(_METHOD, request, pb.DecisionsResponse):
        if response.HasField("decision"):
            yield response.decision


def _show(node: NodeClient, record_id: str, output: str) -> None:
    found = list(_stream(node, pb.DecisionsRequest(tenant_id=node.tenant, id=record_id)))
    _warn_of_other_nodes(node)
    if not found:
        give_up(f"tenant {node.tenant!r} has no record {record_id!r} in the decision log", code=FAILED)
    decision = found[0]
    explanation, notes = _explained(node, decision)
    if output != "text":
        explanation_value = (
            json_format.MessageToDict(explanation, preserving_proto_field_name=True) if explanation else None
        )
        print_one({"decision": _value_of(decision), "explanation": explanation_value, "notes": notes}, "", output)
        return
    for line in _lines_of(decision):
        say_line(line)
    say()
    for note in notes:
        say_line(note, style="yellow")
    if explanation:
        say_explanation(explanation.text)


def _explained(node: NodeClient, decision: pb.Decision) -> tuple[pb.ExplainResponse | None, list[str]]:
    """Return the explanation of a recorded check, or None if there is none, and notes for the reader."""
    notes = ["Parts of its context were not recorded, so the explanation may differ."] if decision.masked else []
    request = pb.ExplainRequest(
        tenant_id=node.tenant,
        metadata=service_pb2.PermissionCheckRequestMetadata(
            schema_version=decision.schema_version,
            snap_token=decision.snap_token,
            depth=decision.depth or DEPTH,
        ),
        permission=decision.permission,
        context=decision.context,
        arguments=[
            base_pb2.Argument(computed_attribute=base_pb2.ComputedAttribute(name=name)) for name in decision.arguments
        ],
    )
    try:
        entity = EntityRef.parse(decision.entity)
        request.entity.CopyFrom(base_pb2.Entity(type=entity.type, id=entity.id))
        subject = SubjectRef.parse(decision.subject)
        request.subject.CopyFrom(base_pb2.Subject(type=subject.type, id=subject.id, relation=subject.relation))
        try:
            return node.at_snapshot().call("/ringward.v1.Insight/Explain", request, pb.ExplainResponse), notes
        except CallFailed as error:
            if not decision.snap_token or error.code in TRANSIENT:
                raise
            notes.append(f"Explained at the present, since its moment cannot be read any more: {error}")
        request.metadata.snap_token = ""
        return node.call("/ringward.v1.Insight/Explain", request, pb.ExplainResponse), notes
    except (CallFailed, InvalidRequest) as error:
        return None, [f"It cannot be explained: {error}"]


def _value_of(decision: pb.Decision) -> dict[str, Any]:
    """Return a record in the JSON form that the log file has too."""
    return json_format.MessageToDict(decision, preserving_proto_field_name=True)


def _line_of(decision: pb.Decision) -> str:
    more = f" and {len(decision.evidence) - 1} more" if len(decision.evidence) > 1 else ""
    reason = decision.error or f"{''.join(decision.evidence[:1])}{more}"
    question = f"{decision.subject} {decision.permission} {decision.entity}"
    line = f"{_time_text(decision)}  {decision.id}  {_answer(decision):7}  {question}"
    if decision.slow:
        line += f"  slow: {decision.cost.duration_us / 1000:.0f} ms"
    return f"{line}  ({reason})" if reason else line


def _lines_of(decision: pb.Decision) -> Iterator[str]:
    """Yield a record in full, as lines for people."""
    cost = decision.cost
    caller = decision.caller
    yield f"{_answer(decision)}  {decision.subject} {decision.permission} {decision.entity}"
    if decision.error:
        yield f"  because of    {decision.error}"
    for number, fact in enumerate(decision.evidence):
        yield f"  {'decided by' if not number else '':12}  {fact}"
    yield f"  asked         {_time_text(decision)} by {decision.method}, node {decision.node}"
    who = [f"key {caller.key_id}" if caller.key_id else "", caller.address, caller.agent]
    yield f"  by            {', '.join(filter(None, who)) or 'an unknown caller'}"
    if decision.request_id:
        yield f"  request       {decision.request_id}"
    if decision.trace_id:
        yield f"  trace         {decision.trace_id}"
    effort = f", {cost.rounds} rounds, {cost.entities_read} entities read" if cost.rounds else ""
    slow = ", slow" if decision.slow else ""
    yield f"  took          {cost.duration_us / 1000:g} ms{slow}{', cached' if decision.cached else effort}"
    if 0 < decision.sampling_rate < 1:
        yield f"  stands for    {1 / decision.sampling_rate:g} such checks"


def _answer(decision: pb.Decision) -> str:
    return _WORDS.get(decision.can, "FAILED")


def _time_text(decision: pb.Decision) -> str:
    return f"{decision.time.ToDatetime().isoformat(timespec='microseconds')}Z"
