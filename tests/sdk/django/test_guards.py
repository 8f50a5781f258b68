"""The admin and the REST framework show and change only what Ringward permits."""
# ruff: noqa: PLC0415 - Django must be configured first, and slow imports would delay every test run
# ruff: noqa: ARG001 - fixtures that only set something up

import pytest

from ringward_client import Entity, InvalidDeclaration, Related
from ringward_client.pytest_plugin import ringward_django
from tests.sdk.drive import SCHEMA
from tests.sdk.drive.fixtures import app, configured, outage
from tests.support.extended import if_extended

__all__ = ("app", "configured", "outage", "ringward_django")

pytestmark = pytest.mark.parametrize("application_uri", ["sqlite", *if_extended("postgres")], indirect=True)

MIGRATES_ONCE = True  # see the fixture app
JSON = "application/json"
DOCUMENTS = "/admin/drive/document/"


@pytest.fixture
def ringward_schema():
    folder = (
        "relation guest @user  permission edit = owner  permission change = owner  permission view = owner or guest }"
    )
    schema = SCHEMA.replace("user {}", "user { relation view @user  relation change @user }")
    return schema.replace("permission view = owner }", folder)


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


@pytest.mark.slow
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
        refusals = (302, 403) if data is edited else (403,)  # Django 6.1 skips the row itself
        assert ben.post(base + page, data).status_code in refusals
        cy.post(base + page, data)
    assert [*app.Document.objects.values_list("title", "public")] == [("the plan", False)]
    assert [ann.post(base + page, data).status_code for page, data in attempts[:3]] == [302] * 3
    assert [*app.Document.objects.values_list("title", "public")] == [("new", True)]
    ann.post(base + "1/delete/", {"post": "yes"})
    assert not app.Document.objects.exists()


@pytest.mark.slow
def test_the_rest_framework_shows_and_changes_only_permitted_rows(app, plan):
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


@pytest.mark.slow
def test_an_outage_is_a_503_everywhere(app, plan, outage):
    from django.test import modify_settings

    pages = ("/admin/drive/document/", "/admin/drive/document/1/change/", "/documents/", "/documents/1/")
    with outage:
        assert [browser(app.users[0]).get(page).status_code for page in pages] == [503] * 4
        with modify_settings(MIDDLEWARE={"append": "ringward_client.django.Middleware"}):
            assert browser(app.users[0]).get("/plain/").status_code == 503


@pytest.fixture
def site(app):
    from tests.sdk.drive import site

    return site


@pytest.fixture
def ben(app, plan, ringward_client):
    """Ben's browser. He owns the folder "own", may view "shown", and owns document 2 in Ann's folder "hidden"."""
    ann, ben, _ = app.users
    app.Folder.objects.bulk_create([app.Folder(id="own", owner=ben), app.Folder(id="shown", owner=ann)])
    app.Document.objects.create(owner=ben, folder_id="hidden")
    ringward_client.write("folder:shown#guest@user:2")
    return browser(ben)


@pytest.fixture
def declare(app, monkeypatch):
    from ringward_client.django.declared import declarations

    def declare(parent):
        entity = Entity(attributes=["public"])
        entity.relations = [("parent", parent), *app.Document.__ringward__.relations[1:]]
        monkeypatch.setattr(app.Document, "__ringward__", entity)
        declarations.cache_clear()

    yield declare
    declarations.cache_clear()


@pytest.fixture
def required(declare):
    declare(Related("folder", requires="edit"))


@pytest.fixture
def configure(monkeypatch):
    return lambda target, **options: [monkeypatch.setattr(target, *each) for each in options.items()]


def formset(prefix, *rows):
    data = {f"{prefix}-{number}-{name}": value for number, row in enumerate(rows) for name, value in row.items()}
    return {**data, f"{prefix}-TOTAL_FORMS": len(rows), f"{prefix}-INITIAL_FORMS": sum("id" in row for row in rows)}


