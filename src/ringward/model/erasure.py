"""Finds the id of an erased subject in values and decision records, and records what an erasure removed."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from hashlib import blake2b
from itertools import product
from typing import Any, NamedTuple

from ringward.model.attributes import EntityAttribute
from ringward.model.errors import InvalidRequest
from ringward.model.history import Author
from ringward.model.identifiers import has_id_characters
from ringward.model.tuples import EntityRef, RelationTuple, grant_id

REDACTED = "(erased)"

ERASED_RECORD = '{"erased":true}'
"""Replaces a removed record in a file of the decision log."""

OTHER_NODES = "the decision logs of other nodes"
"""The start of the entry in ``ErasureReport.remaining`` that an erasure at the other nodes resolves."""

_REDACTED_IN_RECORD = "?"  # no longer than any id, so a record still fits its line
_MIN_SEARCHED_LENGTH = 3
_MIN_DISTINCTIVE_LENGTH = 8
# The contents of character classes that delimit an id in free text. Other signs, such as - and /, are part of it.
_PUNCTUATION = r'\s"`;!?*()<>\[\]{}«»“”„—…、。「」【】\uff01\uff08\uff09\uff0c\uff1a\uff1b\uff1f'
_UNSPACED_SCRIPTS = r"\u0e00-\u0e7f\u3040-\u30ff\u3400-\u9fff\uac00-\ud7a3"  # Thai, Japanese, Chinese, Korean
_APOSTROPHES = r"'\u2018\u2019"
_IS_PROSE = re.compile(rf"[{_PUNCTUATION}{_UNSPACED_SCRIPTS}{_APOSTROPHES},=&]|mailto:")
_TEXT_ATTRIBUTE = re.compile(r"([^#$]+\$\w+\|string(\[\])?:)(.*)", re.DOTALL)

_MAX_TRACED_CALLS = 100  # for each relation or attribute; the newest are kept

_Member = tuple[str, str]  # an entity type, and one of its relations or attributes


class RowShape(NamedTuple):
    """A relationship or attribute without its ids, value and times.

    Attributes:
        subject_type: Empty for an attribute.
        is_entity_erased: Whether its entity is the erased one.
        is_subject_erased: Whether its subject is the erased entity, or a userset of that.
    """

    entity_type: str
    name: str
    subject_type: str = ""
    subject_relation: str = ""
    is_entity_erased: bool = False
    is_subject_erased: bool = False

    @classmethod
    def of(cls, key: Sequence[str], erased: EntityRef) -> RowShape:
        """Return the shape for the key of a relationship or an attribute."""
        entity_type, entity_id, name, *subject = key
        subject_type, subject_id, subject_relation = subject or ("", "", "")
        sides = ((entity_type, entity_id) == erased, (subject_type, subject_id) == erased)
        return cls(entity_type, name, subject_type, subject_relation, *sides)

    def __str__(self) -> str:
        """Return the shape as ``document#viewer@group#member`` or ``document$public``."""
        if not self.subject_type:
            return f"{self.entity_type}${self.name}"
        return f"{self.entity_type}#{self.name}@{self.subject_type}#{self.subject_relation}".removesuffix("#")


class ErasedRows(NamedTuple):
    """The shapes of the row versions that an erasure has found, which decide what can still be asked about the past.

    Attributes:
        removed: The subject's rows, and the old values of other entities that mentioned it.
        left: The subject's rows that stay stored: kept bans, and rows that were written during the erasure.
    """

    subject_type: str
    removed: frozenset[RowShape] = frozenset()
    left: frozenset[RowShape] = frozenset()


class SubjectGrants(NamedTuple):
    """The entities that store a subject's relationships with a condition; see ``schema/grants.py``.

    Attributes:
        own: Those that are erased with the subject, each with the relation of its holder if that is a userset.
        shared: Those whose id is derived from the subject's, but which have or had other holders too.
    """

    own: Mapping[EntityRef, str]
    shared: Set[EntityRef] = frozenset()


