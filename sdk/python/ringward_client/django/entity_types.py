"""Names the entity type of each model.

That is the model's label in the setting ``RINGWARD_TYPES``, else the type in its ``__ringward__`` or its attribute
``ringward_type``, else its name; ``user`` for the user model. Two models with one type would share their grants, so
they fail a system check, and every question about either raises.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Set
from functools import lru_cache
from typing import Any

from django.apps import apps
from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.core.signals import setting_changed


def type_of(model: Any, default: str = "") -> str:
    """Return the entity type of a model or of its instance.

    Raises:
        ImproperlyConfigured: Another model has the same type.
    """
    name = _name_of(model, default)
    labels = _labels_by_type(tuple(apps.get_models())).get(name, set()) | {key_owner(model)._meta.label}
    if len(labels) > 1:
        raise ImproperlyConfigured(_collision(name, labels))
    return name


def key_owner(model: Any) -> Any:
    """Return the model that defines this model's primary key.

    A proxy, or a child that shares its parent's key, names the same objects as that model.
    """
    meta = model._meta.concrete_model._meta
    is_child = meta.pk.remote_field is not None and meta.pk.remote_field.parent_link
    return key_owner(meta.pk.related_model) if is_child else meta.model


def is_user_key(key: Any) -> bool:
    """Return whether a foreign key refers to the user model."""
    return bool(key_owner(key.related_model)._meta.label_lower == settings.AUTH_USER_MODEL.lower())


def check_types(**_: object) -> list[Any]:
    """Return a system check error for each type that several models have."""
    return [
        checks.Error(_collision(name, labels), id="ringward_client.E001")
        for name, labels in _labels_by_type(tuple(apps.get_models())).items()
        if len(labels) > 1
    ]


def _name_of(model: Any, default: str = "") -> str:
    renamed = getattr(settings, "RINGWARD_TYPES", {})
    concrete = model._meta.concrete_model._meta
    entity = getattr(model, "__ringward__", None)
    if entity is not None and entity is getattr(key_owner(model), "__ringward__", None):
        concrete = key_owner(model)._meta
    declared = getattr(entity, "type", "") or getattr(model, "ringward_type", "")
    is_user = concrete.label_lower == settings.AUTH_USER_MODEL.lower()
    named = renamed.get(model._meta.label) or renamed.get(concrete.label) or declared
    return str(named or default or ("user" if is_user else concrete.model_name))


@lru_cache(1)
def _labels_by_type(models: tuple[Any, ...]) -> Mapping[str, Set[str]]:
    labels = defaultdict(set)
    for model in models:
        labels[_name_of(model)].add(key_owner(model)._meta.label)
    return labels


def _collision(name: str, labels: Set[str]) -> str:
    return (
        f"the models {' and '.join(sorted(labels))} have the same Ringward type {name!r}, and would share their grants;"
        " give all but one another type with the attribute ringward_type or the setting RINGWARD_TYPES"
    )


setting_changed.connect(lambda **_: _labels_by_type.cache_clear(), weak=False)
checks.register(check_types, checks.Tags.models)