def used_folders(app):
    return {*app.Document.objects.values_list("folder", flat=True)}


@pytest.mark.parametrize("route", ["generic", "viewset"])
def test_a_nested_route_is_a_list(app, plan, route):
    from django.test import Client, override_settings

    page = f"/folders/hidden/{route}/"
    assert [len(browser(each).get(page).json()) for each in app.users] == [1, 1, 0]
    with override_settings(RINGWARD_ANONYMOUS="user:anonymous"):
        assert Client().post(page).status_code == 403


@pytest.mark.slow
@pytest.mark.parametrize("route", ["documents", "composed", "barelookup"])
def test_an_action_on_a_row_is_decided_before_it_runs(app, plan, route):
    ann, ben, cy = map(browser, app.users)
    assert [each.get(f"/{route}/1/title/").status_code for each in (ann, ben, cy)] == [200, 200, 404]
    assert {each.post(f"/{route}/1/publish/").status_code for each in (ben, cy)} <= {403, 404}
    assert not app.Document.objects.get().public
    assert ann.post(f"/{route}/1/publish/").json() == 1


@pytest.mark.parametrize("route", ["ownlookup", "barelookup", "locking", "detail"])
def test_each_way_to_get_the_object_is_checked(app, plan, route):
    assert [browser(each).patch(f"/{route}/1/", {}, JSON).status_code for each in app.users] == [200, 403, 404]


@pytest.mark.slow
def test_a_request_for_a_row_costs_one_check(app, ben, monkeypatch):
    from unittest.mock import Mock

    from ringward_client.django import backend

    client = Mock(wraps=backend.client())
    with monkeypatch.context() as patch:
        patch.setattr(backend, "client", lambda: client)
        assert ben.get("/documents/1/").status_code == 200
    assert len(client.mock_calls) == 1


@pytest.mark.parametrize("route", ["documents", "detail"])
def test_options_offers_what_the_mapped_action_permits(ben, site, configure, route):
    configure(site.Guarded, ringward_permissions={"change": "view", "update": "edit"})
    assert ["actions" in ben.options(f"/{route}/{each}/").json() for each in (1, 2, 3)] == [False, True, False]


@pytest.mark.slow
@pytest.mark.parametrize("requires", ["", "edit"])
def test_the_browsable_api_offers_no_foreign_rows(ben, declare, requires):
    from django.test import modify_settings

    declare(Related("folder", requires=requires))
    with modify_settings(INSTALLED_APPS={"append": "rest_framework"}):
        for page, present in (("", False), ("2/", True), ("9/", False)):
            text = ben.get(f"/documents/{page}?format=api").text
            offered = [f"({each})" in text for each in ("own", "shown", "hidden", "secret")]
            assert offered == [True, not requires, present, False]
        assert ben.post("/documents/?format=api").status_code == 403
        assert ben.post("/documents/?format=api", {"folder": "own"}).status_code == (201 if requires else 403)


@pytest.mark.parametrize(
    ("related", "message"),
    [
        (Related("folder", requires="fill"), "no permission folder.fill, which document.parent requires"),
        (Related("teams", requires="view"), "teams is no foreign key"),
        (Related("folder", type="team", requires="view"), "folder leads to the type 'folder'"),
    ],
)
def test_an_invalid_requirement_is_named(app, declare, related, message):
    declare(related)
    with pytest.raises(InvalidDeclaration, match=message):
        app.ringward.verify()


@pytest.mark.slow
@pytest.mark.parametrize(("field", "status"), [("folder", 400), ("place", 400), ("folder_id", 403)])
def test_a_serializer_sets_a_key_only_with_its_permission(app, ben, required, field, status):
    for folder in ("shown", "secret", "absent"):
        assert ben.post("/keys/", {field: folder}, JSON).status_code == status
        assert ben.post("/keys/", [{field: "own"}, {field: folder}], JSON).status_code == status
        assert ben.patch("/keys/2/", {field: folder}, JSON).status_code == status
    assert used_folders(app) == {"hidden"}
    moves = [ben.patch("/keys/2/", {field: each}, JSON).status_code for each in ("hidden", "own", "hidden")]
    assert moves == [200, 200, status]
    assert ben.post("/keys/", [{field: "own"}], JSON).status_code == 201


