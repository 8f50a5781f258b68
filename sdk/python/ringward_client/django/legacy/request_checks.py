"""Records the checks and queries of a request, and tells whether the checks cover the rows that its URL names.

The URL doesn't say which models its values belong to, but the handler's queries do: ``Comment.objects.get(pk=7)``
under ``/documents/1/comments/7`` makes ``comment:7`` a named row. A check of ``document:1`` covers that row only if the
comment's foreign keys lead there.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from django.apps import apps
from django.conf import settings
from django.core.exceptions import FieldError, ImproperlyConfigured, ObjectDoesNotExist, ValidationError
from django.db.models import QuerySet
from django.db.models.expressions import Col
from django.db.models.lookups import Exact, IExact, In
from django.db.models.query import MAX_GET_RESULTS
from django.db.models.sql import DeleteQuery, InsertQuery, Query, UpdateQuery

from ..backend import _subject_of, entity_of, permitted, verdict
from ..entity_types import key_owner, type_of
from ..expressions import target_of
from ..queries import Permit, permits_of
from ..views import OBJECT_ACTIONS
from .routes import Route

_MAX_PATH = 3


@dataclass
class NamedRow:
    """A row that the request is about. is_main: named by the view's lookup argument, usually ``pk``."""

    model: Any
    key: object
    using: str | None = None
    is_main: bool = False
    is_written: bool = False
    is_deleted: bool = False

    @cached_property
    def entity(self) -> str:
        """Its ``type:id``."""
        return entity_of(self.model, self.key)

    @cached_property
    def lineage(self) -> dict[str, Any]:
        """The stored row and those that its foreign keys lead to, by entity; empty if it doesn't exist."""
        return lineage_of(QuerySet(self.model, using=self.using).filter(pk=self.key))


