"""Reports the fields of a serializer that the frozen permission class cannot check."""

from __future__ import annotations

import logging
from functools import partial
from typing import Any

from django.core.exceptions import PermissionDenied
from django.db.models import Model
from rest_framework.fields import empty
from rest_framework.serializers import ManyRelatedField

from ...listeners import muted
from ..backend import verdict
from ..declared import declarations, has_own_permissions, link_columns
from ..foreign_keys import requirements
from ..serializers import model_of, updated_rows, visit_fields
from ..unguarded import is_intended, message_of, report
from .own_links import escalates
from .request_checks import RequestChecks

log = logging.getLogger("ringward_client")


def report_fields(serializer: Any, checks: RequestChecks) -> None:
    """Report nested declared models, and input that changes a relation without ``requires`` or names a hidden row."""
    visit_fields(serializer, partial(_report_field, checks=checks))


def _report_field(serializer: Any, name: str, field: Any, *, checks: RequestChecks) -> None:
    route = checks.route
    place, model = f"{type(serializer).__name__}.{name}", model_of(serializer)
    nested, validate = model_of(getattr(field, "child", field)), field.run_validation

    def run_validation(data: Any = empty) -> Any:
        value = validate(data)
        is_changed = partial(_is_changed, field, value, serializer=serializer)
        if data is not empty and _sets_relation(model, field.source):
            remedy = "make it read-only, or declare its foreign key with requires="
            report(place, f"lets the user write relationships with any row; {remedy}", applies=is_changed)
            with muted():
                if is_intended(place):
                    checks.intended_fields.add(field.source)
                elif escalates(serializer, field, value, checks):
                    log.warning("%s", message_of(place, "is denied: it lets users grant themselves more"))
                    raise PermissionDenied
        elif data is not empty and has_own_permissions(type(value)) and not has_own_permissions(model):
            report(
                place,
                "accepts a row that the user may not view; restrict its queryset with permitted()",
                applies=lambda: is_changed() and verdict(route.user, route.to_view, type(value), value.pk) is False,
            )
        return value

    only_creates = field.write_only and serializer.root.instance is None
    if field.source != "*" and not only_creates and has_own_permissions(nested, parent=model):
        report(place, f"nests rows of {nested._meta.label} without checking them; select them with permitted()")
    elif not field.read_only and nested is Model:
        field.run_validation = run_validation
    report_fields(field, checks)


def _is_changed(field: Any, value: Any, *, serializer: Any) -> bool:
    """Whether a validated value may differ from the stored one, or is not empty in a new row."""
    rows = updated_rows(serializer)
    if rows is None or len(rows) > 1:
        return True
    if not rows:
        return value not in (None, [])
    stored = getattr(rows[0], field.source, empty)
    if isinstance(field, ManyRelatedField) and hasattr(stored, "all"):
        return {each.pk for each in stored.all()} != {getattr(each, "pk", None) for each in value or ()}
    return bool(stored != value)


def _sets_relation(model: Any, name: str) -> bool:
    """Whether an attribute decides a declared relation that has no ``requires``."""
    descriptor = getattr(model, name, None)
    column, through = getattr(descriptor, "field", None), getattr(descriptor, "through", None)
    if column in link_columns(model):
        return True
    return column not in requirements() and any(
        through is source.table or column is (source.value if source.key is declaration.key else source.key)
        for declaration in declarations().values()
        for source in declaration.sources
        if source.subject_type
    )
