"""``RingwardGuard`` admits the right users to the API of ``drive/views/guarded.py``, and decides before the handler."""
# ruff: noqa: PLC0415 - Django must be configured first
# ruff: noqa: ARG001 - fixtures that only set something up

import ast
import subprocess
import sys
from pathlib import Path

import pytest

import ringward_client
from ringward_client.pytest_plugin import ringward_django
from tests.sdk.drive.fixtures import app, outage, views_installed
from tests.sdk.drive.views.guarded_fixtures import USERS, api, reset, ringward_schema
from tests.support.extended import if_extended

__all__ = ("api", "app", "outage", "ringward_django", "ringward_schema", "views_installed")

pytestmark = [
    pytest.mark.usefixtures("application_uri"),
    pytest.mark.parametrize("application_uri", ["sqlite", *if_extended("postgres")], indirect=True),
]

MIGRATES_ONCE = True  # see the fixture app
SECRET, OWN, REFUSED = ["secret"], ["own"], (403,) * 4
VIEWS, EDITS, OWNS = (404, 200, 200, 200), (404, 403, 200, 200), (404, 403, 403, 200)
REQUESTS = {  # the outcome for the stranger, the viewer, the editor and the owner: a status, or a list's titles
    "rows": {
        "get /documents/1/": VIEWS,
        "head /documents/1/": VIEWS,
        "get /documents/9/": (404,) * 4,
        "get /documents/nine/": (404,) * 4,
        "put /documents/1/ title=new": EDITS,
        "patch /documents/1/ title=new": EDITS,
        "delete /documents/1/": (404, 403, 403, 204),
        "post /remove/1/": (404, 403, 403, 204),
        "post /documents/1/": (405,) * 4,
        "post /documents/1/share/": OWNS,
        "post /documents/1/remark/": VIEWS,
        "get /ownhandlers/1/": VIEWS,
        "delete /ownhandlers/1/": OWNS,
        "patch /ownlookup/1/ title=new": EDITS,
        "patch /locking/1/ title=new": EDITS,
        "get /prepared/1/": VIEWS,
        "patch /strict/1/ title=new": OWNS,
        "delete /strict/1/": (404, 403, 403, 403),
        "get /summary/1/mapped/": (404, 403, 400, 400),
        "patch /ownseats/1/ role=admin": (404,) * 4,
    },
    "lists": {
        "get /documents/": (OWN, SECRET, SECRET, SECRET),
        "get /ownhandlers/": (OWN, SECRET, SECRET, SECRET),
        "get /ownrows/": (OWN, SECRET, SECRET, SECRET),
        "get /prepared/": (OWN, SECRET, SECRET, SECRET),
        "get /folders/top/": ([], SECRET, SECRET, SECRET),
        "get /documents/editable/": (OWN, [], SECRET, SECRET),
        "get /documents/by_attribute/": (OWN, [], SECRET, SECRET),
        "get /strict/": REFUSED,
        "get /top/": REFUSED,
        "get /orphans/": REFUSED,
        "get /": (200,) * 4,
    },
    "keys": {
        "post /documents/ title=new": (403,) * 4,
        "post /documents/ folder=top": (400, 400, 201, 201),
        "post /folders/top/": (403, 403, 201, 201),
        "patch /documents/1/ folder=other": (404, 403, 400, 400),
        "patch /documents/1/ folder=spare": (404, 403, 400, 200),
    },
    "undecided": {
        "post /documents/1/publish/": REFUSED,
        "get /documents/recent/": REFUSED,
        "post /documents/rename_all/": REFUSED,
        "post /strict/ title=new": REFUSED,
        "get /bare/": REFUSED,
        "get /bare/1/": REFUSED,
        "get /summary/1/": REFUSED,
        "get /summary/1/by_id/": REFUSED,
        "post /join/1/": REFUSED,
        "post /notify/1/": REFUSED,
    },
    "marked": {
        "get /documents/1/flags/": ([], ["view"], ["view", "edit"], ["view", "edit"]),
        "get /documents/1/teaser/": (200,) * 4,
        "post /documents/1/touch/": EDITS,
        "post /notify/1/marked/": (403, 403, 200, 200),
        "get /pages/1/": (OWN, SECRET, SECRET, SECRET),
    },
    "composed": {
        "get /forstaff/": (OWN, ["secret", "own"], SECRET, SECRET),  # the viewer is staff
        "patch /forstaff/1/ title=new": VIEWS,
        "post /forstaff/1/publish/": (403, 200, 403, 403),
        "get /orauthor/": (OWN, SECRET, SECRET, SECRET),
        "delete /orauthor/1/": (404, 204, 403, 204),
        "post /orauthor/1/publish/": REFUSED,
    },
    "parents": {
        "get /comments/": (OWN, SECRET, SECRET, SECRET),
        "get /comments/1/": VIEWS,
        "patch /comments/1/ title=new": EDITS,
        "delete /comments/1/": (404, 403, 204, 204),
        "post /comments/ document=1": (400, 201, 201, 201),
        "post /comment/ document=1": (400, 400, 400, 201),
        "patch /comments/1/ document=2": (404, 403, 400, 400),
        "patch /comments/2/ document=1": (400, 404, 404, 404),
        "patch /withcomments/2/ comments=1": (403, 404, 404, 404),
        "patch /withcomments/2/ comments=2": (200, 404, 404, 404),
        "get /orphans/1/": (404,) * 4,
        "post /foldercontents/ title=new": REFUSED,
        "patch /foldercontents/1/ folder=": (404, 404, 403, 403),
        "patch /seats/1/ role=admin": (404, 404, 403, 200),
        "patch /seats/1/ team=2": (404, 404, 403, 400),
    },
    "nested": {
        "get /documents/1/comments/": (404, SECRET, SECRET, SECRET),
        "get /documents/2/comments/": (OWN, 404, 404, 404),
        "get /documents/9/comments/": (404,) * 4,
        "get /documents/nine/comments/": (404,) * 4,
        "get /titled/1/own/comments/": (404,) * 4,
        "get /titled/3/%00/comments/": (404,) * 4,
        "options /documents/1/comments/": VIEWS,
        "post /documents/1/comments/ title=new": (404, 201, 201, 201),
        "patch /documents/1/comments/1/ title=new": EDITS,
        "get /documents/2/comments/1/": (404,) * 4,
        "delete /documents/2/comments/1/": (404,) * 4,
        "post /titled/3/own/comments/ document=2": (201, 404, 404, 404),
        "post /titled/3/own/comments/ document=1": (400, 404, 404, 404),
    },
    "adrf": {
        "get /async/": (OWN, SECRET, SECRET, SECRET),
        "get /async_rows/": (OWN, SECRET, SECRET, SECRET),
        "post /async/ title=new": (403, 403, 201, 201),
        "get /async/1/": VIEWS,
        "get /async/1/own/": VIEWS,
        "patch /async/1/ title=new": EDITS,
        "delete /async/1/": (404, 403, 403, 204),
        "post /async/1/share/": OWNS,
        "put /async/1/share/": REFUSED,
    },
}


