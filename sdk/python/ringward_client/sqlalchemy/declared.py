"""Resolves the ``__ringward__`` of SQLAlchemy's mapped classes to their tables and columns."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from decimal import Decimal
from typing import Any

from sqlalchemy import ARRAY, JSON, BindParameter, Column, Enum, False_, Null, True_, TypeDecorator, or_
from sqlalchemy.engine.default import DefaultDialect
from sqlalchemy.orm import RelationshipDirection

from ..declarations import (
    Declaration,
    Entity,
    InvalidDeclaration,
    Related,
    Restriction,
    Source,
    ensure_same_value,
    wanted_values,
)
from .columns import caseless_key, python_types
from .joins import foreign_column, lineage, primary_key_of, restriction_to, table_column

log = logging.getLogger("ringward_client")

_DIALECT = DefaultDialect()
_CONSTANTS: Mapping[type, object] = {True_: True, False_: False, Null: None}


def declarations_of(mappers: Iterable[Any]) -> Mapping[str, Declaration]:
    """Return the declarations of the declared classes and of their subjects, by type.

    Raises InvalidDeclaration.
    """
    resolver = _MapperResolver(mappers)
    found: dict[str, Declaration] = {}
    for mapper in resolver.mappers:
        entity = getattr(mapper.class_, "__ringward__", None)
        parent = None if mapper.concrete else mapper.inherits
        _log_ineffective(mapper.class_)
        # A subclass that only inherits its parent's declaration is not a type of its own.
        if entity is None or (parent and entity is getattr(parent.class_, "__ringward__", None)):
            continue
        if not isinstance(entity, Entity) or _type_of(mapper) in found:
            raise InvalidDeclaration(
                f"{mapper.class_.__name__}.__ringward__ must be an Entity, and the only one of its type"
            )
        try:
            found[_type_of(mapper)] = _declaration(mapper, [*resolver.sources(mapper, entity)])
        except InvalidDeclaration as error:
            raise InvalidDeclaration(f"{mapper.class_.__name__}.__ringward__: {error}") from error
    for mapper in resolver.subjects:
        known = found.setdefault(_type_of(mapper), _declaration(mapper, []))
        if known.table is not _root_table(mapper):
            raise InvalidDeclaration(
                f"the tables {known.table} and {mapper.local_table} have the same type {known.type!r}"
            )
    return found


def source_conditions(source: Source) -> list[Any]:
    """Return the conditions under which a row of a source's table counts."""
    where = (or_(*(column == each for each in values)) for column, values in source.where)
    return [*where, *source.conditions, *source.entity_conditions]


def declaring_mapper(mapper: Any, entity_type: str) -> Any:
    """Return the topmost of a mapper and its parents that has a type; None if there is none."""
    return next((each for each in reversed([*lineage(mapper)]) if _type_of(each) == entity_type), None)


class _MapperResolver:
    """Resolves the relations and attributes of mappers to sources.

    Attributes:
        mappers: The mappers, with parents before their children.
        subjects: The mappers that the resolved relations lead to.
    """

    def __init__(self, mappers: Iterable[Any]) -> None:
        self.mappers = sorted(mappers, key=lambda mapper: (len(mapper.class_.__mro__), mapper.class_.__name__))
        self.subjects: list[Any] = []

    def sources(self, mapper: Any, entity: Entity) -> Iterator[Source]:
        for name, related in entity.relations:
            key, value, target = self._path(mapper, related)
            if not (related.type or target):
                raise InvalidDeclaration(
                    f"{related.path} is no foreign key; give its type, as in Related(…, type='user')"
                )
            is_foreign_key = bool(target) and related.type in ("", _type_of(target))
            if is_foreign_key:
                self.subjects.append(target)
            where = [_where(self._column_in(key.table, column), wanted) for column, wanted in related.where.items()]
            source = Source(name, key.table, key, value, related.type or _type_of(target), related.relation, where)
            is_own_row = key.table in mapper.tables and key.primary_key
            entities = restriction_to(mapper, key.table, None if is_own_row else key)
            rows = _loaded_rows(mapper, related.path, value)
            # A ``where`` that compares two columns depends on the other column too.
            rows &= Restriction(reads=[(values[0], None) for _, values in where if isinstance(values[0], Column)])
            # Under a caseless collation the id is spelled as in the subject's row, so that row's key is watched too.
            spelled = caseless_key(value) if value.foreign_keys else None
            if spelled is not None:
                rows &= Restriction([value.is_not(None)], [(spelled, value)])
            yield source._replace(is_foreign_key=is_foreign_key).restricted(rows, entities)
        for name, attribute in entity.attributes.items():
            value = _column(mapper, attribute)
            kind = None if isinstance(value.type, TypeDecorator) else next(python_types(value.type), None)
            if kind is Decimal:
                kind = float
            elif kind not in (bool, int, float, str, list):
                kind = None
            source = Source(name, value.table, primary_key_of(value.table), value, kind=kind)
            yield source.restricted(Restriction(), restriction_to(mapper, value.table))

    def _path(self, mapper: Any, related: Related) -> tuple[Any, Any, Any]:
        """Return the column for the entity, that for the subject in the same table, and the subject's mapper."""
        first, _, rest = related.path.partition(".")
        link = mapper.relationships.get(first)
        if link is None or link.direction is RelationshipDirection.MANYTOONE:
            value = _column(mapper, related.path)
            return primary_key_of(value.table), value, link.mapper if link else self._mapper_of(value)
        key = foreign_column(link)
        if link.secondary is not None:
            if rest:
                raise InvalidDeclaration(f"{first} is a many-to-many relationship, so nothing may follow it")
            return key, foreign_column(link, is_secondary=True), link.mapper
        value = _column(link.mapper, rest) if rest else primary_key_of(key.table)
        if value.table is not key.table:
            raise InvalidDeclaration(f"{related.path} must be in the table {key.table}")
        return key, value, self._mapper_of(value) if rest else link.mapper

    def _mapper_of(self, column: Any) -> Any:
        """Return the mapper whose primary keys a column holds; None if it has no foreign key."""
        for key in column.foreign_keys:
            if key.column is not primary_key_of(key.column.table):
                raise InvalidDeclaration(f"{column} must refer to the primary key of {key.column.table}")
            return next((each for each in self.mappers if each.local_table is key.column.table), None)
        return None

    def _column_in(self, table: Any, name: str) -> Any:
        mapped = (each.columns.get(name) for each in self.mappers if each.local_table is table)
        for column in (*mapped, table.columns.get(name)):
            if isinstance(column, Column) and column.table is table:
                return column
        raise InvalidDeclaration(f"the table {table} has no column {name!r}")


