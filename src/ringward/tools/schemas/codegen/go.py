"""Renders a schema as a Go package whose functions and methods return the client's plain values.

An identifier depends on its name alone, and no two names have the same one. So a new name in the schema never changes
the meaning of existing code. ``shared_with`` becomes ``SharedWith``. Where that conversion cannot be reversed or its
result is reserved, the name stays as it is behind a prefix: ``X_sharedWith``, ``X_match``.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from itertools import chain

from ringward.model.attributes import AttributeKind
from ringward.model.errors import InvalidRequest
from ringward.model.renames.names import NO_TRANSLATION, NameTranslation
from ringward.schema.both_names import with_both_names
from ringward.schema.compiled import CompiledSchema, EntityDefinition, RelationTarget
from ringward.tools.schemas.codegen import NOTICE, new_names_in

_is_snake_case = re.compile(r"[a-z][a-z0-9]*(_[a-z][a-z0-9]*)*").fullmatch
_is_reserved_type = re.compile(r"X|Types|.+(Ref|Columns)").fullmatch
_is_reserved_member = re.compile(
    r"X|ID|AsEntity|AsSubject|Everyone|Match|String|Subjects|WithColumns"
    # go vet prescribes the signatures of these methods.
    r"|Gob(De|En)code|(Unm|M)arshal(JSON|XML)|(Unr|R)ead(Byte|Rune)|WriteByte"
).fullmatch
_is_package_name = re.compile(
    r"(?!(break|case|chan|const|continue|default|defer|else|fallthrough|for|func|go|goto|if|import|interface|map"
    r"|package|range|return|select|struct|switch|type|var)$)[A-Za-z][A-Za-z0-9_]*"
).fullmatch
_is_module_path = re.compile(r"\w[\w.~-]*(/\w[\w.~-]*)*", re.ASCII).fullmatch
_VALUE_TYPES = {
    AttributeKind.BOOLEAN: "bool",
    AttributeKind.BOOLEAN_ARRAY: "[]bool",
    AttributeKind.STRING: "string",
    AttributeKind.STRING_ARRAY: "[]string",
    AttributeKind.INTEGER: "int",
    AttributeKind.INTEGER_ARRAY: "[]int",
    AttributeKind.DOUBLE: "float64",
    AttributeKind.DOUBLE_ARRAY: "[]float64",
}
_SHARED = """\
type schemaAttribute[T any] struct {
\tentity ringward.Entity
\tname   string
}

// Is returns the attribute with a value.
func (a schemaAttribute[T]) Is(value T) ringward.Attribute {
\treturn ringward.Attribute{Entity: a.entity, Name: a.name, Value: value}
}

// Match selects the attribute, whatever its value.
func (a schemaAttribute[T]) Match() ringward.Match {
\treturn ringward.Match{}.Entity(a.entity).Attribute(a.name)
}

