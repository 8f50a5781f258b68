"""A Django authorization backend, and a filter for querysets.

The setting ``RINGWARD`` holds the arguments of ``Client``. A user is ``user:PK``, and an object ``MODEL_NAME:PK``; a
model's attribute ``ringward_type``, or its label in the setting ``RINGWARD_TYPES``, replaces the type. Two models with
one type would share their grants, so they fail a system check, and every question about either raises.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Set
from functools import cache, lru_cache
from typing import Any, Unpack

from asgiref.sync import sync_to_async
from django.apps import apps
from django.conf import settings
from django.contrib.auth import get_user_model
from django.contrib.auth.backends import BaseBackend
from django.core import checks
from django.core.exceptions import ImproperlyConfigured, ValidationError
from django.core.signals import setting_changed

from .clients import Client
from .keys import LIMIT, keys_of
from .operations import Options


@cache
def client() -> Client:
    """Return the client that the setting ``RINGWARD`` describes."""
    return Client(**settings.RINGWARD)


class Backend(BaseBackend):  # type: ignore[misc]  # Django has no types
    """Answers ``user.has_perm(name, obj)``. The name is a permission of the schema, or ``app.PERMISSION_model``."""

    def has_perm(self, user_obj: Any, perm: str, obj: Any = None) -> bool:
        """Return False without an object and for an inactive user. Raises CallFailed, ImproperlyConfigured."""
        if obj is None or obj.pk is None or not user_obj.is_active:
            return False
        label, dot, permission = perm.rpartition(".")
        if dot:
            if label != obj._meta.app_label:
                return False
            permission = permission.removesuffix(f"_{obj._meta.model_name}")
        return client().check(_subject_of(user_obj), permission, f"{_unique(_type_of(obj), obj)}:{_id_of(obj)}")

    async def ahas_perm(self, user_obj: Any, perm: str, obj: Any = None) -> bool:
        """``has_perm`` for asynchronous views."""
        return await sync_to_async(self.has_perm)(user_obj, perm, obj)


def permitted(user: Any, permission: str, queryset: Any, *, limit: int = LIMIT, **options: Unpack[Options]) -> Any:
    """Return the queryset restricted to the rows on which the user has the permission. Raises TooMany.

    As with ``has_perm``, an inactive user gets no rows and a superuser all.
    """
    if not user.is_active:
        return queryset.none()
    if getattr(user, "is_superuser", False):
        return queryset.all()

    def convert(text: str) -> object:
        try:
            return queryset.model._meta.pk.to_python(text)
        except ValidationError as error:
            raise ValueError(text) from error

    entity_type = _unique(_type_of(queryset.model), queryset.model)
    ids = client().lookup_entities(_subject_of(user), permission, entity_type, limit=limit, **options)
    return queryset.filter(pk__in=keys_of(ids, convert))


def check_types(**_: object) -> list[Any]:
    """The system check: return an error for each type that several models have."""
    return [
        checks.Error(_collision(name, labels), id="ringward_client.E001")
        for name, labels in _labels_by_type(tuple(apps.get_models())).items()
        if len(labels) > 1
    ]


def _subject_of(user: Any) -> str:
    if not hasattr(user, "_meta"):  # such as the user of a token
        return f"{getattr(user, 'ringward_type', 'user')}:{user.pk}"
    return f"{_unique(_type_of(user, default='user'), user)}:{_id_of(user)}"


def _id_of(obj: Any) -> object:
    """The key as the database has it: an instance keeps what it was given, such as ``"07"``."""
    return obj._meta.pk.to_python(obj.pk)


def _type_of(model: Any, default: str = "") -> str:
    named = getattr(settings, "RINGWARD_TYPES", {}).get(model._meta.label)
    return str(named or getattr(model, "ringward_type", default or model._meta.model_name))


def _unique(name: str, model: Any) -> str:
    """Return the type of a model or its instance. Raises ImproperlyConfigured if another model has it too."""
    labels = _labels_by_type(tuple(apps.get_models())).get(name, set()) | {_key_owner(model)}
    if len(labels) > 1:
        raise ImproperlyConfigured(_collision(name, labels))
    return name


@lru_cache(1)
def _labels_by_type(models: tuple[Any, ...]) -> Mapping[str, Set[str]]:
    labels = defaultdict(set)
    for model in models:
        labels[_type_of(model)].add(_key_owner(model))
    labels[_type_of(get_user_model(), default="user")].add(_key_owner(get_user_model()))
    return labels


def _key_owner(model: Any) -> str:
    """The label of the model whose keys this one has. A proxy or a child with that key names the same objects."""
    meta = model._meta.concrete_model._meta
    is_child = meta.pk.remote_field is not None and meta.pk.remote_field.parent_link
    return _key_owner(meta.pk.related_model) if is_child else str(meta.label)


def _collision(name: str, labels: Set[str]) -> str:
    return (
        f"the models {' and '.join(sorted(labels))} have the same Ringward type {name!r}, and would share their grants;"
        " give all but one another type with the attribute ringward_type or the setting RINGWARD_TYPES"
    )


def _reset(*, setting: str, **_: object) -> None:
    if setting == "RINGWARD":
        client.cache_clear()
    _labels_by_type.cache_clear()


setting_changed.connect(_reset)
checks.register(check_types, checks.Tags.models)
