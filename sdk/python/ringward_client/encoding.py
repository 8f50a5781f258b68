"""Converts plain values to the fields of wire messages, as dicts, and messages back to values."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from datetime import UTC, date, datetime, timedelta
from typing import Any
from uuid import UUID

from .contract import message
from .errors import InvalidReference
from .values import Attribute, Condition, Everyone, Expansion, Fact, Match, Relationship, Selection, Subject, SubjectSet

Fields = dict[str, Any]

# Refuses what has a meaning in text forms. The node checks lengths and the remaining characters.
_reference = re.compile(r"([A-Za-z_][A-Za-z0-9_]*):([^#$*\x00-\x20\ud800-\udfff]+)").fullmatch
_KINDS: dict[type, str] = {bool: "Boolean", int: "Integer", float: "Double", str: "String"}
_COMBINATIONS = {1: "union", 2: "intersection", 3: "exclusion"}
_OPERATORS = {1: "any", 2: "all", 3: "not", 4: "in", 5: "is_true"}
_MAX_EXACT_INTEGER = 2**53


def entity_fields(text: str) -> Fields:
    """Return the fields of ``type:id``, or raise InvalidReference."""
    if found := _reference(text):
        return {"type": found[1], "id": found[2]}
    hint = "; for a group of subjects use SubjectSet or Everyone" if "#" in text or "*" in text else ""
    raise InvalidReference(f"expected type:id, without blanks or any of #$* in the id, got {text!r}{hint}")


def subject_fields(subject: Subject) -> Fields:
    """Return the fields of the subject of a question or a write, or raise InvalidReference.

    The id ``None`` is refused: ``f"user:{user.pk}"`` would make all anonymous callers one user, whom wildcards admit.
    """
    fields = _any_subject_fields(subject)
    if fields["id"] == "None":
        raise InvalidReference(
            f"the subject {fields['type']}:None comes from a missing value; pass a real id, such as 'anonymous'"
        )
    return fields


def question_fields(subject: Subject, permission: str, entity: str) -> Fields:
    """Return the fields that all kinds of checks share."""
    return {"subject": subject_fields(subject), "permission": permission, "entity": entity_fields(entity)}


def fact_fields(facts: Iterable[Fact]) -> tuple[list[Fields], list[Fields]]:
    """Return the relationships, as ``RelationshipWrite``, and the attributes."""
    items = listed(facts)
    relationships = [_write_fields(item) for item in items if not isinstance(item, Attribute)]
    return relationships, [_attribute_fields(item) for item in items if isinstance(item, Attribute)]


def filters_of(selection: Selection) -> list[Fields]:
    """Return the ``DataFilter`` fields for a selection, with the filter for relationships first.

    An empty string is refused, since it would match everything.
    """
    if not isinstance(selection, Match):
        return [{"tuple": _write_fields(selection, _any_subject_fields)["tuple"]}]
    entity = _filter_fields(selection.entity)
    is_entity_alone = selection.relation is None and selection.subject is None
    if selection.attribute is None:
        relation = "" if selection.relation is None else _named(selection.relation)
        tuples = {
            "tuple_filter": {"entity": entity, "relation": relation, "subject": _filter_fields(selection.subject)}
        }
        return [tuples, {"attribute_filter": {"entity": entity}}] if is_entity_alone else [tuples]
    if not is_entity_alone:
        raise InvalidReference(f"an attribute has no relation or subject, got {selection}")
    return [{"attribute_filter": {"entity": entity, "attributes": [_named(selection.attribute)]}}]


def context_of(data: Mapping[str, object] | None, facts: Iterable[Fact]) -> Any:
    """Return the ``Context`` message for rule data and contextual facts.

    Raises TypeError or ValueError for a value that cannot be sent exactly.
    """
    relationships, attributes = fact_fields(facts)
    # Besides ``tuple``, a relationship's fields can only be its times.
    if any(len(fields) > 1 for fields in relationships):
        raise ValueError("a contextual relationship cannot have a start or an end")
    context = message("base.v1.Context")(tuples=[fields["tuple"] for fields in relationships], attributes=attributes)
    if data:
        context.data.update(_json(data, "context"))
    return context


def listed(items: object) -> list[Any]:
    """Return the items as a list, treating a string or any other single value as a list of one."""
    return [items] if isinstance(items, str) or not isinstance(items, Iterable) else list(items)


def fact_of(holder: Any) -> Relationship | Attribute:
    """Return the value in a message that has either ``tuple`` or ``attribute``."""
    if not holder.HasField("tuple"):
        return attribute_of(holder.attribute)
    row = holder.tuple
    return Relationship(f"{row.entity.type}:{row.entity.id}", row.relation, subject_of(row.subject))


def evidence_of(evidence: Any) -> Relationship | Attribute:
    """Return the value in an ``Evidence``; a relationship has its end."""
    fact = fact_of(evidence)
    if isinstance(fact, Relationship) and evidence.HasField("until"):
        return replace(fact, ends_at=datetime.fromtimestamp(evidence.until.seconds, UTC))
    return fact


def attribute_of(item: Any) -> Attribute:
    """Return a ``base.v1.Attribute`` as a plain value."""
    return Attribute(f"{item.entity.type}:{item.entity.id}", item.attribute, value_of(item))


def value_of(attribute: Any) -> Any:
    """Return the value of a ``base.v1.Attribute``."""
    return _unpacked(attribute.value)


def changed_fact_of(change: Any) -> Any:
    """Return the value in a ``FeedChange`` or a ``Relationship``; a relationship has its times."""
    return replace(fact_of(change), **times_of(change))


def times_of(found: Any) -> Fields:
    """Return those of the fields ``starts_at`` and ``ends_at`` that a message has."""
    names = [name for name in ("starts_at", "ends_at") if found.HasField(name)]
    return {name: datetime.fromtimestamp(getattr(found, name).seconds, UTC) for name in names}


def condition_of(found: Any) -> Condition:
    """Return the value of a ``ringward.v1.Condition``."""
    operator = _OPERATORS.get(found.operator, str(found.operator))
    return Condition(operator, tuple(map(condition_of, found.operands)), found.column, tuple(found.values))


def expansion_of(node: Any) -> Expansion:
    """Return the value of a ``base.v1.Expand``."""
    of = (f"{node.entity.type}:{node.entity.id}", node.permission)
    leaf = node.leaf
    if node.HasField("expand"):
        operator = _COMBINATIONS.get(node.expand.operation, str(node.expand.operation))
        return Expansion(*of, operator, tuple(map(expansion_of, node.expand.children)))
    if leaf.HasField("value"):
        return Expansion(*of, "attribute", values={node.permission: _unpacked(leaf.value)})
    if leaf.HasField("values"):
        return Expansion(*of, "rule", values={name: _unpacked(each) for name, each in leaf.values.values.items()})
    return Expansion(*of, "subjects", subjects=tuple(map(subject_of, leaf.subjects.subjects)))


def names_of(names: Iterable[str], argument: str) -> list[str]:
    """Return the validated names of a filter.

    Raises:
        InvalidReference: The list is empty, which the node would treat as matching all names.
    """
    if not (found := [*map(_named, listed(names))]):
        raise InvalidReference(f"{argument} is empty; leave it out to match all")
    return found


def exact_timestamp(time: datetime | timedelta) -> Fields:
    """Return the fields of a timestamp, including the fraction of a second.

    A timedelta counts from now.
    """
    time = datetime.now(UTC) + time if isinstance(time, timedelta) else time
    return {"seconds": int(_zoned(time).timestamp()), "nanos": time.microsecond * 1000}


def _any_subject_fields(subject: Subject) -> Fields:
    if isinstance(subject, Everyone):
        return {"type": _named(subject.type), "id": "*"}
    if isinstance(subject, SubjectSet):
        return {**entity_fields(subject.entity), "relation": _named(subject.relation)}
    return entity_fields(subject)


def subject_of(found: Any) -> Subject:
    """Return the value of a ``base.v1.Subject``."""
    if found.relation:
        return SubjectSet(f"{found.type}:{found.id}", found.relation)
    return Everyone(found.type) if found.id == "*" else f"{found.type}:{found.id}"


def _unpacked(value: Any) -> Any:
    data = message(value.type_url.rpartition("/")[2]).FromString(value.value).data
    return data if isinstance(data, bool | int | float | str) else list(data)


def _named(name: str) -> str:
    if not name.isidentifier():
        raise InvalidReference(f"expected the name of a type, relation or attribute, got {name!r}")
    return name


def _filter_fields(part: Subject | None) -> Fields:
    """Return the filter fields for the entity or the subject of a ``Match``."""
    if part is None:
        return {}
    if isinstance(part, str) and ":" not in part:
        return {"type": _named(part)}
    fields = _any_subject_fields(part)
    fields["ids"] = [fields.pop("id")]
    return fields


def _write_fields(item: str | Relationship, encode_subject: Callable[[Subject], Fields] = subject_fields) -> Fields:
    item = Relationship.parse(item) if isinstance(item, str) else item
    row = {
        "entity": entity_fields(item.entity),
        "relation": _named(item.relation),
        "subject": encode_subject(item.subject),
    }
    times = {"starts_at": item.starts_at, "ends_at": item.ends_at}
    return {"tuple": row, **{name: _timestamp(time) for name, time in times.items() if time is not None}}


def _timestamp(time: datetime | timedelta) -> Fields:
    return {"seconds": exact_timestamp(time)["seconds"]}


def _zoned(time: datetime) -> datetime:
    if time.utcoffset() is None:
        raise ValueError(f"the time {time} has no zone; give it one, such as datetime.UTC")
    return time


def _attribute_fields(item: Attribute) -> Fields:
    is_single = isinstance(item.value, bool | int | float | str)
    values = listed(item.value)
    kind = item.kind or next((kind for kind in _KINDS if values and all(isinstance(v, kind) for v in values)), None)
    if kind is None or kind not in _KINDS:
        raise TypeError(f"attribute {item.name!r}: give kind=bool, int, float or str for the value {item.value!r}")
    name = f"base.v1.{_KINDS[kind]}{'' if is_single else 'Array'}Value"
    encoded = message(name)(data=item.value if is_single else values).SerializeToString()
    packed = message("google.protobuf.Any")(type_url=f"type.googleapis.com/{name}", value=encoded)
    return {"entity": entity_fields(item.entity), "attribute": item.name, "value": packed}


def _json(value: object, path: str) -> Any:
    match value:
        case int() if abs(value) > _MAX_EXACT_INTEGER:
            raise ValueError(f"{path}: {value} would be rounded, as numbers are sent as doubles; send it as a string")
        case None | bool() | int() | float() | str():
            return value
        case datetime():
            return _zoned(value).isoformat()
        case date() | UUID():
            return str(value)
        case Mapping() if all(isinstance(key, str) for key in value):
            return {key: _json(item, f"{path}.{key}") for key, item in value.items()}
        case list() | tuple() | set() | frozenset():
            return [_json(item, path) for item in value]
    raise TypeError(f"{path}: {value!r} cannot be sent; use JSON types, times or UUIDs")
