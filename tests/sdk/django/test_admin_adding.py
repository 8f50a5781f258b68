"""The admin adds a row without overwriting a stored one, also with "Save as new"."""
# ruff: noqa: PLC0415 - Django must be configured first

from contextlib import ExitStack
from html.parser import HTMLParser

import pytest

from ringward_client.pytest_plugin import ringward_django
from tests.sdk.drive.fixtures import app, configured, hide, hide_folder, ringward_schema

__all__ = ("app", "configured", "hide", "hide_folder", "ringward_django", "ringward_schema")

pytestmark = pytest.mark.parametrize("application_uri", ["sqlite"], indirect=True)

MIGRATES_ONCE = True  # see the fixture app


@pytest.fixture
def serve(app):
    """Serve a guarded admin of a model, and return Ben's browser. Ann owns the folder "gone"."""
    from django.contrib import admin
    from django.test import Client, override_settings
    from django.urls import path

    from ringward_client.django.admin import RingwardAdminMixin

    def serve(model, **attributes):
        site = admin.AdminSite("adding")
        site.register(model, RingwardAdminMixin, **attributes)
        stack.callback(site.unregister, model)
        stack.enter_context(override_settings(ROOT_URLCONF=(path("", site.urls),)))
        client = Client()
        client.force_login(app.users[1], "django.contrib.auth.backends.ModelBackend")
        return client

    app.Folder.objects.create(id="gone", owner_id=1)
    with ExitStack() as stack:
        yield serve


class Inputs(HTMLParser):
    """Collects what a browser sends for the text inputs and the hidden inputs of a page."""

    def __init__(self, page):
        super().__init__()
        self.data = {}
        self.feed(page.text)

    def handle_starttag(self, tag, attrs):
        given = dict(attrs)
        if tag == "input" and given["type"] in ("text", "hidden") and "disabled" not in given:
            self.data.setdefault(given["name"], []).append(given.get("value", ""))


@pytest.mark.parametrize("is_superuser", [False, True])
def test_adding_does_not_overwrite_a_hidden_row(app, serve, hide_folder, is_superuser):
    app.User.objects.filter(pk=2).update(is_superuser=is_superuser)
    hide_folder("gone")
    ben = serve(app.Folder)
    assert [ben.post("/drive/folder/add/", {"id": each, "owner": 2}).status_code for each in ("gone", "new")] == [
        403,
        302,
    ]
    assert app.Folder.objects.get(pk="gone").owner_id == 1


@pytest.mark.parametrize(("name", "key"), [("Folder", "gone"), ("Contract", 1)])
def test_adding_does_not_overwrite_a_row_under_a_computed_key(app, serve, name, key):
    def save_model(_admin, _request, row, _form, _change):
        row.id = key
        row.save()

    app.Document.objects.create(pk=1, owner_id=1)
    ben = serve(getattr(app, name), fields=["owner"], save_model=save_model)
    assert ben.post(f"/drive/{name.lower()}/add/", {"owner": 2}).status_code == 403
    assert (app.Folder.objects.get().owner_id, app.Document.objects.get().owner_id) == (1, 1)


def test_an_inline_does_not_overwrite_a_hidden_row(app, serve, hide_folder):
    from django.contrib import admin

    app.User.objects.filter(pk=2).update(is_superuser=True)  # the schema has no permissions on users
    hide_folder("gone")
    ben = serve(app.User, fields=["username"], inlines=[type("Folders", (admin.TabularInline,), {"model": app.Folder})])
    data = {"username": "di", "folder_set-TOTAL_FORMS": 1, "folder_set-INITIAL_FORMS": 0}
    statuses = [ben.post("/auth/user/add/", {**data, "folder_set-0-id": each}).status_code for each in ("gone", "new")]
    assert (statuses, app.Folder.objects.get(pk="gone").owner_id) == ([403, 302], 1)


def test_a_new_row_may_extend_the_parent_row_that_it_is_given(app, serve):
    def save_model(_admin, _request, row, _form, _change):
        row.document_ptr = app.Document.objects.create(owner_id=2)
        row.save()
        row.save()

    ben = serve(app.Contract, fields=["owner"], save_model=save_model)
    assert ben.post("/drive/contract/add/", {"owner": 2}).status_code == 302


@pytest.mark.slow
@pytest.mark.parametrize("is_public", [False, True])
def test_save_as_new_copies_the_disabled_fields(app, serve, is_public):
    app.Document.objects.create(pk=1, owner_id=1, public=is_public).viewers.add(2, 3)
    ben = serve(app.Document, save_as=True, ringward_permissions={"change": "view"})
    page = "/drive/document/1/change/"
    data = Inputs(ben.get(page)).data
    assert ben.post(page, {**data, "_saveasnew": 1}).status_code == 302
    assert ben.post(page, {**data, "owner": 2, "viewers": [2], "public": not is_public}).status_code == 302
    rows = [(each.owner_id, each.public, each.viewers.count()) for each in app.Document.objects.all()]
    assert rows == [(1, is_public, 2)] * 2
