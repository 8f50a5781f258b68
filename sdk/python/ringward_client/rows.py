"""Relationships and attributes as flat rows: reads them from a node, compares them, and writes the differences."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from importlib import import_module
from itertools import groupby
from math import inf, isinf
from typing import Any, Literal, NamedTuple
from uuid import uuid4

import grpc

from . import encoding
from .change_parts import APPLY_PARTS, change_parts, extra_time_s
from .contract import message
from .errors import CallFailed, TooLarge
from .operations import Scope, new_call, read_policy, write_policy
from .periods import RowPeriod
from .read_lease import wait_for_read_lease
from .steps import Steps, retried, turn_page
from .values import Attribute, Everyone, Relationship, Subject, SubjectSet

Row = tuple[str, str, str, str, str, str, str]
"""Entity type and id; relation or attribute; subject type, id and relation, all empty for an attribute; and the value.

The value of an attribute is JSON. That of a relationship is the text of its ``RowPeriod``.
"""

CHANGES_PER_CALL = 1000
"""The default of ``database.max_data_per_write``; halved if a node takes fewer."""

_APPLY = "/ringward.v1.Changes/Apply"
_PAGE_SIZE = 10_000

# The limits of ``Comparison.mass_deletion``.
_MAX_DELETED_PERCENT = 40  # below half: repairing from the larger of two even shards deletes slightly less than half
_FEW_DELETIONS = 2
# A relation is *replaced* if new relationships take the place of its deleted ones. This is the most stored rows that
# all replaced relations may have together, since a staging database would replace many small ones.
_MAX_REPLACED = 10
_MAX_OTHER_PERCENT = 5  # the share of all stored rows that may be deleted besides such a replacement


class Difference(NamedTuple):
    """A relationship or an attribute on which Ringward and the application differ.

    Attributes:
        wanted: The application's value, as in ``Row``; None if the application lacks the row.
        stored: Ringward's value; None if Ringward lacks the row.
    """

    entity_type: str
    entity_id: str
    name: str
    subject_type: str
    subject_id: str
    subject_relation: str
    wanted: str | None
    stored: str | None

    @property
    def entity(self) -> str:
        """The entity, as ``type:id``."""
        return f"{self.entity_type}:{self.entity_id}"

    @property
    def subject(self) -> str:
        """The subject of a relationship, as ``type:id`` without its relation."""
        return f"{self.subject_type}:{self.subject_id}"

    @property
    def has_times(self) -> bool:
        """Whether Ringward has the relationship with a start or an end."""
        return bool(self.subject_type and self.stored)

    @property
    def is_pending(self) -> bool:
        """Whether Ringward has the relationship with a start that has not been reached."""
        return self.has_times and RowPeriod.parse(self.stored or "").is_pending

    @property
    def is_removal(self) -> bool:
        """Whether its repair deletes a row, or writes a false value."""
        return self.wanted in (None, "false")

    def is_of(self, members: Collection[str]) -> bool:
        """Return whether it is a row of some members, given as ``type.name``."""
        return f"{self.entity_type}.{self.name}" in members

    def sets(self, members: Collection[str]) -> bool:
        """Return whether its repair writes a row of some members, other than a false value."""
        return not self.is_removal and self.is_of(members)

    def __str__(self) -> str:
        """Return a text such as ``missing document:1#owner@user:ann``; others begin with ``extra`` or ``differs``."""
        if self.wanted is None:
            word = "extra"
        elif self.stored is None:
            word = "missing"
        else:
            word = "differs"
        if self.subject_type:
            subject = f"{self.subject}{self.subject_relation and '#'}{self.subject_relation}"
            return f"{word} {self.entity}#{self.name}@{subject}{' (has a start or an end)' * self.has_times}"
        values = ", stored as ".join(value for value in (self.wanted, self.stored) if value is not None)
        return f"{word} {self.entity}${self.name} = {values}"


def held_back_repair(*, bans: int, changes: int) -> str:
    """Return the error of a repair that has only taken access away, since it has rejected possible bans."""
    return (
        f"{bans} rejected rows may be bans, so {changes} changes that may allow access were not made. Correct those"
        " rows and repair again, or pass --allow-rejected-bans to make the changes without them"
    )


