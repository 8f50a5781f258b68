"""Decides which access fields request data may set, from the declarations and a view's attributes.

An *access field* is a field of a model whose value decides a declared relation or attribute: an owner, a many-to-many
field, a column that ``where`` tests, or the reverse side of one of these. A column by which a default manager hides
rows is one too, since setting it deletes a row for everyone.

The system checks and the admin use this module too, so it does not import the REST framework.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from functools import cached_property
from typing import Any, NamedTuple

from django.db.models import ForeignKey, ForeignObjectRel

from ..declarations import Source
from .declared import declarations
from .endpoints import Endpoint
from .entity_types import is_user_key
from .foreign_keys import requirements
from .hiding_columns import hiding_columns
from .unguarded import is_intended, message_of


class AccessWrite(NamedTuple):
    """An access field that a serializer's field sets.

    Attributes:
        model: The model through which it is set.
        field: The model's field.
        name: The field of the outermost serializer's model through which it is reached.
        is_nested: Whether it belongs to a nested serializer, whose rows only the application can identify.
        is_hidden: Whether a ``HiddenField`` sets it. In a PUT, that would hand the row to whoever saves it.
        is_move: Whether it is the key to the view's parent, and the value names the new parent.
        is_own: Whether the serializer is a mapped action's own, for whose fields the action's permission is enough.
    """

    model: Any
    field: Any
    name: str
    is_nested: bool
    is_hidden: bool
    is_move: bool
    is_own: bool


class FieldRules:
    """The access fields that the requests to one endpoint may set.

    Attributes:
        permissions: The view's ``ringward_fields``: the permission on a row that changing each field needs.
    """

    def __init__(self, endpoint: Endpoint) -> None:
        self.permissions: Mapping[str, str] = getattr(endpoint.view, "ringward_fields", {})
        self._on_create: Collection[str] = getattr(endpoint.view, "ringward_create_fields", ())
        self._endpoint = endpoint
        parent = getattr(endpoint.view, "ringward_parent", None)
        self._parent_keys = {parent.key} if parent and endpoint.mark != "public" else set()

    def refusal(self, write: AccessWrite, *, is_new: bool) -> str:
        """Return why request data may not set an access field, and what to add; empty if it may.

        Args:
            is_new: Whether the request creates its row.
        """
        field = write.field
        name = write.name
        # Only a PUT sets a hidden field on a stored row.
        is_own_code = write.is_hidden and (is_new or self._endpoint.action == "partial_update")
        if write.is_own or is_own_code or not is_access_field(write.model, name_of(field)):
            return ""
        place = f"{type(self._endpoint.view).__name__}.{name}"
        why = why_guarded(field)
        if write.is_hidden and not self.permissions.get(name):
            return (
                f"{place} gets 403 if a PUT changes it, because {why}. Set it only for new rows"
                " with HiddenField(default=CreateOnlyDefault(…))"
            )
        is_container = _is_container_key(field)
        is_checked = field in self._parent_keys or field in requirements()
        if is_container and not (is_checked or is_intended(place)):
            problem = f"gets 403, because it could name any {field.related_model.__name__}"
            return message_of(place, f"{problem}. Make it read-only, or {key_remedy(field)}")
        is_move = not is_new and field in self._parent_keys
        if is_move and needs_create_mapping(field.model) and not self._endpoint.to_create:
            return (
                f"{place} gets 403 if it changes, because a move needs the permission to create the row. Make it"
                " read-only, or name that permission with ringward_permissions = {'create': …}"
            )
        if _is_far_side(field):
            return (
                f"{place} gets 403, because it changes who has access to other rows. Make it read-only, or set it in a"
                " mapped action that has its own serializer"
            )
        if is_new and not (is_container or is_checked or field in self._link_columns or name in self._on_create):
            return (
                f"{place} gets 403 for a new row, because {why}. Make it read-only, or let the"
                f" creator choose with ringward_create_fields = [{name!r}]"
            )
        if not (is_new or self.permissions.get(name)):
            return (
                f"{place} gets 403 if it changes, because {why}. Make it read-only, or name the"
                f" permission on the row that a change needs with ringward_fields = {{{name!r}: …}}"
            )
        return ""

    def to_move(self, name: str) -> str:
        """Return the permission that changing the key to the view's parent needs on the new parent; empty for none."""
        return self.permissions.get(name) or (self._endpoint.mapped if self._endpoint.is_mapped_action else "")

    @cached_property
    def _link_columns(self) -> set[Any]:
        """The columns of link tables for whose new rows a permission is named, such as a new membership's role."""
        keys = {*requirements(), *(self._parent_keys if self._endpoint.mapped else ())}
        return {column for source in _sources() if source.key in keys for column in _columns(source)}


