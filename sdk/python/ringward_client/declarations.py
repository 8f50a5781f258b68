"""Declares which columns and tables of a model are which relations and attributes, and checks that against a schema."""

from __future__ import annotations

import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from enum import Enum
from typing import Any, NamedTuple
from uuid import UUID

# The Python type of an attribute's values, by the number of its base.v1.AttributeType.
_KINDS = {1: bool, 2: list, 3: str, 4: list, 5: int, 6: list, 7: float, 8: list}


class InvalidDeclaration(Exception):
    """A declaration does not fit its model or the schema."""


@dataclass(frozen=True, slots=True)
class Related:
    """Says where a model stores the subjects of a relation.

    Attributes:
        path: A column, a foreign key or a collection of the model; or ``collection.key`` for a key of the collection's
            rows.
        type: The type of the subjects, if the path does not lead to a model.
        relation: Makes each subject a subject set with this relation, such as ``member``.
        where: For each column, the value or the list of values that a row must have to count.
        all_rows: Whether rows that a Django manager hides count, such as a soft-deleted share or folder. Such a manager
            makes it required.
        requires: The permission that Django's guards require on a row before a user sets the foreign key to it.
    """

    path: str
    _: KW_ONLY
    type: str = ""
    relation: str = ""
    where: Mapping[str, object] = field(default_factory=dict)
    all_rows: bool | None = None
    requires: str = ""


class Entity:
    """Declares a model as an entity type, as the value of its attribute ``__ringward__``.

    Args:
        type: The entity type; by default the model's name in lower case.
        relations: Maps the schema's relations to the model's names. A list gives names that are the same in both.
        attributes: The same for attributes.
    """

    def __init__(
        self,
        type: str = "",  # noqa: A002 - as in Related
        *,
        relations: Mapping[str, str | Related | Sequence[str | Related]] | Sequence[str] = (),
        attributes: Mapping[str, str] | Sequence[str] = (),
    ) -> None:
        if "sqlalchemy.orm" in sys.modules:
            from . import metadata  # noqa: F401, PLC0415 - it adds the outbox when the class is mapped
        self.type = type
        self.attributes: Mapping[str, str] = _by_name(attributes)
        self.relations: Sequence[tuple[str, Related]] = [
            (name, Related(each) if isinstance(each, str) else each)
            for name, sources in _by_name(relations).items()
            for each in ([sources] if isinstance(sources, str | Related) else sources)
        ]

    def ensure_no_django_options(self, class_name: str) -> None:
        """Raise InvalidDeclaration if the declaration asks for a protection that only Django's models get."""
        for _, related in self.relations:
            place = f"{class_name}.{related.path}"
            if related.requires:
                remedy = "check that permission in your code, and remove the option"
                raise InvalidDeclaration(f"{place}: requires={related.requires!r} works only in Django; {remedy}")
            if related.all_rows is False:
                raise InvalidDeclaration(f"{place}: all_rows=False works only in Django; select the rows with where=")


@dataclass(frozen=True, slots=True)
class Restriction:
    """Conditions that select some rows of a table.

    Attributes:
        conditions: The ORM's expressions, all of which must hold.
        reads: The columns that they depend on, as in ``Source.reads``.
    """

    conditions: Sequence[Any] = ()
    reads: Sequence[tuple[Any, Any]] = ()

    def __and__(self, other: Restriction) -> Restriction:
        """Return a restriction that requires both."""
        return Restriction([*self.conditions, *other.conditions], [*self.reads, *other.reads])


