"""Fixtures that call the views of ``cases.py``."""
# ruff: noqa: PLC0415 - Django must be configured first

from inspect import isawaitable

import pytest

from tests.sdk.drive import SCHEMA

USERS = {"stranger": 3, "viewer": 2, "owner": 1}


@pytest.fixture
def ringward_schema():
    return SCHEMA.replace("permission edit = owner", "permission change = owner  permission manage = owner")


@pytest.fixture
def cases(app):
    from ringward_client.django.legacy import guard
    from tests.sdk.drive.views import cases

    guard._warn_once.cache_clear()
    guard._warn_unprotected.cache_clear()
    app.Folder.objects.bulk_create([app.Folder("top", 1), app.Folder("1", 3)])
    cases.Comment.objects.create(document=app.Document.objects.create())  # so that the sequences are past 1
    reset(cases)
    return cases


def reset(cases):
    from django.db import transaction

    with transaction.atomic():
        cases.DOCUMENTS.all().delete()
        cases.DOCUMENTS.create(pk=1, title="secret", owner_id=1, folder_id="top").viewers.add(2)
        cases.DOCUMENTS.create(pk=2, owner_id=3)
        cases.Comment.objects.create(pk=1, title="secret", document_id=1)
        for each in USERS.values():
            cases.Profile(each, each, "secret").save()


def call(view, method, user, **arguments):
    from asgiref.sync import async_to_sync
    from django.contrib.auth.models import User
    from rest_framework.test import APIRequestFactory, force_authenticate

    async def awaited(response):
        return await response

    request = getattr(APIRequestFactory(), method)("/", {"title": "new"})
    force_authenticate(request, User.objects.filter(pk=USERS.get(user)).first())
    response = view(request, **arguments)
    return (async_to_sync(awaited)(response) if isawaitable(response) else response).render()


@pytest.fixture
def ask(cases):
    def ask(base, method, user, handler, *, pk="1", **attributes):
        arguments = {"pk": pk} if pk else {}
        view = cases.view_of(base, method, "act", arguments, {"act": handler, method: handler, **attributes})
        return call(view, method, user, **arguments)

    return ask