@dataclass(slots=True)
class ErasureReport:
    """What an erasure did, or in a dry run would do.

    No text in it contains the id.

    Attributes:
        rows: The stored versions of relationships, times and attributes.
        redacted: The entries and records about others that named the subject.
        remaining: Where the id is or may still be stored, and what to do about it.
        similar: How many items in each place only resemble the id.
        removed_shapes: See ``ErasedRows.removed``.
        left_shapes: See ``ErasedRows.left``.
    """

    rows: int = 0
    history_entries: int = 0
    decisions: int = 0
    redacted: int = 0
    remaining: list[str] = field(default_factory=list)
    similar: Counter[str] = field(default_factory=Counter)
    removed_shapes: set[RowShape] = field(default_factory=set)
    left_shapes: set[RowShape] = field(default_factory=set)

    @property
    def has_changes(self) -> bool:
        """Whether anything was removed or redacted."""
        return any((self.rows, self.history_entries, self.decisions, self.redacted))


@dataclass(frozen=True, slots=True)
class Erasure:
    """One erasure in progress; the store and the decision log add to its report.

    Attributes:
        kept: The bans that stay stored, with all rows of their grants.
        grants: See ``SubjectGrants.own``.
    """

    tenant: str
    mentions: SubjectMentions
    is_dry_run: bool = False
    kept: Set[RelationTuple | EntityAttribute] = frozenset()
    grants: Mapping[EntityRef, str] = field(default_factory=dict)
    report: ErasureReport = field(default_factory=ErasureReport)

    def removes(self, entity: tuple[str, str]) -> bool:
        """Return whether an entity is the subject or one of its grants."""
        return entity == self.mentions.subject or entity in self.grants

    def shape_of(self, key: Sequence[str]) -> RowShape:
        """Return the shape of a row of the subject or of one of its grants.

        A grant matters only to its holder. So its link counts as the relationship that the grant stands for, and its
        stored values count as an attribute of the erased entity. Other subjects then keep their past.
        """
        subject = self.mentions.subject
        shape = RowShape.of(key, subject)
        if not shape.subject_type:
            return shape._replace(is_entity_erased=True)
        if (relation := self.grants.get(EntityRef(key[3], key[4]))) is None:
            return shape
        return shape._replace(subject_type=subject.type, subject_relation=relation, is_subject_erased=True)

    @property
    def rows(self) -> ErasedRows:
        """The shapes of the rows that the store has found so far."""
        report = self.report
        return ErasedRows(self.mentions.subject.type, frozenset(report.removed_shapes), frozenset(report.left_shapes))


@dataclass(slots=True)
class ErasureTrace:
    """The removed entries that deleted a row of the subject, or gave it times or a value.

    By these, an undo knows that it may miss a ban. The erasure's entry stores them, without any id.

    Attributes:
        kept: The relations and attributes of the subject's kept bans.
        last_changes: The time of the newest such entry of each relation or attribute.
        calls: Digests of the request ids of those entries.
    """

    kept: frozenset[_Member]
    last_changes: dict[_Member, datetime] = field(default_factory=dict)
    calls: dict[_Member, list[str]] = field(default_factory=dict)

    def add(self, member: _Member, *, time: datetime, request_id: str) -> None:
        """Add a removed entry."""
        self.last_changes[member] = max(time, self.last_changes.get(member, time))
        calls = self.calls.setdefault(member, [])
        digest = _digest(request_id)
        if digest not in calls:
            calls.append(digest)
            del calls[:-_MAX_TRACED_CALLS]

    def changed(self, *, since: datetime, request_id: str) -> frozenset[_Member]:
        """Return the relations and attributes that were changed since a time, or under a request id if one is given."""
        digest = request_id and _digest(request_id)
        return frozenset(
            each for each, time in self.last_changes.items() if time >= since or digest in self.calls[each]
        )

    def to_json(self, horizon: int, rows: ErasedRows) -> str:
        """Return the value of the erasure's entry, which ``PastErasure`` reads.

        Args:
            horizon: The transaction that deleted the subject's data, as snapshots count it.
        """
        changed = [(*member, time.isoformat(), self.calls[member]) for member, time in self.last_changes.items()]
        shapes = {"horizon": horizon, "removed": sorted(rows.removed), "left": sorted(rows.left)}
        return json.dumps({"kept": sorted(self.kept), "changed": changed} | ({"rows": shapes} if rows.removed else {}))


