"""Applies the checks that rows of every file format get: wildcards, damaged ids, and names of other systems.

An id or a value that looks altered causes a warning, since a grant with it lets nobody in. A ban with it would keep
nobody out, so a row that may be a ban is rejected instead.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial

from ringward.model.attributes import MISTYPED_LIST, Attribute, list_warning
from ringward.model.errors import InvalidRequest
from ringward.model.periods import ALWAYS, Relationship
from ringward.schema.admission import altered_ban_fault
from ringward.schema.compiled import CompiledSchema
from ringward.schema.restrictions import Restrictions
from ringward.tools.client.data_text import DataItem
from ringward.tools.transfer.files.condition_cells import VALUES_ADVICE
from ringward.tools.transfer.files.reading import FileReader, ReadContext
from ringward.tools.transfer.foreign.grants import Grants
from ringward.tools.transfer.foreign.names import RowNames
from ringward.tools.transfer.plain_rows import PlainBlock, PlainRows, blocks_of
from ringward.tools.transfer.source import Conditional, Rejected, Row, RowItem, has_ended

# The name of each group is a key of _REJECTIONS or _WARNINGS.
_DAMAGED_ID = (
    r"(?P<shortened>\d([.,]\d+)?[eE]\+\d+)|(?P<point>-?\d++[.,]0+)|(?P<grouped>[1-9]\d{0,2}(?:,\d{3})+)"
    r"|(?P<missing>NaN|nan|NULL|null|None|N/A|n/a|NA|undefined)"
    r"|(?P<quoted>'.*'|'\d+)"
)
_SUSPECT_ID = re.compile(rf"(?P<wildcard>\*)|{_DAMAGED_ID}").fullmatch
_DAMAGED_ID_IN_LINES = re.compile(rf":(?:{_DAMAGED_ID})(?:#|$)", re.MULTILINE).search
_SUSPECT_CHARACTERS = re.compile(
    r"(?P<misread>[\xc2\xc3][\xa1-\xbf]|\xe2\u20ac)|(?P<typographic>[\u2010-\u2015\u2018-\u201f])"
    r"|(?P<wide>[\uff10-\uff19])"
).search
_NAN_TEXT = "a value is the text NaN, which often stands for a missing value"
_ENDED = "a relationship has ended, and is skipped"
_NO_VALUES = (
    "a row has the condition {!r} but no column for its values, so each request may choose all of them, limits too;"
    f" {VALUES_ADVICE}"
)
_REJECTIONS = {
    "wildcard": "is a wildcard only as a subject whose relation declares it, as in @user:*",
    "shortened": "is a number that a spreadsheet has shortened",
}
_WARNINGS = {
    "point": "whole numbers seem to have got a decimal point; 7.0 and 7 are different ids",
    "grouped": "whole numbers seem to have got thousands separators; 2,044 and 2044 are different ids",
    "missing": "an id looks like a missing value",
    "quoted": "an id seems to be quoted with apostrophes, which count as part of it",
    "misread": "an id looks like UTF-8 that was read in another encoding",
    "typographic": "an id has a typographic quote or dash, as word processors insert; it differs from ' and -",
    "wide": "an id has full-width digits, which differ from 0 to 9",
    "decomposed": "an id is not in Unicode's composed form (NFC); it differs from the composed id that looks the same",
}


class FileSource(FileReader):
    """The checked rows of a file, as an ``ImportSource``.

    Args:
        is_native: Whether the file is a validation file or a schema of Ringward, whose ids and names are taken as they
            are.
        is_stored: False if the rows are only validated, so that a warning is enough for a ban too.
    """

    def __init__(
        self, reader: FileReader, context: ReadContext, *, is_native: bool = False, is_stored: bool = True
    ) -> None:
        self.warnings = context.warnings
        self.files = context.files
        self.shape = context.shape
        self.tenant = reader.tenant
        self._reader = reader
        self._is_native = is_native
        self._has_schema = False
        self._checks_ids = not context.options.literal_ids
        self._checks_values = not context.options.literal_values
        self._is_stored = is_stored
        self._renamed = context.renamed
        self._schema: CompiledSchema | None = None
        self._restrictions: Restrictions | None = None
        self._names: RowNames | None = None
        self._grants: Grants | None = None

    def use_schema(self, schema: CompiledSchema | None, versions: Iterable[CompiledSchema] = ()) -> None:
        """Set the schema that the rows are written under, and forget earlier rows.

        Args:
            versions: The tenant's schema versions, for ``Grants``.
        """
        self._schema = schema
        self._restrictions = Restrictions(schema) if schema else None
        if schema and not self._is_native:
            self._names = RowNames(schema, self._renamed if self._has_schema else None, self.warnings.add)
            self._grants = Grants(schema, self.warnings.add, versions=versions) or None

    def check_columns(self) -> Sequence[str]:
        """See ``FileReader``."""
        with self.warnings.muted():
            return self._reader.check_columns()

    def has_schema(self) -> bool:
        """See ``FileReader``."""
        return self._reader.has_schema()

    def schemas(self) -> Sequence[str]:
        """See ``ImportSource``."""
        schemas = self._reader.schemas()
        self._has_schema = bool(schemas)
        return schemas

    def share_read(self) -> float | None:
        """See ``ImportSource``."""
        return self._reader.share_read()

    def rows(self, after: int) -> Iterator[Row]:
        """See ``ImportSource``."""
        return self._checked_parts(self._reader.rows, after)

    def blocks(self, after: int, size: int) -> Iterator[Row | PlainBlock]:
        """See ``BlockSource``."""
        return self._checked_parts(partial(blocks_of, self._reader, size=size), after)

    def _checked_parts[Part: Row | PlainBlock](
        self, read: Callable[[int], Iterator[Part]], after: int
    ) -> Iterator[Part | Row]:
        part = None
        # With grants, a resumed import reads from the start: a row may conflict with one before the interruption.
        for part in read(0 if self._grants else after):
            self.columns = self._reader.columns
            if isinstance(part, PlainBlock) and part.positions[0] > after and self._is_unchanged(part.rows):
                yield part
                continue
            for row in part if isinstance(part, PlainBlock) else (part,):
                checked = self.checked(row)
                if row.position > after:
                    yield checked
        if part is None and not after:
            content = "has only a schema" if self.has_schema() else "is empty"
            self.warnings.add(f"{self.files[0].place} {content}: no relationships or attributes were found")

    def checked(self, row: Row) -> Row:
        """Return a row with the schema's names, and with its suspect items rejected or warned about."""
        line = row.line or row.position
        items = [self._checked(item, line) for item in row.items]
        return row if items == row.items else Row(row.position, items, row.cells, row.line)

    def _is_unchanged(self, rows: PlainRows) -> bool:
        """Return whether ``checked`` would return all the rows as they are, without a warning."""
        if self._checks_ids and _DAMAGED_ID_IN_LINES("\n".join(rows.texts)):
            return False
        return all(
            (self._names is None or self._names.has_kept(item.key))
            and not (self._grants and self._grants.takes_condition(item.key))
            and self._check_ids(item, "") is None
            for item in rows.samples.values()
        )

    def _checked(self, item: RowItem, line: int | str) -> RowItem:
        try:
            if isinstance(item, Relationship):
                key = self._names.relationship(item.key) if self._names else item.key
                if key is not item.key:
                    item = Relationship(key, item.period)
                if self._grants and self._grants.takes_condition(key):
                    # Even a row without a condition must replace the relationship's other forms.
                    return self._change(self._grants, Conditional(item), line)
                if item.period is not ALWAYS and has_ended(item):
                    self.warnings.add(_ENDED, line, str(item))
                return self._check_ids(item, line) or item
            if isinstance(item, Conditional):
                key, period = item.relationship
                key = self._names.relationship(key) if self._names else key
                renamed = item._replace(relationship=Relationship(key, period))
                return (
                    self._change(self._grants, renamed, line)
                    if self._grants
                    else Rejected(item.reason, [renamed.relationship])
                )
        except InvalidRequest as error:
            meant = item.relationship if isinstance(item, Conditional) else item
            return Rejected(str(error), [meant] if isinstance(meant, Relationship) else ())
        return self._checked_attribute(item, line) if isinstance(item, Attribute) else item

    def _change(self, grants: Grants, item: Conditional, line: int | str) -> RowItem:
        """Return the change that stores a relationship whose relation takes conditions.

        The result is a Relationship if that has ended and is to be skipped, and Rejected if an id is suspect.
        """
        change = grants.change(item)
        if isinstance(change, Relationship):
            self.warnings.add(_ENDED, line, str(item.relationship))
            return change
        if item.may_lack_values:
            self.warnings.add(_NO_VALUES.format(item.condition), line, str(item.relationship))
        rejections = (self._check_ids(each, line) for each in change.write if isinstance(each, Relationship))
        return next((Rejected(each.reason, change.write[:1]) for each in rejections if each), change)

    def _checked_attribute(self, item: Attribute, line: int | str) -> Attribute | Rejected:
        value = item.value.value
        has_nan_text = not {"NaN", "nan"}.isdisjoint(value if isinstance(value, tuple) else (value,))
        shown = item.value.mistyped_list()
        if (shown or has_nan_text) and self._checks_values and self._may_store_ban(item):
            suspicion = list_warning(item) or f"{item.key}: {_NAN_TEXT}"
            return Rejected(altered_ban_fault(suspicion, option="--literal-values"), [item])
        if has_nan_text:
            self.warnings.add(_NAN_TEXT, line, str(item))
        # The reader of a validation file has already warned of mistyped lists.
        if shown and not self._is_native:
            self.warnings.add(f"{item.entity_type}${item.name}: {MISTYPED_LIST}", f"{line}: read as {shown}")
        return self._check_id(item.entity_id, item, line) or item

    def _check_ids(self, item: Relationship, line: int | str) -> Rejected | None:
        key = item.key
        entity_id = key.entity_id
        subject_id = key.subject_id
        if entity_id.isascii() and subject_id.isascii() and not (_SUSPECT_ID(entity_id) or _SUSPECT_ID(subject_id)):
            return None
        entity = self._schema.entities.get(key.entity_type) if self._schema else None
        if entity and entity.is_wildcard(key.relation, key.subject):
            # The subject is a wildcard that the relation declares, so only the entity's id can be suspect.
            return self._check_id(entity_id, item, line)
        return self._check_id(entity_id, item, line) or self._check_id(subject_id, item, line)

    def _check_id(self, text: str, item: DataItem, line: int | str) -> Rejected | None:
        kind = _suspicion(text) if self._checks_ids else None
        if kind is None:
            return None
        if self._is_native:
            if kind == "wildcard":
                self.warnings.add("* is stored as a plain id: its relation declares no wildcard", line)
        elif kind in _REJECTIONS:
            return Rejected(f"{text} {_REJECTIONS[kind]}; --literal-ids stores it as a plain id", [item])
        elif self._may_store_ban(item):
            return Rejected(altered_ban_fault(f"{text!r}: {_WARNINGS[kind]}", option="--literal-ids"), [item])
        else:
            self.warnings.add(_WARNINGS[kind], line, text)
        return None

    def _may_store_ban(self, item: DataItem) -> bool:
        """Return whether an item may be meant as a ban, whatever its value; any may if the schema is unknown."""
        return self._is_stored and (self._restrictions is None or self._restrictions.may_be_ban(item.key))


def _suspicion(text: str) -> str | None:
    """Return the key of the rejection or warning for an id; None if it looks intact."""
    found = _SUSPECT_ID(text)
    if not (found or text.isascii()):
        found = _SUSPECT_CHARACTERS(text)
        if not (found or unicodedata.is_normalized("NFC", text)):
            return "decomposed"
    return found.lastgroup if found else None
