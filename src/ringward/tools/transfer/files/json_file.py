"""Reads rows from JSON: what ``ringward data`` prints, bodies of REST calls, and objects with any keys."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Any

from ringward.model.attributes import Attribute, AttributeKind, AttributeValue, EntityAttribute
from ringward.model.errors import InvalidRequest
from ringward.text.limits import parse_json
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.documents.not_json import why_not_json
from ringward.tools.documents.text_file import TextFile
from ringward.tools.schemas.composition import SchemaFile
from ringward.tools.transfer.files.columns import column_name, references_in
from ringward.tools.transfer.files.command_output import NESTED_ZED_COLUMNS, list_advice, zed_columns
from ringward.tools.transfer.files.condition_cells import is_condition_column, parse_limited_item
from ringward.tools.transfer.files.export_lines import export_problem, timed_relationship
from ringward.tools.transfer.files.json_bodies import Body, InvalidSchemaBody, RefusedRow, body_of, is_comment_key
from ringward.tools.transfer.files.json_values import json_texts
from ringward.tools.transfer.files.reading import FileReader, ReadContext, checked_schema, with_unique_positions
from ringward.tools.transfer.files.row_mapping import RowMapper, is_time_column
from ringward.tools.transfer.files.unmapped_columns import MAX_UNMAPPED, UnmappedColumn, unmapped_errors
from ringward.tools.transfer.source import Rejected, Row, RowItem, new_tuple

_MAX_NAME_LENGTH = 200  # of a nested column, which bounds the depth
_UNPAIRED = (Rejected(r"has an unpaired surrogate, such as \ud800, which is not valid Unicode"),)
_MAX_SHAPES = 1000  # sets of keys whose mappers are cached
_LATER_VALUE = (
    "a body has different values for one attribute; the first counts, as in data/write, and the rest are skipped"
)


class JsonFile(FileReader):
    """Reads the values of a JSON file as rows."""

    columns: Sequence[str] = ("json",)

    def __init__(self, file: TextFile, context: ReadContext) -> None:
        self._file = file
        self._context = context
        self._schemas: Sequence[tuple[int, str]] = ()

    def has_schema(self) -> bool:
        """See ``FileReader``."""
        return bool(self._schemas)

    def check_columns(self) -> Sequence[str]:
        """See ``FileReader``."""
        self._context = replace(self._context, is_checked=True)
        with self._file.reading_ahead():
            return self._new_mapper().check(json_texts(self._file), self._file.place)

    def schemas(self) -> Sequence[str]:
        """Return the schemas of the file's bodies, or raise UnusableFile if one does not compile."""
        files = (SchemaFile(f"{self._file.place}:{line}", text, None) for line, text in self._schemas)
        return [checked_schema(file, self._context) for file in files]

    def share_read(self) -> float | None:
        """See ``ImportSource``."""
        return self._file.share_read()

    def rows(self, after: int) -> Iterator[Row]:
        """See ``ImportSource``."""
        mapper = self._new_mapper()
        rows = (row for line, text in json_texts(self._file) for row in mapper.rows(text, line))
        return with_unique_positions(rows, after)

    def _new_mapper(self) -> JsonMapper:
        mapper = JsonMapper(self._context)
        self._schemas = mapper.schemas
        return mapper


