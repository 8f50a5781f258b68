"""Parses YAML and keeps the line of each value for error messages.

It uses PyYAML, whose parser is in C: ruamel.yaml keeps lines too, but takes eight times as long for a large file, and
0.4 s to import.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

import yaml
from yaml.reader import Reader

from ringward.model.errors import InvalidRequest
from ringward.text.limits import MAX_CHARACTERS, MAX_DEPTH, TOO_DEEP

Plain = str | int | float | bool | None | list["Plain"] | dict[str, "Plain"]

_MAX_VALUES = 4_000_000  # far more than files have; stops anchors that multiply each other
_MAX_NUMBER_LENGTH = 1000  # converting a number takes quadratic time, and matching 1:2:3… much memory
# What YAML 1.1 may read as a number: hexadecimal, binary, decimal, or base 60 as in 1:30:00.
_NUMBER = re.compile(r"[-+]?(0[xb][0-9a-fA-F_]++|[0-9][0-9_:]*+(\.[0-9_]*+)?|[0-9_]++(:[0-9]++){500}.*)", re.DOTALL)
_MERGE = "tag:yaml.org,2002:merge"
_STRING = "tag:yaml.org,2002:str"
_INTEGER = "tag:yaml.org,2002:int"

_Loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)  # the C parser, ten times as fast, where libyaml is built in


@dataclass(frozen=True, slots=True)
class YamlScalar:
    """A scalar value.

    Attributes:
        text: The value as it is written, without quotes.
        value: The value as YAML interprets it; None if it is empty or null.
    """

    text: str
    value: str | int | float | bool | None
    line: int


@dataclass(frozen=True, slots=True)
class YamlList:
    """A list, with its items in order."""

    items: tuple[YamlNode, ...]
    line: int


@dataclass(frozen=True, slots=True)
class YamlMap:
    """A map, with its entries in order and its keys as they are written.

    Attributes:
        lines: The line of each key.
    """

    entries: Mapping[str, YamlNode]
    lines: Mapping[str, int]
    line: int


YamlNode = YamlScalar | YamlList | YamlMap


def read_yaml(text: str, *, name: str) -> YamlNode:
    """Parse one YAML document into a tree; an empty document is an empty scalar.

    Raises:
        InvalidRequest: The text is not YAML, repeats a key, has a value that contains itself, or exceeds a limit once
            its aliases are expanded. The message starts with ``name:line:``.
    """
    if found := Reader.NON_PRINTABLE.search(text):  # the parser's error has only an offset
        line = text.count("\n", 0, found.start()) + 1
        raise InvalidRequest(f"{name}:{line}: not valid YAML: it cannot have the character U+{ord(found[0]):04X}")
    loader = _Loader(text)
    try:
        _check_limits(text, name)
        root = loader.get_single_node()
    except yaml.MarkedYAMLError as error:
        line = error.problem_mark.line + 1 if error.problem_mark else 1
        raise InvalidRequest(f"{name}:{line}: not valid YAML: {error.problem}") from error
    except yaml.YAMLError as error:
        raise InvalidRequest(f"{name}:1: not valid YAML: {error}") from error
    finally:
        loader.dispose()
    return _NodeConverter(name).read(root) if root is not None else YamlScalar("", None, 1)


def _check_limits(text: str, name: str) -> None:
    """Measure the expanded document from the parser's events, without building it.

    This has to come first: PyYAML builds the tree by recursion in C, and a stack overflow there ends the process.
    """
    # The running totals, and the greatest depth within the innermost open collection.
    values = characters = deepest = 0
    # For each open collection: its anchor, and those three numbers at its start.
    enclosing: list[tuple[str | None, int, int, int]] = []
    # For each anchor: the values, characters and levels that an alias to it adds.
    sizes: dict[str | None, tuple[int, int, int]] = {}
    # For each open map: whether its next node is a key. None for a list, and for the document itself.
    is_key: list[bool | None] = [None]
    for event in yaml.parse(text, _Loader):
        problem = ""
        if isinstance(event, yaml.CollectionEndEvent):
            anchor, values_before, characters_before, deepest_before = enclosing.pop()
            sizes[anchor] = values - values_before, characters - characters_before, deepest - len(enclosing)
            deepest = max(deepest, deepest_before)
            is_key.pop()
            continue
        if is_key[-1] is not None:
            if is_key[-1]:
                # Keys don't count as values, so cancel the 1 that is added below.
                values -= 1
            is_key[-1] = not is_key[-1]
        if isinstance(event, yaml.ScalarEvent):
            length = len(event.value)
            sizes[event.anchor] = 1, length, 0
            values = values + 1
            characters = characters + length
            if length > _MAX_NUMBER_LENGTH and _is_number(event):
                problem = f"a number has more than {_MAX_NUMBER_LENGTH} characters; put it in quotes if it is text"
        elif isinstance(event, yaml.CollectionStartEvent):
            enclosing.append((event.anchor, values, characters, deepest))
            is_key.append(True if isinstance(event, yaml.MappingStartEvent) else None)
            values = values + 1
            deepest = len(enclosing)
        elif isinstance(event, yaml.AliasEvent):
            # An unknown anchor is undefined or recursive. Either is refused when the tree is built.
            count, length, levels = sizes.get(event.anchor, (1, 0, 0))
            values = values + count
            characters = characters + length
            deepest = max(deepest, len(enclosing) + levels)
        problem = problem or _exceeded_limit(values=values, characters=characters, depth=deepest)
        if problem:
            raise InvalidRequest(f"{name}:{event.start_mark.line + 1 if event.start_mark else 1}: {problem}")


def _is_number(event: yaml.ScalarEvent) -> bool:
    return event.tag == _INTEGER or (event.implicit[0] and _NUMBER.fullmatch(event.value) is not None)


def _exceeded_limit(*, values: int, characters: int, depth: int) -> str:
    if values > _MAX_VALUES:
        return f"more than {_MAX_VALUES} values; do anchors repeat each other?"
    if characters > MAX_CHARACTERS:
        return f"more than {MAX_CHARACTERS >> 20} MiB of text; do anchors repeat each other?"
    return TOO_DEEP if depth > MAX_DEPTH else ""


def plain(node: YamlNode) -> Plain:
    """Convert a tree to ordinary lists, dicts and scalars."""
    match node:
        case YamlScalar():
            return node.value
        case YamlList():
            return [plain(item) for item in node.items]
        case YamlMap():
            return {key: plain(value) for key, value in node.entries.items()}


class _NodeConverter:
    """Converts PyYAML's nodes to ours, so that all aliases of a collection share one object."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._collections: dict[yaml.Node, YamlNode | None] = {}
        self._constructor = yaml.constructor.SafeConstructor()

    def read(self, node: yaml.Node) -> YamlNode:
        line = node.start_mark.line + 1
        if isinstance(node, yaml.ScalarNode):
            return YamlScalar(node.value, node.value if node.tag == _STRING else self._value(node), line)
        if node not in self._collections:
            # None marks a collection that is being read, so that an alias inside it is detected as a cycle.
            self._collections[node] = None
            self._collections[node] = self._collection(node, line)
        if (collection := self._collections[node]) is None:
            raise InvalidRequest(f"{self._name}:{line}: a value contains itself")
        return collection

    def _collection(self, node: yaml.Node, line: int) -> YamlNode:
        if isinstance(node, yaml.SequenceNode):
            return YamlList(tuple(map(self.read, node.value)), line)
        entries: dict[str, YamlNode] = {}
        lines: dict[str, int] = {}
        merged: list[YamlNode] = []
        for key_node, value_node in node.value:
            key_line = key_node.start_mark.line + 1
            if key_node.tag == _MERGE:
                merged.append(self.read(value_node))
                continue
            if not isinstance(key_node, yaml.ScalarNode):
                raise InvalidRequest(f"{self._name}:{key_line}: a key must be a word")
            if key_node.value in entries:
                raise InvalidRequest(f"{self._name}:{key_line}: {key_node.value!r} is given twice")
            entries[key_node.value] = self.read(value_node)
            lines[key_node.value] = key_line
        if merged:
            # A map's own entry wins over a merged one, and an earlier merged map over a later one.
            sources = [*self._maps_in(merged)][::-1]
            entries = {key: value for source in sources for key, value in source.entries.items()} | entries
            lines = {key: number for source in sources for key, number in source.lines.items()} | lines
        return YamlMap(entries, lines, line)

    def _maps_in(self, merged: Sequence[YamlNode]) -> Iterator[YamlMap]:
        """Yield the maps that ``<<`` names, alone or in a list."""
        for node in merged:
            match node:
                case YamlMap():
                    yield node
                case YamlList(items=items):
                    yield from self._maps_in(items)
                case YamlScalar(line=line):
                    raise InvalidRequest(f"{self._name}:{line}: only maps can be merged")

    def _value(self, node: yaml.ScalarNode) -> str | int | float | bool | None:
        try:
            value = self._constructor.construct_object(node)
        except (yaml.YAMLError, ValueError, LookupError, AttributeError, OverflowError) as error:  # such as 2024-13-45
            line = node.start_mark.line + 1
            raise InvalidRequest(f"{self._name}:{line}: cannot read {node.value[:200]!r}") from error
        return value if value is None or isinstance(value, str | int | float | bool) else str(node.value)
