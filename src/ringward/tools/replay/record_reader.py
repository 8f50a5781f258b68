"""Reads records of the decision log from files of JSON, which may be compressed and may come in any order."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple, cast

from google.protobuf import json_format
from google.protobuf.descriptor import Descriptor

from ringward.api.rest.field_policy import FieldPolicy
from ringward.api.rest.json_form import check_shape
from ringward.model.erasure import ERASED_RECORD
from ringward.model.errors import InvalidRequest
from ringward.proto.base.v1 import base_pb2
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.text.limits import parse_json
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.documents.text_file import TextFile

_LIST_DELIMITERS = ("", "[", "]")  # the lines around the items of a JSON list with one item on each line
_MAX_LINES = 10_000  # of one JSON value
_MAX_LINES_WITHOUT_RECORD = 100  # a file without a record in so many lines is not a decision log
_MAX_NAMED = 20  # damaged lines, and other tenants, that are listed

_TENANT = re.compile(r"[a-zA-Z0-9_\-@.:+]{1,128}")
_TEXTS = ("id", "tenant_id", "entity", "permission", "subject", "error", "schema_version", "snap_token")
_NEEDED = ("entity", "permission", "subject")
_OTHERS = ("time", "arguments", "context", "masked", "masked_fields", "can", "evidence", "sampling_rate", "depth")
_FIELDS = {
    name: field
    for field in (*_TEXTS, *_OTHERS)
    for name in (field, re.sub(r"_(.)", lambda found: found[1].upper(), field))  # also protobuf's camelCase
}
_RESULTS = {"allowed": base_pb2.CHECK_RESULT_ALLOWED, "denied": base_pb2.CHECK_RESULT_DENIED}


class LoggedCheck(NamedTuple):
    """A check as it was read from the log.

    Attributes:
        decision: The fields of the record that a replay needs.
        time: When it was answered, as the file writes it.
        method: The RPC that asked it, such as ``BulkCheck``.
    """

    decision: pb.Decision
    time: str = ""
    method: str = ""


class DamagedLine(NamedTuple):
    """A line that is not a valid record.

    Attributes:
        place: The file and the line number.
    """

    place: str
    reason: str


class RecordReader:
    """Iterates over the records of several files, one file after the other.

    Args:
        tenant: The tenant whose records are wanted; empty for all.
        default_tenant: The tenant of records that name none, if ``tenant`` is empty.

    Attributes:
        damaged: The first lines that are not valid records.
        damaged_count: The number of all such lines.
        cut: Files that end within a record, as happens while they are being written.
        other_tenants: Some of the tenants whose records were skipped.
    """

    def __init__(self, places: Sequence[str | TextFile], *, tenant: str, default_tenant: str) -> None:
        self.damaged: list[DamagedLine] = []
        self.damaged_count = 0
        self.cut: list[str] = []
        self.other_tenants: set[str] = set()
        self._tenant = tenant
        self._default_tenant = tenant or default_tenant
        self._files = [TextFile(place) if isinstance(place, str) else place for place in places]
        self._finished = 0

    def ensure_readable(self) -> None:
        """Raise UnusableFile if one of the files cannot be read, so that a replay fails before it starts."""
        for file in self._files:
            if file.path is not None:
                file.head()

    def share_read(self) -> float | None:
        """Return the share that has been read, from 0 to 1, or None if that is unknown.

        Each file counts the same, whatever its size.
        """
        if any(file.path is None for file in self._files):
            return None
        share = self._files[self._finished].share_read() if self._finished < len(self._files) else 0
        return (self._finished + (share or 0)) / len(self._files)

    def __iter__(self) -> Iterator[LoggedCheck]:
        """Yield the records.

        Raises:
            UnusableFile: A file is not empty, but has no record.
        """
        for file in self._files:
            yield from self._records_in(file)
            self._finished += 1

    def _records_in(self, file: TextFile) -> Iterator[LoggedCheck]:
        has_records = False
        first_damage = None
        try:
            with file.opened() as text:
                for line, value, is_cut in _values(file.lines(text)):
                    try:
                        checks = [_record(item, self._default_tenant) for item in _items(value)]
                    except InvalidRequest as error:
                        # An unfinished last record is no damage: the file is probably still being written.
                        if is_cut and value.startswith("{"):
                            self.cut.append(file.place)
                            break
                        damage = self._note_damage(f"{file.place}:{line}", str(error))
                        first_damage = first_damage or damage
                        if not has_records and line > _MAX_LINES_WITHOUT_RECORD:
                            break
                        continue
                    has_records = True
                    yield from filter(self._is_wanted, checks)
        except UnusableFile as error:
            # A file that breaks off after some records is reported as damaged, and its records still count.
            if not has_records:
                raise
            self._note_damage(file.place, f"the rest is lost: {error}")
        if first_damage and not has_records:
            raise UnusableFile(f"{first_damage.place}: {first_damage.reason}; expected records of a decision log")

    def _is_wanted(self, check: LoggedCheck) -> bool:
        tenant = check.decision.tenant_id
        if self._tenant in ("", tenant):
            return True
        if len(self.other_tenants) < _MAX_NAMED:
            self.other_tenants.add(tenant)
        return False

    def _note_damage(self, place: str, reason: str) -> DamagedLine:
        damage = DamagedLine(place, reason)
        self.damaged_count += 1
        if len(self.damaged) < _MAX_NAMED:
            self.damaged.append(damage)
        return damage


def _values(lines: Iterator[str]) -> Iterator[tuple[int, str, bool]]:
    """Yield for each JSON value the number of its first line, its text, and whether the file ends within it.

    A value is on one line, or spread over several, as ``jq`` prints it by default.
    """
    spread: list[str] = []
    begins = 0
    end = ""
    for number, line in enumerate(lines, 1):
        content = line.strip().removesuffix(",")
        if spread:
            spread.append(line)
            if line.rstrip().removesuffix(",") == end or len(spread) > _MAX_LINES:
                yield begins, "".join(spread).strip().removesuffix(","), False
                spread = []
        elif content == "{":
            spread = [line]
            begins = number
            # The value ends at the closing brace with the same indentation.
            end = line.rstrip().replace("{", "}")
        elif content not in _LIST_DELIMITERS and content != ERASED_RECORD:
            yield number, content, not line.endswith(("\n", "\r"))
    if spread:
        yield begins, "".join(spread), True


def _items(text: str) -> Sequence[Any]:
    """Parse a JSON text, and return its items if it is a list, or else its one value.

    Raises:
        InvalidRequest: The text is not JSON.
    """
    try:
        value = parse_json(text)
    except json.JSONDecodeError as error:
        raise InvalidRequest(f"is no JSON: {error.msg.lower()} at character {error.pos + 1}") from error
    except ValueError as error:  # a number with too many digits
        raise InvalidRequest(f"is no JSON: {error}") from error
    return value if isinstance(value, list) else [value]


def _record(value: Any, default_tenant: str) -> LoggedCheck:
    """Convert a JSON value to a record.

    Raises:
        InvalidRequest: It is not a valid record.
    """
    # Unwrap a record that was saved from the REST stream.
    for around in ("result", "decision"):
        if isinstance(value, dict) and isinstance(value.get(around), dict):
            value = value[around]
    if not isinstance(value, dict):
        raise InvalidRequest("is no record, but another JSON value")
    given = {_FIELDS[name]: item for name, item in value.items() if name in _FIELDS and item is not None}
    missing = [name for name in _NEEDED if not given.get(name)]
    # A SubjectPermission call that failed before its permissions were known is recorded without one.
    is_failed_listing = missing == ["permission"] and value.get("method") == "SubjectPermission"
    if missing and not is_failed_listing:
        raise InvalidRequest(f"is no record: it has no {missing[0]!r}")
    used = {name: item for name, item in value.items() if item and name not in ("caller", "cost")}
    record_type = cast("Descriptor", pb.Decision.DESCRIPTOR)
    check_shape(used, record_type, "record", FieldPolicy(record_type))
    try:
        return LoggedCheck(_decision(given, default_tenant), str(given.get("time", "")), str(value.get("method", "")))
    except (TypeError, ValueError, OverflowError, json_format.ParseError) as error:
        raise InvalidRequest(f"is no record: {error}") from error


def _decision(given: Mapping[str, Any], default_tenant: str) -> pb.Decision:
    """Build a decision from the fields of a record.

    Raises:
        TypeError, ValueError, ParseError: A value has the wrong type.
    """
    decision = pb.Decision(
        **{name: given[name] for name in _TEXTS if name in given},
        arguments=_texts(given.get("arguments", ())),
        evidence=_texts(given.get("evidence", ())),
        masked=given.get("masked", False),
        masked_fields=_texts(given.get("masked_fields", ())),
        can=_result(given["can"]) if "can" in given else None,
        sampling_rate=float(given.get("sampling_rate", 1)),
        depth=int(given.get("depth", 0)),
    )
    if context := given.get("context"):
        json_format.ParseDict(context, decision.context, ignore_unknown_fields=True)
    decision.tenant_id = decision.tenant_id or default_tenant
    if not _TENANT.fullmatch(decision.tenant_id):
        raise ValueError(f"{decision.tenant_id!r} cannot be the id of a tenant")
    return decision


def _texts(value: Iterable[str]) -> Iterable[str]:
    if isinstance(value, str):
        raise TypeError(f"expected a list, got {value!r}")
    return value


def _result(value: object) -> base_pb2.CheckResult:
    """Parse a result in any of its forms, such as ``CHECK_RESULT_ALLOWED``, ``allowed`` and 1.

    Raises:
        ValueError: It is none of them.
    """
    name = base_pb2.CheckResult.Name(value) if isinstance(value, int) else str(value)
    name = name.lower().removeprefix("check_result_")
    if name == "unspecified":
        return base_pb2.CHECK_RESULT_UNSPECIFIED
    if name not in _RESULTS:
        raise ValueError(f"{value!r} is no answer of a check")
    return _RESULTS[name]
