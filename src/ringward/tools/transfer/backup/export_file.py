"""Writes and reads export files.

A file is JSON lines: a header, the schema versions from the oldest, bundles, relationships, attributes, and a trailer
with counts and the SHA-256 of all lines before it. Rows are read exactly as they were written, without the heuristics
that other formats need. An unknown header field is not an error.

Git and editors change line ends. So the checksum is verified without blank lines and the white space around a line,
and with a line feed after each. That hides no change of a value, since JSON escapes line ends inside of strings.

Most rows are also valid in plain JSON files, which have no checksum. So a marker, a header with only the format,
follows every hundredth row, and gives away a piece from the middle of a file. Older files have no markers.

If any relationship has a start or an end, the trailer begins with their count and not with the checksum.
"""

from __future__ import annotations

import json
import os
import weakref
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime
from hashlib import sha256
from itertools import chain, islice, starmap
from operator import itemgetter
from tempfile import NamedTemporaryFile
from typing import Any, NamedTuple, cast

from google.protobuf import json_format

from ringward.convert import value_to_any
from ringward.model.attributes import Attribute, AttributeKind, AttributeValue
from ringward.model.errors import InvalidRequest
from ringward.model.periods import ALWAYS, Relationship, parse_relationship
from ringward.model.tuples import EntityRef, RelationTuple
from ringward.proto.base.v1.base_pb2 import DataBundle
from ringward.storage.base import SchemaRecord, Tenant
from ringward.text.limits import parse_json
from ringward.tools.client.data_text import DataItem
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.documents.not_json import wrapped_json_problem
from ringward.tools.documents.text_file import Emit, TextFile
from ringward.tools.transfer.backup.catalog import parse_time
from ringward.tools.transfer.backup.state import Omission, TenantState
from ringward.tools.transfer.files.export_lines import MARKER
from ringward.tools.transfer.files.reading import InputWarnings
from ringward.tools.transfer.plain_rows import PlainBlock, plain_block
from ringward.tools.transfer.source import Row, new_tuple, plain_relationship

_MARKER_LINE = json.dumps(MARKER)
_START = _MARKER_LINE.removesuffix("}")
_DEFINITIONS = ('{"format":', '{"schema":', '{"bundle":')  # how the lines that are not rows begin
_DEFINITION_KEYS = frozenset(
    {"format", "tenant", "snap_token", "name", "created_at", "run", "gaps", "schema", "version", "bundle"}
)
_ROW_KEYS = frozenset({"timed", "entity", "attribute", "kind", "value"})
_GAPS_OF_OLD_FILES = (Omission.REGISTRATION, Omission.SCHEMA_LAYOUT)  # assumed if the header has no "gaps"

_WHITE_SPACE = " \t\r\n"  # that of JSON
_ROWS_PER_MARKER = 100
_LINES_AT_ONCE = 200
_START_LENGTH = 11  # so many characters show the kind of a line

_encode = json.JSONEncoder(ensure_ascii=False).encode


class ExportRun(NamedTuple):
    """Identifies the files of one ``export --all-tenants``.

    Attributes:
        started_at: The start, in ISO 8601 and UTC.
        tenants: The number of files that the run writes.
        has_unregistered: Whether the node could list the tenants that were never registered.
    """

    started_at: str
    tenants: int
    has_unregistered: bool


def write_export(state: TenantState, emit: Emit, run: ExportRun | None = None) -> None:
    """Write the lines of an export file."""
    digest = sha256()

    def emit_value(value: object) -> None:
        line = _encode(value) + "\n"
        digest.update(line.encode())
        emit(line)

    header: dict[str, object] = {**MARKER, "tenant": state.id, "snap_token": state.snap_token}
    if state.registration:
        header |= {"name": state.registration.name, "created_at": state.registration.created_at.isoformat()}
    if run:
        header["run"] = run._asdict()
    emit_value({**header, "gaps": sorted(state.gaps)})
    for record in state.versions:
        time = f"{record.created_at:%Y-%m-%d %H:%M:%S} +0000 UTC"
        emit_value({"schema": record.text, "version": record.version, "created_at": time})
    for bundle in state.bundles:
        emit_value({"bundle": json_format.MessageToDict(bundle)})
    counts = {"relationships": 0, "attributes": 0, "timed": 0}
    for number, item in enumerate(state.read_rows(), 1):
        emit_value(encode_row(item))
        if number % _ROWS_PER_MARKER == 0:
            emit_value(MARKER)
        if isinstance(item, Attribute):
            counts["attributes"] += 1
        elif item.period == ALWAYS:
            counts["relationships"] += 1
        else:
            counts["timed"] += 1
    emit(_trailer(digest.hexdigest(), **counts) + "\n")


