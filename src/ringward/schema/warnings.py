"""Finds parts of schemas and data that are valid, but rarely mean what their author intended."""

from __future__ import annotations

import re
from collections.abc import Iterator, Set

from ringward.model.identifiers import MAX_NAME_LENGTH
from ringward.model.tuples import WILDCARD, RelationTuple
from ringward.schema.compiled import (
    Arrow,
    CompiledSchema,
    ComputedUserset,
    EntityDefinition,
    Rewrite,
    RewriteLeaf,
    RewriteOperator,
    SetOperation,
    SubjectArrow,
    leaves_of,
)
from ringward.schema.components import components
from ringward.schema.rules.cel_tree import keys_beside_data, tree_of
from ringward.schema.rules.rule_errors import beside_data

_MAX_QUOTED = 200
# Most languages bind `and` more tightly than `or`, and SpiceDB's binds `or` more tightly than `not`.
_ELSEWHERE_TIGHTER_THAN = {"and": "or", "or": "not"}

_Warnings = Iterator[tuple[tuple[str, str], str]]
"""Texts, each with a key of ``CompiledSchema.lines``."""


def schema_warnings(schema: CompiledSchema) -> Iterator[str]:
    """Return the texts of ``warnings_by_line``."""
    return (text for _, text in warnings_by_line(schema))


def warnings_by_line(schema: CompiledSchema) -> Iterator[tuple[int, str]]:
    """Yield each warning, with the line of the definition that it is about."""
    for find in (_open_path_warnings, _precedence_warnings, _context_key_warnings, _long_name_warnings):
        yield from ((schema.lines[key].number, text) for key, text in find(schema))


def new_wildcard_warning(example: str, subject_type: str) -> str:
    """Return the warning for a stored tuple that a new version of the schema makes a wildcard."""
    return f"stored relationships such as {example} stand for every {subject_type} under this schema"


def plain_id_warning(row: RelationTuple) -> str:
    """Return the warning for a tuple that ``looks_like_wildcard`` in a relation that declares none."""
    kind = row.subject_type
    return (
        f"{row} names one {kind} with the id {WILDCARD}, not every {kind}; "
        f"for that, add @{kind}:{WILDCARD} to the relation {row.entity_type}#{row.relation}"
    )


def is_undeclared_wildcard(schema: CompiledSchema, row: RelationTuple) -> bool:
    """Return whether the subject is ``type:*``, and the schema takes that as a plain id."""
    entity = schema.entities.get(row.entity_type)
    if entity is None or row.relation not in entity.relations:
        return False
    return row.looks_like_wildcard and not entity.is_wildcard(row.relation, row.subject)


def _precedence_warnings(schema: CompiledSchema) -> _Warnings:
    for (entity, name), line in schema.lines.items():
        if not entity:  # a rule or an entity, not a member
            continue
        read = _grouped(line.definition)
        if read != line.definition:
            text = (
                f"{entity}#{name}: operators apply from left to right, so this means `{read[:_MAX_QUOTED]}`, "
                "which other languages group differently. Add the parentheses that you mean"
            )
            yield (entity, name), text


def _grouped(expression: str) -> str:
    """Return an expression with explicit parentheses wherever other languages would group it differently."""
    parts = re.split(r"([()]|\b(?:or|and|not)\b)", expression)
    groups: list[tuple[int, set[str]]] = [(0, set())]  # where each open one starts, and its operators so far
    for number, part in enumerate(parts):
        start, operators = groups[-1]
        if part == "(":
            groups.append((number + 1, set()))
        elif part == ")":
            groups.pop()
        elif number % 2:
            # The split puts separators at odd indexes, so this is an operator.
            if _ELSEWHERE_TIGHTER_THAN.get(part) in operators:
                parts[start] = "(" + parts[start].lstrip()
                parts[number - 1] = parts[number - 1].rstrip() + ") "
                operators.clear()
            operators.add(part)
    return "".join(parts)


def _context_key_warnings(schema: CompiledSchema) -> _Warnings:
    for name, rule in schema.rules.items():
        for key in keys_beside_data(tree_of(rule.checked_expr)):
            yield ("", name), f"rule {name}: {beside_data(key)}"


