"""Formats the plan and the result of an undo for people.

No list is shortened. A plan ends with the bans, the counts and the caveat, so that these are on the screen at the
prompt.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from ringward.cli.node_commands.history import caller_text
from ringward.proto.ringward.v1 import undo_pb2 as pb
from ringward.proto.ringward.v1.insight_pb2 import HISTORY_OPERATION_DELETE, Author
from ringward.text.escapes import one_line

CAVEAT = (
    "A write or deletion that changes nothing leaves no entry in the history. So this undo may restore someone who was"
    " revoked again, or lift a ban that was set again."
)

_HEADINGS = {
    pb.UNDO_ACTION_RESTORE: "To restore (the subject of each relationship regains it):",
    pb.UNDO_ACTION_REMOVE: "To remove:",
    pb.UNDO_ACTION_ENDED: "Not to restore, since they would have ended by now:",
    pb.UNDO_ACTION_LEAVE: "To leave:",
}
_OUTCOMES = {
    pb.UNDO_ACTION_RESTORE: "restored",
    pb.UNDO_ACTION_REMOVE: "removed",
    pb.UNDO_ACTION_ENDED: "ended",
    pb.UNDO_ACTION_LEAVE: "left",
}
_OBSTACLES = {
    pb.UNDO_OBSTACLE_CHANGED: "changed since",
    pb.UNDO_OBSTACLE_UNKNOWN_TIMES: "the history does not show whether it existed before, or with which times",
    pb.UNDO_OBSTACLE_ERASED: "it concerns an erased subject",
    pb.UNDO_OBSTACLE_SCHEMA: "the latest schema does not admit it",
}


def plan_text(plan: pb.UndoResponse, *, address: str, tenant: str) -> str:
    """Return the calls that a plan has found, and what it does with each row."""
    summary = plan.summary
    lines = [f"Node: {address}", f"Tenant: {tenant}"]
    lines += _section("Calls to take back:", _call_lines(summary))
    for action, heading in _HEADINGS.items():
        lines += _section(heading, (_row_line(row) for row in plan.rows if row.action == action))
    lines += _section("Bans to lift, shorten or replace:", _ban_lines(plan))
    lines.append("")
    lines.append(
        f"Plan for {summary.call_count} {'call' if summary.call_count == 1 else 'calls'}:"
        f" {summary.restored} to restore, {summary.removed} to remove, {summary.left} to leave, {summary.ended} ended."
    )
    if summary.other_changes:
        lines.append(other_changes_note(summary))
    lines += summary.warnings
    lines.append(CAVEAT if has_work(summary) else "There is nothing to restore or remove.")
    return "\n".join(map(one_line, lines))


def result_text(result: pb.UndoResponse, plan: pb.UndoResponse) -> str:
    """Return the counts of an applied undo, after the rows whose outcome is not the planned one."""
    summary = result.summary
    differing = (f"{_OUTCOMES.get(row.action, 'unchanged')}: {_row_line(row)}" for row in differences(result, plan))
    lines = _section("Not as planned:", differing)
    lines.append("")
    lines.append(
        f"Undone: {summary.restored} restored, {summary.removed} removed, {summary.left} left, {summary.ended} ended;"
        f" snap token {summary.snap_token}"
    )
    return "\n".join(map(one_line, lines))


def has_work(summary: pb.UndoSummary) -> bool:
    """Return whether an undo changes any row."""
    return bool(summary.restored or summary.removed)


def differences(result: pb.UndoResponse, plan: pb.UndoResponse) -> Iterator[pb.UndoRow]:
    """Yield the rows whose outcome is not the planned one; a row that only the plan lists has no action."""
    planned = {row.key: (row.action, row.obstacle, row.earlier) for row in plan.rows}
    for row in result.rows:
        if planned.pop(row.key, None) != (row.action, row.obstacle, row.earlier):
            yield row
    yield from (pb.UndoRow(key=key) for key in planned)


def other_changes_note(summary: pb.UndoSummary) -> str:
    """Return the note that some of the selected changes are of a kind that an undo does not take back."""
    return f"Changes of schemas, bundles or the tenant that match too, and are not undone: {summary.other_changes}."


def _section(heading: str, lines: Iterable[str]) -> list[str]:
    indented = [f"  {line}" for line in lines]
    return ["", heading, *indented] if indented else []


def _call_lines(summary: pb.UndoSummary) -> Iterator[str]:
    for call in summary.calls:
        times = call.since.ToJsonString()
        if call.until != call.since:
            times += f" to {call.until.ToJsonString()}"
        yield f"{times}  {call.written} written, {call.deleted} deleted  {_author_text(call.author)}"
    if summary.call_count > len(summary.calls):
        yield f"and {summary.call_count - len(summary.calls)} later calls, up to {summary.until.ToJsonString()}"


def _ban_lines(plan: pb.UndoResponse) -> Iterator[str]:
    """Yield a line for each ban that a plan lifts, shortens or replaces."""
    for row in plan.rows:
        if row.lifts_ban:
            becomes = f"; becomes {row.earlier}" if row.action == pb.UNDO_ACTION_RESTORE else ""
            yield f"{row.current}  (restricts {row.lifts_ban}{becomes})"


def _row_line(row: pb.UndoRow) -> str:
    match row.action:
        case pb.UNDO_ACTION_RESTORE:
            return f"~ {row.earlier}  (replaces {row.current})" if row.current else f"+ {row.earlier}"
        case pb.UNDO_ACTION_REMOVE:
            return f"- {row.current}"
        case pb.UNDO_ACTION_LEAVE:
            state = f"stays {row.current}" if row.current else "stays deleted"
            before = f"; was {row.earlier}" if row.earlier else ""
            return f"! {row.key}  ({state}{before})  {_obstacle_text(row)}"
    return row.earlier or row.key


def _obstacle_text(row: pb.UndoRow) -> str:
    if not row.HasField("changed_by"):
        return _OBSTACLES.get(row.obstacle, f"the node gives the unknown reason {row.obstacle}")
    entry = row.changed_by
    verb = "deleted" if entry.operation == HISTORY_OPERATION_DELETE else "written"
    return f"changed since: {verb} at {entry.time.ToJsonString()} {_author_text(entry.author)}"


def _author_text(author: Author) -> str:
    text = caller_text(author)
    if author.request_id:
        text += f", request id {author.request_id}"
    return f"{text}: {author.reason}" if author.reason else text
