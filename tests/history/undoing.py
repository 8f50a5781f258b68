"""Says what an undo may do with each row, by the model, and compares a node's response with that."""

import re
from collections import Counter
from typing import NamedTuple

from ringward.model.erasure import REDACTED
from ringward.model.periods import parse_relationship
from ringward.model.tuples import RelationTuple
from ringward.proto.ringward.v1 import undo_pb2 as pb
from tests.history.clocked_node import timestamp
from tests.history.model import Actor, Grant, admits, settled, text_of

UNLISTED = "UNLISTED"


class Selection(NamedTuple):
    request_id: str = ""
    caller: str = ""
    since: float | None = None
    until: float | None = None

    def has(self, effect):
        is_in_time = self.since is None or self.since <= effect.time <= self.until
        return is_in_time and self.request_id in ("", effect.actor.request_id) and self.caller in ("", effect.actor[0])

    def request(self, tenant, plan_id=""):
        times = {} if self.since is None else {"since": timestamp(self.since), "until": timestamp(self.until)}
        return pb.UndoRequest(
            tenant_id=tenant,
            request_id=self.request_id,
            caller=self.caller,
            plan_id=plan_id,
            allow_missing_bans=True,  # the model decides each row by itself
            **times,
        )


class RowToUndo:
    """A row that selected calls have changed.

    Attributes:
        earlier: The row as it would be now without the selected changes that no other call has followed.
        conflicts: The changes by other calls since the first selected one, if the last change is among them.
        may_be_unknown: Whether neither the history nor a stored state has to show ``earlier``.
    """

    def __init__(self, tenant, key, selection, now):
        effects = [each for each in tenant.effects if each.key == key]
        self.key = key
        self.selected = [each for each in effects if selection.has(each)]
        self.first = self.selected[0]
        self.conflicts = [each for each in effects if each.time > self.first.time and not selection.has(each)]
        self._before = self.first.before
        if self.conflicts and self.conflicts[-1].time < self.selected[-1].time:
            self._before, self.conflicts = self.conflicts[-1].after, []
        self.earlier = settled(self._before, now)
        self.current = settled(tenant.rows.get(key), now)
        self.may_be_unknown = False
        self._tenant = tenant
        self._now = now

    @property
    def is_erased(self):
        """Whether an erasure has begun that forbids the earlier row to return."""
        return any(self.first.time <= each.began for each in self._erasures())

    def outcomes(self):
        """Return the actions, and the obstacles, that are right."""
        right = self._outcomes_by_history()
        if self.may_be_unknown:
            right.add("UNKNOWN_TIMES")
        if self.is_erased:
            right.discard("RESTORE")
        if self._erasures():
            right.add("ERASED")
        return right

    def _erasures(self):
        """Return the erasures that concern the row. A finished one does not concern what was written after it."""
        return [
            each
            for each in self._tenant.erasures
            if (each.names(self.key) or each.is_mentioned_in(self._before))
            and (each in self._tenant.unfinished_erasures or self.first.time <= each.began)
        ]

    def _outcomes_by_history(self):
        if self.conflicts:
            is_as_it_was = self.earlier == settled(self.selected[-1].after, self._now) == self.current
            return {"CHANGED", UNLISTED} if is_as_it_was else {"CHANGED"}
        if self.earlier is None:
            return self._outcomes_without_earlier_row()
        if self.earlier == self.current:
            return {UNLISTED}
        return {"RESTORE"} if admits(self._tenant.schema, self.key, self.earlier) else {"SCHEMA"}

    def _outcomes_without_earlier_row(self):
        if self.current is not None:
            return {"REMOVE"}
        if self.selected[-1].after is None:
            return {UNLISTED} if self._before is None else {"ENDED"}
        # What the calls wrote has ended by itself. The store may still have it, but no answer depends on that.
        return {UNLISTED, "ENDED", "REMOVE"} if self.key in self._tenant.rows else {UNLISTED, "ENDED"}


def rows_to_undo(tenant, selection, now):
    """Return the rows that the selected calls have changed, by the text of their keys."""
    keys = dict.fromkeys(each.key for each in tenant.effects if selection.has(each))
    return {key_text(key): RowToUndo(tenant, key, selection, now) for key in keys}


def verify_undo(responses, expected, now):
    """Assert that the responses of Plan or Apply are right, and return the outcome of each row."""
    listed = [row for response in responses for row in response.rows]
    outcomes = dict.fromkeys(expected, UNLISTED) | {row.key: _outcome_of(row) for row in listed}
    assert outcomes.keys() == expected.keys(), "rows are listed that the calls have not changed, or that were erased"
    assert len({row.key for row in listed}) == len(listed)
    for key, outcome in outcomes.items():
        row = expected[key]
        assert outcome in row.outcomes(), f"{key} after {row.selected}, with the conflicts {row.conflicts}"
    for row in listed:
        _verify_row(row, expected[row.key], now)
    first_times = [expected[row.key].first.time for row in listed]
    assert first_times == sorted(first_times)
    assert [response.HasField("summary") for response in responses] == [False] * (len(responses) - 1) + [True]
    _verify_summary(responses[-1].summary, listed, [each for row in expected.values() for each in row.selected])
    return outcomes


def _verify_row(row, expected, now):
    # The history redacts a value that mentions an erased subject, even while that value is stored.
    current = re.escape(_settled_text(expected.key, row.current, now)).replace(re.escape(REDACTED), r"\w+")
    assert re.fullmatch(current, text_of(expected.key, expected.current))
    if row.action == pb.UNDO_ACTION_RESTORE:
        assert _settled_text(expected.key, row.earlier, now) == text_of(expected.key, expected.earlier)
    if row.obstacle == pb.UNDO_OBSTACLE_CHANGED:
        author = row.changed_by.author
        assert Actor(author.caller, author.request_id) == expected.conflicts[-1].actor
        assert row.changed_by.time == timestamp(expected.conflicts[-1].time)


def _verify_summary(summary, listed, selected):
    actions = Counter(row.action for row in listed)
    assert summary.restored == actions[pb.UNDO_ACTION_RESTORE]
    assert summary.removed == actions[pb.UNDO_ACTION_REMOVE]
    assert summary.left == actions[pb.UNDO_ACTION_LEAVE]
    assert summary.ended == actions[pb.UNDO_ACTION_ENDED]
    selected = sorted(selected, key=lambda each: each.time)
    calls = list(dict.fromkeys((*each.actor, each.is_undo) for each in selected))
    assert [(call.author.caller, call.author.request_id, call.author.undo) for call in summary.calls] == calls
    assert summary.call_count == len(calls)
    assert (summary.since, summary.until) == (timestamp(selected[0].time), timestamp(selected[-1].time))


def _outcome_of(row):
    assert (row.action == pb.UNDO_ACTION_LEAVE) == bool(row.obstacle)
    if row.obstacle:
        return pb.UndoObstacle.Name(row.obstacle).removeprefix("UNDO_OBSTACLE_")
    return pb.UndoAction.Name(row.action).removeprefix("UNDO_ACTION_")


def key_text(key):
    return str(key) if isinstance(key, RelationTuple) else "{}:{}${}".format(*key)


def _settled_text(key, text, now):
    if not (text and isinstance(key, RelationTuple)):
        return text
    relationship = parse_relationship(text)
    return text_of(relationship.key, settled(Grant(relationship.period), now))
