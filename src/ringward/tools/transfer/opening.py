"""Detects the format of a file to import, and opens it as an ``ImportSource``."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain
from pathlib import Path

from ringward.model.errors import InvalidSchema, LimitExceeded
from ringward.schema.faults import schema_problems
from ringward.schema.source import with_line_feeds
from ringward.text.located_yaml import YamlMap, YamlNode, YamlScalar
from ringward.text.secret_files import has_only_bare_keys
from ringward.tools.client.data_text import DataItem
from ringward.tools.documents.documents import SourceDocument, UnusableFile, is_web_address, refuse_secrets
from ringward.tools.documents.text_file import TextFile
from ringward.tools.schemas.composition import SchemaFile
from ringward.tools.transfer.file_source import FileSource
from ringward.tools.transfer.files.columns import KindOf
from ringward.tools.transfer.files.json_file import JsonFile
from ringward.tools.transfer.files.reading import FileOptions, FileReader, ReadContext, checked_schema
from ringward.tools.transfer.files.table_file import TableFile
from ringward.tools.transfer.foreign.spicedb import SPICEDB_START
from ringward.tools.transfer.foreign.store_file import store_file_of
from ringward.tools.transfer.source import Row
from ringward.tools.validation.reader import parse_yaml, read_validation_file

_YAML = re.compile(
    r"^((schema|schemaFile|relationships|attributes|scenarios|model|model_file|tuples|tuple_files?)"
    r"|[ ]*-[ \t]+\{?[ ]*(user|relation|object|condition))[ \t]*:\s",
    re.MULTILINE,
)
_JSON = re.compile(r'\s*(\{|\[\s*($|[\[\]{"])|"[^"]*[#$][^"]*"\s*$)', re.MULTILINE)
_SCHEMA_KEYS = {".fga": "model", ".openfga": "model", ".mod": "model_file", ".zed": "schemaFile"}
_COMMENTS = r"(?>\s|#[^\n]*|//[^\n]*|/\*.*?\*/)*+"
_ONLY_COMMENTS = re.compile(_COMMENTS, re.DOTALL).fullmatch
_DEFINITION = r"(?:extend\s+)?entity[ \t]+\w+\s*\{|rule[ \t]+\w+\s*\([^()]*\)\s*\{"
_OWN_SCHEMA_START = re.compile(rf"{_COMMENTS}(?:{_DEFINITION})", re.DOTALL)
_SCHEMA_START = re.compile(
    rf"{_COMMENTS}"
    r"(?:(?P<model>model(?>\s|#[^\n]*)++schema\s|module[ \t]+[\w-]+\s+(?:type|extend|condition|#)"
    r'|\{.*?"type_?[dD]efinitions"\s*:\s*\[)'
    rf"|(?P<schema>{SPICEDB_START}))",
    re.DOTALL,
)


def open_source(
    place: str | TextFile,
    options: FileOptions,
    kind_of: KindOf,
    *,
    encoding: str = "",
    tenant: str = "",
    has_bans: Callable[[], bool] = lambda: False,
) -> FileSource:
    """Open a file in any format but that of exports.

    Args:
        place: The file; ``-`` is standard input.
        kind_of: Returns the kind that the schema declares for an attribute.
        tenant: The tenant that gets the rows.
        has_bans: See ``ReadContext``.

    Raises:
        UnusableFile: The file cannot be read, or is in no known format.
    """
    context = ReadContext(options, kind_of, tenant=tenant, has_bans=has_bans)
    reader = _open_reader(place, context=context, encoding=encoding)
    return FileSource(reader, context, is_native=isinstance(reader, ScenarioFile | _SchemaAlone))


def open_store(
    document: SourceDocument, root: YamlNode, context: ReadContext, *, encoding: str | None = None
) -> FileReader | None:
    """Return a reader of the unchecked rows of a SpiceDB or OpenFGA store file; None if it may be a validation file."""
    return store_file_of(document, root, context, open_file=partial(_open_reader, context=context, encoding=encoding))


def schema_key(text: str) -> str | None:
    """Return the store file key that would hold a text, if the text begins like a model of OpenFGA or SpiceDB."""
    found = _SCHEMA_START.match(text)
    return found.lastgroup if found else None


def store_of_schema(document: SourceDocument, key: str) -> YamlMap:
    """Wrap a bare SpiceDB or OpenFGA schema in the YAML map of a store file, so that the same readers handle it.

    Args:
        key: ``schema`` or ``model`` to embed the document's text; ``schemaFile`` or ``model_file`` to name its file.
    """
    text = Path(document.place).name if key in ("model_file", "schemaFile") else f"{document.text}\n"
    return YamlMap({key: YamlScalar(text, text, 0)}, {key: 0}, 0)  # a text begins in the line after its key


def _open_reader(place: str | TextFile, *, context: ReadContext, encoding: str | None) -> FileReader:
    file = TextFile(place, encoding) if isinstance(place, str) else place
    head = with_line_feeds(file.head())
    # With --row or --columns, long words or any JSON can be data. TableFile refuses words that do not fit them.
    is_described = context.options.templates or context.options.columns
    if not (is_described and (has_only_bare_keys(head) or _JSON.match(head))):
        refuse_secrets(head, place=file.place)
    # A store file names other files, which are opened here too. The same file twice could be a cycle.
    if file.path and any(other.path and file.path.samefile(other.path) for other in context.files):
        raise UnusableFile(f"{file.place} is included more than once")
    context.files.append(file)
    suffix = Path(file.place.lower().removesuffix(".gz")).suffix
    key = _SCHEMA_KEYS.get(suffix) or schema_key(head)
    is_schema = not key and _is_own_schema(file, head, suffix)
    # JSON and tables are streamed, so they are recognized by their head. All other formats are read whole, below.
    if not (key or is_schema) and suffix not in (".yaml", ".yml"):
        if _JSON.match(head):
            return JsonFile(file, context)
        # --row and --columns describe a table, so they win over a head that looks like YAML.
        if is_described or not _YAML.search(head):
            return TableFile(file, context)
    document = SourceDocument(file.place, file.read())
    if is_schema:
        return _SchemaAlone(document, context)
    root = store_of_schema(document, key) if key else parse_yaml(document)
    return open_store(document, root, context, encoding=encoding) or ScenarioFile(document, context)


def _is_own_schema(file: TextFile, head: str, suffix: str) -> bool:
    """Return whether a file is a schema in Ringward's language."""
    if _OWN_SCHEMA_START.match(head):
        return True
    if suffix != ".perm" or _YAML.search(head):
        return False
    # A .perm file may begin with a mistake or with a long comment, so look beyond its head.
    with file.reading_ahead():
        if head.strip() and _ONLY_COMMENTS(head) and _ONLY_COMMENTS(file.read()):
            return True  # let the compiler report that it has no entity
    with file.reading_ahead(), file.opened() as text:
        return any(re.search(r"\bentity\s+\w+\s*\{", line) for line in file.lines(text))