@pytest.mark.slow
def test_a_handler_sets_a_key_only_with_its_permission(app, ben, required):
    for folder, status in (("own", 201), ("shown", 403)):
        assert ben.post(f"/folders/{folder}/generic/").status_code == status
    assert ben.patch("/keys/2/", {"folder": None}, JSON).status_code == 200
    app.Document.objects.create(folder_id="secret")  # outside of a request
    assert used_folders(app) == {"hidden", "own", "secret", None}


def test_nested_rows_go_into_a_new_folder_but_no_foreign_one(app, ben, required):
    new = {"id": "new", "owner": 2}
    assert ben.post("/folders/", {**new, "new": [{"folder": "shown"}]}, JSON).status_code == 400
    assert ben.post("/folders/", {**new, "new": [{"folder": "own"}]}, JSON).status_code == 201
    assert used_folders(app) == {"hidden", "own", "new"}


def test_a_key_is_not_set_from_its_other_side(ben, required):
    assert [ben.patch("/folders/own/", {"document_set": each}, JSON).status_code for each in ([1], [])] == [403, 200]


@pytest.mark.slow
def test_editable_columns_offer_and_take_no_foreign_rows(app, ben, site, configure):
    configure(site.DocumentAdmin, list_display=("id", "folder"), list_editable=("folder",))
    assert "secret" not in ben.get(DOCUMENTS).text
    for folder, status in (("secret", 200), ("hidden", 302), ("own", 302), ("hidden", 200)):
        assert ben.post(DOCUMENTS, {"_save": "", **formset("form", {"id": 2, "folder": folder})}).status_code == status


@pytest.mark.slow
@pytest.mark.parametrize("option", ["raw_id_fields", "autocomplete_fields"])
def test_a_widget_names_no_foreign_row(ben, site, configure, option):
    configure(site.DocumentAdmin, **{option: ("folder",)})
    for folder, is_named in (("own", True), ("secret", False)):
        for response in (
            ben.get(f"{DOCUMENTS}add/?folder={folder}"),
            ben.post(f"{DOCUMENTS}2/change/", {"folder": folder}),
            ben.get("/admin/autocomplete/?app_label=drive&model_name=document&field_name=folder"),
        ):
            assert (f"({folder})" in response.text) == is_named


@pytest.mark.slow
@pytest.mark.parametrize("form", ["DeclaredFieldForm", "LateChoicesForm"])
def test_each_request_has_its_own_choices(app, ben, site, configure, form):
    configure(site.DocumentAdmin, form=getattr(site, form))
    ann = browser(app.users[0])
    assert ["(secret)" in each.get(f"{DOCUMENTS}add/").text for each in (ben, ann, ben)] == [False, True, False]


@pytest.mark.slow
def test_a_list_filter_names_no_foreign_row(ben, site, configure):
    from django.contrib.admin import AllValuesFieldListFilter, RelatedFieldListFilter

    for each in ("folder__id", ("folder__id", AllValuesFieldListFilter), ("folder", RelatedFieldListFilter)):
        configure(site.DocumentAdmin, list_filter=[each])
        text = ben.get(DOCUMENTS).text
        assert ("=hidden" in text, "secret" in text) == (True, False)


@pytest.mark.slow
def test_the_admin_sets_a_key_only_with_its_permission(app, ben, site, configure, required):
    def save(page, folder, **more):
        return ben.post(DOCUMENTS + page, {"owner": 2, "folder": folder, **more}).status_code

    assert [save("add/", each) for each in ("shown", "own")] == [200, 302]
    assert save("2/change/", "hidden", _saveasnew="") == 200
    assert [save("2/change/", each) for each in ("shown", "hidden", "")] == [200, 302, 302]
    configure(site.DocumentAdmin, save_model=lambda *_: app.Draft.objects.create(folder_id="shown"))
    assert save("add/", "own") == 403


