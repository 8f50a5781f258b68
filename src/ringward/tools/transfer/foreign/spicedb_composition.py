"""Resolves the ``import`` statements and partials of a SpiceDB schema.

All files share one namespace, so a definition may include a partial from any file, before or after it.
"""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterator, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from ringward.schema.source import MAX_SCHEMA_BYTES
from ringward.tools.documents.documents import SourceDocument, UnusableFile, is_web_address, place_beside
from ringward.tools.transfer.foreign.tokens import Tokens

_MAX_FILES = 1_000
_MAX_IMPORT_DEPTH = 100
_MAX_IMPORTED_CHARACTERS = 8 << 20


class Inclusion(NamedTuple):
    """A statement ``import "name"`` or ``...name``.

    Attributes:
        place: Where it stands, as ``file:line``.
    """

    name: str
    place: str


class ZedMember(NamedTuple):
    """A relation or permission.

    Attributes:
        start: A cursor at its keyword.
        size: Its length in characters.
        included_at: The place of the ``...`` that included it from a partial; empty if it is the block's own.
    """

    name: str
    start: Tokens
    size: int
    included_at: str = ""


class ZedBlock(NamedTuple):
    """A definition, caveat or partial.

    Attributes:
        start: A cursor at its name.
    """

    keyword: str
    start: Tokens
    body: Sequence[ZedMember | Inclusion] = ()

    @property
    def name(self) -> str:
        """The name as written."""
        return self.start.next


class ZedFile(NamedTuple):
    """The statements of one file."""

    document: SourceDocument
    imports: Sequence[Inclusion]
    blocks: Sequence[ZedBlock]


class ImportResolver:
    """Reads each file that a schema imports, once."""

    def __init__(self, read: Callable[[str], SourceDocument], parse: Callable[[SourceDocument], ZedFile]) -> None:
        self._read = read
        self._parse = parse
        self._seen: set[str] = set()
        self._characters = 0

    def blocks(self, file: ZedFile, importers: Sequence[str] = ()) -> Iterator[ZedBlock]:
        """Yield the blocks that a file imports, then its own, or raise UnusableFile."""
        chain = [*importers, file.document.place]
        for path, place in file.imports:
            try:
                document = self._read_once(_imported_place(file.document, path), chain)
            except UnusableFile as error:
                problem = str(error).removeprefix(f"{file.document.place}: ")
                raise UnusableFile(f"{place}: import {path!r}: {problem}") from error
            if document:
                yield from self.blocks(self._parse(document), chain)
        yield from file.blocks

    def _read_once(self, place: str, chain: Sequence[str]) -> SourceDocument | None:
        if place in chain:
            raise UnusableFile(f"the imports form a cycle: {' -> '.join([*chain[chain.index(place) :], place])}")
        if place in self._seen:
            return None
        self._seen.add(place)
        if len(self._seen) > _MAX_FILES:
            raise UnusableFile(f"the schema imports more than {_MAX_FILES} files")
        if len(chain) > _MAX_IMPORT_DEPTH:
            raise UnusableFile(f"imports nest deeper than {_MAX_IMPORT_DEPTH} levels")
        document = self._read(place)
        self._characters += len(document.text)
        if self._characters > _MAX_IMPORTED_CHARACTERS:
            raise UnusableFile(f"the imported files are larger than {_MAX_IMPORTED_CHARACTERS >> 20} MiB together")
        return document


class Partials:
    """The partials among a schema's blocks.

    Raises:
        UnusableFile: A partial cannot be expanded, even an unused one.
    """

    def __init__(self, blocks: Sequence[ZedBlock]) -> None:
        self._members: dict[str, list[ZedMember]] = {}
        self._characters = 0
        by_name: dict[str, ZedBlock] = {}
        for block in blocks:
            first = by_name.setdefault(block.name, block)
            if first is not block and "partial" in (first.keyword, block.keyword):
                raise UnusableFile(f"{block.start.where}: {block.name!r} is already defined at {first.start.where}")
        for block in _in_dependency_order({name: each for name, each in by_name.items() if each.keyword == "partial"}):
            self._members[block.name] = self.expand(block)

    def expand(self, block: ZedBlock) -> list[ZedMember]:
        """Return a block's own members and those that it includes, or raise UnusableFile."""
        members: list[ZedMember] = []
        for item in block.body:
            members += self._included(item) if isinstance(item, Inclusion) else [item]
        by_name: dict[str, ZedMember] = {}
        for member in members:
            first = by_name.setdefault(member.name, member)
            # Duplicates among a definition's own members are left for the translation to report.
            if first is not member and (first.included_at or member.included_at or block.keyword == "partial"):
                raise UnusableFile(
                    f"{member.start.where}: {member.name!r}{inclusion_note(member)} is already defined at "
                    f"{first.start.where}{inclusion_note(first)}"
                )
        return members

    def _included(self, inclusion: Inclusion) -> list[ZedMember]:
        name, place = inclusion
        if name not in self._members:
            raise UnusableFile(f"{place}: there is no partial {name!r}; define it, or import its file")
        self._characters += sum(member.size for member in self._members[name])
        if self._characters > MAX_SCHEMA_BYTES:
            raise UnusableFile(f"{place}: ...{name}: the partials expand to more than {MAX_SCHEMA_BYTES >> 20} MiB")
        return [member._replace(included_at=place) for member in self._members[name]]


def inclusion_note(member: ZedMember) -> str:
    """Return what a message adds for a member that comes from a partial; empty for others."""
    return member.included_at and f" (included at {member.included_at})"


def _imported_place(importer: SourceDocument, path: str) -> str:
    """Return the file that SpiceDB reads: the path starts at the importing file's folder, and nowhere else."""
    if ".." in path or not path:
        raise UnusableFile("SpiceDB requires a relative path without '..'")
    place = place_beside(importer, path)
    if is_web_address(importer.place):
        return place_beside(importer, quote(posixpath.normpath(path)))
    beside = Path(importer.place).parent / path
    # ``place_beside`` falls back to a file in the working folder, which SpiceDB does not.
    return place if Path(place).absolute() == beside.absolute() else str(beside)


def _in_dependency_order(partials: Mapping[str, ZedBlock]) -> list[ZedBlock]:
    includes = {
        name: {item.name: item.place for item in block.body if isinstance(item, Inclusion)}
        for name, block in partials.items()
    }
    try:
        return [partials[name] for name in TopologicalSorter(includes).static_order() if name in partials]
    except CycleError as error:
        cycle = error.args[1][::-1]
        raise UnusableFile(f"{includes[cycle[0]][cycle[1]]}: the partials form a cycle: {' -> '.join(cycle)}") from None
