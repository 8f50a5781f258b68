"""Serves the Language Server Protocol on standard input and output.

Requests are answered from outlines, so they do not wait for the compiler. The compiler runs in a thread when typing
pauses, and also every two seconds, because not every editor reports changes on disk.
"""

from __future__ import annotations

import asyncio
import logging
import re
import sys
import textwrap
from bisect import bisect_right
from collections.abc import Iterable
from contextlib import suppress
from functools import cache
from itertools import accumulate

from lsprotocol import types
from pygls.lsp.server import LanguageServer
from pygls.uris import to_fs_path

from ringward.model.errors import AuthzError, InvalidSchema
from ringward.schema.source import TextSpan, with_line_feeds
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.lsp.diagnostics import SchemaChecker, SchemaDiagnostic
from ringward.tools.lsp.outline import Outline, OutlineEntry
from ringward.tools.lsp.symbols import SymbolTable
from ringward.tools.lsp.workspace import SchemaReader, canonical_uri
from ringward.tools.schemas.composition import SchemaFile
from ringward.tools.schemas.formatter import format_schema
from ringward.version import installed_version

_DEBOUNCE_S = 0.2
_POLL_S = 2.0
_MAX_HOVER_LINES = 30
_CODE_UNITS = {"utf-8": ("utf-8", 1), "utf-16": ("utf-16-le", 2), "utf-32": ("utf-32-le", 4)}
_ITEM_KINDS = {
    "entity": types.CompletionItemKind.Class,
    "rule": types.CompletionItemKind.Function,
    "relation": types.CompletionItemKind.Field,
    "attribute": types.CompletionItemKind.Property,
    "permission": types.CompletionItemKind.Method,
    "action": types.CompletionItemKind.Method,
}
_SYMBOL_KINDS = {"extend": types.SymbolKind.Class} | {
    key: types.SymbolKind[kind.name] for key, kind in _ITEM_KINDS.items()
}


def serve() -> int:
    """Serve one editor until it exits, and return the protocol's exit code: 0 after a shutdown request, else 1."""
    logging.basicConfig(level=logging.ERROR)
    server = _SchemaServer()
    server.feature(types.INITIALIZED)(_start)
    server.feature(types.SHUTDOWN)(_stop)
    server.feature(types.TEXT_DOCUMENT_DID_OPEN)(_open)
    server.feature(types.TEXT_DOCUMENT_DID_CHANGE)(_change)
    server.feature(types.TEXT_DOCUMENT_DID_CLOSE)(_close)
    server.feature(types.TEXT_DOCUMENT_COMPLETION, types.CompletionOptions(trigger_characters=[*"@#."]))(_complete)
    server.feature(types.TEXT_DOCUMENT_DEFINITION)(_definition)
    server.feature(types.TEXT_DOCUMENT_REFERENCES)(_references)
    server.feature(types.TEXT_DOCUMENT_DOCUMENT_SYMBOL)(_document_symbols)
    server.feature(types.TEXT_DOCUMENT_HOVER)(_hover)
    server.feature(types.TEXT_DOCUMENT_FORMATTING)(_format)
    # Give pygls a file object of its own: it closes its output, and the command still flushes stdout afterwards.
    with open(sys.stdout.fileno(), "wb", closefd=False) as output:
        server.start_io(stdout=output)
    return server.exit_code


