"""Reads the file that lists the queries of a reconciliation, each with its row templates."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass

from ringward.model.errors import InvalidRequest
from ringward.text.located_yaml import YamlMap, YamlNode, YamlScalar, read_yaml
from ringward.tools.documents.documents import SourceDocument
from ringward.tools.documents.yaml_fields import items_of, map_of, text_of

_SWITCHES = ("skip_unmatched", "allow_empty")
_YAML_LINE_BREAK = re.compile("\r\n|[\r\n\x85\u2028\u2029]")

# Each pattern matches a line comment or, as its first group, quoted text or a block comment, in which -- is no comment.
_QUOTED = r"""\b[eE]'(?>[^'\\]|\\.|'')*+'|'[^']*'|"[^"]*"|`[^`]*`|(?<![\w$])(?P<tag>\$\w*\$).*?(?P=tag)"""
_POSTGRES_COMMENT = re.compile(rf"({_QUOTED}|/\*(?>/\*.*?\*/|(?!\*/).)*+\*/)|--[^\r\n]*", re.DOTALL)
_SQLITE_COMMENT = re.compile(rf"({_QUOTED}|/\*.*?\*/|\[[^\]]*\])|--[^\n]*", re.DOTALL)


@dataclass(frozen=True, slots=True)
class Query:
    """A SELECT statement and the templates for its rows.

    Attributes:
        place: Names the query in messages.
        skip_unmatched: Whether a row may match no template.
        allow_empty: Whether a template that matches no row may cause deletions.
    """

    place: str
    sql: str
    templates: Sequence[str]
    skip_unmatched: bool = False
    allow_empty: bool = False


def read_queries(document: SourceDocument) -> list[Query]:
    """Return the queries of a file, or raise InvalidRequest with the line at fault."""
    queries = _queries(document.text, document.place)
    # Without `|`, YAML joins the lines of a query, and a -- comment then hides the rest of it. To detect that, parse
    # the file again with every line break doubled, which YAML keeps, and compare the two without their comments.
    unfolded = _queries(_YAML_LINE_BREAK.sub("\n\n", document.text), document.place)
    for query, written in zip(queries, unfolded, strict=True):
        if _code_of(query.sql) != _code_of(written.sql):
            raise InvalidRequest(
                f"{query.place}: YAML joins the lines of this query, so an SQL comment (--) would swallow the lines"
                " after it; write `query: |` with the statement below it, without quotes"
            )
    return queries


def without_terminator(sql: str) -> str:
    """Return a statement without the semicolons and comments at its end."""

    def blank_comment(found: re.Match[str]) -> str:
        return " " * len(found[0]) if found[0].startswith(("--", "/*")) else found[0]

    codes = (comment.sub(blank_comment, sql) for comment in (_POSTGRES_COMMENT, _SQLITE_COMMENT))
    return sql[: max(len(code.rstrip("; \t\r\n")) for code in codes)]


def _code_of(sql: str) -> list[str]:
    """Return a statement without line comments and white space, as each kind of database reads it."""
    return ["".join(comment.sub(r"\1", sql).split()) for comment in (_POSTGRES_COMMENT, _SQLITE_COMMENT)]


def _queries(text: str, name: str) -> list[Query]:
    root = map_of(read_yaml(text, name=name), name, required=("queries",))
    return [_query(each, name) for each in items_of(root, "queries", name)]


def _query(node: YamlNode, name: str) -> Query:
    entry = map_of(node, name, required=("query", "rows"), optional=_SWITCHES)
    sql = text_of(entry.entries["query"], name, "a SELECT statement")
    templates = [
        text_of(each, name, "a template, in quotes if it begins with {") for each in items_of(entry, "rows", name)
    ]
    switches = {key: _switch(entry, key, name) for key in _SWITCHES if key in entry.entries}
    return Query(f"{name}:{entry.line}", sql, templates, **switches)


def _switch(parent: YamlMap, key: str, name: str) -> bool:
    node = parent.entries[key]
    if not (isinstance(node, YamlScalar) and isinstance(node.value, bool)):
        got = f", got {node.text!r}" if isinstance(node, YamlScalar) else ""
        raise InvalidRequest(f"{name}:{node.line}: expected true or false for {key!r}{got}")
    return node.value
