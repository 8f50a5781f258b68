"""Converts protobuf messages to the types of ``model/`` and back.

Messages must have passed the API's validation. That validation does not unpack an attribute's value, which is an Any,
so this module checks the value.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import UTC, datetime
from typing import Any, Protocol

from google.protobuf.any_pb2 import Any as PackedAny
from google.protobuf.message import DecodeError
from google.protobuf.struct_pb2 import Struct
from google.protobuf.struct_pb2 import Value as JsonValue
from google.protobuf.timestamp_pb2 import Timestamp

from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.check import NO_CONTEXT, Context, Verdict
from ringward.model.errors import ErrorCode, InvalidRequest
from ringward.model.expand import Branch, Combination, Expansion, Subjects, Value, Values
from ringward.model.periods import ALWAYS, Period, Relationship
from ringward.model.tuples import EntityRef, RelationTuple, SubjectRef
from ringward.proto.base.v1 import base_pb2 as pb
from ringward.storage.base import Bundle, BundleOperation
from ringward.storage.reads import AttributeFilter, TupleFilter

_MAX_NAMES = 1000

MAX_CONTEXTUAL = 20_000
"""The limit on a request's contextual tuples and attributes. The engine needs a tenth of a second for so many."""

TYPE_URL_PREFIX = "type.googleapis.com/base.v1."

_VALUE_MESSAGES: dict[AttributeKind, type[Any]] = {  # eight classes that share no type but Message
    AttributeKind.BOOLEAN: pb.BooleanValue,
    AttributeKind.BOOLEAN_ARRAY: pb.BooleanArrayValue,
    AttributeKind.STRING: pb.StringValue,
    AttributeKind.STRING_ARRAY: pb.StringArrayValue,
    AttributeKind.INTEGER: pb.IntegerValue,
    AttributeKind.INTEGER_ARRAY: pb.IntegerArrayValue,
    AttributeKind.DOUBLE: pb.DoubleValue,
    AttributeKind.DOUBLE_ARRAY: pb.DoubleArrayValue,
}

_KINDS = {f"{TYPE_URL_PREFIX}{message.DESCRIPTOR.name}": kind for kind, message in _VALUE_MESSAGES.items()}

RESULTS = {
    Verdict.ALLOWED: pb.CheckResult.CHECK_RESULT_ALLOWED,
    Verdict.DENIED: pb.CheckResult.CHECK_RESULT_DENIED,
}
VERDICTS = {result: verdict for verdict, result in RESULTS.items()}

_OPERATIONS = {
    Combination.UNION: pb.ExpandTreeNode.OPERATION_UNION,
    Combination.INTERSECTION: pb.ExpandTreeNode.OPERATION_INTERSECTION,
    Combination.EXCLUSION: pb.ExpandTreeNode.OPERATION_EXCLUSION,
}

_new_tuple = tuple.__new__  # creates a named tuple in half the time of its constructor


def entity_from_proto(entity: pb.Entity) -> EntityRef:
    """Convert a message to an entity."""
    return _new_tuple(EntityRef, (entity.type, entity.id))


def subject_from_proto(subject: pb.Subject) -> SubjectRef:
    """Convert a message to a subject."""
    return _new_tuple(SubjectRef, (subject.type, subject.id, subject.relation))


def tuple_from_proto(row: pb.Tuple) -> RelationTuple:
    """Convert a message to a relation tuple."""
    entity = row.entity
    subject = row.subject
    return _new_tuple(RelationTuple, (entity.type, entity.id, row.relation, subject.type, subject.id, subject.relation))


def tuple_to_proto(row: RelationTuple) -> pb.Tuple:
    """Convert a relation tuple to a message."""
    message = pb.Tuple()
    fill_tuple(message, row)
    return message


def fill_tuple(message: pb.Tuple, row: RelationTuple) -> None:
    """Set the fields of a message from a relation tuple.

    For a message inside a larger one, this is several times as fast as building it and copying it there.
    """
    entity = message.entity
    subject = message.subject
    entity.type, entity.id, message.relation, subject.type, subject.id, subject.relation = row


def attribute_from_proto(attribute: pb.Attribute) -> Attribute:
    """Convert a message to an attribute.

    Raises:
        InvalidRequest: The value has none of the eight attribute types (ATTRIBUTE_TYPE_MISMATCH).
    """
    entity = attribute.entity
    try:
        value = value_from_any(attribute.value)
    except ValueError as error:
        message = f"attribute {attribute.attribute!r} of {entity.type}:{entity.id}: {error}"
        raise InvalidRequest(message, ErrorCode.ATTRIBUTE_TYPE_MISMATCH) from error
    return Attribute(entity.type, entity.id, attribute.attribute, value)


def attribute_to_proto(attribute: Attribute) -> pb.Attribute:
    """Convert an attribute to a message."""
    return pb.Attribute(
        entity=pb.Entity(type=attribute.entity_type, id=attribute.entity_id),
        attribute=attribute.name,
        value=value_to_any(attribute.value),
    )