def model_field(model: Any, name: str) -> Any:
    """Return the field or reverse relation that an attribute of a model's instances belongs to; None if none does."""
    if not hasattr(model, "_meta"):
        return None
    if name == "pk":
        return model._meta.pk
    return next(
        (each for each in model._meta.get_fields() if name in (name_of(each), getattr(each, "attname", ""))), None
    )


def name_of(field: Any) -> str:
    """Return the attribute of a field or reverse relation, such as ``owner`` or ``comment_set``."""
    return str(field.get_accessor_name() if isinstance(field, ForeignObjectRel) else field.name)


def is_access_field(model: Any, name: str) -> bool:
    """Return whether setting an attribute of a model's rows can change declared data, or hide a row."""
    field = model_field(model, name)
    if field is None:
        return False
    return is_declared_field(field) or not (field.many_to_many or hiding_columns(model).isdisjoint(_written(field)))


def why_guarded(field: Any) -> str:
    """Return why an access field is one, for a message."""
    return "it decides who has access" if is_declared_field(field) else "a default manager hides rows by it"


def is_declared_field(field: Any) -> bool:
    """Return whether setting a field or reverse relation can change a declared relation or attribute."""
    return not _link_keys().union(*map(_columns, _sources())).isdisjoint(_written(field))


def link_keys_of(model: Any) -> set[Any]:
    """Return the columns by which a model's rows name an entity whose access they decide; none for other models."""
    return _link_keys() & {*model._meta.fields}


def needs_create_mapping(model: Any) -> bool:
    """Return whether a model is a link table for whose new rows ``requires`` names no permission."""
    keys = link_keys_of(model)
    return bool(keys) and keys.isdisjoint(requirements())


def key_remedy(key: Any) -> str:
    """Return how to require a permission on the row that a foreign key refers to."""
    if any(source.value == key for source in _own_sources()):
        return f"declare Related({key.name!r}, requires=…)"
    return f"set ringward_parent = Parent({key.model.__name__}.{key.name})"


def _sources() -> Iterator[Source]:
    return (source for each in declarations().values() for source in each.sources)


def _own_sources() -> Iterator[Source]:
    """Yield the sources that are columns of their entity's own row."""
    return (source for each in declarations().values() for source in each.sources if source.key is each.key)


def _link_keys() -> set[Any]:
    """Return the columns by which rows of other tables, such as memberships, name the entity that they belong to."""
    return {source.key for each in declarations().values() for source in each.sources if source.key is not each.key}


def _columns(source: Source) -> set[Any]:
    """Return the columns that decide a source's relationships, except for those that only identify a row."""
    columns = {source.value, *(column for column, _ in (*source.where, *source.reads))}
    return {
        each for each in columns if not each.primary_key or (each.is_relation and not each.remote_field.parent_link)
    }


def _written(field: Any) -> Collection[Any]:
    """Return the columns that Django writes to set a field."""
    if field.many_to_many:
        return [*(field if isinstance(field, ForeignObjectRel) else field.remote_field).through._meta.fields]
    if isinstance(field, ForeignObjectRel):
        return [field.field]
    if hasattr(field, "object_id_field_name"):  # a GenericRelation
        return [field.related_model._meta.get_field(field.object_id_field_name)]
    if hasattr(field, "fk_field"):  # a GenericForeignKey
        return [field.model._meta.get_field(field.fk_field)]
    return [field]


def _is_container_key(field: Any) -> bool:
    """Return whether a field puts its row into another, as a document's folder and a membership's team do.

    A key to a user or to a subject set only names who gets access.
    """
    if not isinstance(field, ForeignKey):
        return False
    is_own = any(source.value == field and not source.subject_relation for source in _own_sources())
    return field in _link_keys() or (is_own and not is_user_key(field))


def _is_far_side(field: Any) -> bool:
    """Return whether a field holds no relation of its own model, as the documents that are shared with a team."""
    if field.many_to_many:
        is_reverse = isinstance(field, ForeignObjectRel)
        forward = field.field if is_reverse else field
        name = forward.m2m_reverse_field_name() if is_reverse else forward.m2m_field_name()
        key = forward.remote_field.through._meta.get_field(name)
    elif isinstance(field, ForeignObjectRel):
        key = field.field
    else:
        return False
    return key not in _link_keys()
