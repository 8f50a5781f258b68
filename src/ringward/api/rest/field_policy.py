"""Decides whether a part of a REST request that does not reach its message is refused or only logged.

Permify drops unknown fields, and clients rely on that. So a field is dropped and logged, unless that would do harm:

1. A write refuses every unknown field that is not known to be harmless: ``"value": 900`` in place of ``"data": 900``
   would store 0. So do the calls that would answer another question without it.
2. Every call refuses a misspelt part of a context: without a ban in ``context.tuple``, a check would allow too much.
3. A call of ``ringward.v1`` refuses another name of a restriction, in the body or the query string, unless the request
   sets that restriction too. It would return or change too much. For the same reason it refuses every unknown value
   inside ``filter``, and a field in camel case that can select data. So does Permify's delete, for the last of these.
4. Permify's reads of tuples and attributes refuse an unknown value inside ``filter`` too.

``synonyms.py`` has the other names.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import cache
from itertools import islice
from typing import Any
from urllib.parse import parse_qsl

import structlog
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message

from ringward.api.ignored_input import warn_ignored, warn_of_headers
from ringward.api.rest.field_names import DroppedField, accepted_names, dropped_fields, field_in_camel_case, type_of
from ringward.api.rest.request import HttpRequest
from ringward.api.rest.synonyms import (
    BLANKS,
    WRAPPERS,
    Spelling,
    context_part_named,
    is_object,
    key_of,
    restriction_named,
    restrictions_of,
)
from ringward.model.errors import InvalidRequest
from ringward.model.suggestions import closest_name

log = structlog.get_logger(__name__)

_MAX_LOGGED = 10  # per request, so that one cannot use up the log's limit
_MAX_LISTED = 5  # fields in an error
_MAX_PATH_LENGTH = 100  # no restriction has a longer name
_MAX_LEVELS = 4  # how deep a dropped value is examined
_INDEX = re.compile(r"\[.*?\]")
# Numbers and switches only tune a call, as the size of a page does, unless they are listed as restrictions.
_SELECTING_TYPES = (FieldDescriptor.CPPTYPE_STRING, FieldDescriptor.CPPTYPE_MESSAGE, FieldDescriptor.CPPTYPE_ENUM)
_READ_OPTIONS = ("snap_token", "snapToken", "depth")
_SCHEMA_VERSION = ("schema_version", "schemaVersion")
_STRICT_TYPES = frozenset(
    f"ringward.v1.{name}Request" for name in ("Explain", "CountRelationships", "Past", "Undo", "Cascade", "SetLease")
)

_is_comment = re.compile(r"comments?|(_+|\$)(comment|note)s?(_\w*|\d+)?|//", re.IGNORECASE).fullmatch


class FieldPolicy:
    """Judges the unknown parts of one request. Its methods raise InvalidRequest to refuse it.

    Args:
        rpc: The full name of the RPC; empty for JSON that no call has brought.

    Attributes:
        dropped: The unknown fields and enum values that ``check_object`` has seen.
    """

    def __init__(self, request_type: Descriptor, rpc: str = "", *, writes: bool = False) -> None:
        self.dropped: list[DroppedField] = []
        self._type = request_type
        self._rpc = rpc
        self._writes = writes

    def check_object(self, members: Mapping[str, Any], message: Descriptor, place: str) -> None:
        """Apply rules 1 and 2 to one object of the body.

        Args:
            place: The path of the object, beginning with the request's type.
        """
        self.dropped += dropped_fields(members, message, place)
        known = accepted_names(message)
        for name in members:
            if name in known:
                continue
            field = DroppedField(f"{place}.{name}".partition(".")[2], members[name], message)
            if self._is_strict and not self._is_harmless(field):
                cause = self._harmful_member(field)
                raise InvalidRequest(f"{place} has no field {name[:100]!r}{cause}{_suggestion(name, message)}")
            _check_context(name, members, message, place)

    def check_refused(self, empty_request: Message) -> None:
        """Apply rule 3 to a body that could not be read, since its error names the right field, at whatever level."""
        if self._is_strict:
            self._check_filters(empty_request)

    def check_request(self, request: Message, query: bytes) -> None:
        """Apply rules 3 and 4 to a request that was read, and log the dropped fields if it is accepted."""
        if query and self._is_own_call:
            _check_query(query, request)
        if self.dropped:
            self._check_filters(request)
            self._log_dropped()

    @property
    def _is_strict(self) -> bool:
        return self._writes or self._type.full_name in _STRICT_TYPES

    @property
    def _is_own_call(self) -> bool:
        return self._rpc.startswith("/ringward.v1.")

    def _is_harmless(self, field: DroppedField) -> bool:
        """Return whether the RPC is one of Permify's, and writes the same without this unknown field.

        Applications send the same metadata with every call. Harmless are the metadata of other calls, comments, and
        fields without a value.
        """
        if not self._rpc.startswith("/base.v1."):
            return False
        if field.path == "metadata" and is_object(field.value):
            return all(self._is_harmless_value(f"metadata.{name}", value) for name, value in field.value.items())
        return self._is_harmless_value(field.path, field.value)

    def _is_harmless_value(self, path: str, value: Any) -> bool:
        name = path.removeprefix("metadata.")
        if name in _READ_OPTIONS or _is_comment(path.rpartition(".")[2]):
            return True
        if name in _SCHEMA_VERSION:
            # A write that has metadata takes its version there, so this one is misplaced.
            return value in BLANKS or "metadata" not in self._type.fields_by_name
        # A delete that loses "id": "" would delete the rows of all ids.
        may_restrict = "/Delete" in self._rpc and path.partition(".")[0] != "metadata"
        return value in BLANKS and not may_restrict

    def _harmful_member(self, field: DroppedField) -> str:
        """Name the member of an unknown ``metadata`` that keeps it from being dropped; empty if none is the cause."""
        if self._rpc.startswith("/base.v1.") and field.path == "metadata" and is_object(field.value):
            for name, value in field.value.items():
                if not self._is_harmless_value(f"metadata.{name}", value):
                    return f", and its {name[:100]!r} cannot be ignored"
        return ""

    def _check_filters(self, request: Message) -> None:
        if self._is_own_call:
            # The first of these comes first because its error names the right field.
            for check in (_check_restriction, _check_camel_case, _check_key_in_filter):
                for field in self.dropped:
                    check(field, request)
        elif self._rpc == "/base.v1.Data/Delete" and all(map(request.HasField, ("tuple_filter", "attribute_filter"))):
            # The request is valid, so the call would report success without the revocation.
            for field in self.dropped:
                _check_camel_case(field, request)
        elif self._rpc.startswith("/base.v1.Data/Read"):
            for field in self.dropped:
                _check_key_in_filter(field, request)

    def _log_dropped(self) -> None:
        with_values = (field for field in self.dropped if not _is_empty(field.value))
        by_name = {_INDEX.sub("", field.path[:_MAX_PATH_LENGTH]): field for field in with_values}
        for name, field in islice(by_name.items(), _MAX_LOGGED):
            if field.choices:
                warn_ignored(self._rpc, "the value of", f"use one of {', '.join(field.choices)}", name=name)
            else:
                hint = "the API reference lists the fields of each call"
                warn_ignored(self._rpc, "the field", hint, name=name, known=field.message.fields_by_name)


def warn_of_head(call: str, request: HttpRequest) -> None:
    """Log the query parameters of a request that was accepted, and its unknown headers."""
    warn_of_headers(request.headers)
    if request.query:
        for name, _ in _parameters(request.query)[:_MAX_LOGGED]:
            warn_ignored(call, "the query parameter", "send fields in the JSON body", name=name)


def misspelling_error(name: str, place: str, meant: Spelling) -> InvalidRequest:
    """Return the error for a member that stands for a part of a context."""
    return InvalidRequest(f"{place} has no field {name!r}; did you mean {meant.field!r}?")


def _check_context(name: str, members: Mapping[str, Any], message: Descriptor, place: str) -> None:
    if meant := context_part_named(name, members, message):
        # Refuse only if the member is inside a context or stands for one. A subject or a value may be elsewhere too.
        if "context" in place + meant.field:
            raise misspelling_error(name, place, meant)
    elif members[name] not in BLANKS and message.full_name == "base.v1.Context":
        _warn_once("a field of its context other than tuples, attributes and data")
    elif name == "data" and is_object(members[name]) and "context" in message.fields_by_name:
        _warn_once("data outside of its context")


@cache
def _warn_once(problem: str) -> None:
    """Log an ignored field once.

    It is not refused: it may be meant for a rule, but clients may also count on its being ignored.
    """
    if structlog.is_configured():  # in a command, the log would go into its output
        log.warning(f"a request has {problem}, which is ignored; rules see only context.data")


def _check_query(query: bytes, request: Message) -> None:
    """Refuse a query parameter that was meant to restrict the call or a nested one."""
    if not restrictions_of(type_of(request)):
        return
    for name, value in _parameters(query):
        if value.lower() in ("false", "0"):
            continue
        if restriction := _lost_restriction(name, request):
            advice = f"send {restriction.field!r} in the body" if restriction.field else _advice(restriction, request)
            raise InvalidRequest(f"the query string has {name!r}, but this call reads only its JSON body; {advice}")
    for _, value in request.ListFields():
        if isinstance(value, Message):
            _check_query(query, value)


def _check_restriction(field: DroppedField, request: Message) -> None:
    if field.choices:
        if any(field.path == each.field for each in restrictions_of(type_of(request))):
            choices = ", ".join(field.choices)
            raise InvalidRequest(f"{field.path}: expected one of {choices}, got {str(field.value)[:100]!a}")
        return
    for path in _paths_with_values(field.path, field.value):
        if restriction := _lost_restriction(path, request):
            raise InvalidRequest(f"{request.DESCRIPTOR.name} has no field {path!r}; {_advice(restriction, request)}")


def _check_camel_case(field: DroppedField, request: Message) -> None:
    meant = field_in_camel_case(field.path.rpartition(".")[2], field.message)
    # The tenant comes from the path.
    if meant is None or meant.name == "tenant_id":
        return
    if meant.cpp_type in _SELECTING_TYPES and not _is_empty(field.value):
        path = field.path[-_MAX_PATH_LENGTH:]
        raise InvalidRequest(f"{request.DESCRIPTOR.name} has no field {path!r}; did you mean {meant.name!r}?")


def _check_key_in_filter(field: DroppedField, request: Message) -> None:
    # The call has no field "filter" at all.
    is_whole_filter = field.path == "filter" and is_object(field.value)
    if not (is_whole_filter or field.path.startswith("filter.")):
        return
    for path in _filter_paths(field.path, field.value):
        if not _is_redundant(path, request):
            hint = _suggestion(field.path.rpartition(".")[2], field.message) if field.path != "filter" else ""
            raise InvalidRequest(
                f"{request.DESCRIPTOR.name} has no field {path[:_MAX_PATH_LENGTH]!r}, so it cannot filter by it"
                f"{hint or '; the API reference lists the fields of each call'}"
            )


def _restriction(path: str, request: Message) -> Spelling | None:
    return restriction_named(path, type_of(request)) if len(path) <= _MAX_PATH_LENGTH else None


def _lost_restriction(path: str, request: Message) -> Spelling | None:
    """Return the restriction that a name stands for, unless the request already has it."""
    found = _restriction(path, request)
    if found is None or _has_value(request, found.field) or _has_value(request, found.alternative):
        return None
    return found


def _is_redundant(path: str, request: Message) -> bool:
    """Return whether the request also sets the field that a dropped path stands for.

    A message does not count: it may be set only in part, such as a subject with only its type.
    """
    known = _restriction(path, request)
    value = _value_at(request, known.field) if known else None
    return bool(value) and not isinstance(value, Message)


def _filter_paths(path: str, value: Any, level: int = 0) -> Iterator[str]:
    """Yield the paths of the values in a part of a filter, without comments.

    ``false`` and ``0`` count as values, since they can select rows too.
    """
    if _is_comment(path.rpartition(".")[2]):
        return
    if is_object(value) and level < _MAX_LEVELS:
        for name, member in value.items():
            yield from _filter_paths(f"{path[:_MAX_PATH_LENGTH]}.{name}", member, level + 1)
    elif value not in BLANKS:
        yield path


def _paths_with_values(path: str, value: Any, level: int = 0) -> Iterator[str]:
    """Yield the path of a dropped field, or those of its members if it only groups them.

    Empty values are skipped, since they restrict nothing.
    """
    if len(path) > _MAX_PATH_LENGTH or path.startswith("context.") or _is_empty(value):
        return
    key = key_of(path)
    if key not in WRAPPERS or not is_object(value) or level == _MAX_LEVELS:
        yield path
        return
    for name, member in value.items():
        # Clients keep their own notes in metadata. Only the snap token counts, since other calls take it there.
        if key != "metadata" or key_of(name) == "snaptoken":
            yield from _paths_with_values(f"{path}.{name}", member, level + 1)


def _parameters(query: bytes) -> list[tuple[str, str]]:
    """Return the query parameters that have a value; a name without ``=``, as in ``?dry_run``, means true."""
    parts = query.decode("latin-1").split("&")
    return parse_qsl("&".join(part if "=" in part else f"{part}=true" for part in parts if part))


def _is_empty(value: Any, level: int = 0) -> bool:
    if is_object(value) and level < _MAX_LEVELS:
        return all(_is_empty(member, level + 1) for member in value.values())
    return not value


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


def _advice(restriction: Spelling, request: Message) -> str:
    if restriction.field:
        return f"did you mean {restriction.field!r}?"
    fields = ", ".join(each.field for each in restrictions_of(type_of(request)) if each.field)
    return f"the call can be restricted only by {fields}" if fields else "the call has no such option, so leave it out"


def _suggestion(name: str, message: Descriptor) -> str:
    fields = [field.name for field in message.fields]
    if closest := closest_name(name, fields):
        return f"; did you mean {closest!r}?"
    return f"; its fields are {', '.join(fields)}" if 0 < len(fields) <= _MAX_LISTED else ""
