"""Reads records of the decision log from files: JSON lines, also compressed, in any order of rotated files."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple, cast

from google.protobuf import json_format
from google.protobuf.descriptor import Descriptor

from ringward.api.rest.json_form import check_shape
from ringward.model.erasure import ERASED_RECORD
from ringward.model.errors import InvalidRequest
from ringward.proto.base.v1 import base_pb2
from ringward.proto.ringward.v1 import insight_pb2 as pb
from ringward.text.documents import UnusableFile
from ringward.text.limits import parse_json
from ringward.text.text_file import NO_TEXT, TextFile, is_text

_AROUND = ("", "[", "]")  # lines of a JSON list with an item on each line
_MAX_LINES = 10_000  # of one value
_MAX_IN_VAIN = 100  # lines without a record, after which a file is none
_MAX_NAMED = 20  # damaged lines

_TENANT = re.compile(r"[a-zA-Z0-9_\-@.:+]{1,128}")
_TEXTS = ("id", "tenant_id", "entity", "permission", "subject", "error", "schema_version", "snap_token")
_NEEDED = ("entity", "permission", "subject")
_OTHERS = ("time", "arguments", "context", "masked", "masked_fields", "can", "evidence", "sampling_rate", "depth")
_FIELDS = {
    name: field
    for field in (*_TEXTS, *_OTHERS)
    for name in (field, re.sub(r"_(.)", lambda found: found[1].upper(), field))  # as JSON of protobuf often has it
}
_RESULTS = {"allowed": base_pb2.CHECK_RESULT_ALLOWED, "denied": base_pb2.CHECK_RESULT_DENIED}


class LoggedCheck(NamedTuple):
    """A record. decision: what a replay needs of it. time: when it was asked, as the file has it."""

    decision: pb.Decision
    time: str = ""


class DamagedLine(NamedTuple):
    """A line that is no record. place: the file and the number of the line."""

    place: str
    reason: str


class RecordReader:
    """The records of several files, one after the other.

    tenant: whose records are wanted; empty for all. default_tenant: of records that name none. damaged_count: the lines
    that are no records; the first of them are in ``damaged``. cut: files that end within a record, as those do that are
    being written. other_tenants: some of those whose records were passed over.
    """

    def __init__(self, places: Sequence[str], *, tenant: str, default_tenant: str) -> None:
        self.damaged: list[DamagedLine] = []
        self.damaged_count = 0
        self.cut: list[str] = []
        self.other_tenants: set[str] = set()
        self._tenant = tenant
        self._default_tenant = tenant or default_tenant
        self._files = [TextFile(place) for place in places]
        self._finished = 0

    def ensure_readable(self) -> None:
        """Raise UnusableFile if one of the files cannot be read, before any of them is."""
        for file in self._files:
            if file.path is not None:
                file.head()

    def share_read(self) -> float | None:
        """How much has been read, from 0 to 1; None if nobody knows. Files count alike."""
        if any(file.path is None for file in self._files):
            return None
        share = self._files[self._finished].share_read() if self._finished < len(self._files) else 0
        return (self._finished + (share or 0)) / len(self._files)

    def __iter__(self) -> Iterator[LoggedCheck]:
        """The records. Raises UnusableFile for a file that has none, but is not empty."""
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
                        if is_cut and value.startswith("{"):
                            self.cut.append(file.place)
                            break
                        damage = self._note_damage(f"{file.place}:{line}", str(error))
                        first_damage = first_damage or damage
                        if not has_records and line > _MAX_IN_VAIN:
                            break
                        continue
                    has_records = True
                    yield from filter(self._is_wanted, checks)
        except UnusableFile as error:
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
    """The JSON values, each with the line it begins in, and whether the file ends within its last line.

    Each stands on a line, or is spread over several, as ``jq`` prints it unless told otherwise.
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
            end = line.rstrip().replace("{", "}")
        elif content not in _AROUND and content != ERASED_RECORD:
            yield number, content, not line.endswith(("\n", "\r"))
    if spread:
        yield begins, "".join(spread), True


def _items(text: str) -> Sequence[Any]:
    """The value in a JSON text, or those of a list. Raises InvalidRequest for what is no JSON."""
    if not is_text(text):
        raise InvalidRequest(NO_TEXT.partition(";")[0])
    try:
        value = parse_json(text)
    except json.JSONDecodeError as error:
        raise InvalidRequest(f"is no JSON: {error.msg.lower()} at character {error.pos + 1}") from error
    except ValueError as error:  # a number with too many digits
        raise InvalidRequest(f"is no JSON: {error}") from error
    return value if isinstance(value, list) else [value]


def _record(value: Any, default_tenant: str) -> LoggedCheck:
    """The record that a JSON value is. Raises InvalidRequest for what is none."""
    for around in ("result", "decision"):  # as streams of REST have it
        if isinstance(value, dict) and isinstance(value.get(around), dict):
            value = value[around]
    if not isinstance(value, dict):
        raise InvalidRequest("is no record, but another JSON value")
    given = {_FIELDS[name]: item for name, item in value.items() if name in _FIELDS and item is not None}
    missing = [name for name in _NEEDED if not given.get(name)]
    is_failed_listing = missing == ["permission"] and value.get("method") == "SubjectPermission"
    if missing and not is_failed_listing:
        raise InvalidRequest(f"is no record: it has no {missing[0]!r}")
    used = {name: item for name, item in value.items() if item and name not in ("caller", "cost")}
    check_shape(used, cast("Descriptor", pb.Decision.DESCRIPTOR), "record", is_strict=False)
    try:
        return LoggedCheck(_decision(given, default_tenant), str(given.get("time", "")))
    except (TypeError, ValueError, OverflowError, json_format.ParseError) as error:
        raise InvalidRequest(f"is no record: {error}") from error


def _decision(given: Mapping[str, Any], default_tenant: str) -> pb.Decision:
    """Raises TypeError, ValueError or ParseError for values of other types."""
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
    """Reads ``CHECK_RESULT_ALLOWED``, ``allowed`` and 1. Raises ValueError for what is no result."""
    name = base_pb2.CheckResult.Name(value) if isinstance(value, int) else str(value)
    name = name.lower().removeprefix("check_result_")
    if name == "unspecified":
        return base_pb2.CHECK_RESULT_UNSPECIFIED
    if name not in _RESULTS:
        raise ValueError(f"{value!r} is no answer of a check")
    return _RESULTS[name]