class Source(NamedTuple):
    """The rows that hold a relation or an attribute, in terms of the ORM's tables and columns.

    For ``Related("memberships.user")`` on a team, ``table`` is that of the memberships, ``key`` is its column
    ``team_id``, and ``value`` is its column ``user_id``.

    Attributes:
        name: The name of the relation or attribute.
        key: The column with the entity's id.
        value: The column with the subject's id, or with the attribute's value.
        subject_type: Empty for an attribute.
        where: Columns, each with the values that count.
        kind: The Python type of an attribute's values, if the column's type determines it.
        reads: Further columns that decide whether a row counts, as pairs ``(column, via)``. For a column of another
            table, ``via`` is the column of ``table`` that refers to its row, as in ``(users.is_active, user_id)``. For
            a column of ``table`` itself, it is None.
        conditions: Further conditions, as the ORM's expressions.
        entity_conditions: Conditions that only require the entity to be of the declared subclass.
        requires: As in ``Related``.
        option: In Django, a text that stands for ``all_rows`` in the version of the triggers.
        undecided: Why it is unknown whether the rows that ``conditions`` exclude count; else empty.
        keeps_hidden: Whether a delivery then neither writes nor deletes the relationships of those rows.
        is_foreign_key: Whether ``value`` refers to the table of ``subject_type``, so that each subject has had a row.
    """

    name: str
    table: Any
    key: Any
    value: Any
    subject_type: str = ""
    subject_relation: str = ""
    where: Sequence[tuple[Any, Sequence[object]]] = ()
    kind: type | None = None
    reads: Sequence[tuple[Any, Any]] = ()
    conditions: Sequence[Any] = ()
    entity_conditions: Sequence[Any] = ()
    requires: str = ""
    option: str = ""
    undecided: str = ""
    keeps_hidden: bool = True
    is_foreign_key: bool = False

    def restricted(self, rows: Restriction, entities: Restriction) -> Source:
        """Return the source with these ``conditions`` and ``entity_conditions``, and their ``reads``."""
        reads = [*dict.fromkeys((rows & entities).reads)]
        return self._replace(reads=reads, conditions=rows.conditions, entity_conditions=entities.conditions)


class Declaration(NamedTuple):
    """A model's ``Entity``, resolved to its tables and columns.

    An undeclared model that other models refer to has a declaration without sources.
    """

    type: str
    table: Any
    key: Any
    sources: Sequence[Source] = ()

    @property
    def relations(self) -> Sequence[str]:
        """The names of the declared relations."""
        return [*dict.fromkeys(source.name for source in self.sources if source.subject_type)]

    @property
    def attributes(self) -> Sequence[str]:
        """The names of the declared attributes."""
        return [source.name for source in self.sources if not source.subject_type]


def wanted_values(
    column: Any, wanted: object, *, convert: Callable[[Any, Any], object], is_nullable: bool
) -> list[object]:
    """Return the values that an entry of ``Related.where`` names.

    Args:
        convert: Returns a value in the form that the column takes, or raises if the column cannot hold it.

    Raises:
        InvalidDeclaration: A value does not fit the column, or the entry can never match.
    """
    given = [*wanted] if isinstance(wanted, Collection) and not isinstance(wanted, str | bytes | Mapping) else [wanted]
    values = []
    for each in [wanted] if isinstance(wanted, Enum) else given:  # a Flag is a collection too
        try:
            values.append(None if each is None else convert(column, each))
        except Exception as error:  # a custom type may raise anything
            raise InvalidDeclaration(f"where: {each!r} is no value of {column}: {error}") from error
    if not any(is_nullable or each is not None for each in values):
        raise InvalidDeclaration(f"where: {wanted!r} never matches {column}")
    return values


def ensure_same_value(given: object, converted: object) -> None:
    """Raise ValueError unless a conversion kept the value, or only changed it from or to its text."""
    has_text = isinstance(given, str | int | float | UUID) and not isinstance(given, bool | Enum)
    if given != converted and not (has_text and str(given) == str(converted)):
        raise ValueError(f"expected a constant of type {type(converted).__name__}")


def undecided(declarations: Iterable[Declaration]) -> list[str]:
    """Return what to add to each declaration that does not say whether its hidden rows count."""
    return [source.undecided for each in declarations for source in each.sources if source.undecided]


def ensure_decided(declarations: Iterable[Declaration]) -> None:
    """Raise InvalidDeclaration if a source is ``undecided``, since a soft-deleted row may then still grant access."""
    if found := undecided(declarations):
        raise InvalidDeclaration("; ".join(found))


def members_of(declarations: Iterable[Declaration]) -> set[str]:
    """Return the declared relations and attributes, as ``type.name``."""
    return {f"{each.type}.{source.name}" for each in declarations for source in each.sources}