class TenantHorizon(NamedTuple):
    """A transaction that deleted a tenant or an erased subject, whose rows are gone from all earlier snapshots.

    Attributes:
        xid: Its id, as snapshots count it.
    """

    xid: int
    time: datetime


class PastErasure(NamedTuple):
    """The entry of a finished erasure.

    Attributes:
        value: The trace, and the shapes of the removed rows. Entries that 0.8.0 stored have only the trace. Those of
            0.6.0 and 0.7.0 have the word ``traces``, and older ones have None: those erasures kept bans without entry.
    """

    time: datetime
    subject_type: str
    value: str | None

    def trace(self) -> ErasureTrace | None:
        """Return the trace; None for an entry that 0.7.0 or earlier stored."""
        if not (stored := self._stored()):
            return None
        trace = ErasureTrace(frozenset(map(tuple, stored["kept"])))
        for entity_type, name, time, calls in stored["changed"]:
            trace.last_changes[entity_type, name] = datetime.fromisoformat(time)
            trace.calls[entity_type, name] = calls
        return trace

    def rows_by_horizon(self) -> dict[int, ErasedRows]:
        """Return the erasure's horizon with its rows; empty if it removed none, or 0.8.0 or earlier stored it."""
        if not (stored := self._stored().get("rows")):
            return {}
        removed, left = (frozenset(map(RowShape._make, stored[key])) for key in ("removed", "left"))
        return {stored["horizon"]: ErasedRows(self.subject_type, removed, left)}

    def _stored(self) -> dict[str, Any]:
        return {} if self.value is None or self.value == "traces" else json.loads(self.value)


def is_distinctive(id_: str) -> bool:
    """Return whether an id is unlike a word or a number, as e-mail addresses and UUIDs are."""
    return "@" in id_ or (len(id_) >= _MIN_DISTINCTIVE_LENGTH and not id_.isalpha() and not id_.isdecimal())


