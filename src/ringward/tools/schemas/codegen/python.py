"""Generates a Python module with a class for each entity type, and clients that accept only the names of a schema.

Only the names of entity types become identifiers. All others are ``Literal`` strings, so any name works.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping

from ringward.model.attributes import AttributeKind
from ringward.schema.both_names import with_both_names
from ringward.schema.compiled import CompiledSchema, EntityDefinition
from ringward.tools.schemas.codegen import NOTICE, new_names_in

_RESERVED = {"AsyncClient", "Check", "Client", "False", "None", "Permission", "Subject", "True"}
_is_snake_case = re.compile(r"[a-z][a-z0-9]*(_[a-z][a-z0-9]*)*").fullmatch
_SCALARS = {
    AttributeKind.BOOLEAN: "bool",
    AttributeKind.STRING: "str",
    AttributeKind.INTEGER: "int",
    AttributeKind.DOUBLE: "float",
}

_HEAD = f'''# {NOTICE}
# ruff: noqa
# fmt: off
"""The types of a Ringward schema."""

from __future__ import annotations

import datetime
import typing as t

import ringward_client as rw
from ringward_client import typed

Subject: t.TypeAlias = typed.Subject
_Subjects: t.TypeAlias = Subject | typed.TypeName[t.Any]
_Time: t.TypeAlias = datetime.datetime | datetime.timedelta | None'''

# Type checkers bring their own stubs of this package, so it need not be installed.
_DEPRECATED = "if t.TYPE_CHECKING:\n    from typing_extensions import deprecated as _deprecated"


def render(schema: CompiledSchema) -> str:
    """Return the text of the module."""
    checks = (f"    tuple[Subject, {name}.Permission, {name}]," for name in map(_class_name, schema.entities))
    entities = with_both_names(schema, schema.renames)
    parts = [
        f"{_HEAD}\n\n{_DEPRECATED}" if schema.renames else _HEAD,
        *("\n".join(_entity_class(each, new_names_in(schema, name))) for name, each in entities.items()),
        "\n".join(["Check: t.TypeAlias = t.Union[", *checks, "]"]),
        "class Client(typed.TypedClient[Check]): ...",
        "class AsyncClient(typed.TypedAsyncClient[Check]): ...",
    ]
    return "\n\n\n".join(parts) + "\n"


def _class_name(entity_type: str) -> str:
    """Return the class name of an entity type, which no other type can have.

    ``api_key`` gives ``ApiKey``, and ``apiKey`` gives ``Type_apiKey``.
    """
    if not _is_snake_case(entity_type):
        return f"Type_{entity_type}"
    name = "".join(map(str.capitalize, entity_type.split("_")))
    return f"{name}_" if name in _RESERVED else name


def _entity_class(entity: EntityDefinition, new_names: Mapping[str, str]) -> Iterator[str]:
    permissions = _literal([*entity.permissions, *entity.relations])
    yield f"class {_class_name(entity.name)}(typed.Reference[{permissions}]):"
    yield from (f"    # Deprecated: {old} is renamed to {new}." for old, new in new_names.items())
    yield f"    Permission: t.TypeAlias = {permissions}"
    yield f'    type = typed.TypeName[Permission]("{entity.name}")'
    if kinds := ", ".join(f'"{name}": {_SCALARS[kind.element]}' for name, kind in entity.attributes.items()):
        yield f"    attribute_kinds = {{{kinds}}}"
    yield "    if t.TYPE_CHECKING:"
    yield from (f"        {line}" for line in _methods(entity, new_names))


def _methods(entity: EntityDefinition, new_names: Mapping[str, str]) -> Iterator[str]:
    relationships = {
        name: f"relationship(self, relation: {_literal([name])}, subject: {_subjects(entity, name)},"
        " *, starts_at: _Time = None, ends_at: _Time = None) -> rw.Relationship"
        for name in entity.relations
    }
    attributes = {
        name: f"attribute(self, name: {_literal([name])}, value: {_value(kind)}) -> rw.Attribute"
        for name, kind in entity.attributes.items()
    }
    sets = {
        name: f"subject_set(self, relation: {_literal([name])}) -> {_subject_set(entity.name, name)}"
        for name in (*entity.relations, *entity.permissions)
    }
    for overloads in (relationships, attributes, sets):
        yield from _declarations(overloads, new_names)
    relation = _literal(entity.relations)
    attribute = _literal(entity.attributes)
    parts = f"relation: {relation} = ..., subject: _Subjects = ..., attribute: {attribute} = ..."
    yield f"def match(self, *, {parts}) -> rw.Match: ..."
    yield "@classmethod"
    yield f"def match_all(cls, *, relation: {relation} = ..., subject: Subject) -> rw.Match: ..."


def _declarations(signatures: Mapping[str, str], new_names: Mapping[str, str]) -> Iterator[str]:
    """Yield the declaration of one method: plain for a single signature, else overloads and their implementation.

    Args:
        signatures: By the name of the member that each takes.
    """
    if len(signatures) < 2:
        yield from (f"def {each}: ..." for each in signatures.values())
        return
    for name, signature in signatures.items():
        yield "@t.overload"
        if name in new_names:
            yield f'@_deprecated("{name} is renamed to {new_names[name]}")'
        yield f"def {signature}: ..."
    method = next(iter(signatures.values())).partition("(")[0]
    yield f"def {method}(self, *args: t.Any, **kwargs: t.Any) -> t.Any: ..."


def _value(kind: AttributeKind) -> str:
    scalar = _SCALARS[kind.element]
    # Not Sequence[str], which would also accept a plain str.
    return f"list[{scalar}] | tuple[{scalar}, ...]" if kind.is_array else scalar


def _subjects(entity: EntityDefinition, relation: str) -> str:
    kinds = [_subject_set(*each) if each.relation else _class_name(each.type) for each in entity.relations[relation]]
    return " | ".join(kinds + [f"typed.EveryoneOf[{_class_name(each)}]" for each in entity.wildcards.get(relation, ())])


def _subject_set(entity_type: str, relation: str) -> str:
    return f'typed.SubjectSetOf[t.Literal["{entity_type}#{relation}"]]'


def _literal(names: Iterable[str]) -> str:
    quoted = ", ".join(f'"{name}"' for name in names)
    return f"t.Literal[{quoted}]" if quoted else "t.Never"
