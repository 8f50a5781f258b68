"""Answers Django's questions about permissions, and filters querysets."""

from __future__ import annotations

import logging
import re
from functools import cache
from typing import Any, Unpack, cast

from asgiref.sync import sync_to_async
from django.conf import settings
from django.contrib.auth.backends import BaseBackend
from django.core.signals import setting_changed
from django.db import models
from django.http import HttpResponse
from django.utils.deprecation import MiddlewareMixin

from ..clients import Client, permitted_rows
from ..conditions import ID, columns_of, translated
from ..declarations import Declaration, ensure_decided
from ..errors import CallFailed, Unavailable, is_outside_schema
from ..operations import Options
from .declared import caseless_key, declarations
from .entity_types import type_of
from .expressions import ConditionalKey, DjangoExpressions
from .testing import RefusingClient, client_setting

log = logging.getLogger("ringward_client")


OUTAGE = "Authorization is unavailable"

_is_name = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,63}").fullmatch


def client(using: str | None = None) -> Client:
    """Return the client of the setting ``RINGWARD``, or in tests that of ``RINGWARD_TEST``.

    Args:
        using: The alias of the database that the client is for.
    """
    return _client_of(client_setting(using))


class Backend(BaseBackend):  # type: ignore[misc]  # Django has no types
    """An authentication backend that answers ``user.has_perm(name, obj)``.

    The name is a permission of the schema, or ``app.PERMISSION_model``.
    """

    def has_perm(self, user_obj: Any, perm: str, obj: Any = None) -> bool:
        """Return whether the user has the permission on the object.

        It is False without an object, for an inactive user, and for a model or permission outside the schema. Raises
        CallFailed, ImproperlyConfigured and InvalidDeclaration.
        """
        return bool(_check(user_obj, perm, obj, getattr(obj, "pk", None)))

    async def ahas_perm(self, user_obj: Any, perm: str, obj: Any = None) -> bool:
        """Return the result of ``has_perm``, for asynchronous views."""
        return await sync_to_async(self.has_perm)(user_obj, perm, obj)


class Middleware(MiddlewareMixin):  # type: ignore[misc]  # Django has no types
    """Responds with 503 if a view or its template meets an outage of Ringward."""

    def process_exception(self, _request: Any, exception: Exception) -> Any:
        """Return the response for ``Unavailable``; None for other exceptions."""
        if not isinstance(exception, Unavailable):
            return None
        log.warning("authorization is unavailable: %s", exception)
        return HttpResponse(OUTAGE, status=503, content_type="text/plain")


def allows(user: Any, permission: str, obj: Any) -> bool:
    """Return what ``user.has_perm`` would, except that no other backend can allow."""
    return _is_superuser(user) or Backend().has_perm(user, permission, obj)


def verdict(user: Any, permission: str, model: Any, key: object) -> bool | None:
    """Return what ``allows`` would, or None for a model or permission outside the schema."""
    return _is_superuser(user) or _check(user, permission, model, key)


def permitted[Q](user: Any, permission: str, queryset: Q, *, limit: int | None = None, **options: Unpack[Options]) -> Q:
    """Return the queryset restricted to the rows on which the user has the permission.

    As with ``has_perm``, an inactive user gets no rows and a superuser all. The declared columns of the model are
    tested in the query, so that the rows need not be listed.

    Raises:
        TooMany: The filter has more values than the limit.
    """
    rows: Any = queryset
    if _is_superuser(user):
        rows = rows.all()
    elif _subject_of(user):
        rows = rows.filter(permitted_condition(user, permission, rows.model, limit=limit, **options))
    else:
        rows = rows.none()
    return cast("Q", rows)


def permitted_condition(
    user: Any, permission: str, model: Any, *, limit: int | None = None, **options: Unpack[Options]
) -> Any:
    """Return the condition of ``permitted`` for a user who is no superuser."""
    subject = _subject_of(user)
    name = _permission_of(permission, model)
    if not (subject and name):
        return models.Q(pk__in=())
    ensure_decided(declarations().values())
    declared = declarations().get(type_of(model))
    columns = _columns(declared) if declared and issubclass(model, declared.table) else None
    found = permitted_rows(client(), subject, name, type_of(model), columns=columns, limit=limit, **options)
    return translated(found, {**(columns or {}), ID: model._meta.pk}, DjangoExpressions())


def entity_of(model: Any, key: object, default_type: str = "") -> str:
    """Return ``type:id``, with the key as the database has it: an instance keeps what it was given, such as "07"."""
    return f"{type_of(model, default_type)}:{model._meta.pk.to_python(key)}"


def _columns(declaration: Declaration) -> dict[str, Any]:
    """Return ``columns_of``, and also the keys to parents that can be hidden, so that their rows need not be listed."""
    sources = [
        each._replace(value=ConditionalKey(each.value, each.conditions), conditions=())
        if each.conditions and not caseless_key(each.value)
        else each
        for each in declaration.sources
    ]
    return columns_of(declaration._replace(sources=sources))


def _check(user: Any, name: str, model: Any, key: object) -> bool | None:
    if not hasattr(model, "_meta") or key is None:
        return False
    ensure_decided(declarations().values())
    subject = _subject_of(user)
    permission = _permission_of(name, model)
    try:
        return bool(subject and permission) and client().check(subject, permission, entity_of(model, key))
    except CallFailed as error:
        if is_outside_schema(error):
            return None
        raise


def _is_superuser(user: Any) -> bool:
    return bool(user.is_active and getattr(user, "is_superuser", False))


def _subject_of(user: Any) -> str:
    """Return the user's ``type:id``; empty for a user who may do nothing."""
    if getattr(user, "is_anonymous", False):
        return str(getattr(settings, "RINGWARD_ANONYMOUS", None) or "")
    if not user.is_active:
        return ""
    if not hasattr(user, "_meta"):  # such as the user of a token
        return f"{getattr(user, 'ringward_type', 'user')}:{user.pk}"
    return entity_of(user, user.pk, "user")


def _permission_of(name: str, model: Any) -> str:
    """Return the schema's permission for a Django permission name.

    It is empty for a name of another application, or for one that no schema can have.
    """
    label, dot, permission = name.rpartition(".")
    if dot:
        # The name may be that of a proxy or of its concrete model. The shortest result has lost its model suffix.
        metas = [meta for meta in (model._meta, model._meta.concrete_model._meta) if meta.app_label == label]
        names = [permission.removesuffix(f"_{meta.model_name}") for meta in metas]
        permission = min(names, key=len, default="")
    return permission if _is_name(permission) else ""


@cache
def _client_of(setting: str | None) -> Client:
    return Client(**getattr(settings, setting)) if setting else RefusingClient()


def _reset(*, setting: str, **_: object) -> None:
    if setting in ("RINGWARD", "RINGWARD_TEST"):
        _client_of.cache_clear()


client.cache_clear = _client_of.cache_clear  # type: ignore[attr-defined]  # for code that assigns the setting
setting_changed.connect(_reset)
