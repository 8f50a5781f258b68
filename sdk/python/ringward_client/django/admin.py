"""A mixin for ``ModelAdmin`` that shows and changes only the rows that Ringward permits."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial, wraps
from typing import Any, ClassVar

from asgiref.sync import iscoroutinefunction
from django.contrib.admin import (
    FieldListFilter,
    ModelAdmin,
    RelatedOnlyFieldListFilter,
)
from django.contrib.admin.utils import get_fields_from_path
from django.core.exceptions import PermissionDenied
from django.db.models import QuerySet
from django.utils.decorators import decorator_from_middleware

from .admin_choices import Choices, link_name, restricted_filter, restricted_form
from .backend import Middleware, _is_superuser, allows, permitted
from .bulk_writes import BulkRules, CustomViewRules
from .field_rules import is_access_field, is_declared_field
from .foreign_keys import pin_key
from .results import narrows
from .unguarded import is_intended, message_of, refuse

_responding_to_outages = decorator_from_middleware(Middleware)


class RingwardAdminMixin(ModelAdmin):  # type: ignore[misc]  # Django has no types
    """Restricts a ``ModelAdmin`` to the rows that Ringward permits.

    Staff need the usual permission on the model, and the permission of the same name on each row.

    Attributes:
        ringward_permissions: The schema's names for ``view``, ``change`` and ``delete``, where they differ.
        ringward_fields: The permission on a row that changing each field needs, for the fields that decide access.
    """

    ringward_permissions: ClassVar[Mapping[str, str]] = {}
    ringward_fields: ClassVar[Mapping[str, str]] = {}

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        # On the instance, so that they also cover an override that does not call the mixin's method.
        self.__dict__.update(get_queryset=self._checked_queryset, get_search_results=self._checked_search_results)

    def ringward_rows(self, request: Any, action: str, queryset: Any) -> Any:
        """Return the rows of a queryset on which the user may take an action."""
        return permitted(request.user, self.ringward_permissions.get(action, action), queryset)

    def get_queryset(self, request: Any) -> Any:
        """Return the rows that the user may view."""
        rows = super().get_queryset(request)
        # ``get_object`` checks its one row instead.
        if getattr(request, "ringward_checks_object", None) is self:
            return rows
        request.ringward_visible = self.ringward_rows(request, "view", rows)
        return request.ringward_visible.all()

    def get_object(self, request: Any, object_id: str, from_field: str | None = None) -> Any:
        """Return a row that the user may view, by one check instead of a list."""
        request.ringward_checks_object = self
        try:
            found = super().get_object(request, object_id, from_field)
        finally:
            request.ringward_checks_object = None
        pin_key(found)
        return found if found is not None and self._allows(request, "view", found) else None

    def has_view_permission(self, request: Any, obj: Any = None) -> bool:
        """Return whether the user has ``view`` on the model and on the row."""
        return super().has_view_permission(request, obj) and self._allows(request, "view", obj)

    def has_change_permission(self, request: Any, obj: Any = None) -> bool:
        """Return whether the user has ``change`` on the model and on the row."""
        return super().has_change_permission(request, obj) and self._allows(request, "change", obj)

    def has_delete_permission(self, request: Any, obj: Any = None) -> bool:
        """Return whether the user has ``delete`` on the model and on the row."""
        return super().has_delete_permission(request, obj) and self._allows(request, "delete", obj)

    def save_form(self, request: Any, form: Any, change: bool) -> Any:
        """Refuse a row of ``list_editable`` that the user may not change, since Django checks only the model."""
        if change and not self._allows(request, "change", form.instance):
            raise PermissionDenied
        return super().save_form(request, form, change)

    def save_related(self, request: Any, form: Any, formsets: Any, change: bool) -> None:
        """Refuse a change in an inline that the admin of the inline's model would refuse.

        The rows of a link table, such as memberships, count as a field of the page's row.
        """
        for formset in formsets:
            if other := self._guarded_admin(formset.model):
                deleted = formset.deleted_forms
                for row in formset.initial_forms:
                    action = "delete" if row in deleted else "change"
                    if (row in deleted or row.has_changed()) and not other._allows(request, action, row.instance):
                        raise PermissionDenied
            elif change and _changes_access(formset):
                name = link_name(self.model, formset.model)
                if not self._may_change(request, name, form.instance):
                    raise PermissionDenied(f"You may not change {name}.")
        super().save_related(request, form, formsets, change)

    def changeform_view(self, request: Any, *args: Any, **kwargs: Any) -> Any:
        """Check the foreign keys of each row that is saved."""
        with BulkRules(request.user, type(self).__name__).enforced():
            return super().changeform_view(request, *args, **kwargs)

    def changelist_view(self, request: Any, *args: Any, **kwargs: Any) -> Any:
        """Check the foreign keys of each row that is saved."""
        with BulkRules(request.user, type(self).__name__).enforced():
            return super().changelist_view(request, *args, **kwargs)

    def get_actions(self, request: Any, action_location: Any = None) -> dict[str, Any]:
        """Return actions that refuse a selection with a row on which the user lacks their permission, or ``change``."""
        # Django 6.1 adds the location, and replaces the tuples.
        actions = super().get_actions(
            request, **({} if action_location is None else {"action_location": action_location})
        )
        return {
            name: (self._guarded(each[0]), *each[1:])
            if isinstance(each, tuple | list)
            else replace(each, func=self._guarded(each.func))
            for name, each in actions.items()
        }

    def get_form(self, request: Any, obj: Any = None, change: bool = False, **kwargs: Any) -> Any:
        """Return a form whose choices are the rows that the user may view and set, and those already selected."""
        return restricted_form(super().get_form(request, obj, change, **kwargs), self._choices(request))

    def get_changelist_formset(self, request: Any, **kwargs: Any) -> Any:
        """Restrict the choices of ``list_editable`` as in ``get_form``."""
        formset = super().get_changelist_formset(request, **kwargs)
        return type(formset.__name__, (formset,), {"form": restricted_form(formset.form, self._choices(request))})

    def get_formset_kwargs(self, request: Any, obj: Any, inline: Any, prefix: str) -> Any:
        """Restrict an inline of a guarded model to the rows that the user may view."""
        kwargs = super().get_formset_kwargs(request, obj, inline, prefix)
        if other := self._guarded_admin(inline.model):
            kwargs["queryset"] = other.ringward_rows(request, "view", kwargs["queryset"])
        return kwargs

    def get_list_filter(self, request: Any) -> list[Any]:
        """Return the list filters, in which those of guarded models offer only what the visible rows refer to."""
        filters = [*super().get_list_filter(request)]
        for place, each in enumerate(filters):
            path, create = each if isinstance(each, tuple | list) else (each, FieldListFilter.create)
            fields = get_fields_from_path(self.model, path) if isinstance(path, str) else []
            if not any(field.related_model and self._guarded_admin(field.related_model) for field in fields):
                continue
            # A bare path to a relation, for which the admin has chosen no filter class.
            if each is path and fields[-1].related_model:
                filters[place] = (path, RelatedOnlyFieldListFilter)
            else:
                filters[place] = (path, partial(restricted_filter, create))
        return filters

    def get_urls(self) -> list[Any]:
        """Return URLs whose views respond with 503 in an outage."""
        urls = super().get_urls()
        for url in urls:
            url.callback = _responding_to_outages(url.callback)
        return list(urls)

    @property
    def urls(self) -> list[Any]:
        """All URLs, including those that a subclass adds, with views that enforce ``Related.requires``."""
        urls = [*super().urls]
        for url in urls:
            if url.callback and not iscoroutinefunction(url.callback):
                url.callback = self._checking_keys(url.callback)
        return urls

    def _checking_keys(self, view: Callable[..., Any]) -> Callable[..., Any]:
        @wraps(view)
        def checking(request: Any, *args: Any, **kwargs: Any) -> Any:
            with CustomViewRules(request.user, type(self).__name__).enforced():
                return view(request, *args, **kwargs)

        return checking

    def _create_formsets(self, request: Any, obj: Any, change: bool) -> Any:
        """Restrict inlines here, since applications override the public hooks without calling them."""
        formsets, inlines = super()._create_formsets(request, obj, change)
        choices = self._choices(request)
        for formset in formsets:
            formset.form = restricted_form(formset.form, choices)
            for form in vars(formset).get("forms", ()):  # those of a read-only inline exist already
                choices.restrict(form)
        return formsets, inlines

    def _choices(self, request: Any) -> Choices:
        def visible(model: Any) -> Any:
            other = self._guarded_admin(model)
            return other and other.ringward_rows(request, "view", QuerySet(model))

        def may_change(row: Any, name: str) -> bool:
            admin = self if isinstance(row, self.model) else self._guarded_admin(type(row))
            return not admin or admin._may_change(request, name, row)

        return Choices(request.user, visible, may_change)

    def _may_change(self, request: Any, name: str, row: Any) -> bool:
        """Return whether the user may change an access field of a row."""
        permission = self.ringward_fields.get(name)
        return allows(request.user, permission, row) if permission else _is_superuser(request.user)

    def _checked_queryset(self, request: Any) -> Any:
        """Return the class's ``get_queryset()``, or refuse the request if it has a row that the user may not view."""
        rows = type(self).get_queryset(self, request)
        if not self._may_have_hidden_rows(request, rows):
            return rows
        visible = self.ringward_rows(request, "view", QuerySet(self.model, using=rows._db))
        if rows.exclude(pk__in=visible.values("pk")).exists():
            problem = "returns rows that the user may not view; start from super().get_queryset(request)"
            refuse(message_of(f"{type(self).__name__}.get_queryset", problem))
        return rows

    def _checked_search_results(self, request: Any, queryset: Any, search_term: str) -> Any:
        """Return the class's ``get_search_results()``, without the rows that the user may not view."""
        rows, has_duplicates = type(self).get_search_results(self, request, queryset, search_term)
        if not narrows(rows, queryset) and self._may_have_hidden_rows(request, rows):
            rows = self.ringward_rows(request, "view", rows)
        return rows, has_duplicates

    def _may_have_hidden_rows(self, request: Any, rows: Any) -> bool:
        return not (
            _is_superuser(request.user)
            or getattr(request, "ringward_checks_object", None) is self
            or narrows(rows, getattr(request, "ringward_visible", None))
            or is_intended(f"{type(self).__name__}.get_queryset")
        )

    def _allows(self, request: Any, action: str, obj: Any) -> bool:
        return obj is None or allows(request.user, self.ringward_permissions.get(action, action), obj)

    def _guarded(self, action: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap an action, so that it runs only if the user has one of its permissions on all selected rows."""
        names = [name for name in getattr(action, "allowed_permissions", ()) if name in ("view", "change", "delete")]

        @wraps(action)
        def guarded(admin: Any, request: Any, queryset: Any) -> Any:
            count = queryset.count()
            if not any(self.ringward_rows(request, name, queryset).count() == count for name in names or ["change"]):
                raise PermissionDenied
            return action(admin, request, queryset)

        return guarded

    def _guarded_admin(self, model: Any) -> RingwardAdminMixin | None:
        """Return the admin of a model on this site if it has the mixin; else None."""
        model = model if self.admin_site.is_registered(model) else model._meta.concrete_model
        admin = self.admin_site.get_model_admin(model) if self.admin_site.is_registered(model) else None
        return admin if isinstance(admin, RingwardAdminMixin) else None


def _changes_access(formset: Any) -> bool:
    """Return whether an inline adds or deletes a row of a link table, or changes an access field of a stored row."""
    is_link_table = any(map(is_declared_field, formset.model._meta.fields))
    for form in formset.forms:
        if form in formset.deleted_forms or (form.instance._state.adding and form.has_changed()):
            if is_link_table:
                return True
        elif any(is_access_field(formset.model, name) for name in form.changed_data):
            return True
    return False