def value_from_any(packed: PackedAny) -> AttributeValue:
    """Unpack an attribute value from an Any.

    Raises:
        ValueError: It has none of the eight attribute types, or cannot be decoded. The message quotes the type URL.
    """
    kind = _KINDS.get(packed.type_url)
    if kind is None:
        raise ValueError(f"expected a value of {TYPE_URL_PREFIX}BooleanValue or its like, got {packed.type_url!r}")
    message = _VALUE_MESSAGES[kind]()
    try:
        message.ParseFromString(packed.value)
    except DecodeError as error:
        raise ValueError(f"the bytes are not a {packed.type_url}") from error
    return AttributeValue(kind, tuple(message.data) if kind.is_array else message.data)


def value_to_any(value: AttributeValue) -> PackedAny:
    """Pack an attribute value into an Any."""
    packed = PackedAny()
    packed.Pack(_VALUE_MESSAGES[value.kind](data=value.value))
    return packed


def context_from_proto(context: pb.Context) -> Context:
    """Convert a message to a context.

    Raises:
        InvalidRequest: It has more than ``MAX_CONTEXTUAL`` tuples and attributes, or an invalid attribute.
    """
    tuples = context.tuples
    attributes = context.attributes
    if not (tuples or attributes):
        data = _plain_struct(context.data) if context.HasField("data") else None
        return Context((), (), data) if data else NO_CONTEXT
    items = len(tuples) + len(attributes)
    if items > MAX_CONTEXTUAL:
        raise InvalidRequest(f"the context has {items} tuples and attributes; at most {MAX_CONTEXTUAL} are accepted")
    return Context(
        tuples=tuple(map(tuple_from_proto, tuples[:])),  # a slice is faster to iterate than protobuf's container
        attributes=tuple(map(attribute_from_proto, attributes[:])),
        data=_plain_struct(context.data),
    )


def context_to_proto(context: Context) -> pb.Context:
    """Convert a context to a message."""
    data = Struct()
    data.update(dict(context.data))
    return pb.Context(
        tuples=[tuple_to_proto(row) for row in context.tuples],
        attributes=[attribute_to_proto(attribute) for attribute in context.attributes],
        data=data,
    )


def checked_context_to_proto(context: Context) -> pb.Context:
    """Convert a context from a file or an option to a message.

    Raises:
        InvalidRequest: Protobuf cannot carry its data.
    """
    try:
        return context_to_proto(context)
    except (RecursionError, DecodeError) as error:
        raise InvalidRequest("the context data is nested too deep; a request holds about 30 levels") from error
    except OverflowError as error:
        raise InvalidRequest("the context data has a number that is too large for a double") from error


def arguments_from_proto(arguments: Sequence[pb.Argument]) -> tuple[str, ...]:
    """Return the attribute names of rule arguments.

    Raises:
        InvalidRequest: An argument has no name (INTERNAL).
    """
    if not arguments:
        return ()
    names = tuple(argument.computed_attribute.name for argument in arguments)
    if "" in names:
        raise InvalidRequest("every argument must be a computed_attribute with a name", ErrorCode.INTERNAL)
    return names


def time_from_proto(timestamp: Timestamp) -> datetime:
    """Convert a timestamp to a time in UTC.

    Raises:
        InvalidRequest: It is out of range.
    """
    try:
        return timestamp.ToDatetime(UTC)
    except (ValueError, OverflowError) as error:
        raise InvalidRequest(f"{timestamp.seconds} s is no time from year 1 to 9999") from error


def time_to_proto(time: datetime) -> Timestamp:
    """Convert a time to a timestamp."""
    timestamp = Timestamp()
    timestamp.FromDatetime(time)
    return timestamp


class _PeriodMessage(Protocol):
    """A message with a start and an end."""

    @property
    def starts_at(self) -> Timestamp: ...

    @property
    def ends_at(self) -> Timestamp: ...

    def HasField(self, field_name: Any, /) -> bool: ...  # noqa: N802 - protobuf's name


class _TimedMessage(_PeriodMessage, Protocol):
    """A message with a relationship and its times."""

    @property
    def tuple(self) -> pb.Tuple: ...


def period_from_proto(message: _PeriodMessage) -> Period:
    """Return the period between a message's ``starts_at`` and ``ends_at``.

    Raises:
        InvalidRequest: A time is out of range, or ``Period.between`` rejects the two.
    """
    start = time_from_proto(message.starts_at) if message.HasField("starts_at") else None
    end = time_from_proto(message.ends_at) if message.HasField("ends_at") else None
    return Period.between(start, end) if start or end else ALWAYS


