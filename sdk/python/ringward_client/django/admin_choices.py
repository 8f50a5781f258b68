"""Restricts the rows that the admin's forms and list filters offer, accept and name."""

from __future__ import annotations

from collections.abc import Callable
from copy import deepcopy
from functools import cache, partial
from typing import Any

from django.contrib.admin import AllValuesFieldListFilter, RelatedFieldListFilter
from django.contrib.admin.widgets import ForeignKeyRawIdWidget
from django.core.exceptions import ValidationError
from django.db.models import Q, QuerySet
from django.forms import ModelChoiceField

from .backend import _is_superuser
from .field_rules import is_access_field, name_of
from .foreign_keys import KeyRules, pin_as_new


class Choices:
    """Restricts the choices in the forms of one request.

    Args:
        visible: Returns the rows of a model that the user may view; None if the model is not guarded.
        may_change: Returns whether the user may change an access field of a row, given the row and the field's name.
    """

    def __init__(self, user: Any, visible: Callable[[Any], Any], may_change: Callable[[Any, str], bool]) -> None:
        self._may_change = may_change
        self._rules = KeyRules(user)
        self._visible = cache(visible)
        self._settable = cache(self._rules.settable)

    def restrict(self, form: Any) -> None:
        """Restrict the fields of a form instance.

        The fields of its class are left alone, since requests may share them.
        """
        row = form.instance
        if row._state.adding:
            pin_as_new(row)
        if _is_superuser(self._rules.user):
            return
        for name, field in form.fields.items():
            changes_access = not (row._state.adding or field.disabled) and is_access_field(type(row), name)
            if changes_access and not self._may_change(row, name):
                _disable(field)
            if not isinstance(field, ModelChoiceField) or field.queryset is None:
                continue
            key = self._rules.key(type(form.instance), name)
            # A choice must be visible, and settable too if the field is a key with ``requires``. None means no limit.
            limits = (self._visible(field.queryset.model), key and self._settable(key))
            allowed = Q(*(Q(pk__in=rows.values("pk")) for rows in limits if rows is not None))
            if allowed:
                field.queryset = field.queryset.filter(allowed | _already_selected(form, name))
                # This widget shows the name of whichever row's id is submitted.
                if isinstance(field.widget, ForeignKeyRawIdWidget):
                    field.widget.label_and_url_for_value = partial(_label, field, field.widget.label_and_url_for_value)
        if hasattr(form, "hand_clean_DELETE"):
            form.hand_clean_DELETE = partial(_clean_deletion, form.hand_clean_DELETE)


def link_name(model: Any, table: Any) -> str:
    """Return the field of a model that stands for the rows of a link table, such as ``memberships`` or ``viewers``."""
    for field in model._meta.many_to_many:
        if field.remote_field.through is table._meta.concrete_model:
            return name_of(field)
    related = (
        each for each in model._meta.get_fields() if each.related_model and issubclass(table, each.related_model)
    )
    return next(map(name_of, related), table._meta.model_name)


def restricted_form(form: Any, choices: Choices) -> Any:
    """Return a subclass that restricts its choices after the form's own ``__init__`` has set them."""

    def initialize(self: Any, *args: Any, **kwargs: Any) -> None:
        form.__init__(self, *args, **kwargs)
        choices.restrict(self)

    # The metaclass would build the fields again, and lose what other mixins changed in them.
    members = {"__init__": initialize, "base_fields": deepcopy(form.base_fields)}
    return type.__new__(type(form), form.__name__, (form,), members)


def restricted_filter(create: Any, field: Any, request: Any, *args: Any, field_path: str) -> Any:
    """Create a list filter that offers only the values of the rows in the list."""
    created = create(field, request, *args, field_path=field_path)
    admin = args[-1]  # Django passes the parameters, the model and its admin
    if isinstance(created, RelatedFieldListFilter | AllValuesFieldListFilter):
        used = {*admin.get_queryset(request).order_by().values_list(field_path, flat=True).distinct()}
        has_labels = isinstance(created, RelatedFieldListFilter)
        created.lookup_choices = [each for each in created.lookup_choices if (each[0] if has_labels else each) in used]
    return created


def _disable(field: Any) -> None:
    """Disable a field, but keep its value in the page's data.

    A browser does not send a disabled input, so "Save as new" would lose the value. The form of the stored row ignores
    the hidden copy, and the form of a new row validates it like any other input.
    """
    render = field.widget.render

    def render_with_copy(name: str, value: Any, attrs: Any = None, renderer: Any = None) -> Any:
        hidden = field.hidden_widget().render(name, value, renderer=renderer)
        return render(name, value, attrs=attrs, renderer=renderer) + hidden

    field.disabled = True
    field.widget.render = render_with_copy


def _already_selected(form: Any, name: str) -> Any:
    """Match the rows that a field refers to already, so that saving the form keeps them."""
    row = form.instance
    field = form.fields[name]
    # The initial values of a new row come from the URL, so they cannot be trusted.
    if row._state.adding:
        return Q()
    if any(each.name == name and each.is_relation for each in row._meta.get_fields()):
        return Q(pk__in=QuerySet(type(row)).filter(pk=row.pk).values(f"{name}__pk"))
    values = field.prepare_value(form.get_initial_for_field(field, name))
    return Q((f"{field.to_field_name or 'pk'}__in", values if isinstance(values, list) else [values or None]))


def _label(field: Any, label: Callable[[Any], tuple[str, str]], value: Any) -> tuple[str, str]:
    """Return a raw id widget's label and URL, or empty ones for a row that is not among the choices."""
    try:
        field.to_python(value)
    except ValidationError:
        return "", ""
    return label(value)


def _clean_deletion(clean: Callable[[], None]) -> None:
    """Remove the names of protected rows from the error of an inline."""
    try:
        clean()
    except ValidationError as error:
        error.params["related_objects"] = "…"
        raise