class SubjectMentions:
    """Finds and redacts the mentions of a subject, as opposed to text that only resembles its id.

    A mention has the whole id, in the same case. ``type:id`` is always a mention.

    Args:
        owns_values: Also count a value that equals the id, unless that is a number or very short, and a word that
            equals a distinctive id.
        owns_caller: Also count a caller whose name is the id, even if that would not count as a word in text.

    Attributes:
        needle: Lower-case ASCII that every mention and every similar text contains, also in JSON. It may be empty.
    """

    def __init__(self, subject: EntityRef, *, owns_values: bool = True, owns_caller: bool = False) -> None:
        self.subject = subject
        self.needle = max(re.split(r"[^!-~]", subject.id), key=len).lower()
        type_, id_ = map(re.escape, subject)
        is_searched = len(subject.id) >= _MIN_SEARCHED_LENGTH and not subject.id.isdecimal()
        self._owns_values = owns_values and is_searched
        self._owns_caller = owns_caller
        prefix = f"(?:{type_}:)?" if self._owns_values and is_distinctive(subject.id) else f"{type_}:"
        self._in_prose = _prose_pattern(subject, prefix)
        # A mention in a text form: at its start, as in user:ann#friend, or as its subject, as in doc:1#viewer@user:ann.
        self._in_reference = re.compile(rf"(^{prefix}|#\w+@{type_}:){id_}(?![^#$\s])")
        self._word = re.compile(
            rf"(?<![^\W_]){id_}(?![^\W_])" if is_searched else rf"(?<![^\s:]){id_}\b", re.IGNORECASE
        )
        self._similar = re.compile(f"(?<![a-z]){id_}" if is_searched else self._word.pattern, re.IGNORECASE)

    def occurs_in(self, value: object) -> bool:
        """Return whether a text or a JSON value mentions the subject."""
        return bool(self.redact(value) != value)

    def resembles(self, value: object) -> bool:
        """Return whether a text or a JSON value has the id in any case, also as a key or as the start of a word."""
        if isinstance(value, dict):
            value = [*value, *value.values()]
        if isinstance(value, list):
            return any(map(self.resembles, value))
        return isinstance(value, str) and self._similar.search(value) is not None

    def redact(self, value: Any, marker: str = REDACTED) -> Any:
        """Return a text or a JSON value with a marker in place of each mention."""
        if isinstance(value, str):
            return marker if self._owns_values and value == self.subject.id else self._redact_words(value, marker)
        if isinstance(value, list):
            return [self.redact(item, marker) for item in value]
        if not isinstance(value, dict):
            return value
        redacted = {self._redact_words(key, marker): self.redact(item, marker) for key, item in value.items()}
        if "type" not in value:
            return redacted
        # An object with a type and an id is a reference. The same id under another type names someone else.
        id_ = value.get("id")
        if id_ == self.subject.id:
            redacted["id"] = marker if value["type"] == self.subject.type else id_
        elif isinstance(id_, str) and has_id_characters(id_):
            redacted["id"] = self._redact_reference(id_, marker)
        return redacted

    def redact_fact(self, text: str, marker: str = REDACTED) -> str:
        """Redact the text form of a relationship or an attribute."""
        if not (found := _TEXT_ATTRIBUTE.fullmatch(text)):
            return self._redact_reference(text, marker)
        key, is_list, value = found.groups()
        values = self.redact(value.split(",") if is_list else [value], marker)
        return self._redact_reference(key, marker) + ",".join(values)

    def redact_source(self, text: str, marker: str = REDACTED) -> str:
        """Redact a schema or an error message, in which values are quoted."""
        for quote, value in product("\"'", (self.subject.id, str(self.subject))):
            text = text.replace(quote + value + quote, quote + self.redact(value, marker) + quote)
        return self._redact_words(text, marker)

    def redact_author(self, author: Author) -> Author:
        """Return an author that does not mention the subject."""
        caller, request_id, reason, bundle = author
        return Author(self._redact_caller(caller, REDACTED), self.redact(request_id), self.redact(reason), bundle)

    def redact_own(self, text: str) -> str:
        """Redact a text of the erasure itself, such as its reason.

        There the bare id counts as a mention, in upper or lower case.
        """
        return self._word.sub(REDACTED, self._redact_words(text, REDACTED))

    def redact_record(self, text: str) -> str | None:
        """Redact a record of the decision log; return None if it must be removed instead.

        That is so if the subject is its entity or subject, or if the record is damaged and mentions the subject.

        A context with a mention is masked as a whole, since a replay would take a marker for the value.
        """
        try:
            record = json.loads(text)
        except ValueError:
            return None if self.occurs_in(text) else text
        if str(self.subject) in (record.get("entity"), str(record.get("subject")).partition("#")[0]):
            return None
        changed = {name: self._redact_field(name, value) for name, value in record.items()}
        values, references = _contents_of(record.get("context", {}))
        if self.occurs_in(values) or str(self.subject) in references:
            changed = {name: value for name, value in changed.items() if name not in ("context", "masked_fields")}
            changed["masked"] = True
        return text if changed == record else json.dumps(changed, separators=(",", ":"))

    def resembles_record(self, text: str) -> bool:
        """Return whether a field of a decision record that can name a subject resembles the id."""
        try:
            record = json.loads(text)
        except ValueError:
            return self.resembles(text)
        fields = [record.get(name) for name in ("entity", "subject", "evidence", "error", "request_id")]
        caller = record.get("caller", {})
        return self.resembles(
            [fields, caller.get("key_id"), caller.get("agent"), *_contents_of(record.get("context", {}))]
        )

    def _redact_field(self, name: str, value: Any) -> Any:
        marker = _REDACTED_IN_RECORD
        match name:
            case "evidence":
                return [self.redact_fact(fact, marker) for fact in _without_grants(value, self.subject, marker)]
            case "error":
                return self.redact_source(value, marker)
            case "request_id" | "trace_id":
                return self.redact(value, marker)
            case "caller":
                return {key: self._redact_field(key, item) for key, item in value.items()}
            case "key_id":
                return self._redact_caller(value, marker)
            case "agent":
                return self._redact_words(value, marker)
        return value

    def _redact_caller(self, caller: str, marker: str) -> str:
        return marker if self._owns_caller and caller == self.subject.id else self._redact_words(caller, marker)

    def _redact_words(self, text: str, marker: str) -> str:
        pattern = self._in_prose if _IS_PROSE.search(text) else self._in_reference
        return pattern.sub(lambda found: found[1] + marker, text)

    def _redact_reference(self, text: str, marker: str) -> str:
        return self._in_reference.sub(lambda found: found[1] + marker, text)


