"""The JSON printer and reader agree with protobuf's json_format on random messages of every type."""

from __future__ import annotations

import json
from random import Random
from typing import Any

import pytest
from google.protobuf import json_format

from ringward.api.rest.field_policy import FieldPolicy
from ringward.api.rest.json_form import from_json, to_json
from ringward.api.rest.json_reader import fill_plain
from ringward.convert import context_from_proto
from ringward.model.errors import InvalidRequest
from ringward.proto.base.v1 import base_pb2, service_pb2
from tests.support.random_messages import MESSAGE_TYPES, randomize
from tests.support.seeds import seeded

every_type = pytest.mark.parametrize("kind", MESSAGE_TYPES, ids=lambda kind: kind.__name__)

_ODD_VALUES: list[Any] = [
    None,
    True,
    0,
    -1,
    2**40,
    10**400,
    7.0,
    1.5,
    "",
    "7",
    "\ud800",
    [],
    [None],
    [[]],
    {},
    {"a": 1},
]
_ODD_NAMES = ["unknown", "", "[a.b]", "@type", "tenantId", "ruleName", "leaf", "expand", "id\0", "ü", "\ud800"]


def mutated(value: Any, random: Random) -> Any:
    """Return JSON with a few values replaced and a few members added."""
    if random.random() < 0.04:
        return random.choice(_ODD_VALUES)
    if isinstance(value, list):
        return [mutated(item, random) for item in value]
    if isinstance(value, dict):
        added = {random.choice(_ODD_NAMES): random.choice(_ODD_VALUES)} if random.random() < 0.1 else {}
        return {name: mutated(item, random) for name, item in value.items()} | added
    return value


def add_nulls(members: Any, descriptor: Any) -> None:
    if descriptor is None or descriptor.full_name.startswith("google.protobuf."):
        return
    for field in descriptor.fields:
        held = field.message_type
        if field.name not in members:
            if held and not field.containing_oneof:
                members[field.name] = None
        elif held and held.GetOptions().map_entry:
            for item in members[field.name].values():
                add_nulls(item, held.fields_by_name["value"].message_type)
        else:
            for item in members[field.name] if field.is_repeated else [members[field.name]]:
                add_nulls(item, held)


def read_outcome(body: bytes, kind: Any, *, is_strict: bool) -> object:
    try:
        return from_json(body, kind, FieldPolicy(kind.DESCRIPTOR, writes=is_strict)).SerializeToString(
            deterministic=True
        )
    except InvalidRequest as error:
        return str(error)


def assert_read_as_by_json_format(body: bytes, kind: Any) -> None:
    for is_strict in (False, True):
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("ringward.api.rest.json_form.fill_plain", lambda *_, **__: False)
            expected = read_outcome(body, kind, is_strict=is_strict)
        assert read_outcome(body, kind, is_strict=is_strict) == expected, body


@every_type
def test_printed_text_is_that_of_json_format_with_nulls(kind: Any) -> None:
    for message in [kind(), *(randomize(kind(), seeded(seed)) for seed in range(20))]:
        expected = json_format.MessageToDict(
            message, preserving_proto_field_name=True, always_print_fields_with_no_presence=True
        )
        add_nulls(expected, kind.DESCRIPTOR)
        assert to_json(message).decode() == json.dumps(expected, ensure_ascii=False, separators=(",", ":"))


@every_type
def test_reading_gives_the_message_or_error_of_json_format(kind: Any, rounds) -> None:
    random = seeded(kind.__name__)
    for _ in rounds(60):
        message = randomize(kind(), random)
        value = json_format.MessageToDict(message, preserving_proto_field_name=random.random() < 0.5)
        for body in (to_json(message), json.dumps(mutated(value, random)).encode()):
            assert_read_as_by_json_format(body, kind)


@pytest.mark.parametrize(("opening", "closing"), [(b"[", b"]"), (b'{"a":', b"}")])
def test_nesting_is_limited_as_by_json_format(opening: bytes, closing: bytes) -> None:
    for depth in range(60):
        assert_read_as_by_json_format(b'{"data":{"a":%s1%s}}' % (opening * depth, closing * depth), base_pb2.Context)


def test_ordinary_requests_do_not_need_json_format() -> None:
    value = {"@type": "type.googleapis.com/base.v1.DoubleArrayValue", "data": [1, 2.5]}
    body = {
        "metadata": {"depth": 20, "snap_token": None},
        "subject": {"type": "user", "id": "1", "comment": "dropped"},
        "scope": {"doc": {"data": ["1"]}},
        "context": {"tuples": None, "attributes": [{"value": value}], "data": {"a": [1, None, {"b": True}]}},
    }
    assert fill_plain(service_pb2.PermissionLookupEntityRequest(), body, is_strict=False)


def test_context_data_is_converted_as_by_json_format() -> None:
    for seed in range(200):
        context = randomize(base_pb2.Context(), seeded(seed))
        context.ClearField("attributes")  # random ones may lack a value
        assert context_from_proto(context).data == json_format.MessageToDict(context.data)