class RequestChecks:
    """allowed: the permissions that the user was found to have, by entity, or by type for a list.

    asked: the entities of all checks, also denied ones and those of other users. denied: those on which the
    handler found the request's permission missing. arguments: the URL's values that queries are compared with.
    is_refused: ``get_object()`` failed, so only the handler's own checks count.
    """

    def __init__(self, route: Route) -> None:
        self.route, self.subject = route, _subject_of(route.user)
        self.allowed: dict[str, set[str]] = defaultdict(set)
        self.asked: set[str] = set()
        self.denied: set[str] = set()
        self.arguments = {name: str(value) for name, value in route.view.kwargs.items() if value is not None}
        self.rows: dict[str, NamedRow] = {}
        self.is_refused = False
        self.intended_fields: set[str] = set()  # of the request's input, by RINGWARD_UNGUARDED
        self._verdicts: dict[object, bool | None] = {}
        self._before_write: dict[str, bool | None] = {}
        self._selected_by: set[str] = set()
        self._lists_children = self._creates_row = False
        self._own_models: set[Any] = set()
        self._column_filters: list[bool] = []  # for each query that compares pk with a column: whether it is permitted

    def record_query(self, query: Any, using: str | None) -> None:
        """Note the rows that a query selects by the URL's values, and those of them that ``permitted()`` allows."""
        if isinstance(query, InsertQuery):
            self._record_insert(query, using)
        permits = [each for each in permits_of(query) if each.subject == self.subject]
        for field, values in _comparisons_of(query):
            target = target_of(field)
            if _is_user(target.model) and target.primary_key and values == [self.route.user.pk]:
                self._own_models.add(key_owner(query.model))
            names = {name for name, text in self.arguments.items() if _is_among(text, values, target)}
            self._selected_by |= names
            is_direct = issubclass(query.model, field.model) and (field.primary_key or not field.is_relation)
            if names and not is_direct and any(self.counts(each.permission) for each in permits):
                self._lists_children = True
            if "pk" in names and is_direct and not field.unique:  # such as a tag's id in a plain column
                own = (each for each in permits if each.model is query.model)
                self._column_filters.append(any(self.counts(each.permission) for each in own))
            for name in names if is_direct or not any(each.model is query.model for each in permits) else ():
                model = query.model if is_direct else field.related_model or field.model
                if (key := _selected_key(query, target, self.arguments[name], using)) is not None:
                    row = self.add(NamedRow(model, key, using))
                    row.is_main |= name == self.route.lookup_name
                    row.is_written |= is_direct and isinstance(query, UpdateQuery | DeleteQuery)
                    row.is_deleted |= is_direct and isinstance(query, DeleteQuery)
                    self.record_permits(row, permits)

    def _record_insert(self, query: Any, using: str | None) -> None:
        """A new row may be the URL's own, or refer to one that no query has selected."""
        route = self.route
        if route.lookup is not None and not query.on_conflict:
            values = (getattr(each, getattr(route.view, "lookup_field", "pk"), None) for each in query.objs)
            self._creates_row |= str(route.lookup) in map(str, filter(None, values))
        for name in self.unexplained():
            for field in (each for each in query.fields if each.is_relation and each.target_field.primary_key):
                keys = (field.get_prep_value(getattr(each, field.attname)) for each in query.objs)
                if _is_among(self.arguments[name], keys, field):
                    row = self.add(NamedRow(field.related_model, field.to_python(self.arguments[name]), using))
                    row.is_main |= name == route.lookup_name
                    self._selected_by.add(name)

    def unexplained(self) -> list[str]:
        """Return the URL's arguments that are not yet known as the id of a row."""
        ids, values = [*map(_id_of, {*self.rows, *self.allowed})], [*self.arguments.values()]
        return [name for name, text in self.arguments.items() if ids.count(text) < values.count(text)]

    def add(self, row: NamedRow) -> NamedRow:
        """Return the record of a row."""
        return self.rows.setdefault(row.entity, row)

    def record_permits(self, row: NamedRow, permits: Iterable[Permit]) -> None:
        """Note the permissions through which a row or its parent was fetched."""
        for permit in (each for each in permits if each.subject == self.subject):
            for entity, each in row.lineage.items():
                if type_of(each) == type_of(permit.model) and permit.keys(row.using).filter(pk=each.pk).exists():
                    self.allowed[entity].add(permit.permission)

    def counts(self, permission: str, *, modifies: bool = False) -> bool:
        """An unmapped handler chooses its permission, but not ``view`` if it modifies the row."""
        route = self.route
        return permission == route.permission or not (route.is_mapped or (modifies and permission == route.to_view))

    def is_allowed(self, entity: str, *, modifies: bool = False) -> bool:
        """Whether a check that counts has allowed the entity."""
        return any(self.counts(each, modifies=modifies) for each in self.allowed.get(entity, ()))

    def verdict(self, permission: str, model: Any, key: object, *, retries_denial: bool = False) -> bool | None:
        """Check once for each request, so that a handler may delete its row; None outside the schema."""
        question = permission, model, key
        if question not in self._verdicts or (retries_denial and not self._verdicts[question]):
            self._verdicts[question] = verdict(self.route.user, *question)
        return self._verdicts[question]

    def may_act(self, row: NamedRow) -> bool | None:
        """Check the request's permission; None if the schema lacks it."""
        if row.entity in self._before_write and not self._creates_row:
            return self._before_write[row.entity]
        return self.verdict(self.route.permission, row.model, row.key)

    def keep_verdicts(self, types: Collection[str]) -> None:
        """Check the URL's rows now, so that what the handler writes to Ringward next doesn't admit its own request.

        Until a query names the row, it may be of any declared type, or of one that is written.
        """
        rows = [*self.rows.values()]
        if self.route.lookup is not None and not any(each.is_main for each in rows):
            for model in apps.get_models():
                with suppress(ImproperlyConfigured, ValidationError, ValueError, TypeError):
                    if hasattr(model, "__ringward__") or type_of(model) in types:
                        rows.append(NamedRow(model, model._meta.pk.to_python(self.route.lookup)))
        for row in (each for each in rows if each.entity not in self._before_write):
            with suppress(ValueError):  # no valid id
                self._before_write[row.entity] = verdict(self.route.user, self.route.permission, row.model, row.key)

    def may_name_parent(self, row: NamedRow) -> bool:
        """Whether the URL's value is also that of a row above this one, which the user may view or has children in."""
        route, lookup = self.route, {getattr(self.route.view, "lookup_field", "pk"): self.route.lookup}
        for path, model in _paths_above(row.model):
            with suppress(FieldError, ValidationError, ValueError, TypeError):
                for key in QuerySet(model, using=row.using).filter(**lookup).values_list("pk", flat=True)[:1]:
                    parent = NamedRow(model, key)
                    is_hidden = parent.entity != self.subject if _is_user(model) else self.may_view(parent) is False
                    children = QuerySet(row.model, using=row.using).filter(**{f"{path}__pk": key})
                    if not is_hidden or permitted(route.user, route.permission, children).exists():
                        return True
        return False

    def may_view(self, row: NamedRow) -> bool | None:
        """Check ``view``; None if the schema lacks it."""
        return self.verdict(self.route.to_view, row.model, row.key)

    def is_in_schema(self, row: NamedRow) -> bool:
        """Whether the row has permissions of its own. If not, it follows its parents."""
        return self.may_act(row) is not None or self.may_view(row) is not None

    def covers(self, row: NamedRow, *, is_object: bool = False) -> bool:
        """Whether the user has the request's permission on the row, or the handler checked the row or a parent.

        is_object: ``get_object()`` has returned it.
        """
        route = self.route
        if route.permission in self.allowed.get(row.entity, ()):
            return True
        is_update = route.replaces or row.entity in self.denied  # a POST may count its comment in the row
        if self.is_allowed(
            row.entity, modifies=row.is_deleted or (is_update and row.is_written) or route.action in OBJECT_ACTIONS
        ):
            return not self.is_refused or self.may_view(row) is not False
        if not self.is_in_schema(row):
            modifies = (is_object and route.replaces) or (self.is_refused and row.is_written)
            return self._is_own(row, is_object=is_object) or any(
                self.is_allowed(each, modifies=modifies) for each in row.lineage
            )
        if self.may_act(row) and not self.is_refused:
            return True
        inherited = {name for each in row.lineage for name in self.allowed.get(each, ())}
        is_chosen = not self.is_refused and any(map(self.counts, inherited - {route.to_view}))
        return (route.permission in inherited or is_chosen) and self.may_view(row) is not False

    def covers_lookup(self) -> bool:
        """Whether a check covers what the URL names, or the row doesn't exist."""
        granted, lookup = self._granted(), self.route.lookup
        if self._creates_row and self.is_refused:
            return True
        if lookup is not None and self.route.lookup_name not in self._selected_by:
            return any(_id_of(each) == str(lookup) for each in granted)
        if granted or self._lists_children or (self.route.is_safe and {*self._column_filters} == {True}):
            return True
        main = [each for each in self.rows.values() if each.is_main]
        return bool(main) and not self.is_refused and not any(each.lineage for each in main)

    def asked_about_url(self) -> bool:
        """Whether any check was about something that the URL names."""
        return any(each in self.rows or _id_of(each) in self.arguments.values() for each in self.asked)

    def selects_by_url(self, query: Any) -> bool:
        """Whether a list is limited by ``permitted()``, by a value of the URL, or to the children of a named row."""
        ids = {*self.arguments.values(), *map(_id_of, self.rows)}
        return any(permits_of(query)) or any(ids & {*map(str, values)} for _, values in _comparisons_of(query))

    def foreign_rows(self) -> Iterator[NamedRow]:
        """Yield the named rows that need a check and have none. Parents of covered rows and of the user need none."""
        granted = self._granted()
        if not (rest := [each for each in self.rows.values() if each.entity not in granted]):
            return
        parents = {parent for each in granted & self.rows.keys() for parent in [*self.rows[each].lineage][1:]}
        types = {each.partition(":")[0] for each in granted - parents or granted}
        for row in rest:
            is_parent = row.entity in parents or (granted and row.entity in self._user_rows)
            if not is_parent and row.lineage and self._needs_check(row, types):
                yield row

    def _needs_check(self, row: NamedRow, checked_types: set[str]) -> bool:
        is_child = not _types_above(row.model).isdisjoint(checked_types)
        if self.is_in_schema(row):
            is_target = self.route.action != "create" and (row.is_main or row.is_written or row.entity in self.asked)
            return is_target or ((is_child or self.route.is_safe) and not self.may_view(row))
        parents = (NamedRow(type(each), each.pk) for each in row.lineage.values() if type_of(each) in checked_types)
        return is_child and (row.is_written or not any(map(self.may_act, parents)))

    def _granted(self) -> set[str]:
        unseen = (each for each in self.allowed if each not in self.rows and _id_of(each) in self.arguments.values())
        return {*filter(self.is_allowed, unseen), *(each for each, row in self.rows.items() if self.covers(row))}

    def _is_own(self, row: NamedRow, *, is_object: bool) -> bool:
        """Whether a row refers to the user, as a profile does. ``get_object()`` must have selected it by that."""
        if self.route.is_mapped or row.entity == self.subject or self.subject not in row.lineage:
            return False
        is_direct = any(entity_of(each, each.pk) == self.subject for each in _parents_of(row.lineage[row.entity]))
        return key_owner(row.model) in self._own_models or (is_direct and not (is_object or self.is_refused))

    @cached_property
    def _user_rows(self) -> set[str]:
        user = self.route.user
        return {self.subject, *lineage_of(_parents_of(user) if hasattr(user, "_meta") else ())}