def _prose_pattern(subject: EntityRef, prefix: str) -> re.Pattern[str]:
    """Return the pattern of a mention in free text; its group is the text before the id."""
    type_, id_ = map(re.escape, subject)
    delimiters = _PUNCTUATION
    if not re.search("[,=]", subject.id):  # cn=ann is not cn=ann,ou=x
        delimiters += ","
    if not re.search(f"[{_UNSPACED_SCRIPTS}]", subject.id):
        delimiters += _UNSPACED_SCRIPTS
    start = rf"(?<![^{delimiters}=])[{_APOSTROPHES}]*(?:mailto:)?{prefix}"
    typed_start = rf"(?:#\w+@|[,&{_UNSPACED_SCRIPTS}]){type_}:"
    end = rf"[#$]|(?:[{_APOSTROPHES}]s)?[{_APOSTROPHES}.,:]*(?![^{delimiters}&])"
    return re.compile(f"({start}|{typed_start}){id_}(?={end})")


def _without_grants(facts: Sequence[str], subject: EntityRef, marker: str) -> Sequence[str]:
    """Return the facts of a decision without the ids and the stored values of a subject's grants.

    The facts themselves show which grants those are, since another node may already have erased them from the store.
    """
    rows = [*_relationships_in(facts)]
    holders = {row.entity: row.subject for row in rows if row.subject_entity == subject}
    for link in rows:
        grant = link.subject_entity
        if grant in holders and grant.id == grant_id(RelationTuple(*link.entity, link.relation, *holders[grant])):
            others = (each for each in facts if not each.startswith(f"{grant}$"))
            facts = [each.replace(str(grant), f"{grant.type}:{marker}") for each in others]
    return facts


def _relationships_in(facts: Sequence[str]) -> Iterator[RelationTuple]:
    for fact in facts:
        with suppress(InvalidRequest):  # an attribute
            yield RelationTuple.parse(fact.partition(" ")[0])


def _contents_of(context: dict[str, Any]) -> tuple[list[Any], list[str]]:
    """Return the data and attribute values of a context, and the ``type:id`` references of its facts."""
    facts = (*context.get("tuples", ()), *context.get("attributes", ()))
    sides = [fact[side] for fact in facts for side in ("entity", "subject") if side in fact]
    values = [context.get("data"), *(fact.get("value", {}).get("data") for fact in facts)]
    return values, [f"{side.get('type')}:{side.get('id')}" for side in sides]


def _digest(request_id: str) -> str:
    return blake2b(request_id.encode(errors="replace"), digest_size=4).hexdigest()