def differences(wanted: Iterable[Row], stored: Iterable[Row]) -> list[Difference]:
    """Return the differences in order of entity, with each entity's deletions first."""
    ours, theirs = ({row[:6]: row[6] for row in rows} for rows in (wanted, stored))
    found = [Difference(*key, None, value) for key, value in theirs.items() if key not in ours]
    found += (Difference(*key, value, theirs.get(key)) for key, value in ours.items() if theirs.get(key) != value)
    return sorted(found, key=lambda each: each[:2])


class Comparison:
    """Compares any number of rows in a temporary SQLite file.

    Create one with ``comparison``.

    Attributes:
        wanted: The number of the application's rows.
        stored: The number of Ringward's rows.
        deletions: The number of rows that only Ringward has.
    """

    def __init__(self, file: Any, wanted: Iterable[Row], stored: Iterable[Row]) -> None:
        self._file = file
        # The columns a to f are the first six fields of a Row.
        file.execute("CREATE TABLE rows (a, b, c, d, e, f, wanted, stored)")
        self.stored = file.executemany("INSERT INTO rows VALUES (?, ?, ?, ?, ?, ?, NULL, ?)", stored).rowcount
        self.wanted = file.executemany("INSERT INTO rows VALUES (?, ?, ?, ?, ?, ?, ?, NULL)", wanted).rowcount
        # ``min(wanted) < ours`` finds a row for which the application has several different values.
        file.execute(
            "CREATE TABLE found AS SELECT a, b, c, d, e, f, max(wanted) AS ours, max(stored) AS theirs FROM rows"
            " GROUP BY a, b, c, d, e, f HAVING ours IS NOT theirs OR min(wanted) < ours ORDER BY a, b, c, d, e, f"
        )
        ((self.deletions,),) = file.execute("SELECT count(*) FROM found WHERE ours IS NULL")

    def __iter__(self) -> Iterator[Difference]:
        """Yield the differences in order of entity.

        Conflicting wanted values for one row count as a difference too, which has the greatest of them.
        """
        return map(Difference._make, self._file.execute("SELECT * FROM found ORDER BY rowid"))

    def has_stored(self, entity: str) -> bool:
        """Return whether Ringward has any of the compared rows of an entity."""
        self._file.execute("CREATE INDEX IF NOT EXISTS by_entity ON rows (a, b) WHERE stored IS NOT NULL")
        statement = "SELECT 1 FROM rows WHERE (a, b) = (?, ?) AND stored IS NOT NULL LIMIT 1"
        return bool(self._file.execute(statement, entity.split(":", 1)).fetchall())

    def mass_deletion(self, is_exempt: Callable[[Difference], bool] = lambda _: False) -> str:
        """Describe the deletions that suggest a wrong or partial database; empty if there are none.

        A relation or attribute is suspect if it would lose more than a few rows, and a large share of them.
        If the application has no rows at all, the share alone decides.
        In a small relation, such as the people of a shift, each new relationship offsets a deleted one.
        """
        extra = map(Difference._make, self._file.execute("SELECT * FROM found WHERE ours IS NULL"))
        deleted = Counter((each.entity_type, each.name) for each in extra if not is_exempt(each))
        if not deleted:
            return ""
        totals = self._file.execute("SELECT a, c, count(*) FROM rows WHERE stored IS NOT NULL GROUP BY a, c")
        # An application without any rows is suspicious, so then even a few deletions count.
        few = _FEW_DELETIONS if self.wanted else 0

        def is_many(count: int, total: int) -> bool:
            return count > max(few, total * _MAX_DELETED_PERCENT // 100)

        suspect = {(kind, name): total for kind, name, total in totals if is_many(deleted[kind, name], total)}
        other_deletions = deleted.total() - sum(deleted[key] for key in suspect)
        rest_agrees = other_deletions <= max(_MAX_REPLACED, self.stored * _MAX_OTHER_PERCENT // 100)
        # If the suspect relations are small and the other rows mostly agree, their members were probably just replaced.
        # Offset their deletions by their new relationships, unless there are many of those too.
        if 0 < sum(suspect.values()) <= _MAX_REPLACED and rest_agrees:
            added = Counter(self._file.execute("SELECT a, c FROM found WHERE ours = '' AND theirs IS NULL"))
            if sum(added[key] for key in suspect) <= 2 * _MAX_REPLACED:
                suspect = {key: total for key, total in suspect.items() if is_many(deleted[key] - added[key], total)}
        return ", ".join(f"{deleted[key]} of {total} of {'.'.join(key)}" for key, total in suspect.items())


@contextmanager
def comparison(wanted: Iterable[Row], stored: Iterable[Row]) -> Iterator[Comparison]:
    """Read all stored rows, then all wanted ones, and compare them."""
    with closing(import_module("sqlite3").connect("")) as file:  # some builds of Python lack it
        file.execute("PRAGMA journal_mode = OFF")
        yield Comparison(file, wanted, stored)


@dataclass(slots=True)
class Cursor:
    """Limits a read to one page.

    The read advances the token, which is empty before the first page and after the last.
    """

    size: int
    token: str


class StoredRows:
    """Reads and repairs the rows of a tenant.

    Its methods raise CallFailed.

    Args:
        run: Runs an operation and returns its result.
        writes_wildcards: Whether a wanted subject id ``*`` stands for everyone. Otherwise it is refused, since a column
            may hold any text.
    """

    def __init__(self, scope: Scope, run: Callable[[Steps[Any]], Any], *, writes_wildcards: bool = False) -> None:
        self._writes_wildcards = writes_wildcards
        self._scope = scope
        self._run = run

    @property
    def timeout_s(self) -> float:
        """How long a call may take."""
        return self._scope.timeout_s

    @property
    def target(self) -> tuple[str, str]:
        """The address and the tenant."""
        return self._scope.address, self._scope.tenant

    def probe(self, timeout_s: float) -> None:
        """Make one cheap call, without retries."""
        call = self._call("/base.v1.Schema/Read", "base.v1.SchemaRead", metadata={})
        self._run(retried(call._replace(timeout_s=timeout_s), lambda *_: None))

    def current_token(self) -> str:
        """Return the snap token of the current state."""
        return str(self._read_nothing().snap_token)

    def ensure_readable(self, snap_token: str) -> None:
        """Raise CallFailed unless the node can read at a snap token."""
        self._read_nothing(snap_token=snap_token)

    def wait_for_read_lease(self) -> None:
        """Wait until the exact answers of all nodes show the rows that have been read."""
        self._run(wait_for_read_lease(self._scope))

    def schema(self) -> Any:
        """Return the newest ``base.v1.SchemaDefinition``."""
        call = self._call("/base.v1.Schema/Read", "base.v1.SchemaRead", metadata={})
        return self._run(retried(call, read_policy)).schema

    def definitions(self) -> Collection[Any]:
        """Return the entity definitions of the newest schema; none if there is no schema."""
        try:
            return [*self.schema().entity_definitions.values()]
        except CallFailed as error:
            if error.code is not grpc.StatusCode.NOT_FOUND:
                raise
            return ()

    def schema_text(self) -> str:
        """Return the text of the newest schema; empty if there is none."""
        call = self._call("/ringward.v1.Backup/ListSchemas", "ringward.v1.BackupListSchemas", page_size=1)
        return next((str(each.schema) for each in self._run(retried(call, read_policy)).versions), "")

    def bans(self) -> tuple[Collection[str], Collection[str]]:
        """Return the members, as ``type.name``, that only deny access, and then those that may also allow it."""
        if not (text := self.schema_text()):
            return (), ()
        call = self._call("/ringward.v1.Inspect/ValidateSchema", "ringward.v1.ValidateSchema", schema=text)
        response = self._run(retried(call, read_policy))
        return {*response.bans}, {*response.possible_bans}

    def ensure_relations(self, entity_type: str, relations: Sequence[str]) -> None:
        """Raise CallFailed with NOT_FOUND if a rename has dropped one of the relations, or no schema ever had it."""
        self._read_nothing(entity_type, relations=relations)

    def relationships(self, cursor: Cursor | None = None, /, **where: object) -> Iterator[Row]:
        """Yield the relationships that match the fields of a ``TupleFilter``, pending ones too."""
        call = self._call("/ringward.v1.Relationships/Read", "ringward.v1.ReadRelationships", filter=where)
        for page in self._pages(call, cursor):
            for each in page.relationships:
                row = each.tuple
                value = ""
                if each.pending or each.HasField("ends_at"):
                    end = each.ends_at.seconds if each.HasField("ends_at") else inf
                    value = RowPeriod(each.starts_at.seconds if each.pending else -inf, end).text
                entity = row.entity
                subject = row.subject
                yield entity.type, entity.id, row.relation, subject.type, subject.id, subject.relation, value

    def attributes(self, cursor: Cursor | None = None, /, **where: object) -> Iterator[Row]:
        """Yield the attributes that match the fields of an ``AttributeFilter``."""
        call = self._call("/base.v1.Data/ReadAttributes", "base.v1.AttributeRead", metadata={}, filter=where)
        for page in self._pages(call, cursor):
            for each in page.attributes:
                yield each.entity.type, each.entity.id, each.attribute, "", "", "", json.dumps(encoding.value_of(each))

    def repair(
        self,
        found: Sequence[Difference],
        *,
        reason: str,
        not_after: Callable[[float], float],
        on_write: Callable[[str], object] = lambda _: None,
        keeps: Literal["rows", "entities", "all"] = "rows",
        is_unlimited: bool = False,
        is_trial: bool = False,
    ) -> Iterator[tuple[Difference, str]]:
        """Write the wanted rows, and yield those that the node refuses, each with the reason.

        The rows of an entity change in one transaction, unless there are too many or one is refused.

        Args:
            not_after: Called before each request, with the seconds that it needs beyond the usual timeout. Returns the
                Unix time after which the node must not apply it.
            on_write: Called with the snap token of each applied request.
            keeps: What changes in one transaction or not at all. If it cannot, all its rows are yielded.
            is_unlimited: Whether that may be more rows than one request takes. Raises TooLarge at the node's limit.
            is_trial: Write nothing, and only find the rows that the node would refuse.
        """
        pending = [*_parts(found, CHANGES_PER_CALL, keeps)][::-1]
        while pending:
            part = pending.pop()
            if len(part) > CHANGES_PER_CALL and not is_unlimited:
                yield from ((each, "too many changes for one transaction") for each in part)
                continue
            try:
                if is_trial:
                    self._try(part)
                else:
                    call = self._in_parts(part) if is_unlimited else self._apply(part)
                    on_write(self._send(part, call._replace(reason=reason), not_after))
            except (CallFailed, TypeError, ValueError) as error:
                # One bad row fails the whole request. Bisect to find it, so that the others are still written.
                halves = [*_parts(part, max(len(part) // 2, 1), keeps)]
                if not _is_refusal(error) or (is_unlimited and isinstance(error, TooLarge) and len(halves) == 1):
                    raise
                if len(halves) > 1:
                    pending += halves[::-1]
                else:
                    yield from dict.fromkeys(part, str(error)).items()

    def refusals(self, found: Sequence[Difference]) -> Iterator[tuple[Difference, str]]:
        """Yield the wanted rows that the node would refuse, each with the reason."""
        return self.repair(found, reason="", not_after=lambda _: 0.0, is_trial=True)

    def _fields(self, part: Sequence[Difference]) -> encoding.Fields:
        relationships, attributes = encoding.fact_fields(
            _fact(each, each.wanted, self._writes_wildcards) for each in part if each.wanted is not None
        )
        deletes = _filters([each for each in part if each.wanted is None])
        return {"deletes": deletes, "relationships": relationships, "attributes": attributes}

    def _apply(self, part: Sequence[Difference], **more: object) -> Any:
        return self._call(_APPLY, "ringward.v1.Apply", **self._fields(part), **more)

    def _in_parts(self, changes: Sequence[Difference]) -> Any:
        """Return a call that writes any number of rows, or raise ValueError if one is too large for a message."""
        new_part = partial(message("ringward.v1.ChangePart"), tenant_id=self._scope.tenant)
        first, *further = change_parts(changes, lambda part: new_part(**self._fields(part)))
        return self._apply(())._replace(method=APPLY_PARTS, request=first, further=further)

    def _try(self, part: Sequence[Difference]) -> None:
        """Send a write with a precondition that cannot hold, which the node tests only after it has validated it."""
        missing = {"tuple_filter": {"entity": {"type": part[0].entity_type, "ids": [uuid4().hex]}}}
        try:
            self._run(retried(self._apply(part, preconditions=[{"must_exist": missing}]), read_policy))
        except CallFailed as error:
            if error.code is not grpc.StatusCode.FAILED_PRECONDITION:
                raise

    def _send(self, part: Sequence[Difference], call: Any, not_after: Callable[[float], float]) -> str:
        extra_s = extra_time_s(len(part))
        call = call._replace(timeout_s=self.timeout_s + extra_s)
        call.request.not_after.seconds, call.request.not_after.nanos = divmod(int(not_after(extra_s) * 1e9), 10**9)
        try:
            response = self._run(retried(call, write_policy))
        except CallFailed as error:
            deletes = call.request.deletes
            if len(part) > 1 or not deletes or error.code is not grpc.StatusCode.NOT_FOUND:
                raise
            # Apply refuses a name that the newest schema lacks. Delete also accepts those of older schemas.
            request = message("ringward.v1.DeleteRequest")(tenant_id=self._scope.tenant, filters=deletes)
            older = call._replace(method="/ringward.v1.Changes/Delete", request=request)
            response = self._run(retried(older, write_policy))
        return str(response.snap_token)

    def _read_nothing(self, entity_type: str = "_", **more: object) -> Any:
        fields = {"filter": {"entity": {"type": entity_type, "ids": ["_"]}}, "page_size": 1, **more}
        call = self._call("/ringward.v1.Relationships/Read", "ringward.v1.ReadRelationships", **fields)
        return self._run(retried(call._replace(max_staleness="0"), read_policy))

    def _call(self, method: str, stem: str, **fields: object) -> Any:
        return new_call(self._scope, method, stem, tenant_id=self._scope.tenant, **fields)

    def _pages(self, call: Any, cursor: Cursor | None) -> Iterator[Any]:
        call.request.page_size = cursor.size if cursor else _PAGE_SIZE
        call.request.continuous_token = cursor.token if cursor else ""
        while True:
            page = self._run(retried(call, read_policy))
            yield page
            if cursor:
                cursor.token = page.continuous_token
            if cursor or not turn_page(call, page, address=self._scope.address):
                return


def _parts(found: Sequence[Difference], size: int, keeps: str) -> Iterator[Sequence[Difference]]:
    """Yield parts of at most ``size`` differences, or larger ones to keep together what ``keeps`` names."""
    start = 0
    while start < len(found):
        end = len(found) if keeps == "all" else start + size
        if end < len(found):
            end = next((at for at in range(end, start, -1) if found[at][:2] != found[at - 1][:2]), end)
        while keeps == "entities" and end < len(found) and found[end][:2] == found[end - 1][:2]:
            end += 1
        yield found[start:end]
        start = end


def _fact(row: Difference, value: str, writes_wildcards: bool) -> Any:
    if not row.subject_type:
        try:
            parsed = json.loads(value)
        except RecursionError as error:
            raise ValueError("an attribute cannot hold nested JSON") from error
        if isinstance(parsed, dict):
            raise TypeError("an attribute cannot hold a JSON object")
        return Attribute(row.entity, row.name, parsed)
    subject: Subject = row.subject
    if row.subject_relation:
        subject = SubjectSet(row.subject, row.subject_relation)
    elif writes_wildcards and row.subject_id == "*":
        subject = Everyone(row.subject_type)
    if not value:
        return Relationship(row.entity, row.name, subject)
    start, end = (None if isinf(each) else datetime.fromtimestamp(each, UTC) for each in RowPeriod.parse(value))
    return Relationship(row.entity, row.name, subject, starts_at=start, ends_at=end)


def _filters(rows: Collection[Difference]) -> list[encoding.Fields]:
    """Return a ``DataFilter`` for each relationship, and one for each attribute of a type.

    These filters name exact rows, so the node need not lock the whole tenant.
    """
    filters: list[encoding.Fields] = [
        {
            "tuple": {
                "entity": {"type": row.entity_type, "id": row.entity_id},
                "relation": row.name,
                "subject": {"type": row.subject_type, "id": row.subject_id, "relation": row.subject_relation},
            }
        }
        for row in rows
        if row.subject_type
    ]
    attributes = sorted((row.entity_type, row.name, row.entity_id) for row in rows if not row.subject_type)
    for (kind, name), same in groupby(attributes, lambda each: each[:2]):
        entities = {"type": kind, "ids": [each[2] for each in same]}
        filters.append({"attribute_filter": {"entity": entities, "attributes": [name]}})
    return filters


def _is_refusal(error: Exception) -> bool:
    """Return whether a change failed because of its rows, so that other rows would be accepted."""
    if not isinstance(error, CallFailed) or isinstance(error, TooLarge):
        return True
    is_bad = error.code in (grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.NOT_FOUND)
    return is_bad and not str(error).endswith("has no schema")