func schemaColumn(lookup ringward.Lookup, name string, column ringward.Column) {
\tif column != (ringward.Column{}) {
\t\tlookup.Columns[name] = column
\t}
}"""


def render(schema: CompiledSchema, *, package: str, module: str = "ringward") -> str:
    """Return the source of one file, as gofmt would format it.

    Raises InvalidRequest for an invalid package name or module path.

    Args:
        module: The path under which the file imports the client.
    """
    if not _is_module_path(module):
        raise InvalidRequest(f"{module!r} is not the path of a Go module; use one such as 'example.com/acme/ringward'")
    if not _is_package_name(package):
        raise InvalidRequest(f"{package!r} cannot name a Go package; use a word that is no keyword, such as 'schema'")
    entities = with_both_names(schema, schema.renames).values()
    subjects = {target for entity in entities for targets in entity.relations.values() for target in targets}
    types = _struct({_type_name(name): f"typeOf{_type_name(name)}" for name in schema.entities})
    alias = "" if module.rpartition("/")[2] == "ringward" else "ringward "
    parts = [f"// {NOTICE}", f"package {package}", f'import {alias}"{module}"', _SHARED]
    parts.append(f"// Types has the entity types, for lookups and list filters.\nvar Types {types}")
    for entity in entities:
        notes = {old: f"Deprecated: Use {_member_name(new)}." for old, new in new_names_in(schema, entity.name).items()}
        parts += _entity(entity, notes)
        for name in (*entity.relations, *entity.permissions):
            parts += _member(entity, name, is_subject=(entity.name, name) in subjects, note=notes.get(name, ""))
        parts += _entity_type(entity, notes)
        parts += _columns(schema, schema.entities[entity.name])
        if entity.name in schema.wildcard_types:
            parts += _wildcard(entity.name)
    return "\n\n".join(parts) + "\n"


def _entity(entity: EntityDefinition, notes: Mapping[str, str]) -> Iterator[str]:
    """Yield the declarations for one entity.

    Its type is a struct, so that no constant or integer converts to it.

    Args:
        notes: The deprecation notice of each old name.
    """
    name = entity.name
    ref = _type_name(entity.name, "Ref")
    yield f"// {ref} is an entity of the type {name}.\ntype {ref} struct{{ id string }}"
    yield _function("", f"{_type_name(name)}(id string) {ref}", f"{ref}{{id}}", doc=f"returns the {name} with this id")
    receiver = f"e {ref}"
    yield _function(receiver, "AsEntity() ringward.Entity", f'ringward.Entity{{Type: "{name}", ID: e.id}}')
    yield _function(receiver, "AsSubject() ringward.Subject", "e.AsEntity()")
    yield _function(receiver, "String() string", "e.AsEntity().String()")
    doc = "selects the relationships and attributes of the entity"
    yield _function(receiver, "Match() ringward.Match", "ringward.Match{}.Entity(e.AsEntity())", doc=doc)
    for attribute, kind in entity.attributes.items():
        result = f"schemaAttribute[{_VALUE_TYPES[kind]}]"
        value = f'{result}{{e.AsEntity(), "{attribute}"}}'
        signature = f"{_member_name(attribute)}() {result}"
        yield _function(receiver, signature, value, doc=f"is the attribute {attribute}", note=notes.get(attribute, ""))


def _member(entity: EntityDefinition, name: str, *, is_subject: bool, note: str) -> Iterator[str]:
    """Yield the declarations for a relation or permission.

    Args:
        is_subject: Whether any relation admits its subject sets.
        note: The deprecation notice, for an old name.
    """
    receiver = f"e {_type_name(entity.name, 'Ref')}"
    method = _member_name(name)
    permission = f'e.AsEntity().Permission("{name}")'
    is_relation = name in entity.relations
    doc = f"is the {'relation' if is_relation else 'permission'} {name}"
    if not (is_relation or is_subject):
        yield _function(receiver, f"{method}() ringward.Permission", permission, doc=doc)
        return
    own = _subject_type(RelationTarget(entity.name, name))
    yield _function(receiver, f"{method}() {own}", f"{own}{{{permission}}}", doc=doc, note=note)
    yield f"type {own} struct{{ p ringward.Permission }}"
    yield _function(f"r {own}", "AsPermission() ringward.Permission", "r.p")
    subject_set = "ringward.SubjectSet{Entity: r.p.Entity, Relation: r.p.Name}"
    yield _function(f"r {own}", "AsSubject() ringward.Subject", subject_set)
    if is_relation:
        yield from _relation(entity, name)


def _relation(entity: EntityDefinition, name: str) -> Iterator[str]:
    """Yield the methods that write and select the relationships of a relation.

    Only the admitted subjects implement the interface that ``Is`` takes.
    """
    receiver = f"r {_subject_type(RelationTarget(entity.name, name))}"
    path = _joined(_type_name(entity.name), _member_name(name))
    signature = f"Is(subject subjectOf{path}) ringward.Relationship"
    doc = "returns the relationship with a subject"
    yield _function(receiver, signature, "r.p.Entity.Relationship(r.p.Name, subject)", doc=doc)
    match = "ringward.Match{}.Entity(r.p.Entity).Relation(r.p.Name)"
    yield _function(receiver, "Match() ringward.Match", match, doc="selects the relationships with any subject")
    yield f"type subjectOf{path} interface {{\n\tringward.Subject\n\tcanBe{path}()\n}}"
    wildcards = (f"every{_type_name(each)}" for each in entity.wildcards.get(name, ()))
    for admitted in dict.fromkeys([*map(_subject_type, entity.relations[name]), *wildcards]):
        yield f"func ({admitted}) canBe{path}() {{\n}}"


def _entity_type(entity: EntityDefinition, notes: Mapping[str, str]) -> Iterator[str]:
    """Yield the declarations for a field of ``Types``."""
    name = entity.name
    own = f"typeOf{_type_name(entity.name)}"
    columns = _type_name(entity.name, "Columns")
    yield f"type {own} struct{{ columns {columns} }}"
    doc = "describes the table of the entities, for list filters"
    yield _function(own, f"WithColumns(columns {columns}) {own}", f"{own}{{columns}}", doc=doc)
    doc = "selects the subjects of the type in LookupSubjects"
    yield _function(own, "Subjects() ringward.SubjectType", f'ringward.SubjectType{{Type: "{name}"}}', doc=doc)
    doc = "selects the relationships and attributes of all entities of the type"
    yield _function(own, "Match() ringward.Match", f'ringward.Match{{}}.EntityType("{name}")', doc=doc)
    for member in (*entity.relations, *entity.permissions):
        signature = f"{_member_name(member)}() ringward.Lookup"
        lookup = f't.columns.lookup("{member}")'
        yield _function(f"t {own}", signature, lookup, doc=f"is the lookup of {member}", note=notes.get(member, ""))


def _columns(schema: CompiledSchema, entity: EntityDefinition) -> Iterator[str]:
    """Yield a struct with a field for each column that a list filter can test.

    A field with an old name sets the same column as the one with the new name.
    """
    current = dict(_column_fields(entity, NO_TRANSLATION))
    to_old_names = NameTranslation({(each.entity_type, each.new): each.old for each in schema.renames})
    old = {field: column for field, column in _column_fields(entity, to_old_names) if field not in current}
    fields = {column: field for field, column in current.items()}
    names = current | old
    own = _type_name(entity.name, "Columns")
    # gofmt does not align fields across a comment.
    deprecated = (
        (f"// Deprecated: Use {fields[column]}.", f"{field} ringward.Column") for field, column in old.items()
    )
    struct = _struct(dict.fromkeys(["ID", *current], "ringward.Column"), *chain.from_iterable(deprecated))
    yield f"// {own} names the columns of a table. Leave out those that it does not have.\ntype {own} {struct}"
    statements = [
        f'lookup := ringward.Lookup{{Type: "{entity.name}", Permission: permission, ID: c.ID}}',
        "lookup.Columns = map[string]ringward.Column{}",
        *(f'schemaColumn(lookup, "{name}", c.{field})' for field, name in names.items()),
        "return lookup",
    ]
    yield f"func (c {own}) lookup(permission string) ringward.Lookup {_block(statements)}"


def _column_fields(entity: EntityDefinition, spelling: NameTranslation) -> Iterator[tuple[str, str]]:
    """Yield the field for each column, made from the translated names, and the name of the column."""
    for relation, targets in entity.relations.items():
        for target in targets:
            field = _member_name(spelling.name(entity.name, relation))
            if len(set(targets)) > 1:
                field = _joined(field, *_target_names(target._replace(relation=spelling.name(*target))))
            yield field, f"{relation}@{target.type}#{target.relation}".rstrip("#")
    for name, kind in entity.attributes.items():
        if kind is AttributeKind.BOOLEAN:
            yield _member_name(spelling.name(entity.name, name)), name


def _wildcard(name: str) -> Iterator[str]:
    own = f"every{_type_name(name)}"
    yield _function(f"typeOf{_type_name(name)}", f"Everyone() {own}", f"{own}{{}}", doc=f"is the subject {name}:*")
    yield f"type {own} struct{{}}"
    yield _function(own, "AsSubject() ringward.Subject", f'ringward.Everyone{{Type: "{name}"}}')


def _function(receiver: str, signature: str, result: str, *, doc: str = "", note: str = "") -> str:
    comment = f"// {signature.partition('(')[0]} {doc}.\n" if doc else ""
    if note:
        comment += f"//\n// {note}\n"
    head = f"({receiver}) {signature}" if receiver else signature
    return f"{comment}func {head} {_block(['return ' + result])}"


def _struct(fields: Mapping[str, str], *more_lines: str) -> str:
    width = max(map(len, fields), default=0)
    return "struct " + _block([*(f"{name:{width}} {kind}" for name, kind in fields.items()), *more_lines])


def _block(lines: list[str]) -> str:
    return "{\n" + "".join(f"\t{line}\n" for line in lines) + "}"


def _subject_type(target: RelationTarget) -> str:
    return "relation" + _joined(*_target_names(target)) if target.relation else _type_name(target.type, "Ref")


def _target_names(target: RelationTarget) -> list[str]:
    return [_type_name(target.type), *([_member_name(target.relation)] if target.relation else [])]


def _type_name(name: str, suffix: str = "") -> str:
    converted = _camel_case(name)
    return converted + suffix if converted and not _is_reserved_type(converted) else f"X{suffix}_{name}"


def _member_name(name: str) -> str:
    converted = _camel_case(name)
    return converted if converted and not _is_reserved_member(converted) else f"X_{name}"


def _camel_case(name: str) -> str:
    """Return an identifier without underscores; empty if the name could not be recovered from it."""
    return "".join(map(str.capitalize, name.split("_"))) if _is_snake_case(name) else ""


def _joined(*identifiers: str) -> str:
    """Join two or more identifiers with underscores.

    If any contains an underscore, their lengths come first, so that the result is unambiguous.
    """
    lengths = "".join(f"{len(each)}_" for each in identifiers)
    return (f"X{lengths}" if any("_" in each for each in identifiers) else "") + "_".join(identifiers)
