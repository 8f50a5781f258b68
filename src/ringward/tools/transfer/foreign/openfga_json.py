"""Reads an OpenFGA model in JSON as the tokens of the modelling language, each with its line in the JSON text."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence

from ringward.model.errors import InvalidRequest
from ringward.text.limits import parse_json
from ringward.text.located_yaml import YamlList, YamlMap, YamlNode, YamlScalar, read_yaml
from ringward.tools.documents.documents import UnusableFile
from ringward.tools.documents.not_json import why_not_json
from ringward.tools.transfer.files.json_bodies import is_comment_key
from ringward.tools.transfer.foreign.tokens import Token

WORD = r"[\w/.\-]+"

_ESCAPE = re.compile(r"(\\ud[89ab]..\\ud[c-f]..)|\\.", re.IGNORECASE)  # YAML has no surrogate pairs
_OPERATORS = {"union": "or", "intersection": "and"}
_IGNORED_KEYS = ("id", "module", "source_info", "metadata", "object")


def json_tokens(text: str, place: str, first_line: int) -> list[Token]:
    """Return the tokens of a model, or of an API response with one model, or raise UnusableFile."""
    text = "\n" * (first_line - 1) + text
    try:
        # Check the syntax as JSON. Numbers stay text, since read_yaml refuses long ones and can name their line.
        parse_json(text, json.JSONDecoder(parse_int=str).decode)
        text = _ESCAPE.sub(lambda found: json.loads(f'"{found[1]}"') if found[1] else found[0], text)
        # Read it again as YAML, whose reader keeps line numbers.
        return list(_ModelReader(place).model(read_yaml(text.replace("\t", " "), name=place)))
    except json.JSONDecodeError as error:
        problem = "; ".join(filter(None, [error.msg, why_not_json(text[error.pos :])]))
        raise UnusableFile(f"{place}:{error.lineno}: not valid JSON: {problem}") from None
    except RecursionError:
        raise UnusableFile(f"{place}: the model nests too deep") from None
    except InvalidRequest as error:
        raise UnusableFile(str(error)) from None


class _ModelReader:
    def __init__(self, place: str) -> None:
        self._place = place

    def model(self, node: YamlNode) -> Iterator[Token]:
        if self._entries(node).keys() & {"authorization_model", "authorization_models"}:
            one, many, _ = self._fields(node, "authorization_model", "authorization_models", "continuation_token")
            node, *others = self._items(many) or [one]
            if others:
                raise self._fault(others[0], "a second model begins; keep only the one to import")
        _, types, conditions = self._fields(node, "schema_version", "type_definitions", "conditions")
        if not self._items(types):
            raise self._fault(node, "type_definitions is missing or empty")
        yield from _signs("model schema 1.1", node)
        for each in self._items(types):
            yield from self._type(each)
        for name, each in self._entries(conditions).items():
            yield from self._condition(name, each)

    def _type(self, node: YamlNode) -> Iterator[Token]:
        name, relations, metadata = self._fields(node, "type", "relations", "metadata")
        described = self._entries(*self._fields(metadata, "relations"))
        yield from (*_signs("type", name), self._name(name))
        for relation, rewrite in self._entries(relations).items():
            (targets,) = self._fields(described.get(relation, _null(rewrite)), "directly_related_user_types")
            yield from (*_signs("define", rewrite), self._word(relation, rewrite), *_signs(":", rewrite))
            yield from self._rewrite(rewrite, self._items(targets))

    def _rewrite(self, node: YamlNode, targets: Sequence[YamlNode]) -> Iterator[Token]:
        match [(_snake_case(key), value) for key, value in self._entries(node).items() if not _is_null(value)]:
            case [("this", _)]:
                yield from self._joined([self._target(each) for each in targets], "[ , ]", node)
            case [("computed_userset", value)]:
                yield self._relation(value)
            case [("tuple_to_userset", value)]:
                name, tupleset = self._fields(value, "computed_userset", "tupleset")
                yield from (self._relation(name), *_signs("from", value), self._relation(tupleset))
            case [("difference", value)]:
                sides = self._fields(value, "base", "subtract")
                yield from self._joined([self._rewrite(each, targets) for each in sides], "( but not )", node)
            case [(kind, value)] if kind in _OPERATORS:
                operands = [self._rewrite(each, targets) for each in self._items(*self._fields(value, "child"))]
                yield from self._joined(operands, f"( {_OPERATORS[kind]} )", node)
            case _:
                kinds = "this, computedUserset, tupleToUserset, union, intersection or difference"
                raise self._fault(node, f"expected one of {kinds}")

    def _joined(self, parts: Sequence[Iterator[Token]], signs: str, node: YamlNode) -> Iterator[Token]:
        opening, *separator, closing = _signs(signs, node)
        if not parts:
            raise self._fault(node, "the relation lacks its operands or its directly_related_user_types")
        for number, part in enumerate(parts):
            yield from separator if number else [opening]
            yield from part
        yield closing

    def _target(self, node: YamlNode) -> Iterator[Token]:
        type_, wildcard, relation, condition = self._fields(node, "type", "wildcard", "relation", "condition")
        yield self._name(type_)
        if not (_is_null(wildcard) or self._fields(wildcard)):  # it has to be an empty object
            yield from _signs(": *", wildcard)
        for sign, name in (("#", relation), ("with", condition)):
            if not _is_null(name):
                yield from (*_signs(sign, name), self._name(name))

    def _condition(self, name: str, node: YamlNode) -> Iterator[Token]:
        _, expression, parameters = self._fields(node, "name", "expression", "parameters")
        yield from (*_signs("condition", node), self._word(name, node), *_signs("(", node))
        for parameter, type_ in self._entries(parameters).items():
            yield from (self._word(parameter, type_), (self._parameter_type(type_), type_.line), *_signs(",", type_))
        yield from (*_signs(") {", node), (self._text(expression), expression.line), *_signs("}", node))

    def _parameter_type(self, node: YamlNode) -> str:
        name, generics = self._fields(node, "type_name", "generic_types")
        inner = "".join(f"<{self._parameter_type(each)}>" for each in self._items(generics))
        return self._name(name)[0].removeprefix("TYPE_NAME_").lower() + inner

    def _relation(self, node: YamlNode) -> Token:
        return self._name(*self._fields(node, "relation"))

    def _name(self, node: YamlNode) -> Token:
        return self._word(self._text(node), node)

    def _word(self, text: str, node: YamlNode) -> Token:
        if not re.fullmatch(WORD, text):
            raise self._fault(node, f"{text!r} is not a supported name")
        return text, node.line

    def _text(self, node: YamlNode) -> str:
        if not (isinstance(node, YamlScalar) and isinstance(node.value, str) and node.value):
            raise self._fault(node, "a name or expression is missing, or is not a string")
        return node.text

    def _fields(self, node: YamlNode, *keys: str) -> list[YamlNode]:
        """Return the values of the keys, with null for missing ones.

        Other keys are refused, as they may restrict access.
        """
        found = {}
        for key, value in self._entries(node).items():
            name = _snake_case(key)
            if name in found or name not in (*keys, *_IGNORED_KEYS):
                raise self._fault(value, f"unexpected key {key!r}")
            found[name] = value
        return [found.get(key, _null(node)) for key in keys]

    def _entries(self, node: YamlNode) -> Mapping[str, YamlNode]:
        if not (isinstance(node, YamlMap) or _is_null(node)):
            raise self._fault(node, "expected an object")
        entries = node.entries if isinstance(node, YamlMap) else {}
        # A relation may be named _note, but its value is an object.
        return {key: value for key, value in entries.items() if isinstance(value, YamlMap) or not is_comment_key(key)}

    def _items(self, node: YamlNode) -> Sequence[YamlNode]:
        if not (isinstance(node, YamlList) or _is_null(node)):
            raise self._fault(node, "expected a list")
        return node.items if isinstance(node, YamlList) else ()

    def _fault(self, node: YamlNode, problem: str) -> UnusableFile:
        return UnusableFile(f"{self._place}:{node.line}: {problem}")


def _signs(text: str, node: YamlNode) -> list[Token]:
    """Return the tokens of a fixed text, such as ``( but not )``, all at the line of the node."""
    return [(sign, node.line) for sign in text.split()]


def _snake_case(key: str) -> str:
    return re.sub(r"(?<=[a-z])(?=[A-Z])", "_", key).lower()


def _null(node: YamlNode) -> YamlScalar:
    return YamlScalar("", None, node.line)


def _is_null(node: YamlNode) -> bool:
    return isinstance(node, YamlScalar) and node.value in (None, "")