class _SchemaAlone(FileReader):
    """Reads a file that holds only a schema."""

    def __init__(self, document: SourceDocument, context: ReadContext) -> None:
        self._text = checked_schema(SchemaFile(document.place, document.text), context)
        self._context = context

    def has_schema(self) -> bool:
        """See ``FileReader``."""
        return True

    def schemas(self) -> Sequence[str]:
        """See ``ImportSource``."""
        return [self._text]

    def rows(self, after: int) -> Iterator[Row]:  # noqa: ARG002 - there are none
        """See ``ImportSource``."""
        return iter(())


class ScenarioFile(FileReader):
    """Reads the schema and data of a validation file; a position is the number of an item."""

    def __init__(self, document: SourceDocument, context: ReadContext) -> None:
        try:
            self._file = read_validation_file(document)
            if self._file.composed and not self._file.composed.is_verbatim:
                # Compile now, while an error can name its own file and line and not one of the composed text.
                self._file.composed.compile()
        except InvalidSchema as error:
            raise UnusableFile(*schema_problems(error)) from error
        except LimitExceeded as error:
            raise UnusableFile(f"{document.place}: {error}") from error
        named = {each.name for each in self._file.composed.files} if self._file.composed else set()
        context.files.extend(TextFile(name) for name in sorted(named - {document.place}) if not is_web_address(name))
        for warning in self._file.warnings:
            context.warnings.add(warning)
        if any(scenario.relationships for scenario in self._file.scenarios):
            context.warnings.add(
                f"{document.place}: the relationships of its scenarios are not imported, since each holds only in its"
                " scenario"
            )
        self._context = context
        self._read = 0
        self.tenant = self._file.tenant

    def has_schema(self) -> bool:
        """See ``FileReader``."""
        return True

    def schemas(self) -> Sequence[str]:
        """See ``ImportSource``."""
        return [self._file.schema]

    def share_read(self) -> float | None:
        """See ``ImportSource``."""
        return self._read / max(len(self._file.relationships) + len(self._file.attributes), 1)

    def rows(self, after: int) -> Iterator[Row]:
        """See ``ImportSource``."""
        stored: Iterable[DataItem] = chain(self._file.relationships, self._file.attributes)
        for position, item in enumerate(stored, 1):
            self._read = position
            if position > after:
                yield Row(position, [item], [str(item)])
