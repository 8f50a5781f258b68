"""Decides whether a part of a REST request that does not reach its message is refused or only logged.

A call of ``ringward.v1`` refuses every unknown field, enum value and query parameter.

Permify drops unknown fields, and its clients rely on that. So ``base.v1`` drops and logs them, unless that may do harm:

1. A write refuses every unknown field that is not known to be harmless: ``"value": 900`` in place of ``"data": 900``
   would store 0. It refuses a query string, such as ``?dry_run``, and a delete also a filter in camel case.
2. A context refuses every unknown value: without a ban in ``context.tuple``, a check would allow too much. The rest of
   a request that can have a context refuses those that could be a misplaced or misnamed part of it.
3. A read of tuples or attributes, and a watch, refuse every unknown value that is not harmless, and a query string: it
   may be a filter, without which they would return too much.
4. Every call refuses a ``filter`` or a ``scope`` that it does not have, and a tenant other than that of its path.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Any
from urllib.parse import parse_qsl

from google.protobuf.descriptor import Descriptor
from google.protobuf.message import Message

from ringward.api.ignored_input import warn_ignored, warn_of_headers
from ringward.api.rest.field_names import (
    DroppedField,
    accepted_names,
    dropped_fields,
    field_in_camel_case,
    fields_by_json_name,
)
from ringward.model.errors import InvalidRequest
from ringward.model.suggestions import closest_name
from ringward.transport.http.request import HttpRequest

_MAX_LOGGED = 10  # per request, so that one cannot use up the log's limit
_MAX_LISTED = 5  # fields in an error
_MAX_PATH_LENGTH = 100
_MAX_LEVELS = 4  # how deep a dropped value is examined
_INDEX = re.compile(r"\[.*?\]")
_BLANKS: tuple[object, ...] = (None, "", [], {})  # unlike these, false and 0 say something
_READ_OPTIONS = ("snap_token", "snapToken", "depth")
_SCHEMA_VERSION = ("schema_version", "schemaVersion")
# Applications reuse parts of one question for another, which may not have them.
_PARTS_OF_QUESTIONS = frozenset(("metadata", "entity", "subject", "subject_reference", "scope", "arguments"))
_RESTRICTIONS = ("filter", "scope")
_READS_OF_ROWS = ("/base.v1.Data/Read", "/base.v1.Watch/")
_FACT_IN_TEXT_FORM = re.compile(r"\w+:[^#$]+[#$]\w+[@|]")

_is_tenant = re.compile(r"tenant(_?id)?", re.IGNORECASE).fullmatch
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
        """Judge the members of one object of the body.

        Args:
            place: The path of the object, beginning with the request's type.
        """
        if self._is_own_call:
            _refuse_unknown(members, message, place)
            return
        for field in dropped_fields(members, message, place):
            self.dropped.append(field)
            if field.name in accepted_names(message):
                continue
            if self._writes and not self._is_harmless(field):
                raise _unknown_field(field.name, message, place, cause=self._harmful_member(field))
            if self._may_belong_to_context(field):
                raise _unknown_field(field.name, message, place, cause=", which may be meant for the context")

    def check_request(self, request: Message, query: bytes) -> None:
        """Judge the query string and the filters of a request that was read, and log its dropped fields."""
        if query:
            check_query(query, is_strict=self._is_own_call or self._writes or self._rpc.startswith(_READS_OF_ROWS))
        if self.dropped:
            self._check_filters(request)
            self._log_dropped()

    def check_tenant(self, in_path: str, *, in_body: str) -> None:
        """Judge the tenant of a request that was read, and those in its dropped fields."""
        for named in (in_body, *(field.value for field in self.dropped if _is_tenant(field.name))):
            if named not in (in_path, *_BLANKS):
                raise InvalidRequest(
                    f"the body names the tenant {str(named)[:_MAX_PATH_LENGTH]!r}, and the path"
                    f" {in_path[:_MAX_PATH_LENGTH]!r}; name the tenant only in the path"
                )

    @property
    def _is_own_call(self) -> bool:
        return self._rpc.startswith("/ringward.v1.")

    def _may_belong_to_context(self, field: DroppedField) -> bool:
        if "context" not in self._type.fields_by_name or field.value in _BLANKS or _is_comment(field.name):
            return False
        if field.path.startswith("context.") and field.message != self._type:
            return True
        # A record of the decision log has a context too, and log shippers add objects of their own beside it.
        if not self._type.full_name.startswith("base.v1.") or field.name in _PARTS_OF_QUESTIONS:
            return False
        if isinstance(field.value, str):
            return bool(_FACT_IN_TEXT_FORM.match(field.value))
        return isinstance(field.value, dict | list) and any(_paths_of_values(field.path, field.value))

    def _is_harmless(self, field: DroppedField) -> bool:
        """Return whether the RPC is one of Permify's, and does the same without this unknown field.

        Applications send the same metadata with every call. Harmless are the metadata of other calls, comments, and
        fields without a value.
        """
        if not self._rpc.startswith("/base.v1."):
            return False
        if field.path == "metadata" and isinstance(field.value, dict):
            return all(self._is_harmless_value(f"metadata.{name}", value) for name, value in field.value.items())
        return self._is_harmless_value(field.path, field.value)

    def _is_harmless_value(self, path: str, value: Any) -> bool:
        name = path.removeprefix("metadata.")
        if name in _READ_OPTIONS or _is_comment(path.rpartition(".")[2]):
            return True
        if name in _SCHEMA_VERSION:
            # A write that has metadata takes its version there, so this one is misplaced.
            return value in _BLANKS or not self._writes or "metadata" not in self._type.fields_by_name
        # A delete that loses "id": "" would delete the rows of all ids.
        may_restrict = "/Delete" in self._rpc and path.partition(".")[0] != "metadata"
        return value in _BLANKS and not may_restrict

    def _harmful_member(self, field: DroppedField) -> str:
        """Name the member of an unknown ``metadata`` that keeps it from being dropped; empty if none is the cause."""
        if self._rpc.startswith("/base.v1.") and field.path == "metadata" and isinstance(field.value, dict):
            for name, value in field.value.items():
                if not self._is_harmless_value(f"metadata.{name}", value):
                    return f", and its {name[:100]!r} cannot be ignored"
        return ""

    def _check_filters(self, request: Message) -> None:
        if self._rpc == "/base.v1.Data/Delete" and all(map(request.HasField, ("tuple_filter", "attribute_filter"))):
            # The request is valid, so the call would report success without the revocation.
            for field in self.dropped:
                _check_camel_case(field, request)
        for field in self.dropped:
            if self._may_be_filter(field):
                _refuse_values(field, request)

    def _may_be_filter(self, field: DroppedField) -> bool:
        if not self._rpc.startswith(_READS_OF_ROWS):
            return field.name in _RESTRICTIONS
        if field.path.startswith("filter."):
            return True
        return not (field.name in accepted_names(field.message) or self._is_harmless(field))

    def _log_dropped(self) -> None:
        with_values = (field for field in self.dropped if not _is_empty(field.value))
        by_name = {_INDEX.sub("", field.path[:_MAX_PATH_LENGTH]): field for field in with_values}
        for name, field in islice(by_name.items(), _MAX_LOGGED):
            if field.choices:
                warn_ignored(self._rpc, "the value of", f"use one of {', '.join(field.choices)}", name=name)
            else:
                hint = "the API reference lists the fields of each call"
                warn_ignored(self._rpc, "the field", hint, name=name, known=field.message.fields_by_name)


def check_query(query: bytes, *, is_strict: bool) -> None:
    """Raise InvalidRequest for a query string that has a filter or a scope, or with ``is_strict`` for any."""
    for part in query.decode("latin-1").split("&"):
        name = part.partition("=")[0][:_MAX_PATH_LENGTH]
        if is_strict or name in _RESTRICTIONS:
            raise InvalidRequest(f"the query string has {name!r}, but this call reads only its JSON body")


def warn_of_head(call: str, request: HttpRequest) -> None:
    """Log the query parameters of a request that was accepted, and its unknown headers."""
    warn_of_headers(request.headers)
    if request.query:
        for name, _ in _parameters(request.query)[:_MAX_LOGGED]:
            warn_ignored(call, "the query parameter", "send fields in the JSON body", name=name)


def _refuse_unknown(members: Mapping[str, Any], message: Descriptor, place: str) -> None:
    for name in members:
        if name not in fields_by_json_name(message):
            raise _unknown_field(name, message, place)
    for field in dropped_fields(members, message, place):
        choices = ", ".join(field.choices)
        raise InvalidRequest(f"{place}.{field.name}: expected one of {choices}, got {str(field.value)[:100]!a}")


def _unknown_field(name: str, message: Descriptor, place: str, *, cause: str = "") -> InvalidRequest:
    return InvalidRequest(f"{place} has no field {name[:_MAX_PATH_LENGTH]!r}{cause}{_suggestion(name, message)}")


def _check_camel_case(field: DroppedField, request: Message) -> None:
    meant = field_in_camel_case(field.name, field.message)
    # The tenant comes from the path.
    if meant and meant.name != "tenant_id" and not _is_empty(field.value):
        path = field.path[-_MAX_PATH_LENGTH:]
        raise InvalidRequest(f"{request.DESCRIPTOR.name} has no field {path!r}; did you mean {meant.name!r}?")


def _refuse_values(field: DroppedField, request: Message) -> None:
    if path := next(_paths_of_values(field.path, field.value), ""):
        hint = _suggestion(field.name, field.message) or "; the API reference lists the fields of each call"
        raise InvalidRequest(
            f"{request.DESCRIPTOR.name} has no field {path[:_MAX_PATH_LENGTH]!r}, so it cannot filter by it{hint}"
        )


def _paths_of_values(path: str, value: Any, level: int = 0) -> Iterator[str]:
    """Yield the paths of the values in a dropped field, without comments and blanks."""
    if _is_comment(path.rpartition(".")[2]):
        return
    if isinstance(value, dict) and level < _MAX_LEVELS:
        for name, member in value.items():
            yield from _paths_of_values(f"{path[:_MAX_PATH_LENGTH]}.{name}", member, level + 1)
    elif value not in _BLANKS:
        yield path


def _parameters(query: bytes) -> list[tuple[str, str]]:
    """Return the query parameters that have a value; a name without ``=``, as in ``?dry_run``, means true."""
    parts = query.decode("latin-1").split("&")
    return parse_qsl("&".join(part if "=" in part else f"{part}=true" for part in parts if part))


def _is_empty(value: Any, level: int = 0) -> bool:
    if isinstance(value, dict) and level < _MAX_LEVELS:
        return all(_is_empty(member, level + 1) for member in value.values())
    return not value


def _suggestion(name: str, message: Descriptor) -> str:
    fields = [field.name for field in message.fields]
    if closest := closest_name(name, fields):
        return f"; did you mean {closest!r}?"
    return f"; its fields are {', '.join(fields)}" if 0 < len(fields) <= _MAX_LISTED else ""