def rows(api):
    return [{*each.objects.values_list()} for each in (api.Document, api.Comment, api.Membership)]


def send(request, user):
    from django.contrib.auth.models import User
    from rest_framework.test import APIClient

    method, url, *pairs = request.split()
    browser = APIClient()
    if user != "anonymous":
        browser.force_authenticate(User.objects.get(username=user))
    return getattr(browser, method)(url, dict(each.split("=") for each in pairs) or None)


def outcome(api, request, user):
    before = rows(api)
    response = send(request, user)
    status, has_effect = response.status_code, rows(api) != before
    if status in (401, 403, 404):
        assert not any((has_effect, api.MAIL, "secret" in response.text)), f"{request} as {user} was denied too late"
    if has_effect:
        reset(api)
    api.MAIL.clear()
    if status == 200 and isinstance(getattr(response, "data", None), list) and request.startswith("get"):
        return [each["title"] if isinstance(each, dict) else each for each in response.data]
    return status


@pytest.mark.slow
@pytest.mark.parametrize("group", REQUESTS)
def test_each_request_admits_the_right_users(api, group):
    found = {}
    for request in REQUESTS[group]:  # the owner is first, and so fills any cache
        found[request] = tuple(reversed([outcome(api, request, user) for user in reversed(USERS)]))
    assert found == REQUESTS[group]


def test_a_marked_handler_gets_only_permitted_rows_from_its_queryset(api):
    assert [send("post /documents/rename_mine/", each).data for each in ("stranger", "viewer", "editor")] == [0, 0, 1]