class _SchemaServer(LanguageServer):
    def __init__(self) -> None:
        # pygls misplaces incremental edits after characters such as U+2028, which it takes for line ends.
        super().__init__("ringward", installed_version(), text_document_sync_kind=types.TextDocumentSyncKind.Full)
        self.buffers: dict[str, SchemaFile] = {}  # by canonical URI
        self.changed = asyncio.Event()
        self.checking: asyncio.Task[None] | None = None
        self.exit_code = 1
        self._checker = SchemaChecker()
        self._outlines: dict[str, Outline] = {}
        self._spellings: dict[str, str] = {}  # the editor's URI for a canonical one, also after the file is closed

    def update(self, uri: str, text: str) -> None:
        key = canonical_uri(uri)
        self.buffers[key] = SchemaFile(to_fs_path(key) or key, text)
        self._spellings[key] = uri
        self.changed.set()

    def buffer(self, uri: str) -> SchemaFile | None:
        return self.buffers.get(canonical_uri(uri))

    def locations(self, spans: Iterable[tuple[Outline, TextSpan]]) -> list[types.Location]:
        positions = cache(self.positions)
        return [
            types.Location(self._spellings.get(each.uri, each.uri), positions(each.original).range(span))
            for each, span in spans
        ]

    def positions(self, text: str) -> _Positions:
        return _Positions(text, self.workspace.position_encoding or "utf-16")

    def locate(self, uri: str, position: types.Position) -> tuple[SymbolTable, Outline, int]:
        """Return the symbols of a file's schema, the file's outline, and the position as an offset.

        A file that is not open counts as empty.
        """
        uri = canonical_uri(uri)
        files = self._checker.schemas.get(uri)
        # The checker may not have run since the file was opened.
        if not files and uri in self.buffers:
            with suppress(UnusableFile):  # reported as a diagnostic
                files = SchemaReader(self.buffers).schema_of(uri)
        earlier = self._outlines
        self._outlines = {}
        for key, file in (files or {uri: SchemaFile(uri, "")}).items():
            # The checker's copy may be out of date, so prefer the editor's buffer.
            text = self.buffers.get(key, file).text
            known = earlier.get(key)
            self._outlines[key] = known if known and known.original == text else Outline(key, text)
        outline = self._outlines[uri]
        return SymbolTable(self._outlines.values()), outline, self.positions(outline.original).offset(position)

    async def keep_checking(self) -> None:
        """Check the schemas after edits and at intervals, and publish the diagnostics that have changed."""
        published: dict[str, list[SchemaDiagnostic]] = {}
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(_POLL_S):
                    await self.changed.wait()
            while self.changed.is_set():
                self.changed.clear()
                await asyncio.sleep(_DEBOUNCE_S)
            try:
                found = await asyncio.to_thread(self._checker.check, dict(self.buffers))
            except Exception as error:  # a bug that one text triggers must not end all checking
                logging.getLogger(__name__).exception("checking failed")
                self.warn(f"checking failed: {error!r}")
                await self.changed.wait()
                continue
            # After another edit the result is stale, and its positions may be wrong. The next round replaces it.
            if not self.changed.is_set():
                found = {self._spellings.get(uri, uri): each for uri, each in found.items()}
                # Clear the dropped URIs first: one may be another spelling of a file that gets diagnostics now.
                for uri in [*published.keys() - found.keys(), *found]:
                    if found.get(uri) != published.get(uri):
                        self._publish(uri, found.get(uri, []))
                published = found

    def warn(self, message: str) -> None:
        self.window_show_message(types.ShowMessageParams(types.MessageType.Warning, message))

    def _publish(self, uri: str, found: list[SchemaDiagnostic]) -> None:
        positions = self.positions(found[0].file.text if found else "")
        diagnostics = []
        for each in dict.fromkeys(found):
            severity = types.DiagnosticSeverity.Warning if each.is_warning else types.DiagnosticSeverity.Error
            diagnostics.append(types.Diagnostic(positions.range(each.span), each.message, severity, source="ringward"))
        self.text_document_publish_diagnostics(types.PublishDiagnosticsParams(uri, diagnostics))


