"""Marks the entities that Django's ORM changes, for the types that have no triggers yet.

The four methods through which the ORM writes are wrapped. Each wrapper locks and reads the declared columns of its
rows, runs the method, and reads them again. It marks the entities whose columns differ.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from functools import cache, wraps
from typing import Any

from django.core.exceptions import EmptyResultSet, FullResultSet
from django.core.signals import setting_changed
from django.db import connections, router
from django.db.models import AutoField, Model, QuerySet
from django.db.models.deletion import Collector
from django.db.transaction import atomic, mark_for_rollback_on_error

from ..outbox.tables import WRITE_LOCK, batches
from ..outbox.wrappers import TableWatch, is_unstable, last_generated_key, mark_changes, table_watches
from .database import DjangoDatabase, DjangoTransaction
from .declared import all_rows, declarations
from .entity_types import key_owner
from .tracking import tracker_of, wrapped_types


def install() -> None:
    """Wrap the ORM's methods that write.

    For a model that no declaration concerns, a wrapper only looks that up and calls the original.
    """
    for owner, name, tracked in (
        (Model, "save_base", _save_base),
        (Model, "_save_table", _save_table),
        (QuerySet, "update", _update),
        (QuerySet, "bulk_create", _bulk_create),
        (Collector, "delete", _delete),
    ):
        original = getattr(owner, name)
        if not hasattr(original, "is_tracked"):
            setattr(owner, name, _wrapped(original, tracked))


def _wrapped(original: Callable[..., Any], tracked: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(original)
    def method(*args: Any, **kwargs: Any) -> Any:
        return tracked(original, *args, **kwargs)

    method.is_tracked = True  # type: ignore[attr-defined]  # read by install
    return method


class _OrmChange:
    """The rows that one call of the ORM may change."""

    def __init__(self, using: str) -> None:
        self._using = using
        self._rows: list[tuple[TableWatch, Collection[object], list[Any]]] = []
        self.entities: dict[str, bool] = {}

    def before(self, watches: Iterable[TableWatch], keys: Collection[object]) -> None:
        """Lock and read rows by primary key."""
        self._rows += [(watch, keys, self._read(watch, keys, locks=True)) for watch in watches]

    def created(self, watches: Iterable[TableWatch], keys: Collection[object]) -> None:
        """Record rows that did not exist."""
        self._rows += [(watch, keys, []) for watch in watches]

    def finish(self) -> None:
        """Mark what has changed, and have it delivered after the commit."""
        for watch, keys, before in self._rows:
            for entity, is_deleted in watch.changes(before, self._read(watch, keys)).items():
                self.entities[entity] = self.entities.get(entity) or is_deleted
        if self.entities:
            mark_changes(DjangoTransaction(self._using), self.entities)
            tracker_of(connections[self._using]).deliver_on_commit(entities=self.entities)

    def _read(self, watch: TableWatch, keys: Collection[object], *, locks: bool = False) -> list[Any]:
        rows = all_rows(watch.table, self._using).values_list(*(each.attname for each in (watch.key, *watch.columns)))
        if locks:  # without the key, as an UPDATE locks: rows that refer to this one can still be inserted
            rows = rows.select_for_update(no_key=connections[self._using].features.has_select_for_no_key_update)
        return [row for part in batches(keys) for row in rows.filter(pk__in=part)]


@contextmanager
def _tracked(using: str) -> Iterator[_OrmChange]:
    """Run the block in a transaction, and mark what it has changed.

    If the application catches an error of the block, its own transaction is in the same state as without tracking.
    """
    with nullcontext() if connections[using].in_atomic_block else atomic(using, savepoint=False):
        transaction = DjangoTransaction(using)
        change = _OrmChange(using)
        if transaction.is_sqlite:
            transaction.execute(WRITE_LOCK)
        yield change
        with mark_for_rollback_on_error(using):
            change.finish()


def _save_base(original: Callable[..., Any], instance: Any, *args: Any, **options: Any) -> Any:
    """Run ``save`` and its signals in one transaction, as the manual promises, even if there are triggers.

    This wrapper records nothing itself.
    """
    if not _watches(type(instance), options.get("update_fields")):
        return original(instance, *args, **options)
    using = options.get("using") or router.db_for_write(type(instance), instance=instance)
    with nullcontext() if connections[using].in_atomic_block else _tracked(using):
        return original(instance, *args, **options)


def _save_table(original: Callable[..., Any], instance: Any, *args: Any, **options: Any) -> Any:
    """Record the change of one row; ``save`` calls this between its signals."""
    # ``using`` and ``update_fields`` are the fifth and sixth arguments, and may be given by position or by name.
    given = dict(zip(("using", "update_fields"), args[4:], strict=False)) | options
    watches = _without_triggers(_watches(type(instance), given.get("update_fields")), given["using"])
    if not watches:
        return original(instance, *args, **options)
    with _tracked(given["using"]) as change:
        key = _key_of(instance)
        if key is not None:
            change.before(watches, [key])
        result = original(instance, *args, **options)
        if key is None:
            change.created(watches, [_key_of(instance)])
        return result


def _update(original: Callable[..., Any], queryset: Any, /, **values: Any) -> Any:
    watches = _watches(queryset.model, values)
    watches = watches and _without_triggers(watches, _database_of(queryset))
    # Django refuses to update a slice or a union, so let it raise.
    if not watches or queryset.query.is_sliced or queryset.query.combinator:
        return original(queryset, **values)
    using = _database_of(queryset)
    with _tracked(using) as change:
        keys = _keys_in(queryset, using)
        change.before(watches, keys)
        # The update runs on a copy, so clear the cache of the caller's queryset as Django would.
        queryset._result_cache = None
        return original(_restricted(queryset, keys, using), **values)


def _bulk_create(original: Callable[..., Any], queryset: Any, objs: Iterable[Any], *args: Any, **options: Any) -> Any:
    watches = _watches(queryset.model)
    watches = watches and _without_triggers(watches, _database_of(queryset))
    if not watches:
        return original(queryset, objs, *args, **options)
    objs = list(objs)
    using = _database_of(queryset)
    with _tracked(using) as change:
        change.before(watches, [key for key in map(_key_of, objs) if key is not None])
        new = [each for each in objs if _key_of(each) is None]
        # With ``ignore_conflicts``, Django gets no generated keys back. Then the new rows are found as those above the
        # highest earlier key.
        rows = all_rows(queryset.model, using)
        own = [watch for watch in watches if watch.key.primary_key]
        may_lack_keys = own and new and isinstance(queryset.model._meta.pk, AutoField)
        highest = _last_key(queryset.model, using) if may_lack_keys else 0
        result = original(queryset, objs, *args, **options)
        keys = [each.pk for each in new]
        change.created(own, _keys_in(rows.filter(pk__gt=highest), using) if may_lack_keys and None in keys else keys)
        # In the other watches the entity's key is a column of the objects, so their rows need not be read.
        for watch in watches:
            if watch not in own:
                keys = [watch.key.to_python(getattr(each, watch.key.attname)) for each in new]
                change.entities = watch.changes([], [(key,) for key in keys]) | change.entities
        return result


def _delete(original: Callable[..., Any], collector: Any) -> Any:
    """Record a deletion with its cascades: the rows that it deletes, and those whose foreign keys it updates."""
    updated = [(field.model, rows) for (field, _), lists in collector.field_updates.items() for rows in lists]
    parts = [*collector.data.items(), *updated, *((rows.model, rows) for rows in collector.fast_deletes)]
    if not any(_without_triggers(_watches(model, is_deletion=True), collector.using) for model, _ in parts):
        return original(collector)
    with _tracked(collector.using) as change:
        for model, rows in parts:
            if watches := _without_triggers(_watches(model, is_deletion=True), collector.using):
                is_query = isinstance(rows, QuerySet)
                keys = _keys_in(rows, collector.using) if is_query else [each.pk for each in rows]
                change.before(watches, keys)
                collector.fast_deletes = [
                    _restricted(each, keys, collector.using) if each is rows else each
                    for each in collector.fast_deletes
                ]
        return original(collector)


def _without_triggers(watches: Sequence[TableWatch], using: str) -> Sequence[TableWatch]:
    kinds = wrapped_types(using).get(DjangoDatabase(using), DjangoTransaction(using)) if watches else ()
    return [each for each in watches if each.type in kinds]


def _last_key(model: Any, using: str) -> int:
    quote = connections[using].ops.quote_name
    column = model._meta.pk.column
    return last_generated_key(DjangoTransaction(using), quote(model._meta.db_table), column, quote(column))


def _database_of(queryset: Any) -> str:
    return str(queryset._db or router.db_for_write(queryset.model, **queryset._hints))


def _keys_in(queryset: Any, using: str) -> list[object]:
    return [*queryset.using(using).order_by().values_list("pk", flat=True)]


def _restricted(queryset: Any, keys: Sequence[object], using: str) -> Any:
    """Return the queryset without the rows that begin to match after the keys were read.

    The keys replace any unstable condition, such as a random one.
    """
    restricted = queryset.filter(pk__in=keys)
    query = restricted.query
    unstable = []
    for condition in query.where.children:
        with suppress(EmptyResultSet, FullResultSet):
            if is_unstable(query.get_compiler(using).compile(condition)[0]):
                unstable.append(condition)
    query.where.children = [each for each in query.where.children if not any(each is one for one in unstable)]
    # SQLite has only one writer, so no other row can begin to match.
    return queryset if connections[using].vendor == "sqlite" and not unstable else restricted


def _key_of(instance: Any) -> object:
    """Return an instance's primary key; None until the database has assigned one.

    A child that has not been saved yet has the key of its parent.
    """
    key = getattr(instance, key_owner(instance)._meta.pk.attname) if instance.pk is None else instance.pk
    return None if hasattr(key, "resolve_expression") else key


def _watches(model: Any, names: Collection[str] | None = None, *, is_deletion: bool = False) -> Sequence[TableWatch]:
    """Return the watches that a statement on a model's rows concerns.

    Args:
        names: The only fields that the statement writes; None for all.
    """
    by_owner = _watches_by_key_owner()
    watches = by_owner.get(key_owner(model), ()) if by_owner else ()
    # A watch without columns only notices deletions. A generated column may change with any field.
    return [
        watch
        for watch in watches
        if (watch.columns or is_deletion)
        and (
            names is None
            or any(
                each.name in names or each.attname in names or getattr(each, "generated", False)
                for each in (watch.key, *watch.columns)
            )
        )
    ]


@cache
def _watches_by_key_owner() -> Mapping[Any, Sequence[TableWatch]]:
    found = defaultdict(list)
    for watch in table_watches(declarations().values()):
        found[key_owner(watch.table)].append(watch)
    return found


setting_changed.connect(lambda **_: _watches_by_key_owner.cache_clear(), weak=False)
