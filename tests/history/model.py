"""What a tenant holds, held, and has in its history, written to be believed rather than to be fast.

Times are Unix seconds. Each call has a time of its own.
"""

from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple

from ringward.model.attributes import Attribute
from ringward.model.errors import AuthzError
from ringward.model.periods import ALWAYS, Period, Relationship
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.schema.admission import admit_attribute, admit_tuple
from ringward.schema.compiled import CompiledSchema
from ringward.storage.reads import AttributeFilter, TupleFilter


class Actor(NamedTuple):
    caller: str
    request_id: str


class Grant(NamedTuple):
    """A stored relationship. It stays pending, or stays although it has ended, until transitions are applied."""

    period: Period
    is_pending: bool = False


class Effect(NamedTuple):
    """What one call did to one row. A row is a Grant, an AttributeValue, or None if it is not stored."""

    time: float
    actor: Actor
    key: tuple
    before: object
    after: object
    is_undo: bool = False


class SchemaVersion(NamedTuple):
    id: str
    compiled: CompiledSchema


class Moment(NamedTuple):
    """The schema, None if there is none, and the rows that hold or are pending."""

    time: float
    schema: SchemaVersion | None
    rows: dict

    @property
    def tuples(self):
        return [key for key, row in self.rows.items() if isinstance(row, Grant) and not row.is_pending]

    @property
    def attributes(self):
        return [Attribute(*key, row) for key, row in self.rows.items() if not isinstance(row, Grant)]


class Erased(NamedTuple):
    """An erasure, with the times of its two commits. ``ended`` is None if it was interrupted between them."""

    subject: EntityRef
    began: float
    ended: float | None
    has_removed_rows: bool

    def names(self, key):
        return self.subject in (key[:2], key[3:5])

    def is_mentioned_in(self, row):
        return row is not None and not isinstance(row, Grant) and self.subject.id in str(row.value)


def settled(row, time):
    """Return a row as it is once the transitions up to a time are applied."""
    if not isinstance(row, Grant):
        return row
    if row.period.has_ended(time):
        return None
    if not row.period.holds_at(time):
        return Grant(row.period, is_pending=True)
    # A store forgets the start of a relationship that has begun and never ends.
    return Grant(ALWAYS if row.period.ends_at is None else row.period)


def text_of(key, row):
    if row is None:
        return ""
    return str(Relationship(key, row.period) if isinstance(row, Grant) else Attribute(*key, row))


def admits(schema, key, row):
    try:
        if isinstance(row, Grant):
            admit_tuple(schema.compiled, key)
        else:
            admit_attribute(schema.compiled, Attribute(*key, row))
    except AuthzError:
        return False
    return True


def matches(where, key):
    """Return whether a filter, or the key of a relationship, selects a row."""
    if isinstance(where, TupleFilter) and isinstance(key, RelationTuple):
        wanted = [[where.entity_type], where.entity_ids, [where.relation]]
        wanted += [[where.subject_type], where.subject_ids, [where.subject_relation]]
    elif isinstance(where, AttributeFilter) and not isinstance(key, RelationTuple):
        wanted = [[where.entity_type], where.entity_ids, where.names]
    else:
        return where == key
    return all(part in values or not any(values) for part, values in zip(key, wanted, strict=True))


def _is_removal(before, after):
    if isinstance(before, Grant) and after is not None:
        return after.is_pending and not before.is_pending
    return before is not None


@dataclass
class TenantModel:
    """One tenant.

    Attributes:
        effects: The changes by calls that the history still has. Those of the schedule are left out.
        states: The stored rows and the schema after each call.
        erasures: Those since the tenant was last deleted.
        removals: When each row was last deleted, replaced or put off, by a call or by the schedule.
    """

    name: str
    schema: SchemaVersion | None = None
    rows: dict = field(default_factory=dict)
    effects: list[Effect] = field(default_factory=list)
    states: list[Moment] = field(default_factory=list)
    erasures: list[Erased] = field(default_factory=list)
    removals: dict = field(default_factory=dict)
    deleted_at: float = -inf

    def at(self, time):
        state = next((each for each in reversed(self.states) if each.time <= time), Moment(time, None, {}))
        rows = {key: settled(row, time) for key, row in state.rows.items()}
        return Moment(time, state.schema, {key: row for key, row in rows.items() if row is not None})

    @property
    def first_schema_time(self):
        return min((each.time for each in self.states if each.schema and each.time > self.deleted_at), default=inf)

    @property
    def erased_until(self):
        """The end of the last erasure. An interrupted one also hides the subject's rows that were removed later."""
        times = [each.ended or each.began for each in self.erasures]
        for erasure in self.unfinished_erasures:
            times += (time for key, time in self.removals.items() if erasure.names(key))
        return max(times, default=-inf)

    @property
    def unfinished_erasures(self):
        latest = {each.subject: each for each in self.erasures}
        return [each for each in latest.values() if each.ended is None]

    def is_due(self, time):
        return any(settled(row, time) != row for row in self.rows.values())

    def apply_transitions(self, time):
        self.removals |= {key: time for key, row in self.rows.items() if settled(row, time) is None}
        self.rows = {key: new for key, row in self.rows.items() if (new := settled(row, time)) is not None}

    def change(self, time, actor, rows, *, is_undo=False):
        """Write rows, and delete those that are None."""
        for key, row in rows.items():
            before = self.rows.pop(key, None)
            after = settled(row, time)
            if after is not None:
                self.rows[key] = after
            if _is_removal(before, after):
                self.removals[key] = time
            # An attribute is replaced even by the value that it has.
            if after != before or not (after is None or isinstance(after, Grant)):
                self.effects.append(Effect(time, actor, key, before, after, is_undo))
        self._record(time)

    def write_schema(self, time, schema):
        self.schema = schema
        self._record(time)

    def erase(self, erasure, actor, kept):
        self.change(erasure.began, actor, {key: None for key in self.rows if erasure.names(key) and key not in kept})
        self.erasures.append(erasure)
        if erasure.ended is not None:
            self.effects = [each for each in self.effects if not erasure.names(each.key)]

    def delete(self, time):
        self.schema = None
        self.rows = {}
        self.effects = []
        self.erasures = []
        self.deleted_at = time
        self._record(time)

    def _record(self, time):
        self.states.append(Moment(time, self.schema, dict(self.rows)))
