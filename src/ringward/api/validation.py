"""Validates requests by the rules that their .proto files state.

The contract states the rules as ``validate.rules`` options. For each message type they are compiled, once, into the
source of one function, which takes half the time of a closure for each rule. It tests the fields in the order of their
numbers and returns the first failure. Nested messages without any rule are skipped. For example:

    def validate_3(message):
        value = message.depth
        if value < 3: return 'invalid PermissionCheckRequestMetadata.Depth: value must be greater than or equal to 3'
        return None

The source is made of descriptors alone; nothing of a request enters it.

Only the kinds of rule that the contract uses are understood. Any other is refused while compiling, since a rule that
is skipped in silence is a hole. The options are those of protoc-gen-validate.

Ids of entities and subjects are stricter than their pattern, which cannot portably say which characters beyond ASCII
are refused. They are tested by ``model.identifiers``.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache, lru_cache
from keyword import iskeyword
from typing import TYPE_CHECKING, cast

from google.protobuf.descriptor import Descriptor, FieldDescriptor, OneofDescriptor
from google.protobuf.message import Message

from ringward.model.errors import InvalidRequest
from ringward.model.identifiers import has_id_characters, id_fault
from ringward.proto.validate import validate_pb2
from ringward.proto.validate.validate_pb2 import FieldRules, Int32Rules, RepeatedRules, StringRules, UInt32Rules

if TYPE_CHECKING:  # the stubs know what an extension extends and holds; at run time there is no such type
    from google.protobuf.descriptor_pb2 import FieldOptions, OneofOptions
    from google.protobuf.internal.extension_dict import _ExtensionFieldDescriptor

type _Validator = Callable[[Message], str | None]
"""Returns None for a valid message, else the first failure in the words clients read."""

_CAUSED_BY = ": embedded message failed validation | caused by: "
_CACHED_NAMES = 1024
_MAX_CACHED_BYTES = 128
_ID_FIELDS = frozenset({"base.v1.Entity.id", "base.v1.Subject.id"})
_RULES = cast("_ExtensionFieldDescriptor[FieldOptions, FieldRules]", validate_pb2.rules)
_REQUIRED = cast("_ExtensionFieldDescriptor[OneofOptions, bool]", validate_pb2.required)

UNDERSTOOD = frozenset(
    {
        "message.required",
        "message.skip",
        "string.pattern",
        "string.max_bytes",
        "string.ignore_empty",
        "int32.gte",
        "int32.ignore_empty",
        "uint32.gte",
        "uint32.ignore_empty",
        "repeated.min_items",
        "repeated.max_items",
        "enum.defined_only",
        "repeated.items.message.required",  # holds by itself: a list in protobuf has no place for a missing message
    }
)
"""The kinds of rule the contract uses, as paths into ``validate.FieldRules``."""


def check_fields(message: Message) -> None:
    """Raise InvalidRequest for the first field, by number, that breaks a rule of the contract.

    The error reads ``invalid <Message>.<Field>: <what is wrong>`` with the field's name in Go's spelling, followed for
    a fault further down by `` | caused by: <the same for that part>``. Raises NotImplementedError if the type of the
    message, or of a part it could have, states a kind of rule that is not in UNDERSTOOD.
    """
    failure = _validator_of(message.DESCRIPTOR)(message)
    if failure is not None:
        raise InvalidRequest(failure)


@cache
def _validator_of(request: Descriptor) -> _Validator:
    """Compile the validator of a request type.

    All nested types are compiled with it, so an unknown rule is found at once.
    """
    # A nested type needs a validator only if it, or a type nested in it, has a rule.
    parts = [part for part in _parts(request) if part is request or any(map(_states_rules, _parts(part)))]
    functions = {part: f"validate_{number}" for number, part in enumerate(parts)}
    namespace: dict[str, object] = {"has_id_characters": has_id_characters, "id_fault": id_fault}
    for part, function in functions.items():
        source = "\n    ".join([f"def {function}(message):", *_message_lines(part, functions, namespace)])
        exec(compile(source, f"<validator of {part.full_name}>", "exec"), namespace)  # noqa: S102 - from descriptors
    return cast("_Validator", namespace[functions[request]])


def _parts(root: Descriptor) -> Sequence[Descriptor]:
    """Return a type and all types nested in its fields, at any depth; the content of an Any cannot be known."""
    parts = [root]
    seen = {root}
    for part in parts:  # grows while it is walked
        for field in part.fields:
            if field.message_type is not None and field.message_type not in seen:
                seen.add(field.message_type)
                parts.append(field.message_type)
    return parts


def _states_rules(message: Descriptor) -> bool:
    stated_on = [message.GetOptions(), *(field.GetOptions() for field in message.fields)]
    return any(map(_rule_options, stated_on + [oneof.GetOptions() for oneof in message.oneofs]))


def _rule_options(options: Message) -> list[str]:
    names = (option.full_name for option, _ in options.ListFields())
    return [name for name in names if name.startswith("validate.")]


def _message_lines(
    message: Descriptor, functions: Mapping[Descriptor, str], namespace: dict[str, object]
) -> Iterator[str]:
    """Yield the body of a validator.

    Args:
        functions: The name of each type's validator.
        namespace: Receives the globals that the body needs.
    """
    if options := _rule_options(message.GetOptions()):
        raise NotImplementedError(f"{message.full_name}: {options}")
    for field in sorted(message.fields, key=lambda field: field.number):
        rules = _rules_of(field)
        if violations := list(_violations(field, rules, namespace)):
            yield f"value = {_access(field)}"
            yield from (f"if {condition}: {_fail(field, text)}" for condition, text in violations)
        if field.full_name in _ID_FIELDS:
            yield f"if not has_id_characters(value): {_fail(field, 'value ')} + id_fault(value)"
        yield from _part_lines(field, rules, functions)
    for oneof in message.oneofs:
        if oneof.GetOptions().Extensions[_REQUIRED]:
            yield f"if message.WhichOneof({oneof.name!r}) is None: {_fail(oneof, 'value is required')}"
    yield "return None"


def _rules_of(field: FieldDescriptor) -> FieldRules:
    rules = field.GetOptions().Extensions[_RULES]
    if unknown := set(_kinds(rules)) - UNDERSTOOD:
        raise NotImplementedError(f"{field.full_name}: rule {min(unknown)}")
    return rules


def _kinds(rules: Message) -> Iterator[str]:
    """Yield the paths of the stated rules, such as ``string.pattern``.

    An empty group of rules counts as a rule, such as ``string``.
    """
    for option, value in rules.ListFields():
        below = list(_kinds(value)) if isinstance(value, Message) else []
        if below:
            yield from (f"{option.name}.{kind}" for kind in below)
        else:
            yield option.name


def _violations(field: FieldDescriptor, rules: FieldRules, namespace: dict[str, object]) -> Iterator[tuple[str, str]]:
    """Yield each way in which a field can be invalid: a condition on ``value``, and the text of the failure."""
    match rules.WhichOneof("type"):
        case "string":
            yield from _string_violations(rules.string, namespace, is_id=field.full_name in _ID_FIELDS)
        case "int32":
            yield _minimum_violation(rules.int32)
        case "uint32":
            yield _minimum_violation(rules.uint32)
        case "enum" if rules.enum.defined_only and field.enum_type is not None:
            defined = set(field.enum_type.values_by_number)
            yield f"value not in {defined}", "value must be one of the defined enum values"
        case "repeated" if rules.repeated.HasField("min_items") or rules.repeated.HasField("max_items"):
            yield _count_violation(rules.repeated)


def _string_violations(rules: StringRules, namespace: dict[str, object], *, is_id: bool) -> Iterator[tuple[str, str]]:
    if rules.HasField("max_bytes"):
        limit = rules.max_bytes
        too_long = f"len(value) > {limit // 4} and len(value.encode()) > {limit}"  # a character has up to four bytes
        yield too_long, f"value length must be at most {limit} bytes"
    if rules.pattern and not is_id:
        search = f"search_{len(namespace)}"
        matches = _re2(rules.pattern).search
        is_short = 0 < rules.max_bytes <= _MAX_CACHED_BYTES  # tested first, which bounds the cache's memory
        namespace[search] = _cached(matches) if is_short else matches
        mismatch = f"value and not {search}(value)" if rules.ignore_empty else f"not {search}(value)"
        yield mismatch, f"value does not match regex pattern {json.dumps(rules.pattern)}"


@cache
def _cached(search: Callable[[str], object]) -> Callable[[str], object]:
    """Return a search with a cache, shared by all fields with its pattern: requests repeat a few names."""
    return lru_cache(_CACHED_NAMES)(search)


def _re2(pattern: str) -> re.Pattern[str]:
    r"""Compile a pattern with the semantics of RE2.

    There ``$`` matches only at the very end, not before a final newline, and character classes are ASCII. Raises
    NotImplementedError for a ``$`` anywhere but at the end of the pattern.
    """
    anchored = pattern.endswith("$") and not pattern.endswith(r"\$")
    body = pattern.removesuffix("$") if anchored else pattern
    if "$" in body:
        raise NotImplementedError(f"$ inside of a pattern: {pattern}")
    return re.compile(body + r"\Z" if anchored else body, re.ASCII)


def _minimum_violation(rules: Int32Rules | UInt32Rules) -> tuple[str, str]:
    too_small = f"value and value < {rules.gte}" if rules.ignore_empty else f"value < {rules.gte}"
    return too_small, f"value must be greater than or equal to {rules.gte}"


def _count_violation(rules: RepeatedRules) -> tuple[str, str]:
    min_items = rules.min_items
    max_items = rules.max_items
    if not rules.HasField("max_items"):
        return f"len(value) < {min_items}", f"value must contain at least {min_items} item(s)"
    wanted = (
        f"between {min_items} and {max_items} items, inclusive" if min_items else f"no more than {max_items} item(s)"
    )
    return f"not {min_items} <= len(value) <= {max_items}", f"value must contain {wanted}"


def _part_lines(field: FieldDescriptor, rules: FieldRules, functions: Mapping[Descriptor, str]) -> Iterator[str]:
    """Yield the lines that validate the messages a field holds, and that a required one is set."""
    held = field.message_type
    is_map = held is not None and held.GetOptions().map_entry
    if held is not None and is_map:
        held = held.fields_by_name["value"].message_type
    if held is None:
        return
    validate = None if rules.message.skip else functions.get(held)
    place = _place(field)
    if field.is_repeated:
        if validate:
            keys = "sorted(items)" if is_map else "range(len(items))"  # sorted: the same request always fails alike
            yield f"if items := {_access(field)}:"
            yield f"    for key in {keys}:"
            yield f"        if failure := {validate}(items[key]): return f'{place}[{{key}}]{_CAUSED_BY}' + failure"
        return
    is_set = f"message.HasField({field.name!r})"
    is_required = rules.message.required and field.containing_oneof is None  # what is set in a oneof is not missing
    if is_required:
        yield f"if not {is_set}: {_fail(field, 'value is required')}"
    if validate:
        guard = "" if is_required else f"{is_set} and "
        yield f"if {guard}(failure := {validate}({_access(field)})): return {place + _CAUSED_BY!r} + failure"


def _access(field: FieldDescriptor) -> str:
    return f"getattr(message, {field.name!r})" if iskeyword(field.name) else f"message.{field.name}"


def _fail(field: FieldDescriptor | OneofDescriptor, text: str) -> str:
    return "return " + repr(f"{_place(field)}: {text}")


def _place(field: FieldDescriptor | OneofDescriptor) -> str:
    """Return the start of a field's error, in Go's spelling, which clients know.

    For the field ``tenant_id`` that is ``invalid PermissionCheckRequest.TenantId``.
    """
    *_, message, name = field.full_name.split(".")
    return f"invalid {message}." + "".join(word[:1].upper() + word[1:] for word in name.split("_"))
