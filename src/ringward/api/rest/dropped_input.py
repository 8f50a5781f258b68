"""Refuses or logs the parts of a REST request that do not reach its message.

A dropped filter makes a call return or change too much. So a dropped part is refused if it stands for a restriction in
``filter_names``, and the request does not set that restriction too. Inside ``filter``, every dropped value but a
comment is refused. So is a field in camel case that can select data, at any depth. All this holds for ``ringward.v1``
only, and the last for deletes too. A write also refuses every unknown field that is not known to be harmless.
Any other dropped part is logged.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from itertools import islice
from typing import Any
from urllib.parse import parse_qsl

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from ringward.api.ignored_input import warn_ignored, warn_of_headers
from ringward.api.rest.field_names import DroppedField, field_in_camel_case
from ringward.api.rest.filter_names import (
    RESTRICTIONS,
    WRAPPERS,
    RestrictingField,
    is_comment,
    key_of,
    restriction_named,
)
from ringward.api.rest.request import HttpRequest
from ringward.api.services import Rpc
from ringward.model.errors import InvalidRequest
from ringward.proto.served import SERVICE_FILES

_MAX_LOGGED = 10  # per request, so that one cannot use up the log's limit
_MAX_PATH_LENGTH = 100  # no restriction has a longer name
_MAX_LEVELS = 4  # how deep a dropped value is examined
_INDEX = re.compile(r"\[.*?\]")
# Numbers and switches only tune a call, as the size of a page does, unless ``filter_names`` lists them.
_SELECTING_TYPES = (FieldDescriptor.CPPTYPE_STRING, FieldDescriptor.CPPTYPE_MESSAGE, FieldDescriptor.CPPTYPE_ENUM)
_READ_OPTIONS = ("snap_token", "snapToken", "depth")
_SCHEMA_VERSION = ("schema_version", "schemaVersion")


def is_harmless_in_write(rpc: Rpc, field: DroppedField) -> bool:
    """Return whether the RPC is one of Permify's, and writes the same without this unknown field.

    Permify drops unknown fields, so applications send the same metadata with every call. Harmless are the metadata of
    other calls, comments, and fields without a value.
    """
    if not rpc.name.startswith("/base.v1."):
        return False
    if field.path == "metadata" and isinstance(field.value, dict):
        return all(_is_harmless(rpc, f"metadata.{name}", value) for name, value in field.value.items())
    return _is_harmless(rpc, field.path, field.value)


def refuse_dropped_filters(rpc: str, dropped: Sequence[DroppedField], request: Message) -> None:
    """Raise InvalidRequest for a dropped field of the body that was meant to restrict the call."""
    # Test this first, since its error names the right field.
    if rpc in RESTRICTIONS:
        _refuse_lost_restrictions(rpc, dropped, request)
    if rpc.startswith("/ringward.v1."):
        _refuse_camel_case(dropped, request)
        _refuse_keys_in_filter(rpc, dropped, request)
    elif rpc == "/base.v1.Data/Delete" and request.HasField("tuple_filter") and request.HasField("attribute_filter"):
        # The request is valid, so the call would report success without the revocation.
        _refuse_camel_case(dropped, request)


def refuse_filters_in_query(rpc: str, query: bytes, request: Message) -> None:
    """Raise InvalidRequest for a parameter of the query string that was meant to restrict the call or a nested one."""
    if rpc not in RESTRICTIONS:
        return
    for name, value in _parameters(query):
        if value.lower() in ("false", "0"):
            continue
        if restriction := _lost_restriction(rpc, name, request):
            advice = f"send {restriction.field!r} in the body" if restriction.field else _advice(rpc, restriction)
            raise InvalidRequest(f"the query string has {name!r}, but this call reads only its JSON body; {advice}")
    for _, value in request.ListFields():
        if isinstance(value, Message):
            refuse_filters_in_query(_restricted_rpc_of(value.DESCRIPTOR.full_name), query, value)


def warn_of_fields(rpc: str, dropped: Sequence[DroppedField]) -> None:
    """Log the dropped fields of a body that was accepted."""
    by_name = {_INDEX.sub("", field.path[:_MAX_PATH_LENGTH]): field for field in dropped if not _is_empty(field.value)}
    for name, field in islice(by_name.items(), _MAX_LOGGED):
        if field.choices:
            warn_ignored(rpc, "the value of", f"use one of {', '.join(field.choices)}", name=name)
        else:
            hint = "the API reference lists the fields of each call"
            warn_ignored(rpc, "the field", hint, name=name, known=field.message.fields_by_name)


def warn_of_head(call: str, request: HttpRequest) -> None:
    """Log the query parameters of a request that was accepted, and its unknown headers."""
    warn_of_headers(request.headers)
    if request.query:
        for name, _ in _parameters(request.query)[:_MAX_LOGGED]:
            warn_ignored(call, "the query parameter", "send fields in the JSON body", name=name)


def _is_harmless(rpc: Rpc, path: str, value: Any) -> bool:
    name = path.removeprefix("metadata.")
    if name in _READ_OPTIONS or is_comment(path.rpartition(".")[2]):
        return True
    is_blank = value in (None, "", [], {})
    if name in _SCHEMA_VERSION:
        # A write that has metadata takes its version there, so this one is misplaced.
        return is_blank or "metadata" not in rpc.descriptor.input_type.fields_by_name
    # A delete that loses "id": "" would delete the rows of all ids.
    may_restrict = rpc.descriptor.name.startswith("Delete") and path.partition(".")[0] != "metadata"
    return is_blank and not may_restrict


@cache
def _restricted_rpc_of(request_type: str) -> str:
    """Return the name of an RPC with restrictions that takes a type of request; empty if there is none."""
    for file in SERVICE_FILES:
        for service in file.services_by_name.values():
            for method in service.methods:
                rpc = f"/{service.full_name}/{method.name}"
                if rpc in RESTRICTIONS and method.input_type.full_name == request_type:
                    return rpc
    return ""


def _refuse_camel_case(dropped: Iterable[DroppedField], request: Message) -> None:
    for field in dropped:
        name = field.path.rpartition(".")[2]
        meant = field_in_camel_case(name, field.message)
        # The tenant comes from the path.
        if meant is None or meant.name == "tenant_id":
            continue
        if meant.cpp_type in _SELECTING_TYPES and not _is_empty(field.value):
            path = field.path[-_MAX_PATH_LENGTH:]
            raise InvalidRequest(f"{request.DESCRIPTOR.name} has no field {path!r}; did you mean {meant.name!r}?")


def _refuse_keys_in_filter(rpc: str, dropped: Iterable[DroppedField], request: Message) -> None:
    for field in dropped:
        # The call has no field "filter" at all.
        is_whole_filter = field.path == "filter" and isinstance(field.value, dict)
        if not (is_whole_filter or field.path.startswith("filter.")):
            continue
        for path in _filter_paths(field.path, field.value):
            if _is_redundant(rpc, path, request):
                continue
            raise InvalidRequest(
                f"{request.DESCRIPTOR.name} has no field {path[:_MAX_PATH_LENGTH]!r}, so it cannot filter by it;"
                " the API reference lists the fields of each call"
            )


def _is_redundant(rpc: str, path: str, request: Message) -> bool:
    """Return whether the request also sets the field that a dropped path stands for.

    A message does not count: it may be set only in part, such as a subject with only its type.
    """
    known = restriction_named(rpc, path) if rpc in RESTRICTIONS and len(path) <= _MAX_PATH_LENGTH else None
    value = _value_at(request, known.field) if known else None
    return bool(value) and not isinstance(value, Message)


def _filter_paths(path: str, value: Any, level: int = 0) -> Iterator[str]:
    """Yield the paths of the values in a part of a filter, without comments.

    ``false`` and ``0`` count as values, since they can select rows too.
    """
    if is_comment(path.rpartition(".")[2]):
        return
    if isinstance(value, dict) and level < _MAX_LEVELS:
        for name, member in value.items():
            yield from _filter_paths(f"{path[:_MAX_PATH_LENGTH]}.{name}", member, level + 1)
    elif value not in (None, "", [], {}):
        yield path


def _refuse_lost_restrictions(rpc: str, dropped: Iterable[DroppedField], request: Message) -> None:
    for field in dropped:
        if field.choices:
            if any(field.path == each.field for each in RESTRICTIONS[rpc]):
                choices = ", ".join(field.choices)
                raise InvalidRequest(f"{field.path}: expected one of {choices}, got {str(field.value)[:100]!a}")
            continue
        for path in _paths_with_values(field.path, field.value):
            if restriction := _lost_restriction(rpc, path, request):
                raise InvalidRequest(f"{request.DESCRIPTOR.name} has no field {path!r}; {_advice(rpc, restriction)}")


def _parameters(query: bytes) -> list[tuple[str, str]]:
    """Return the query parameters that have a value; a name without ``=``, as in ``?dry_run``, means true."""
    parts = query.decode("latin-1").split("&")
    return parse_qsl("&".join(part if "=" in part else f"{part}=true" for part in parts if part))


def _paths_with_values(path: str, value: Any, level: int = 0) -> Iterator[str]:
    """Yield the path of a dropped field, or those of its members if it only groups them.

    Empty values are skipped, since they restrict nothing.
    """
    if len(path) > _MAX_PATH_LENGTH or path.startswith("context.") or _is_empty(value):
        return
    key = key_of(path)
    if key not in WRAPPERS or not isinstance(value, dict) or level == _MAX_LEVELS:
        yield path
        return
    for name, member in value.items():
        # Clients keep their own notes in metadata. Only the snap token counts, since other calls take it there.
        if key != "metadata" or key_of(name) == "snaptoken":
            yield from _paths_with_values(f"{path}.{name}", member, level + 1)


def _is_empty(value: Any, level: int = 0) -> bool:
    if isinstance(value, dict) and level < _MAX_LEVELS:
        return all(_is_empty(member, level + 1) for member in value.values())
    return not value


def _lost_restriction(rpc: str, path: str, request: Message) -> RestrictingField | None:
    """Return the restriction that a name stands for, unless the request already has it."""
    if len(path) > _MAX_PATH_LENGTH:
        return None
    found = restriction_named(rpc, path)
    if found is None or _has_value(request, found.field) or _has_value(request, found.alternative):
        return None
    return found


def _has_value(request: Message, path: str) -> bool:
    """Return whether a field of the request is set.

    A path through a list counts as unset, since each item needs a value of its own.
    """
    value = _value_at(request, path)
    return bool(value.ListFields() if isinstance(value, Message) else value)


def _value_at(request: Message, path: str) -> Any:
    value: Any = request
    for name in path.split("."):
        value = getattr(value, name, None)
    return value


def _advice(rpc: str, restriction: RestrictingField) -> str:
    if restriction.field:
        return f"did you mean {restriction.field!r}?"
    fields = ", ".join(each.field for each in RESTRICTIONS[rpc] if each.field)
    return f"the call can be restricted only by {fields}" if fields else "the call has no such option, so leave it out"
