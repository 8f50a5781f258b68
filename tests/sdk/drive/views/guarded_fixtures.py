"""The schema, users and rows for the API of ``guarded.py``.

Document 1, in the folder "top", has an owner, an editor and a viewer. It and its comment 1 are titled "secret". The
stranger owns the folder "other", and document 2 with comment 2. The editor may edit "top", and is a member of team 1,
which the owner administers.
"""
# ruff: noqa: PLC0415 - Django must be configured first

from inspect import isawaitable

import pytest

from ringward_client import Related

USERS = {"stranger": 3, "viewer": 2, "editor": 4, "owner": 1}
SCHEMA = """
entity user {}
entity team { relation member @user  relation admin @user  permission view = member }
entity folder { relation owner @user  relation editor @user  permission edit = owner or editor  permission view = edit }
entity document {
  relation parent @folder  relation owner @user  relation editor @user  relation viewer @user @team#member
  attribute public boolean  attribute level integer
  permission manage = owner  permission delete = owner  permission edit = owner or editor
  permission comment = edit or viewer  permission view = comment or public
}
"""


@pytest.fixture
def ringward_schema():
    return SCHEMA


@pytest.fixture
def api(app, monkeypatch):
    from django.core.cache import cache
    from django.test import override_settings

    from ringward_client.django import unguarded
    from ringward_client.django.declared import declarations
    from tests.sdk.drive.views import guarded

    relations = [("parent", Related("folder", requires="edit")), *app.Document.__ringward__.relations[1:]]
    monkeypatch.setattr(app.Document.__ringward__, "relations", relations)
    for each in (declarations.cache_clear, unguarded.log_once.cache_clear, cache.clear):
        each()
    app.User.objects.all().delete()
    app.User.objects.bulk_create(app.User(pk, username=name, is_staff=name == "viewer") for name, pk in USERS.items())
    app.Folder.objects.bulk_create([app.Folder("top", 1), app.Folder("spare", 1), app.Folder("other", 3)])
    app.Team.objects.bulk_create([app.Team(1), app.Team(2)])
    guarded.Comment.objects.bulk_create([guarded.Comment(document=app.Document.objects.create()) for _ in range(2)])
    app.Document.objects.create()  # so that the sequences are past 2
    reset(guarded)
    with override_settings(ROOT_URLCONF=guarded.__name__):
        yield guarded
    declarations.cache_clear()


def reset(api):
    from django.db import transaction

    with transaction.atomic():
        api.Document.objects.all().delete()
        api.Document.objects.create(pk=1, title="secret", owner_id=1, folder_id="top").viewers.add(2)
        api.Document.objects.create(pk=2, title="own", owner_id=3)
        api.Comment.objects.bulk_create([api.Comment(1, 1, "secret"), api.Comment(2, 2, "own")])
        for each in (api.Membership(1, 1, 4), api.Membership(2, 1, 1, "admin")):
            each.save()
    api.client().write("document:1#editor@user:4", "folder:top#editor@user:4")
    api.MAIL.clear()


def call(base, request="get", *, user="stranger", actions=None, url=None, body=None, **attributes):
    """Send a request such as ``get format=api`` to a subclass of a view. url: its arguments."""
    from asgiref.sync import async_to_sync
    from django.contrib.auth.models import User
    from rest_framework.test import APIRequestFactory, force_authenticate

    async def awaited(response):
        return await response

    method, _, query = request.partition(" ")
    sent = APIRequestFactory().generic(method, f"/?{query}", body or "", "application/json")
    force_authenticate(sent, User.objects.get(pk=USERS[user]))
    response = type("View", (base,), attributes).as_view(*filter(None, [actions]))(sent, **url or {})
    return (async_to_sync(awaited)(response) if isawaitable(response) else response).render()
