"""A Django authorization backend, and a filter for querysets.

The setting ``RINGWARD`` holds the arguments of ``Client``. A user is ``user:PK``, and an object ``MODEL_NAME:PK``; a
model's attribute ``ringward_type`` replaces the type.
"""

from __future__ import annotations

from functools import cache
from typing import Any, Unpack

from asgiref.sync import sync_to_async
from django.conf import settings
from django.contrib.auth.backends import BaseBackend
from django.core.exceptions import ValidationError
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
        """Return False without an object and for an inactive user. Raises CallFailed in an outage."""
        if obj is None or obj.pk is None or not user_obj.is_active:
            return False
        label, dot, permission = perm.rpartition(".")
        if dot:
            if label != obj._meta.app_label:
                return False
            permission = permission.removesuffix(f"_{obj._meta.model_name}")
        return client().check(_subject_of(user_obj), permission, f"{_type_of(obj)}:{obj.pk}")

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

    ids = client().lookup_entities(_subject_of(user), permission, _type_of(queryset.model), limit=limit, **options)
    return queryset.filter(pk__in=keys_of(ids, convert))


def _subject_of(user: Any) -> str:
    return f"{getattr(user, 'ringward_type', 'user')}:{user.pk}"


def _type_of(model: Any) -> str:
    return str(getattr(model, "ringward_type", model._meta.model_name))


def _reset_client(*, setting: str, **_: object) -> None:
    if setting == "RINGWARD":
        client.cache_clear()


setting_changed.connect(_reset_client)