def _log_ineffective(model: type) -> None:
    """Log the attribute that only Django reads, and an ``Entity`` under a wrong name."""
    entity = getattr(model, "__ringward__", None)
    found = []
    for name, value in vars(model).items():
        if entity is None and type(value) is Entity:
            found.append(f"{name} has no effect; an Entity declares a class only under the name __ringward__")
        elif name == "ringward_type" and type(value) is str:
            found.append(f"{name} has no effect in SQLAlchemy; write __ringward__ = Entity({value!r})")
    for text in found:
        log.warning("%s.%s", model.__name__, text)


def _declaration(mapper: Any, sources: list[Source]) -> Declaration:
    table = _root_table(mapper)
    return Declaration(_type_of(mapper), table, primary_key_of(table), sources)


def _type_of(mapper: Any) -> str:
    entity = getattr(mapper.class_, "__ringward__", None)
    owners = [each for each in lineage(mapper) if getattr(each.class_, "__ringward__", None) is entity]
    return str(getattr(entity, "type", "") or owners[-1].class_.__name__.lower())


def _root_table(mapper: Any) -> Any:
    return [*lineage(mapper)][-1].local_table


def _loaded_rows(mapper: Any, path: str, value: Any) -> Restriction:
    """Return the restriction to the rows that a path's relationships load, which excludes other subclasses."""
    first, _, rest = path.partition(".")
    link = mapper.relationships.get(first)
    if link is None:
        return Restriction()
    if link.direction is not RelationshipDirection.ONETOMANY:
        return restriction_to(link.mapper, value.table, value)
    return restriction_to(link.mapper, value.table) & _loaded_rows(link.mapper, rest, value)


def _column(mapper: Any, name: str) -> Any:
    """Return the column of an attribute, or the foreign key of a many-to-one relationship."""
    link = mapper.relationships.get(name)
    if link is not None and link.direction is RelationshipDirection.MANYTOONE:
        return foreign_column(link)
    column = mapper.columns.get(name)
    if not isinstance(column, Column):
        raise InvalidDeclaration(f"{mapper.class_.__name__} has no column {name!r}")
    return column


def _where(column: Any, wanted: object) -> tuple[Any, list[object]]:
    if getattr(wanted, "table", None) is column.table:
        return column, [table_column(getattr(wanted, "expression", wanted))]
    if isinstance(wanted, BindParameter) and wanted.value is not None and not wanted.callable:
        wanted = wanted.value
    wanted = [wanted] if _is_one_value(column.type, wanted) else wanted
    return column, wanted_values(column, wanted, convert=_value, is_nullable=column.nullable)


def _is_one_value(kind: Any, wanted: object) -> bool:
    """Return whether a type stores even a list as one value."""
    if not isinstance(kind, TypeDecorator):
        return isinstance(kind, JSON | ARRAY)
    with suppress(Exception):  # a custom type may raise anything
        stored = kind.process_bind_param(wanted, _DIALECT)
        if isinstance(stored, str | bytes) and kind.process_result_value(stored, _DIALECT) == wanted:
            return True
    return _is_one_value(kind.impl_instance, wanted)


def _value(column: Any, given: Any) -> object:
    """Return a value in the form that a column takes, or raise if the column cannot hold it.

    The database is no help here: SQLite would compare any value, and just find no row.
    """
    given = _CONSTANTS.get(type(given), given)
    kind = column.type
    if callable(given) or hasattr(given, "is_clause_element") or hasattr(given, "__clause_element__"):
        raise ValueError("expected a constant")
    # The first decorator that converts values decides: if it does not raise, the value fits.
    while isinstance(kind, TypeDecorator):
        with suppress(NotImplementedError):
            kind.process_bind_param(given, _DIALECT)
            return given
        kind = kind.impl_instance
    if given is None or isinstance(kind, JSON | ARRAY):
        return given
    if isinstance(kind, Enum):
        if given not in kind.enums and not kind.enum_class:
            raise ValueError(f"expected one of {kind.enums}")
        return given if given in kind.enums else kind.python_type(given)
    value = given
    expected = next(python_types(column.type), object)
    # Convert a value of another type, such as "7" for an integer, but only if that keeps its meaning.
    if not isinstance(given, expected):
        parse: Any = getattr(expected, "fromisoformat", expected)
        value = parse(given if expected in (bool, int) else str(given))
        ensure_same_value(given, value)
    if isinstance(value, str) and len(value) > (getattr(kind, "length", None) or len(value)):
        raise ValueError(f"expected at most {kind.length} characters")
    return value