class JsonMapper:
    """Maps JSON values to rows, with the keys of an object as its columns.

    Attributes:
        schemas: The line and the text of each schema in the bodies seen so far.
    """

    def __init__(self, context: ReadContext) -> None:
        self.schemas: list[tuple[int, str]] = []
        self._context = context
        options = context.options
        named = [*references_in(options.templates), *filter(None, (options.start_column, options.end_column))]
        named += [each.column for each in options.filters]
        self._named = list({column_name(name): name for name in named}.values())
        self._named_columns = set(map(column_name, named))
        # Keys whose object stays one column in ``_unnest``.
        self._whole = {"value", *self._named_columns, *map(column_name, options.ignored_columns)}
        self._knows_zed = not any(name.startswith(NESTED_ZED_COLUMNS) for name in self._whole)
        self._unfinished_page = 0  # the line of Keto's latest page, unless that is the last one
        self._decode = _decoding(json.JSONDecoder(object_pairs_hook=_unique_keys))
        self._decode_leniently = _decoding(json.JSONDecoder())
        self._padding = [""] * len(self._named)
        self._mapper_for = lru_cache(_MAX_SHAPES)(self._new_mapper)

    def rows(self, text: str, line: int) -> Sequence[Row]:
        """Return the row of a JSON text, or all rows that it lists, as in ``{"tuples": [...]}``."""
        try:
            value = parse_json(text, self._decode)
            body = self._body_of(value, line)
        except InvalidRequest as error:
            return [Row(line, [Rejected(str(error))], [text])]
        except ValueError as error:
            advice = why_not_json(text) or "each line holds one value"
            return [Row(line, [Rejected(f"is no JSON: {error}; {advice}")], [text])]
        if body is None:
            return [new_tuple(Row, (line, self._items(value, line), [text], ""))]
        for warning in body.warnings:
            self._context.warnings.add(warning, line)
        rows = [self.row(each, line) for each in body.rows]
        return list(self._without_later_values(rows, line)) if body.keeps_first_value else rows

    def row(self, value: object, line: int) -> Row:
        """Return the row of a decoded value."""
        if isinstance(value, RefusedRow):
            return Row(line, [Rejected(value.reason)], [json.dumps(value.body, ensure_ascii=False)])
        return Row(line, self._items(value, line), [json.dumps(value, ensure_ascii=False)])

    def check(self, texts: Iterable[tuple[int, str]], place: str) -> Sequence[str]:
        """Return an error if JSON texts, which come with their lines, have unmapped columns.

        Raises UnusableFile for a body that is for another tenant, or whose schema cannot be read, and if Keto's last
        page is missing. A line of an export is recorded in the context's ``shape``.
        """
        unmapped: dict[str, UnmappedColumn] = {}
        shape = self._context.shape
        for line, text in texts:
            for value in self._objects_in(text, place, line):
                problem = export_problem(value)
                if problem and not self._expects_export_line(value):
                    shape.export_problem = shape.export_problem or f"{place}:{line}: {problem}"
                try:
                    mapper, cells = self._mapper_and_cells(value)
                except InvalidRequest:
                    continue  # the import rejects it
                if mapper.unmapped and len(unmapped) < MAX_UNMAPPED:
                    for each in mapper.check(cells, line):
                        unmapped.setdefault(each.name, each)
        if self._unfinished_page:  # the missing pages may have the bans
            raise UnusableFile(
                f"{place}:{self._unfinished_page}: the file ends with a page that is not the last;"
                " append the next pages, which keto prints with --page-token"
            )
        return unmapped_errors(unmapped.values(), place)

    def _expects_export_line(self, value: Mapping[str, Any]) -> bool:
        """Return whether an object is among the rejected rows of an export, or the options say what its keys mean."""
        return self._context.shape.is_retry or not self._named_columns.isdisjoint(map(column_name, value))

    def _without_later_values(self, rows: Iterable[Row], line: int) -> Iterator[Row]:
        """Yield the rows without the values that differ from the first one of their attribute."""
        first_values: dict[EntityAttribute, AttributeValue] = {}
        for row in rows:
            kept: list[RowItem] = []
            for item in row.items:
                if isinstance(item, Attribute):
                    if item.key not in first_values:
                        first_values[item.key] = item.value
                    elif item.value != first_values[item.key]:
                        self._context.warnings.add(_LATER_VALUE, line, str(item))
                        continue
                kept.append(item)
            yield row._replace(items=kept)

    def _body_of(self, value: object, line: int) -> Body | None:
        body = body_of(value, self._named_columns)
        if body and body.schema is not None:
            self.schemas.append((line, body.schema))
        if body and body.is_last_page is not None:
            self._unfinished_page = 0 if body.is_last_page else line
        return body

    def _objects_in(self, text: str, place: str, line: int) -> Sequence[Mapping[str, Any]]:
        """Return the object of a JSON text, or the objects that it lists, raising as ``check`` does."""
        try:
            # The lenient decoder is faster, but overlooks duplicate keys. That is harmless for a row, which ``rows``
            # decodes again and rejects. A schema is taken from this pass, so it needs the strict decoder.
            value = parse_json(text, self._decode if '"schema"' in text else self._decode_leniently)
            body = self._body_of(value, line)
        except InvalidSchemaBody as error:
            raise UnusableFile(f"{place}:{line}: {error}") from error
        except InvalidRequest, ValueError:
            return ()  # the import rejects it
        if body is None:
            return [value] if isinstance(value, dict) else ()
        if others := [each for each in body.tenants if each != self._context.tenant]:
            raise UnusableFile(
                f"{place}:{line}: the body has the tenant_id {others[0]!r}, but the import is into tenant"
                f" {self._context.tenant!r}; choose that tenant with --tenant, or remove tenant_id"
            )
        return [each for each in body.rows if isinstance(each, dict)]

    def _items(self, value: object, line: int) -> Sequence[RowItem]:
        try:
            if isinstance(value, str):
                if self._context.options.filters:
                    return [Rejected("has no columns for --where to test")]
                return [parse_limited_item(value)] if _is_unicode(value) else _UNPAIRED
            if not isinstance(value, dict):
                return [Rejected("expected a text or an object")]
            timed = timed_relationship(value) if self._context.shape.is_retry else None
            if timed:
                return [timed]  # a rejected row of an export
            if _is_deletion(value):
                self._context.warnings.add("a deletion is not imported, so what it removes still counts", line)
            mapper, cells = self._mapper_and_cells(value)
            items = mapper.items(cells, line) if _is_unicode("".join(cells)) else _UNPAIRED
            has_item = items and not isinstance(items[0], Rejected)
            return items if has_item or mapper.matches(cells) else self._with_list_advice(items, value, line)
        except UnusableFile:
            raise
        except InvalidRequest as error:
            return [Rejected(str(error))]

    def _with_list_advice(self, items: Sequence[RowItem], value: Mapping[str, Any], line: int) -> Sequence[RowItem]:
        """Return the rejection, if any, of an object that is no row, with advice if it has a list that may be rows."""
        advice = list_advice(value)
        if not advice:
            return items
        # The reason of a rejection is shown only in the file of rejected rows, and a skipped object has none.
        self._context.warnings.add(f"an object is no row; {advice}", line)
        return [Rejected(f"{each.reason}; {advice}") if isinstance(each, Rejected) else each for each in items]

    def _mapper_and_cells(self, value: Mapping[str, Any]) -> tuple[RowMapper, list[str]]:
        columns: list[str] = []
        cells: list[str] = []
        may_be_of_zed = self._knows_zed and ("relationship" in value or "resource" in value)
        for key, item in (may_be_of_zed and zed_columns(value)) or _flatten(value):
            if isinstance(item, str):
                columns.append(key)
                cells.append(item)
                continue
            for column, each in self._unnest(key, item, value):
                columns.append(column)
                cells.append(_cell(each))
        # Pad for the columns that ``_new_mapper`` adds: those that the options name and the object lacks.
        return self._mapper_for(tuple(columns)), cells + self._padding

    def _unnest(self, key: str, item: Any, row: Mapping[str, Any]) -> list[tuple[str, Any]]:
        """Return columns such as ``employment_status`` for the keys of an object, with their values.

        An object whose own name has a meaning stays one column, besides those of its keys that the options name.
        """
        if not (isinstance(item, dict) and item) or len(key) > _MAX_NAME_LENGTH:
            return [(key, item)]
        parts = [pair for part, each in item.items() for pair in self._unnest(f"{key}_{part}", each, row)]
        new = [pair for pair in parts if pair[0] not in row]
        # Also keep the object whole if one of its columns would collide with a key of the row.
        if column_name(key) in self._whole or is_condition_column(key) or is_time_column(key) or len(new) < len(parts):
            return [(key, item), *(pair for pair in new if column_name(pair[0]) in self._named_columns)]
        return parts

    def _new_mapper(self, keys: tuple[str, ...]) -> RowMapper:
        """Return a mapper for objects with these keys, adding the columns that only the options name."""
        present = set(map(column_name, keys))
        for each in self._context.options.filters:
            if each.value and column_name(each.column) not in present:
                self._context.warnings.add(f"an object has no key {each.column!r}, which --where takes as empty")
        columns = [*keys, *(name for name in self._named if column_name(name) not in present)]
        mapper = RowMapper(columns, self._context)
        self._context.shape.columns |= present
        self._context.shape.has_times |= mapper.has_times
        return mapper