def lineage_of(rows: Iterable[Any]) -> dict[str, Any]:
    """Return rows and their ancestors by entity. A comment doesn't belong to its author's team, so users end a path."""
    found, pending = {}, [*rows]
    for row in pending:
        if (entity := entity_of(row, row.pk)) not in found:
            found[entity] = row
            pending += () if _is_user(row) and len(found) > 1 else _parents_of(row)
    return found


def _comparisons_of(query: Any) -> Iterator[tuple[Any, list[Any]]]:
    """Yield each field that a query tests for equality, with the values."""
    for leaf in query.where.leaves():
        if isinstance(leaf, Exact | IExact | In) and isinstance(leaf.lhs, Col) and leaf.rhs_is_direct_value():
            yield leaf.lhs.target, [*leaf.rhs] if isinstance(leaf, In) else [leaf.rhs]


def _parents_of(row: Any) -> Iterator[Any]:
    for field in (*row._meta.fields, *row._meta.private_fields):  # the latter has generic foreign keys
        with suppress(ObjectDoesNotExist):
            if (field.many_to_one or field.one_to_one) and (parent := getattr(row, field.name)) is not None:
                yield parent


def _paths_above(model: Any) -> list[tuple[str, Any]]:
    """Return the models that foreign keys and many-to-many fields lead to, with their lookups. Users end a path."""
    paths = [("", model, frozenset[Any]())]
    for path, each, seen in paths:
        if not path or (not _is_user(each) and len(seen) < _MAX_PATH):
            fields = (field for field in (*each._meta.fields, *each._meta.many_to_many) if field.is_relation)
            paths += [(f"{path}__{key.name}", key.related_model, seen | {key}) for key in fields if key not in seen]
    return [(path.removeprefix("__"), each) for path, each, _ in paths[1:]]


def _types_above(model: Any) -> set[str]:
    models = [model]
    for each in models:
        if each is model or not _is_user(each):
            models += {field.related_model for field in each._meta.fields if field.is_relation} - {*models}
    return {*map(type_of, models)}


def _is_user(model: Any) -> bool:
    return bool(key_owner(model)._meta.label_lower == settings.AUTH_USER_MODEL.lower())


def _id_of(entity: str) -> str | None:
    return entity.partition(":")[2] or None


def _is_among(text: str, values: Iterable[Any], field: Any) -> bool:
    with suppress(ValidationError, ValueError, TypeError):
        return not isinstance(value := field.get_prep_value(text), bool) and value in values
    return False


def _selected_key(query: Any, field: Any, text: str, using: str | None) -> object:
    """Return the primary key of the one row that a query selects by a value of the field, or None."""
    if field.primary_key:
        return field.to_python(text)
    if field.unique:
        rows = QuerySet(field.model, using=using).filter(**{field.name: text})
    elif issubclass(query.model, field.model) and query.high_mark in (1, MAX_GET_RESULTS):  # first() or get()
        rows = QuerySet(query.model, query.chain(Query), using)
    else:
        return None
    return next(iter(rows.values_list("pk", flat=True)), None)
