"""Reads the unique keys of a SQLite table, and builds the conditions under which a row conflicts with ``NEW``."""
# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from ..tables import Transaction, literal, quoted

_ROWID = "_rowid_"
_tokens = re.compile(
    r"""--[^\n]*|/\*.*?(?:\*/|$)|(?:'[^']*')+|(?:"[^"]*")+|`[^`]*`|\[[^]]*]|[\w$]+|.""", re.DOTALL
).findall
_is_name = re.compile(r'(?!(?:true|false|null|current_\w+)$)[^\W\d]\w*|"[^"]*"', re.IGNORECASE).fullmatch
_may_raise = re.compile(r"json|->", re.IGNORECASE).search


class UniqueKey(NamedTuple):
    """A unique index or the rowid of a table.

    Attributes:
        reads: The columns whose change may cause a conflict.
        conflict: The condition that a row conflicts with ``NEW``, for a BEFORE trigger.
        parts: The column (None for an expression) and the collation of each part.
    """

    reads: Sequence[str]
    conflict: str
    parts: Collection[tuple[str | None, str]]


def unique_keys(transaction: Transaction, table: str) -> Iterator[UniqueKey]:
    """Yield the unique indexes, and the rowid if there is one."""
    execute = transaction.execute
    columns = execute(
        'SELECT name, CASE WHEN "notnull" THEN dflt_value END, hidden, pk FROM pragma_table_xinfo(?)', [table]
    )
    new = {name: _new_value(name, default) for name, default, *_ in (*columns, (_ROWID, None))}
    indexes = execute(
        'SELECT name, origin, sql FROM pragma_index_list(?) LEFT JOIN sqlite_master USING (name) WHERE "unique"',
        [table],
    )
    # For each key, its parts as (column, collation), and its CREATE INDEX statement if it has one.
    keys = [(execute("SELECT name, coll FROM pragma_index_xinfo(?) WHERE key", [row[0]]), row[2]) for row in indexes]
    # This pragma returns rows only for a table WITHOUT ROWID.
    if not execute("SELECT 1 FROM pragma_index_info(?)", [table]):
        # A primary key without an index of its own is an alias of the rowid.
        aliases = (name for name, *_, is_pk in columns if is_pk and all(row[1] != "pk" for row in indexes))
        keys.append(([(next(aliases, _ROWID), "BINARY")], None))
    for parts, definition in keys:
        terms, predicate = _parse_index(definition or "")
        words = {_unquoted(each).lower() for each in _tokens(" ".join([*terms, predicate]))}
        reads = [
            *dict.fromkeys([*(name for name, _ in parts if name), *(each for each in new if each.lower() in words)])
        ]
        # SQLite computes NEW only from the columns that a trigger names, so a generated column needs all of them.
        if any(is_generated and name in reads for name, _, is_generated, _ in columns):
            reads = [name for name, *_ in columns]
        row = ", ".join(f"{new[each]} AS {quoted(each)}" for each in reads) or "1"
        tests = []
        for number, (name, collation) in enumerate(parts):
            term = quoted(name) if name else f"({terms[number]})"
            # A JSON function raises on a malformed value, which the predicate of a partial index may exclude.
            where = f" WHERE {predicate}" if predicate and _may_raise(term) else ""
            # For an expression, evaluate it on a subquery that has the table's name and the values of NEW.
            value = new[name] if name else f"(SELECT {term} FROM (SELECT {row}) AS {quoted(table)}{where})"
            tests.append(f"{term} = {value} COLLATE {quoted(collation)}")
        conflict = " AND ".join([*tests, f"({predicate}\n)"] if predicate else tests)
        yield UniqueKey(reads, conflict, {*map(tuple, parts)})


def _new_value(name: str, default: str | None) -> str:
    """Return the SQL for the value that a column of ``NEW`` will be stored with.

    After the trigger, REPLACE puts the default of a NOT NULL column in place of NULL. SQLite reads a bare name as a
    default as text.
    """
    if default is None:
        return f"NEW.{quoted(name)}"
    return f"coalesce(NEW.{quoted(name)}, {literal(_unquoted(default)) if _is_name(default) else default}\n)"


def _parse_index(definition: str) -> tuple[list[str], str]:
    """Return the indexed expressions and the predicate of a CREATE INDEX."""
    tokens = (" " if each.startswith(("--", "/*")) else each for each in _tokens(definition))
    terms: list[str] = []
    depth = 0
    for word in tokens:
        depth += (word == "(") - (word == ")")
        if depth == 1 and word in "(,":
            terms.append("")
        elif depth:
            terms[-1] += word
        elif terms:
            break
    predicate = "".join(tokens).strip()[len("WHERE") :].strip()
    return [re.sub(r"(?i)(?<=\S)\s*\b(ASC|DESC)\s*$", "", each) for each in terms], predicate


def _unquoted(token: str) -> str:
    return token[1:-1].replace('""', '"') if token[0] in '"`[' else token