class _Positions:
    """Converts between offsets in ``SchemaText.text`` and the editor's lines and code units."""

    def __init__(self, text: str, encoding: str) -> None:
        self._lines = with_line_feeds(text).split("\n")
        # The editor's text has the byte-order mark, but offsets don't count it.
        first = -1 if text.startswith("\ufeff") else 0
        self._starts = list(accumulate((len(line) + 1 for line in self._lines[:-1]), initial=first))
        self._codec, self._width = _CODE_UNITS[encoding]

    def offset(self, position: types.Position) -> int:
        if position.line >= len(self._lines):
            return self._starts[-1] + len(self._lines[-1])
        before = self._lines[position.line].encode(self._codec, "replace")[: position.character * self._width]
        return max(0, self._starts[position.line] + len(before.decode(self._codec, "ignore")))

    def position(self, offset: int) -> types.Position:
        line = bisect_right(self._starts, offset) - 1
        before = self._lines[line][: offset - self._starts[line]]
        return types.Position(line, len(before.encode(self._codec, "replace")) // self._width)

    def range(self, span: TextSpan) -> types.Range:
        return types.Range(self.position(span.start), self.position(span.end))


def _start(ls: _SchemaServer, _params: types.InitializedParams) -> None:
    ls.checking = ls.checking or asyncio.create_task(ls.keep_checking())


def _stop(ls: _SchemaServer, _params: None) -> None:
    ls.exit_code = 0
    if ls.checking:
        ls.checking.cancel()


def _open(ls: _SchemaServer, params: types.DidOpenTextDocumentParams) -> None:
    ls.update(params.text_document.uri, params.text_document.text)


def _change(ls: _SchemaServer, params: types.DidChangeTextDocumentParams) -> None:
    for change in params.content_changes:
        ls.update(params.text_document.uri, change.text)


def _close(ls: _SchemaServer, params: types.DidCloseTextDocumentParams) -> None:
    ls.buffers.pop(canonical_uri(params.text_document.uri), None)
    ls.changed.set()


def _complete(ls: _SchemaServer, params: types.CompletionParams) -> list[types.CompletionItem]:
    symbols, outline, offset = ls.locate(params.text_document.uri, params.position)
    items = (
        types.CompletionItem(each, kind=types.CompletionItemKind.Keyword)
        if isinstance(each, str)
        else types.CompletionItem(each.name, kind=_ITEM_KINDS[each.keyword], detail=each.keyword)
        for each in symbols.candidates(outline, offset)
    )
    return list({item.label: item for item in items}.values())


def _definition(ls: _SchemaServer, params: types.DefinitionParams) -> list[types.Location]:
    symbols, outline, offset = ls.locate(params.text_document.uri, params.position)
    return ls.locations((each.outline, each.name_span) for each in symbols.definitions(outline, offset))


def _references(ls: _SchemaServer, params: types.ReferenceParams) -> list[types.Location]:
    symbols, outline, offset = ls.locate(params.text_document.uri, params.position)
    return ls.locations(symbols.references(outline, offset, with_declarations=params.context.include_declaration))


def _document_symbols(ls: _SchemaServer, params: types.DocumentSymbolParams) -> list[types.DocumentSymbol]:
    _, outline, _ = ls.locate(params.text_document.uri, types.Position(0, 0))
    positions = ls.positions(outline.original)

    def symbol(each: OutlineEntry) -> types.DocumentSymbol:
        whole = positions.range(each.span)
        name = positions.range(each.name_span)
        children = [symbol(member) for member in each.members if member.name]
        return types.DocumentSymbol(
            each.name, _SYMBOL_KINDS[each.keyword], whole, name, detail=each.keyword, children=children
        )

    return [symbol(each) for each in outline.declarations if each.name and not each.owner]


def _hover(ls: _SchemaServer, params: types.HoverParams) -> types.Hover | None:
    symbols, outline, offset = ls.locate(params.text_document.uri, params.position)
    text = "\n\n".join(map(_markdown, symbols.definitions(outline, offset)))
    return types.Hover(types.MarkupContent(types.MarkupKind.Markdown, text)) if text else None


def _markdown(declaration: OutlineEntry) -> str:
    """Render a declaration and its comments as one code block, in which a comment cannot become a link or an image."""
    outline = declaration.outline
    start, end = declaration.span
    margin = outline.text[outline.text.rfind("\n", 0, start) + 1 : start]
    indent = margin if margin.isspace() else ""
    lines = textwrap.dedent(indent + outline.text[start:end]).split("\n")
    if len(lines) > _MAX_HOVER_LINES:
        lines[_MAX_HOVER_LINES:] = ["  …"]
    text = "\n".join([*(f"// {line}" for line in outline.comment_of(declaration).splitlines()), *lines])
    # The fence must be longer than any run of backticks in the text.
    fence = "`" + max(["``", *re.findall("`+", text)])
    return f"{fence}perm\n{text}\n{fence}"


async def _format(ls: _SchemaServer, params: types.DocumentFormattingParams) -> list[types.TextEdit] | None:
    if not (file := ls.buffer(params.text_document.uri)):
        return None
    try:
        text = await asyncio.to_thread(format_schema, file.text)
    except InvalidSchema:  # reported as a diagnostic
        return None
    except AuthzError as error:
        ls.warn(f"{file.name}: {error}")
        return None
    # If the buffer has changed while it was formatted, the edit would undo what was typed.
    if text == file.text or ls.buffer(params.text_document.uri) != file:
        return []
    return [types.TextEdit(types.Range(types.Position(0, 0), ls.positions(file.text).position(len(file.text))), text)]