def _decoding(decoder: json.JSONDecoder) -> Callable[[str], Any]:
    """Return a function like the decoder's ``decode``, but faster for a text without surrounding whitespace."""

    def decode(text: str) -> Any:
        try:
            value, end = decoder.raw_decode(text)
        except json.JSONDecodeError:
            return decoder.decode(text)
        return value if end == len(text) else decoder.decode(text)

    return decode


def _unique_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    value = dict(pairs)
    if len(value) < len(pairs):
        for key, item in pairs:
            if value[key] != item and not is_comment_key(key):
                raise InvalidRequest(f"key {key!r} has two different values")
    return value


def _is_unicode(text: str) -> bool:
    """Return whether a text is free of the unpaired surrogates that JSON's escapes can express."""
    return text.isascii() or not any("\ud800" <= character <= "\udfff" for character in text)


def _is_deletion(value: Mapping[str, Any]) -> bool:
    return "operation" in value and value["operation"] not in ("OPERATION_CREATE", "OPERATION_SCHEDULE")


def _flatten(value: Mapping[str, Any]) -> list[tuple[str, Any]]:
    """Return a column and a value for each key: ``{"entity": {"type": …}}`` has the column ``entity_type``.

    Raises InvalidRequest for a deletion.
    """
    if "operation" in value:
        if _is_deletion(value):
            raise InvalidRequest("is a deletion, which cannot be imported; delete it with `ringward data delete`")
        value = {key: item for key, item in value.items() if key not in ("operation", "snap_token")}
    if value.keys() == {"key", "timestamp"} and isinstance(value["key"], dict):
        value = {"key": value["key"]}  # OpenFGA's Read call adds when the tuple was written
    pairs = []
    for key, item in value.items():
        if not isinstance(item, dict):
            pairs.append((key, item))
        elif key in ("tuple", "attribute", "key") and ("relation" in item or "attribute" in item):
            pairs += _flatten(item)
        else:
            pairs += _nested_cells(key, item).items()
    return pairs


def _nested_cells(key: str, item: Mapping[str, Any]) -> Mapping[str, Any]:
    if "@type" in item:
        if unknown := item.keys() - {"@type", "data"}:
            raise InvalidRequest(f"expected '@type' and 'data' in {key!r}, got {min(unknown)!r}")
        kind = _kind_of_message(str(item["@type"]))
        return {"kind": kind.keyword, key: item.get("data", kind.zero)}
    if ("type" in item and "id" in item) or ("namespace" in item and "object" in item):  # the latter is Keto's
        return {f"{key}_{part}": each for part, each in item.items()}
    return {key: item}


def _cell(value: Any) -> str:
    if isinstance(value, str) or type(value) is int:
        return str(value)
    return "" if value is None else json.dumps(value, ensure_ascii=False)


def _kind_of_message(type_url: str) -> AttributeKind:
    """Return the kind of a value from its type URL, such as ``type.googleapis.com/base.v1.StringArrayValue``."""
    name = type_url.rpartition(".")[2].removesuffix("Value")
    scalar = name.removesuffix("Array").lower()
    return AttributeKind.parse(f"{scalar}[]" if name.endswith("Array") else scalar)