def _long_name_warnings(schema: CompiledSchema) -> _Warnings:
    for entity in schema.entities.values():
        members = (*entity.relations, *entity.attributes, *entity.permissions)
        for path in ((entity.name,), *((entity.name, member) for member in members)):
            if len(path[-1]) > MAX_NAME_LENGTH:
                text = (
                    f"{'#'.join(name[:_MAX_QUOTED] for name in path)}: the name has {len(path[-1])} characters, "
                    f"but requests can use only names of up to {MAX_NAME_LENGTH}; shorten it"
                )
                # ``CompiledSchema.lines`` lists a member under its entity, and an entity under the empty type.
                yield (entity.name if path[1:] else "", path[-1]), text


def _open_path_warnings(schema: CompiledSchema) -> _Warnings:
    """Yield a warning for each path such as ``viewer.is_admin`` that tests a viewer's attribute and allows anybody.

    The same path to a container, ``folder.is_public``, is intended. So only types that are used as subjects count.
    """
    open_members = {kind: _open_permissions(schema.entities[kind]) for kind in _subject_types(schema)}
    for entity in schema.entities.values():
        for name, rewrite in entity.permissions.items():
            for arrow in dict.fromkeys(leaf for leaf in _granting_leaves(rewrite) if isinstance(leaf, Arrow)):
                ends = dict.fromkeys(target.type for target in entity.relations[arrow.relation])
                for kind in (end for end in ends if arrow.name in open_members.get(end, ())):
                    text = (
                        f"{entity.name}#{name}: {arrow.relation}.{arrow.name} allows any subject, strangers too, once "
                        f"{arrow.name} holds for one {arrow.relation}, since {kind}#{arrow.name} does not depend on "
                        f"who asks. To test the subject, write `{arrow.relation} and @{kind}.{arrow.name}`"
                    )
                    yield (entity.name, name), text


def _subject_types(schema: CompiledSchema) -> Set[str]:
    """Guess the entity types that are used as subjects.

    These are ``user`` and the types in relations that are checked directly; if there are none, the types without
    relations.
    """
    # A relation that is used only left of a dot holds containers, such as folders, so it does not count.
    checked: set[tuple[str, str]] = set()
    for entity in schema.entities.values():
        leaves = (leaf for rewrite in entity.permissions.values() for leaf in leaves_of(rewrite))
        checked.update((entity.name, leaf.name) for leaf in leaves if isinstance(leaf, ComputedUserset))
        checked.update(target for targets in entity.relations.values() for target in targets if target.relation)
    targets = (target for kind, name in checked for target in schema.entities[kind].relations.get(name, ()))
    found = {target.type for target in targets if not target.relation} | schema.wildcard_types
    found |= {"user"} & schema.entities.keys()
    return found or {name for name, entity in schema.entities.items() if not entity.relations}


def _open_permissions(entity: EntityDefinition) -> Set[str]:
    """Return the permissions that attributes and rules can allow without any relationship."""
    permissions = entity.permissions
    used = {
        name: [one.name for one in leaves_of(rewrite) if isinstance(one, ComputedUserset) and one.name in permissions]
        for name, rewrite in permissions.items()
    }
    found: set[str] = set()
    for component in components(used):
        found.update(name for name in component if _is_open(permissions[name], found))
    return found


def _is_open(rewrite: Rewrite, open_permissions: Set[str]) -> bool:
    match rewrite:
        case SetOperation(RewriteOperator.EXCLUSION, operands):
            return _is_open(operands[0], open_permissions)
        case SetOperation(operator, operands):
            found = [_is_open(operand, open_permissions) for operand in operands]
            return any(found) if operator is RewriteOperator.UNION else all(found)
        case ComputedUserset(name):
            return name in open_permissions
        case _:
            return not isinstance(rewrite, Arrow | SubjectArrow)


def _granting_leaves(rewrite: Rewrite) -> Iterator[RewriteLeaf]:
    """Yield the leaves that allow by themselves, unless the subject is excluded."""
    match rewrite:
        case SetOperation(RewriteOperator.UNION, operands):
            for operand in operands:
                yield from _granting_leaves(operand)
        case SetOperation(RewriteOperator.EXCLUSION, operands):
            yield from _granting_leaves(operands[0])
        case SetOperation():
            pass
        case _:
            yield rewrite
