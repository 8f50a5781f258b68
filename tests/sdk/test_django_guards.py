"""The admin and the REST framework show and change only what Ringward permits."""
# ruff: noqa: PLC0415 - Django must be configured first, and slow imports would delay every test run
# ruff: noqa: ARG001 - fixtures that only set something up

import pytest

from ringward_client.pytest_plugin import ringward_django
from tests.sdk.drive.fixtures import app, configured, outage, ringward_schema

__all__ = ("app", "configured", "outage", "ringward_django", "ringward_schema")


def browser(user):
    from django.test import Client

    client = Client()
    client.force_login(user, "django.contrib.auth.backends.ModelBackend")
    return client


@pytest.fixture
def plan(app):
    """Ann owns it, Ben may view it, and Cy is a stranger."""
    ann, ben, _ = app.users
    document = app.Document.objects.create(
        title="the plan", owner=ann, folder=app.Folder.objects.create(id="hidden", owner=ann)
    )
    app.Folder.objects.create(id="secret", owner=ann)
    document.viewers.add(ben)
    return document


def test_the_admin_shows_and_changes_only_permitted_rows(app, plan):
    ann, ben, cy = map(browser, app.users)
    base = "/admin/drive/document/"
    assert ["the plan" in each.get(base).text for each in (ann, ben, cy)] == [True, True, False]
    for page in ("change", "history"):
        assert [each.get(f"{base}1/{page}/").status_code for each in (ann, ben, cy)] == [200, 200, 302]
    assert ["secret" in each.get(base + page).text for each, page in ((ann, "add/"), (ben, "add/"), (ben, ""))] == [
        True,
        False,
        False,
    ]
    edited = {"form-TOTAL_FORMS": 1, "form-INITIAL_FORMS": 1, "form-0-id": 1, "form-0-title": "new", "_save": ""}
    attempts = (
        ("1/change/", {"title": "new", "owner": 1, "folder": "hidden", "viewers": [2]}),
        ("", edited),
        ("", {"action": "publish", "_selected_action": 1}),
        ("", {"action": "delete_selected", "_selected_action": 1, "post": "yes"}),
        ("1/delete/", {"post": "yes"}),
    )
    for page, data in attempts:
        assert ben.post(base + page, data).status_code == 403
        cy.post(base + page, data)
    assert [*app.Document.objects.values_list("title", "public")] == [("the plan", False)]
    assert [ann.post(base + page, data).status_code for page, data in attempts[:3]] == [302] * 3
    assert [*app.Document.objects.values_list("title", "public")] == [("new", True)]
    ann.post(base + "1/delete/", {"post": "yes"})
    assert not app.Document.objects.exists()


def test_the_rest_framework_shows_and_changes_only_permitted_rows(app, plan):
    from django.core.exceptions import ImproperlyConfigured
    from django.test import Client

    everyone = (*map(browser, app.users), Client())
    assert [len(each.get("/documents/").json()) for each in everyone[:3]] == [1, 1, 0]
    assert [each.get("/documents/1/").status_code for each in everyone] == [200, 200, 404, 403]
    assert everyone[2].get("/documents/1/").json() == everyone[2].get("/documents/2/").json()
    assert [each.patch("/documents/1/", {}, "application/json").status_code for each in everyone] == [
        200,
        403,
        404,
        403,
    ]
    assert [each.delete("/documents/1/").status_code for each in everyone[::-1]] == [403, 404, 403, 204]
    with pytest.raises(ImproperlyConfigured, match="would list all rows"):
        everyone[0].get("/unfiltered/")


def test_an_outage_is_a_503_everywhere(app, plan, outage):
    from django.test import modify_settings

    pages = ("/admin/drive/document/", "/admin/drive/document/1/change/", "/documents/", "/documents/1/")
    with outage:
        assert [browser(app.users[0]).get(page).status_code for page in pages] == [503] * 4
        with modify_settings(MIDDLEWARE={"append": "ringward_client.django.Middleware"}):
            assert browser(app.users[0]).get("/plain/").status_code == 503