def ensure_admitted(declarations: Collection[Declaration], schema: Any) -> None:
    """Raise InvalidDeclaration, naming each part that a ``base.v1.SchemaDefinition`` does not admit."""
    found = [*_mismatches(declarations, schema)] or [*conditional_subjects(declarations, schema).values()]
    if found:
        raise InvalidDeclaration("; ".join(dict.fromkeys(found)))


def conditional_subjects(declarations: Iterable[Declaration], schema: Any) -> dict[tuple[str, str, str, str], str]:
    """Return the conditional subjects that declared relations accept, and that their declarations cannot write.

    Such a subject is a subject set that is not declared, and whose permission calls a rule that uses ``parameters``.
    Each is given as the entity type, the relation, and the subject's type and relation, with a message about it.
    """
    types = schema.entity_definitions
    found = {}
    for declaration in (each for each in declarations if each.type in types):
        relations = types[declaration.type].relations
        declared = {(each.name, each.subject_type, each.subject_relation) for each in declaration.sources}
        for name in (each for each in declaration.relations if each in relations):
            for each in relations[name].relation_references:
                rules = field_values(types[each.type].permissions.get(each.relation), "rule_name")
                functions = field_values([schema.rule_definitions[rule] for rule in rules], "function")
                if "parameters" in functions and (name, each.type, each.relation) not in declared:
                    found[declaration.type, name, each.type, each.relation] = (
                        f"{declaration.type}.{name} accepts conditions, which a declaration cannot write; declare a"
                        " separate relation that accepts none"
                    )
    return found


def field_values(value: Any, name: str) -> Iterator[Any]:
    """Yield the values of all fields with a name, at any depth of a message."""
    if hasattr(value, "ListFields"):
        for descriptor, each in value.ListFields():
            yield from [each] if descriptor.name == name else field_values(each, name)
    elif isinstance(value, Sequence) and not isinstance(value, str | bytes):
        for each in value:
            yield from field_values(each, name)


def _mismatches(declarations: Iterable[Declaration], schema: Any) -> Iterator[str]:
    for declaration in declarations:
        if declaration.type in schema.entity_definitions:
            definition = schema.entity_definitions[declaration.type]
            yield from filter(None, (_mismatch(source, definition) for source in declaration.sources))
            yield from _unknown_permissions(declaration, schema)
        elif declaration.sources:
            yield f"the schema has no entity type {declaration.type!r}"


def _unknown_permissions(declaration: Declaration, schema: Any) -> Iterator[str]:
    for source in declaration.sources:
        target = schema.entity_definitions.get(source.subject_type)
        if source.requires and target and source.requires not in (*target.permissions, *target.relations):
            permission = f"{target.name}.{source.requires}"
            yield f"the schema has no permission {permission}, which {declaration.type}.{source.name} requires"


def _mismatch(source: Source, definition: Any) -> str:
    """Return why an entity's definition does not admit a source; empty if it does."""
    name = f"{definition.name}.{source.name}"
    if not source.subject_type:
        if source.name not in definition.attributes:
            return f"the schema has no attribute {name}"
        kind = _KINDS.get(definition.attributes[source.name].type, object)
        if source.kind in (None, kind):
            return ""
        return f"the attribute {name} takes {kind.__name__} values, but its column has {source.kind.__name__}"
    if source.name not in definition.relations:
        return f"the schema has no relation {name}"
    subjects = [(each.type, each.relation) for each in definition.relations[source.name].relation_references]
    if (source.subject_type, source.subject_relation) in subjects:
        return ""
    given, *admitted = (
        f"@{kind}#{relation}".rstrip("#")
        for kind, relation in ((source.subject_type, source.subject_relation), *subjects)
    )
    return f"the relation {name} takes {' '.join(admitted)}, but is declared as {given}"


def _by_name(given: Mapping[str, Any] | Sequence[str]) -> Mapping[str, Any]:
    if isinstance(given, Mapping):
        return given
    return {name: name for name in ([given] if isinstance(given, str) else given)}