def encode_row(item: DataItem) -> object:
    """Return the JSON value of a row, which unlike the text form of an attribute is unambiguous."""
    if isinstance(item, Relationship):
        return str(item) if item.period == ALWAYS else {"timed": str(item)}
    entity = f"{item.entity_type}:{item.entity_id}"
    return {"entity": entity, "attribute": item.name, "kind": item.value.kind.keyword, "value": item.value.value}


def is_export(file: TextFile) -> bool:
    """Return whether a file starts like an export, even if it is truncated within the first line.

    Raises:
        UnusableFile: The file cannot be read.
    """
    head = file.head().lstrip(_WHITE_SPACE)[: len(_START)]
    return bool(head) and _START.startswith(head)


class ExportFile:
    """An export file as an ``ImportSource``, whose positions are line numbers.

    Attributes:
        warnings: Warnings about the unknown keys found so far, which a later release may have written.
        run: The run of ``export --all-tenants`` that wrote the file, or None.
        state: The tenant that the file holds.

    Raises:
        UnusableFile: The file is incomplete or is not an export. This is raised before any row is returned.
    """

    columns: Sequence[str] = ("json",)

    def __init__(self, file: TextFile) -> None:
        if not is_export(file):
            cause = wrapped_json_problem(file.head())
            raise UnusableFile(f"{file.place}: not a file that `ringward export` wrote{cause and f': it {cause}'}")
        self.warnings = InputWarnings()
        self._place = file.place
        self._file = file if file.path else self._copy_of(file)
        # Read the whole file once now, so that a wrong checksum is found before anything is imported.
        lines = [each for each in self._verified_lines() if _is_definition(each[1])]
        with self._decoding():
            header, *values = (self._parse(number, line, _DEFINITION_KEYS) for number, line in lines)
            self.run = ExportRun(**header["run"]) if "run" in header else None
            self.state = self._state_of(header, values)

    def schemas(self) -> Sequence[str]:
        """Return the texts of the schema versions, oldest first."""
        return [record.text for record in self.state.versions]

    def share_read(self) -> float | None:
        """See ``ImportSource``."""
        return self._file.share_read()

    def rows(self, after: int) -> Iterator[Row]:
        """See ``ImportSource``."""
        with self._decoding():
            yield from starmap(self._row, self._row_lines(after))

    def blocks(self, after: int, size: int) -> Iterator[Row | PlainBlock]:
        """See ``BlockSource``."""
        with self._decoding():
            remaining = self._row_lines(after)
            while some := list(islice(remaining, size)):
                numbers, lines = zip(*some, strict=True)
                # A plain row is a JSON string without escapes. Any other line fails to split, or to be plain.
                content = "\n".join(lines)
                texts = content[1:-1].split('"\n"') if content[0] == content[-1] == '"' else ()
                block = plain_block(numbers, lines, texts, self._row)
                yield from [block] if block else map(self._row, numbers, lines, strict=True)

    def _row_lines(self, after: int) -> Iterator[tuple[int, str]]:
        return (each for each in self._verified_lines() if each[0] > after and not each[1].startswith(_DEFINITIONS))

    def _row(self, number: int, line: str) -> Row:
        item = _unescaped_relationship(line) or _decode_row(self._parse(number, line, _ROW_KEYS))
        return new_tuple(Row, (number, [item], [line], ""))

    def _copy_of(self, stream: TextFile) -> TextFile:
        """Copy a stream to a temporary file, since an export is read twice.

        The file is deleted with this object.
        """
        # Windows cannot open a file again that is deleted on closing.
        with stream.opened() as text, NamedTemporaryFile(prefix="ringward-", delete=False) as copy:
            weakref.finalize(self, os.unlink, copy.name)
            copy.writelines(line.encode() for line in stream.lines(text))
        return TextFile(copy.name)

    def _parse(self, number: int, line: str, known: frozenset[str]) -> Any:
        try:
            value = parse_json(line)
        except ValueError as error:
            raise UnusableFile(f"{self._place}:{number}: invalid export file: {error}") from error
        if isinstance(value, dict):
            for key in sorted(value.keys() - known):
                self.warnings.add(
                    f"{self._place}: unknown key {key!r} is ignored; did a later release write it?", number
                )
        return value

    def _state_of(self, header: dict[str, Any], values: Sequence[dict[str, Any]]) -> TenantState:
        registration = None
        if "created_at" in header:
            registration = Tenant(header["tenant"], header["name"], datetime.fromisoformat(header["created_at"]))
        return TenantState(
            id=header["tenant"],
            registration=registration,
            versions=[
                SchemaRecord(value["version"], value["schema"], parse_time(value["created_at"]))
                for value in values
                if "schema" in value
            ],
            bundles=[json_format.ParseDict(value["bundle"], DataBundle()) for value in values if "bundle" in value],
            read_rows=lambda: (cast("DataItem", row.items[0]) for row in self.rows(0)),
            snap_token=header["snap_token"],
            gaps=frozenset(map(Omission, header.get("gaps", _GAPS_OF_OLD_FILES))),
        )

    def _verified_lines(self) -> Iterator[tuple[int, str]]:
        """Yield the stripped lines before the trailer with their numbers; then raise UnusableFile unless it matches."""
        return chain.from_iterable(self._verified_blocks())

    def _verified_blocks(self) -> Iterator[list[tuple[int, str]]]:
        digest = sha256()
        relationships = attributes = timed = 0
        with self._file.opened() as text:
            stripped = (line.strip(_WHITE_SPACE) for line in self._file.lines(text))
            lines = filter(itemgetter(1), enumerate(stripped, 1))
            # Stay one line behind, since only the end of the file shows which line is the trailer.
            last = next(lines, (0, ""))
            while following := list(islice(lines, _LINES_AT_ONCE)):
                block = [last, *following]
                last = block.pop()
                content = "\n".join([line for _, line in block]) + "\n"
                digest.update(content.encode())
                starts = "\n" + "\n".join([line[:_START_LENGTH] for _, line in block])
                relationships += starts.count('\n"')
                attributes += starts.count('\n{"entity":')
                timed += starts.count('\n{"timed": "')
                yield block
        expected = _trailer(digest.hexdigest(), relationships=relationships, attributes=attributes, timed=timed)
        if last[1] != expected:
            raise UnusableFile(f"{self._place}: the checksum at its end is missing or another: it is not whole")

    @contextmanager
    def _decoding(self) -> Iterator[None]:
        try:
            yield
        except UnusableFile:
            raise
        except (ValueError, KeyError, TypeError, AttributeError, InvalidRequest, json_format.Error) as error:
            raise UnusableFile(f"{self._place}: invalid export file: {error!r}") from error


def _is_definition(line: str) -> bool:
    return line.startswith(_DEFINITIONS) and line != _MARKER_LINE


def _trailer(checksum: str, *, relationships: int, attributes: int, timed: int) -> str:
    fields = {"sha256": checksum, "relationships": relationships, "attributes": attributes}
    return json.dumps({"timed": timed, **fields} if timed else fields)


def _unescaped_relationship(line: str) -> Relationship | None:
    """Return the relationship of a line that is a JSON string without escapes, as most are; else None."""
    text = line[1:-1]
    is_string = line[0] == '"' and line.endswith('"') and '"' not in text and "\\" not in text
    return plain_relationship(text) if is_string else None


def _decode_row(value: Any) -> DataItem:
    if isinstance(value, str):
        return Relationship(RelationTuple.parse(value))
    if "timed" in value:
        return parse_relationship(value["timed"])
    kind = AttributeKind.parse(value["kind"])
    typed = AttributeValue(kind, tuple(value["value"]) if kind.is_array else value["value"])
    value_to_any(typed)  # raises for a value of another kind
    return Attribute(*EntityRef.parse(value["entity"]), value["attribute"], typed)