@pytest.mark.slow
def test_a_hidden_row_looks_like_an_absent_one(api):
    for url in ("/documents/{}/", "/comments/{}/", "/documents/{}/comments/", "/documents/{}/comments/1/"):
        assert send(f"get {url.format(1)}", "stranger").data == send(f"get {url.format(9)}", "stranger").data


def test_a_nested_url_admits_only_its_own_parent(api):
    api.client().write("document:2#editor@user:4")
    assert outcome(api, "get /documents/2/comments/", "editor") == OWN
    assert outcome(api, "post /titled/3/own/comments/ document=1", "editor") == 403
    assert outcome(api, "patch /titled/3/own/comments/2/ document=1", "editor") == 403
    assert outcome(api, "patch /comments/2/ document=1", "editor") == 200


@pytest.mark.slow
def test_a_superuser_passes_all_checks_but_runs_no_undecided_handler(app, api):
    app.User.objects.filter(username="stranger").update(is_superuser=True)
    requests = ("get /comments/", "get /documents/1/comments/", "post /folders/top/", "post /join/1/")
    assert [outcome(api, each, "stranger") for each in requests] == [["secret", "own"], SECRET, 201, 403]


@pytest.mark.slow
def test_an_anonymous_or_inactive_user_is_refused(app, api):
    from django.test import override_settings

    api.Document.objects.filter(pk=2).update(public=True)
    app.User.objects.filter(username="owner").update(is_active=False)
    requests = ("get /orauthor/", "get /documents/2/", "get /documents/1/", "post /documents/", "get /pages/1/")
    for user in ("anonymous", "owner"):
        assert [outcome(api, each, user) for each in requests] == [403] * 5
    with override_settings(RINGWARD_ANONYMOUS="user:anonymous"):
        assert [outcome(api, each, "anonymous") for each in requests] == [OWN, 200, 404, 403, 403]


@pytest.mark.slow
def test_an_outage_is_a_503_and_changes_nothing(api, outage):
    requests = (
        *("get /documents/", "get /async/", "get /comments/", "get /documents/1/comments/", "get /pages/1/"),
        *("delete /ownhandlers/1/", "post /async/1/share/", "post /folders/top/", "post /comments/ document=1"),
        "get /comments/ format=api",
    )
    before = rows(api)
    with outage:
        assert {each: send(each, "owner").status_code for each in requests} == dict.fromkeys(requests, 503)
    assert (rows(api), api.MAIL, send("get /documents/1/", "owner").status_code) == (before, [], 200)


@pytest.mark.slow
def test_the_browsable_api_offers_only_parents_that_take_comments(api):
    for user, offered in (("viewer", [True, False]), ("stranger", [False, True])):
        text = send("get /comments/ format=api", user).text
        assert [f"Document object ({each})" in text for each in (1, 2)] == offered
    assert "Document object (1)" not in send("get /titled/1/secret/comments/ format=api", "stranger").text
    assert [">secret</textarea>" in send("get /comments/1/ format=api", each).text for each in USERS] == [0, 0, 1, 1]


@pytest.mark.slow
def test_the_system_check_names_exactly_the_handlers_that_are_refused(api, caplog):
    from django.core.checks import run_checks

    warned = {each.msg.split()[0]: each.msg for each in run_checks() if each.id == "ringward_client.W007"}
    inherited = {"publish", "recent", "rename_all"}
    subclasses = ("OwnHandlers", "OwnLookup", "Locking", "Prepared", "ForStaff", "OrAuthor", "FolderContents")
    assert {name for name in warned if not name.startswith("Strict.")} == {
        *(f"{view}.{action}" for view in ("Documents", *subclasses) for action in inherited),
        *(
            "Bare.list",
            "Bare.retrieve",
            "Async.unmapped",
            "Summary.get",
            "MappedSummary.get",
            "Join.post",
            "notify.post",
        ),
        *("Join.post", "notify.post", "OwnSeats.list", "Seats.list", "Orphans.create"),
    }
    assert "{'publish': …}" in warned["Documents.publish"]
    assert "ringward_parent" in warned["Strict.create"]
    assert "lookup_url_kwarg" in warned["MappedSummary.get"]
    for _ in range(2):
        send("post /join/1/", "owner")
    assert [each for each in caplog.messages if "Join" in each] == [warned["Join.post"]]


