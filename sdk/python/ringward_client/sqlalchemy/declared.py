"""Resolves the ``__ringward__`` of SQLAlchemy's mapped classes to their tables and columns."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from decimal import Decimal
from typing import Any

from sqlalchemy import Column, TypeDecorator
from sqlalchemy.orm import RelationshipDirection

from ..declarations import Declaration, Entity, InvalidDeclaration, Related, Source
from .columns import python_types


def declarations_of(mappers: Iterable[Any]) -> Mapping[str, Declaration]:
    """Return those of the declared classes and their subjects, by type. Raises InvalidDeclaration."""
    resolver = _Resolver(mappers)
    found: dict[str, Declaration] = {}
    for mapper in resolver.mappers:
        entity, parent = getattr(mapper.class_, "__ringward__", None), mapper.inherits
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
        if known.table is not mapper.base_mapper.local_table:
            raise InvalidDeclaration(
                f"the tables {known.table} and {mapper.local_table} have the same type {known.type!r}"
            )
    return found


def source_conditions(source: Source) -> list[Any]:
    """Return the conditions under which a row of a source's table counts."""
    return [column == value for column, value in source.where]


class _Resolver:
    """subjects: the mappers that resolved relations lead to."""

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
            if target and related.type in ("", _type_of(target)):
                self.subjects.append(target)
            where = [(self._column_in(key.table, column), wanted) for column, wanted in related.where.items()]
            yield Source(name, key.table, key, value, related.type or _type_of(target), related.relation, where)
        for name, attribute in entity.attributes.items():
            value = _column(mapper, attribute)
            kind = None if isinstance(value.type, TypeDecorator) else next(python_types(value.type), None)
            kind = float if kind is Decimal else kind if kind in (bool, int, float, str, list) else None
            yield Source(name, value.table, _key_of(value.table), value, kind=kind)

    def _path(self, mapper: Any, related: Related) -> tuple[Any, Any, Any]:
        """Return the column for the entity, that for the subject in the same table, and the subject's mapper."""
        first, _, rest = related.path.partition(".")
        link = mapper.relationships.get(first)
        if link is None or link.direction is RelationshipDirection.MANYTOONE:
            value = _column(mapper, related.path)
            return _key_of(value.table), value, link.mapper if link else self._mapper_of(value)
        key = _foreign_column(link, link.synchronize_pairs or link.local_remote_pairs)
        if link.secondary is not None:
            if rest:
                raise InvalidDeclaration(f"{first} is a many-to-many relationship, so nothing may follow it")
            return key, _foreign_column(link, link.secondary_synchronize_pairs), link.mapper
        value = _column(link.mapper, rest) if rest else _key_of(key.table)
        if value.table is not key.table:
            raise InvalidDeclaration(f"{related.path} must be in the table {key.table}")
        return key, value, self._mapper_of(value) if rest else link.mapper

    def _mapper_of(self, column: Any) -> Any:
        """Return the mapper whose primary keys a column holds; None if it has no foreign key."""
        for key in column.foreign_keys:
            if key.column is not _key_of(key.column.table):
                raise InvalidDeclaration(f"{column} must refer to the primary key of {key.column.table}")
            return next((each for each in self.mappers if each.local_table is key.column.table), None)
        return None

    def _column_in(self, table: Any, name: str) -> Any:
        mapped = (each.columns.get(name) for each in self.mappers if each.local_table is table)
        for column in (*mapped, table.columns.get(name)):
            if isinstance(column, Column) and column.table is table:
                return column
        raise InvalidDeclaration(f"the table {table} has no column {name!r}")


def _declaration(mapper: Any, sources: list[Source]) -> Declaration:
    table = mapper.base_mapper.local_table
    return Declaration(_type_of(mapper), table, _key_of(table), sources)


def _type_of(mapper: Any) -> str:
    entity = getattr(mapper.class_, "__ringward__", None)
    owners = [each for each in mapper.iterate_to_root() if getattr(each.class_, "__ringward__", None) is entity]
    return str(getattr(entity, "type", "") or owners[-1].class_.__name__.lower())


def _key_of(table: Any) -> Any:
    if len(table.primary_key) != 1:
        raise InvalidDeclaration(f"the primary key of {table} must be one column")
    return next(iter(table.primary_key))


def _column(mapper: Any, name: str) -> Any:
    """Return the column of an attribute, or the foreign key of a many-to-one relationship."""
    link = mapper.relationships.get(name)
    if link is not None and link.direction is RelationshipDirection.MANYTOONE:
        return _foreign_column(link, [pair[::-1] for pair in link.local_remote_pairs])
    if not isinstance(column := mapper.columns.get(name), Column):
        raise InvalidDeclaration(f"{mapper.class_.__name__} has no column {name!r}")
    return column


def _foreign_column(link: Any, pairs: Any) -> Any:
    """Return the foreign key of a join, which must have no other condition: that would be ignored."""
    joins = [each for each in (link.primaryjoin, link.secondaryjoin) if each is not None]
    if (
        len(pairs) != 1
        or pairs[0][0] is not _key_of(pairs[0][0].table)
        or any(hasattr(each, "clauses") for each in joins)
    ):
        raise InvalidDeclaration(f"{link} must join a primary key and a foreign key alone; use Related(…, where=…)")
    return pairs[0][1]