@pytest.mark.slow
def test_an_inline_offers_and_takes_no_foreign_rows(ben):
    page = "/people/auth/user/add/"
    assert "secret" not in ben.get(page).text
    for folder, status in (("secret", 200), ("own", 302)):
        assert ben.post(page, {"username": "di", **formset("owned", {"folder": folder})}).status_code == status


@pytest.mark.slow
def test_an_inline_obeys_the_admin_of_its_model(app, ben, site, configure, required):
    def save(page, name, row):
        data = {"id": name, "owner": 2, **formset("document_set", row)}
        return ben.post(f"/admin/drive/folder/{page}/", data).status_code

    configure(site.FolderAdmin, inlines=[site.DocumentInline])
    app.Document.objects.update(folder="own")
    rows = (
        {"id": 1, "title": "new"},
        {"id": 1, "DELETE": "on"},
        {"id": 1, "title": "the plan"},
        {"id": 2, "title": "a"},
    )
    assert [save("own/change", "own", row) for row in rows] == [403, 403, 302, 302]
    assert save("add", "new", {"title": "first"}) == 302
    configure(site.DocumentAdmin, ringward_permissions={"view": "edit"})
    assert "the plan" not in ben.get("/admin/drive/folder/own/change/").text
    save("own/change", "own", rows[0])
    assert app.Document.objects.get(pk=1).title == "the plan"


@pytest.mark.slow
def test_a_refused_deletion_names_no_foreign_row(app, ben, site, configure, ringward_client):
    from django.contrib.admin import TabularInline
    from django.db.models import PROTECT

    app.Document.objects.create(folder_id="own")
    configure(app.Document.folder.field.remote_field, on_delete=PROTECT)
    configure(site.DocumentAdmin, ringward_permissions={"view": "edit"})
    configure(site.FolderAdmin, ringward_permissions={"delete": "edit"})
    assert "Document object" not in ben.get("/admin/drive/folder/own/delete/").text
    configure(site.UserAdmin, inlines=[type("Inline", (TabularInline,), {"model": app.Folder})])
    ringward_client.write("user:2#view@user:2", "user:2#change@user:2")
    data = {"username": "ben", **formset("folder_set", {"id": "own", "DELETE": "on"})}
    text = ben.post("/people/auth/user/2/change/", data).text
    assert ("protected related" in text, "Document object" in text) == (True, False)


def test_permission_classes_may_depend_on_the_object(app, plan, site, configure):
    configure(site.BareLookup, get_permissions=lambda self: self.get_object() and [self.permission_classes[0]()])
    assert [browser(each).get("/barelookup/1/").status_code for each in app.users] == [200, 200, 404]


def test_a_changed_primary_key_does_not_overwrite_another_row(app, ben, site, configure):
    class Serializer(site.DocumentSerializer):
        id = site.serializers.IntegerField()

    configure(site.Documents, serializer_class=Serializer)
    configure(site.FolderAdmin, ringward_permissions={"change": "edit"}, inlines=())
    assert [ben.patch("/documents/2/", {"id": each}, JSON).status_code for each in (2, 1)] == [200, 403]
    ben.post("/admin/drive/folder/own/change/", {"id": "secret", "owner": 2})
    assert (app.Document.objects.get(pk=1).owner_id, app.Folder.objects.get(pk="secret").owner_id) == (1, 1)


def test_a_list_is_filtered_whichever_way_it_takes_the_queryset(app, plan, site, configure):
    def facets(self, _request):
        return site.Response([each.count() for each in (self.queryset, self.get_queryset(), self.mine())])

    configure(site.Documents, count=facets, filter_queryset=lambda _, rows: rows)
    assert [browser(app.users[2]).get(f"/documents/{each}").json() for each in ("", "count/")] == [[], [0, 0, 0]]
