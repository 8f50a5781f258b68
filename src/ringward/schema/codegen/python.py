"""Generates a Python module with a class for each entity type, and clients that accept only the names of a schema.

Only the names of entity types become identifiers. All others are ``Literal`` strings in overloads, so any name works.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence

from ringward.model.attributes import AttributeKind
from ringward.schema.codegen import NOTICE
from ringward.schema.compiled import CompiledSchema, EntityDefinition

_RESERVED = {"AsyncClient", "Client", "False", "None", "Subject", "True"}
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
# pyright: reportIncompatibleMethodOverride=false, reportIncompatibleVariableOverride=false
"""The types of a Ringward schema."""

from __future__ import annotations

import datetime
import typing as t

import ringward_client as rw
from ringward_client import operations, pending, typed

_T = t.TypeVar("_T")
_R = t.TypeVar("_R", covariant=True)
_Time: t.TypeAlias = datetime.datetime | datetime.timedelta | None'''

_FUNCTIONS = """def _attribute(entity: typed.Reference, name: str, value: t.Any) -> rw.Attribute:
    return rw.Attribute(entity, name, value, _KINDS.get((entity.type, name)))


attribute = t.cast(_Attribute, _attribute)
everyone = t.cast(_Everyone, rw.Everyone)
match = t.cast(_Match, rw.Match)
relationship = t.cast(_Relationship, rw.Relationship)
subject_set = t.cast(_SubjectSet, rw.SubjectSet)"""

_OPTIONS = "**options: t.Unpack[operations.Options]"
_ASKS = "subject: Subject, permission: {kind}.Permission"
_FILTER = f"({_ASKS}, items: t.Iterable[{{item}}], {{key}}{_OPTIONS}) -> {{result}}"

# The protocols of the clients' methods, with their overload for each entity type.
_QUESTIONS = {
    "_Check": f"({_ASKS}, entity: {{kind}}, {_OPTIONS}) -> _R",
    "_LookupEntities": f"({_ASKS}, entity_type: {{name}}, *, limit: int | None = None, {_OPTIONS}) -> _R",
    "_LookupFilter": f"({_ASKS}, entity_type: {{name}}, *, columns: t.Iterable[{{columns}}] = (), {_OPTIONS}) -> _R",
    "_LookupSubjects": (
        f'(subject_type: _Type, permission: {{kind}}.Permission, entity: {{kind}}, *, relation: str = "", {_OPTIONS})'
        " -> _R"
    ),
}


def render(schema: CompiledSchema) -> str:
    """Return the text of the module."""
    entities = list(schema.entities.values())
    kinds = [
        f'    ("{each.name}", "{name}"): {_SCALARS[kind.element]},'
        for each in entities
        for name, kind in each.attributes.items()
    ]
    checked = [each for each in entities if each.permissions or each.relations]
    parts = [
        _HEAD,
        *map(_entity_class, entities),
        "\n".join([
            "Subject: t.TypeAlias = typed.Reference | typed.SubjectSetOf[t.Any] | typed.EveryoneOf[t.Any]",
            f"_Type: t.TypeAlias = {_literal(schema.entities)}",
            "_KINDS: dict[tuple[str, str], type] = {", *kinds, "}",
        ]),
        *_value_protocols(entities),
        _FUNCTIONS,
        *_question_protocols(checked),
        *_client("Client", checked, result="{}", iterator="t.Generator[str, None, None]"),
        *_client("AsyncClient", checked, result="pending.Pending[{}]", iterator="t.AsyncGenerator[str, None]"),
    ]  # fmt: skip
    return "\n\n\n".join(parts) + "\n"


def _class_name(entity_type: str) -> str:
    """``api_key`` gives ``ApiKey``, and ``apiKey`` gives ``Type_apiKey``: no two types share a name in any schema."""
    if not _is_snake_case(entity_type):
        return f"Type_{entity_type}"
    name = "".join(map(str.capitalize, entity_type.split("_")))
    return f"{name}_" if name in _RESERVED else name


def _entity_class(entity: EntityDefinition) -> str:
    return (
        f"class {_class_name(entity.name)}(typed.Reference):\n"
        f'    type = "{entity.name}"\n'
        f"    Permission: t.TypeAlias = {_literal([*entity.permissions, *entity.relations])}"
    )


def _value_protocols(entities: Sequence[EntityDefinition]) -> Iterator[str]:
    attributes, everyone, matches, relationships, sets = [], [], [], [], []
    for entity in entities:
        kind, name = _class_name(entity.name), _literal([entity.name])
        everyone.append(f"(type: {name}) -> typed.EveryoneOf[{name}]")
        matches.append(
            f"(entity: {kind} | {name}, relation: {_literal(entity.relations)} | None = None,"
            f" subject: Subject | _Type | None = None, *, attribute: {_literal(entity.attributes)} | None = None)"
            " -> rw.Match"
        )
        for attribute, held in entity.attributes.items():
            value = ("list[{0}] | tuple[{0}, ...]" if held.is_array else "{0}").format(_SCALARS[held.element])
            attributes.append(f"(entity: {kind}, name: {_literal([attribute])}, value: {value}) -> rw.Attribute")
        relationships += [
            f"(entity: {kind}, relation: {_literal([relation])}, subject: {_subjects(entity, relation)},"
            " *, starts_at: _Time = None, ends_at: _Time = None) -> rw.Relationship"
            for relation in entity.relations
        ]
        sets += [
            f"(entity: {kind}, relation: {_literal([member])}) -> {_subject_set(entity.name, member)}"
            for member in (*entity.relations, *entity.permissions)
        ]
    yield _protocol("_Attribute", attributes)
    yield _protocol("_Everyone", everyone)
    yield _protocol("_Match", [*matches, "(*, subject: Subject) -> rw.Match"])
    yield _protocol("_Relationship", relationships)
    yield _protocol("_SubjectSet", sets)


def _question_protocols(entities: Sequence[EntityDefinition]) -> Iterator[str]:
    fields = [
        {"kind": _class_name(each.name), "name": _literal([each.name]), "columns": _literal(_columns(each))}
        for each in entities
    ]
    for name, overload in _QUESTIONS.items():
        yield _protocol(name, [overload.format(**each) for each in fields], is_generic=True)
    checks = ", ".join("tuple[Subject, {kind}.Permission, {kind}]".format(**each) for each in fields) or "t.Never"
    yield _protocol("_CheckMany", [f"(checks: t.Iterable[t.Union[{checks}]], {_OPTIONS}) -> _R"], is_generic=True)


def _client(name: str, entities: Sequence[EntityDefinition], *, result: str, iterator: str) -> Iterator[str]:
    """Yield a subclass of a client. It has only annotations, so it behaves as its base does."""
    filters = [
        _FILTER.format(kind=kind, item=item, key=key, result=result.format(f"list[{item}]"))
        for kind in (_class_name(each.name) for each in entities)
        for item, key in ((kind, ""), ("_T", f"*, key: t.Callable[[_T], {kind}], "))
    ]
    yield _protocol(f"_{name}Filter", filters)
    methods = {
        "check": f"_Check[{result.format('bool')}]",
        "require": f"_Check[{result.format('None')}]",
        "explain": f"_Check[{result.format('rw.Explanation')}]",
        "check_many": f"_CheckMany[{result.format('list[bool]')}]",
        "filter": f"_{name}Filter",
        "lookup_entities": f"_LookupEntities[{iterator}]",
        "lookup_filter": f"_LookupFilter[{result.format('rw.Condition')}]",
        "lookup_subjects": f"_LookupSubjects[{result.format('rw.Subjects')}]",
    }
    lines = (f"    {method}: {kind}  # type: ignore[assignment, unused-ignore]" for method, kind in methods.items())
    yield "\n".join([f"class {name}(rw.{name}):", *lines])


def _protocol(name: str, overloads: Sequence[str], *, is_generic: bool = False) -> str:
    """Return the type of a function. Without overloads, no call of it is valid."""
    overloads = overloads or [f"(nothing: t.Never) -> {'_R' if is_generic else 't.Never'}"]
    decorator = "    @t.overload\n" if len(overloads) > 1 else ""
    lines = (f"{decorator}    def __call__(self, {each[1:]}: ..." for each in overloads)
    return "\n".join([f"class {name}(t.Protocol{'[_R]' if is_generic else ''}):", *lines])


def _subjects(entity: EntityDefinition, relation: str) -> str:
    kinds = [_subject_set(*each) if each.relation else _class_name(each.type) for each in entity.relations[relation]]
    return " | ".join(kinds + [f"typed.EveryoneOf[{_literal([each])}]" for each in entity.wildcards.get(relation, ())])


def _subject_set(entity_type: str, relation: str) -> str:
    return f'typed.SubjectSetOf[t.Literal["{entity_type}#{relation}"]]'


def _columns(entity: EntityDefinition) -> Iterator[str]:
    for relation, targets in entity.relations.items():
        yield relation
        yield from (f"{relation}@{each.type}#{each.relation}".rstrip("#") for each in targets)
    yield from (name for name, kind in entity.attributes.items() if kind is AttributeKind.BOOLEAN)


def _literal(names: Iterable[str]) -> str:
    quoted = ", ".join(f'"{name}"' for name in names)
    return f"t.Literal[{quoted}]" if quoted else "t.Never"