def test_the_log_names_a_permission_that_the_schema_lacks(api, caplog):
    send("get /orphans/", "owner")
    send("delete /strict/1/", "owner")
    assert "no permission 'view' on the type 'comment'" in caplog.text
    assert "no permission 'mistyped' on the type 'document'" in caplog.text


@pytest.mark.slow
def test_an_invalid_parent_is_named(api, monkeypatch):
    from django.core.exceptions import ImproperlyConfigured

    for key in ("document", api.Comment.title, api.Document.viewers):
        with pytest.raises(ImproperlyConfigured, match="needs a foreign key"):
            api.Parent(key)
    monkeypatch.setattr(api.NestedComments, "ringward_parent", api.Parent(api.Comment.document, url_kwarg="doc"))
    with pytest.raises(ImproperlyConfigured, match=r"argument 'doc', but .* \['document'\]"):
        send("get /documents/1/comments/", "owner")


@pytest.mark.slow
def test_the_system_check_names_mistakes_in_a_views_attributes(api, monkeypatch):
    from django.core.checks import run_checks

    def warned():
        return " ".join(each.msg for each in run_checks() if each.id.endswith(("W005", "W008")))

    assert "ringward_" not in warned()
    monkeypatch.setattr(api.Strict, "ringward_permissions", {"partial-update": "manage"})
    monkeypatch.setattr(api.NestedComments, "ringward_parent", api.Parent(api.Comment.document, url_kwarg="doc"))
    by_title = api.Parent(api.Comment.document, url_kwarg={"title": "title"})
    monkeypatch.setattr(api.WritableComments, "ringward_parent", by_title)
    monkeypatch.setattr(api.OwnRows, "permission_classes", [api.RingwardGuard | api.permissions.IsAuthenticated])
    for text in ("maps 'partial-update'", "argument 'doc'", "Document.title, which is not unique", "OwnRows.perm"):
        assert text in warned()


def test_a_team_cannot_adopt_the_membership_of_another(api):
    api.Membership.objects.create(pk=9, team_id=2, user_id=3, role="admin")
    assert outcome(api, "patch /teams/2/ memberships=1", "stranger") == 403


@pytest.mark.slow
def test_a_form_offers_only_the_comments_of_viewable_documents(api, monkeypatch):
    monkeypatch.setattr(api.Documents, "serializer_class", api.WithComments.serializer_class)
    text = send("get /documents/2/ format=api", "stranger").text
    assert [f"Comment object ({each})" in text for each in (1, 2)] == [False, True]


def test_a_parent_outside_the_schema_takes_no_rows(api, monkeypatch, caplog):
    monkeypatch.setattr(api.Comments, "ringward_permissions", {"create": "mistyped"})
    assert outcome(api, "post /comments/ document=1", "owner") == 400
    assert "mistyped" in caplog.text


@pytest.mark.extended
def test_importing_the_guard_patches_nothing_and_uses_no_private_names():
    program = """
from django.conf import settings
settings.configure(INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"], REST_FRAMEWORK={
    "DEFAULT_PERMISSION_CLASSES": ["ringward_client.django.rest_framework.RingwardGuard"]})
import django; django.setup()
from django.db.models import Model, QuerySet, sql
before = [{**vars(each)} for each in (Model, QuerySet, sql.Query)]
import rest_framework.views
from ringward_client.django.rest_framework import Parent, RingwardGuard, checks_itself, public
assert before == [{**vars(each)} for each in (Model, QuerySet, sql.Query)]
"""
    package = Path(ringward_client.__file__).parent
    subprocess.run([sys.executable, "-c", program], cwd=package.parent, check=True)
    used = set()
    deciding = ("guard", "endpoints", "views", "parents", "foreign_keys", "responses")
    for name in (*deciding, "results", "serializers", "form_choices"):
        for node in ast.walk(ast.parse((package / "django" / f"{name}.py").read_text("utf-8"))):
            if isinstance(node, ast.Attribute) and getattr(node.value, "id", "") != "self":
                used.add(node.attr)
    documented = {"_meta", "_state", "_default_manager", "_ringward_view"}
    assert {each for each in used if each.startswith("_") and not each.endswith("__")} <= documented


def test_the_module_exports_one_permission_class(api):
    from ringward_client.django import rest_framework

    assert [name for name in rest_framework.__all__ if name.startswith("Ringward")] == ["RingwardGuard"]