def relationship_from_proto(message: _TimedMessage) -> Relationship:
    """Convert a message to a relationship with its period.

    Raises:
        InvalidRequest: Its times are invalid (VALIDATION). The error names the relationship.
    """
    key = tuple_from_proto(message.tuple)
    try:
        return Relationship(key, period_from_proto(message))
    except InvalidRequest as error:
        raise InvalidRequest(f"relationship {key}: {error}", ErrorCode.VALIDATION) from error


def period_to_proto(period: Period) -> tuple[Timestamp | None, Timestamp | None]:
    """Return the values for the fields ``starts_at`` and ``ends_at``."""
    start, end = (None if bound is None else Timestamp(seconds=bound) for bound in period)
    return start, end


def fill_period(message: _PeriodMessage, period: Period) -> None:
    """Set the fields ``starts_at`` and ``ends_at``."""
    if period.starts_at is not None:
        message.starts_at.CopyFrom(Timestamp(seconds=period.starts_at))
    if period.ends_at is not None:
        message.ends_at.CopyFrom(Timestamp(seconds=period.ends_at))


def ensure_names(field: str, names: Collection[str]) -> None:
    """Raise InvalidRequest if a filter lists an empty name, or too many."""
    if "" in names or len(names) > _MAX_NAMES:
        raise InvalidRequest(f"{field} must be up to {_MAX_NAMES} names, none of them empty", ErrorCode.VALIDATION)


def tuple_filter_from_proto(where: pb.TupleFilter) -> TupleFilter:
    """Convert a message to a tuple filter, in which empty fields match everything."""
    return TupleFilter(
        entity_type=where.entity.type,
        entity_ids=tuple(where.entity.ids),
        relation=where.relation,
        subject_type=where.subject.type,
        subject_ids=tuple(where.subject.ids),
        subject_relation=where.subject.relation,
    )


def attribute_filter_from_proto(where: pb.AttributeFilter) -> AttributeFilter:
    """Convert a message to an attribute filter, in which empty fields match everything."""
    return AttributeFilter(
        entity_type=where.entity.type,
        entity_ids=tuple(where.entity.ids),
        names=tuple(where.attributes),
    )


def bundle_from_proto(bundle: pb.DataBundle) -> Bundle:
    """Convert a message to a bundle, without parsing its templates."""
    operations = [
        BundleOperation(
            relationships_write=tuple(operation.relationships_write),
            relationships_delete=tuple(operation.relationships_delete),
            attributes_write=tuple(operation.attributes_write),
            attributes_delete=tuple(operation.attributes_delete),
        )
        for operation in bundle.operations
    ]
    return Bundle(bundle.name, tuple(bundle.arguments), tuple(operations))


def bundle_to_proto(bundle: Bundle) -> pb.DataBundle:
    """Convert a bundle to a message."""
    operations = [
        pb.Operation(
            relationships_write=operation.relationships_write,
            relationships_delete=operation.relationships_delete,
            attributes_write=operation.attributes_write,
            attributes_delete=operation.attributes_delete,
        )
        for operation in bundle.operations
    ]
    return pb.DataBundle(name=bundle.name, arguments=bundle.arguments, operations=operations)


def _plain_struct(struct: Struct) -> dict[str, Any]:
    fields = struct.fields
    return {key: _plain_value(fields[key]) for key in fields}


def _plain_value(value: JsonValue) -> Any:
    match value.WhichOneof("kind"):
        case "struct_value":
            return _plain_struct(value.struct_value)
        case "list_value":
            return [_plain_value(item) for item in value.list_value.values]
        case "null_value" | None:
            return None
        case kind:
            return getattr(value, kind)


def expansion_to_proto(expansion: Expansion) -> pb.Expand:
    """Convert an expansion tree to one nested message."""
    message = pb.Expand(
        entity=pb.Entity(type=expansion.entity.type, id=expansion.entity.id),
        permission=expansion.permission,
        arguments=[pb.Argument(computed_attribute=pb.ComputedAttribute(name=name)) for name in expansion.arguments],
    )
    match expansion.node:
        case Branch(combination, children):
            message.expand.operation = _OPERATIONS[combination]
            message.expand.children.extend(expansion_to_proto(child) for child in children)
        case Subjects(subjects):
            listed = [pb.Subject(type=s.type, id=s.id, relation=s.relation) for s in subjects]
            message.leaf.subjects.CopyFrom(pb.Subjects(subjects=listed))
        case Value(value):
            message.leaf.value.CopyFrom(value_to_any(value))
        case Values(values):
            packed = {name: value_to_any(value) for name, value in values.items()}
            message.leaf.values.CopyFrom(pb.Values(values=packed))
    return message


def varint(number: int) -> bytes:
    """Encode a protobuf varint: seven bits in each byte, lowest first; the eighth bit says that more follow."""
    digits = bytearray()
    while higher := number >> 7:
        digits.append(number & 0x7F | 0x80)
        number = higher
    return bytes([*digits, number])
