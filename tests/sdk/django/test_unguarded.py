"""What the guards cannot check is refused, unless the application accepts it."""
# ruff: noqa: PLC0415 - Django must be configured first, and slow imports would delay every test run
# ruff: noqa: ARG001 - fixtures that only set something up

from importlib import import_module

import pytest

from ringward_client import Related
from ringward_client.pytest_plugin import ringward_django
from tests.sdk.drive import SCHEMA, stored
from tests.sdk.drive.fixtures import app, configured, hide, outage
from tests.support.extended import if_extended

__all__ = ("app", "configured", "hide", "outage", "ringward_django")

pytestmark = pytest.mark.parametrize("application_uri", ["sqlite", *if_extended("postgres")], indirect=True)

MIGRATES_ONCE = True  # see the fixture app
JSON = "application/json"


@pytest.fixture
def ringward_schema():
    return SCHEMA.replace("permission view = owner }", "permission view = owner  permission edit = owner }")


@pytest.fixture
def site(app):
    from ringward_client.django import unguarded
    from tests.sdk.drive import site

    unguarded.log_once.cache_clear()
    return site


@pytest.fixture
def ben(app, site):
    """Ben's browser. He owns the folder "own", and document 1 in Ann's folder "hidden". Document 2 is Ann's."""
    from django.test import Client

    app.Folder.objects.bulk_create([app.Folder("own", 2), app.Folder("hidden", 1), app.Folder("secret", 1)])
    app.Document.objects.bulk_create([app.Document(owner_id=2, folder_id="hidden"), app.Document(owner_id=1)])
    app.Team.objects.create()
    client = Client()
    client.force_login(app.users[1], "django.contrib.auth.backends.ModelBackend")
    return client


@pytest.fixture
def required(app, monkeypatch):
    from ringward_client.django.declared import declarations

    relations = [("parent", Related("folder", requires="edit")), *app.Document.__ringward__.relations[1:]]
    monkeypatch.setattr(app.Document.__ringward__, "relations", relations)
    declarations.cache_clear()
    yield
    declarations.cache_clear()


def settings(**values):
    from django.test import override_settings

    return override_settings(**values)


@pytest.fixture
def assert_refused(caplog, ringward_client):
    from django.db import transaction

    def assert_refused(name, send):
        before = stored(ringward_client)
        assert (send().status_code, stored(ringward_client)) == (403, before)
        assert f"add {name!r} to RINGWARD_UNGUARDED" in caplog.text
        with settings(RINGWARD_UNGUARDED=[name]), transaction.atomic():
            assert send().status_code == 200
            transaction.set_rollback(True)

    return assert_refused


@pytest.fixture
def act(ben, site, monkeypatch):
    """Run a function in an action of the admin on document 1."""

    def act(function):
        def publish(admin, _request, _rows):
            function(admin)
            return site.HttpResponse()

        monkeypatch.setattr(site.DocumentAdmin, "publish", publish)
        return ben.post("/admin/drive/document/", {"action": "publish", "_selected_action": 1})

    return act


MOVES = {
    "update": lambda rows, to: rows.filter(pk=1).update(folder=to),
    "update by id": lambda rows, to: rows.select_for_update().filter(pk=1).update(folder_id=to.pk),
    "subquery": lambda rows, to: rows.filter(pk=1).update(folder=type(to).objects.filter(pk=to.pk).values("pk")[:1]),
    "bulk_update": lambda rows, to: rows.bulk_update([rows.model(pk=1, folder=to)], ["folder"]),
    "bulk_create": lambda rows, to: rows.bulk_create(rows.model(folder=to) for _ in range(2)),
    "upsert": lambda rows, to: rows.bulk_create(
        [rows.model(pk=1, folder=to)], update_conflicts=True, update_fields=["folder"], unique_fields=["id"]
    ),
    "add": lambda rows, to: to.document_set.add(rows.get(pk=1)),
    "set": lambda rows, to: to.document_set.set([rows.get(pk=1)]),
}


@pytest.mark.parametrize("way", MOVES)
def test_a_bulk_write_needs_the_required_permission(app, act, required, assert_refused, way):
    def move(folder):
        return act(lambda _: MOVES[way](app.Document.objects, app.Folder.objects.get(pk=folder)))

    assert_refused("DocumentAdmin.folder", lambda: move("secret"))
    assert move("hidden").status_code == (403 if way == "bulk_create" else 200)  # where document 1 is already
    assert move("own").status_code == 200
    assert app.Document.objects.filter(folder="own")


def test_a_bulk_write_may_use_a_folder_only_if_it_is_really_new(app, act, required):
    def fill(name, **options):
        app.Folder.objects.bulk_create([app.Folder(name, 1)], **options)
        app.Document.objects.bulk_create([app.Document(folder_id=name)])

    assert act(lambda _: fill("new")).status_code == 200
    assert act(lambda _: fill("secret", ignore_conflicts=True)).status_code == 403


def test_an_outage_fails_a_bulk_write(app, act, required, outage):
    def move(_view):
        with outage:
            app.Document.objects.filter(pk=1).update(folder="own")

    assert act(move).status_code == 503


def test_a_view_added_to_the_admin_needs_the_required_permission(app, ben, site, required, assert_refused):
    def add(_request, folder):
        return site.HttpResponse(app.Document.objects.create(folder_id=folder).pk)

    class Extended(site.DocumentAdmin):
        def get_urls(self):
            return [site.path("in/<folder>/", self.admin_site.admin_view(add)), *super().get_urls()]

    with settings(ROOT_URLCONF=(*Extended(app.Document, site.admin.site).urls,)):
        assert_refused("Extended.folder", lambda: ben.post("/in/secret/"))
        assert ben.post("/in/own/").status_code == 200


@pytest.mark.parametrize(
    "page", ["drive/folder/", "autocomplete/?app_label=drive&model_name=document&field_name=folder"]
)
def test_an_admin_that_bypasses_the_mixin_is_refused(app, ben, site, monkeypatch, assert_refused, page):
    rows = app.Folder.objects.order_by("pk")
    monkeypatch.setattr(site.FolderAdmin, "get_queryset", lambda *_: rows.all())
    assert_refused("FolderAdmin.get_queryset", lambda: ben.get(f"/admin/{page}"))
    rows = rows.filter(owner=2)
    assert ben.get(f"/admin/{page}").status_code == 200


@pytest.fixture
def serve(site, monkeypatch):
    def serve(model, *names, depth=0, **fields):
        meta = type("Meta", (), {"model": model, "fields": [*names, *fields], "depth": depth})
        serializer = type("Fields", (site.serializers.ModelSerializer,), {"Meta": meta, **fields})
        monkeypatch.setattr(site.Documents, "serializer_class", serializer)

    return serve


@pytest.mark.parametrize("key", ["id", "pk", "document_ptr_id"])
@pytest.mark.usefixtures("required")
def test_creating_a_child_model_does_not_overwrite_a_foreign_parent(app, ben, site, serve, key):
    serve(app.Contract, "title", "folder", **{key: site.serializers.IntegerField()})
    app.Document.objects.get(pk=2).viewers.add(2)
    statuses = [
        ben.post("/documents/", {key: pk, "title": "mine", "folder": "own"}, JSON).status_code for pk in (2, 1, 9)
    ]
    assert (statuses, app.Document.objects.get(pk=2).title) == ([403, 201, 201], "")


def test_the_form_of_django_filter_offers_only_viewable_rows(ben, site, monkeypatch):
    from django.test import modify_settings

    backend = import_module("django_filters.rest_framework").DjangoFilterBackend
    monkeypatch.setattr(site.Documents, "filter_backends", (backend,))
    monkeypatch.setattr(site.Documents, "filterset_fields", ("folder", "owner"), raising=False)
    monkeypatch.setattr(site.Documents, "http_method_names", ("get",))
    with modify_settings(INSTALLED_APPS={"append": ["rest_framework", "django_filters"]}):
        text = ben.get("/documents/?format=api").text
        assert [each in text for each in ("(own)", ">ann<", "(secret)")] == [True, True, False]
        assert len(ben.get("/documents/?format=api&folder=hidden").data) == 1


def warned(code, containing=""):
    from django.core.checks import run_checks

    found = (each.msg for each in run_checks() if each.id == f"ringward_client.{code}")
    return [each.split()[0] for each in found if containing in each]


def test_the_system_check_names_admins_and_inlines_without_the_mixin(app, site):
    other = site.admin.AdminSite("other")
    other.register([app.Document, app.User])
    other.register(app.Folder, site.FolderAdmin, inlines=[site.DocumentInline])
    assert warned("W004", "'other'") == ["DocumentAdmin", "FolderAdmin.DocumentInline"]
    with settings(RINGWARD_UNGUARDED=["DocumentAdmin"]):
        assert warned("W004", "'other'") == ["FolderAdmin.DocumentInline"]
    other.unregister(app.Document)
    other.register(app.Document, site.DocumentAdmin)
    assert warned("W004", "'other'") == []
    other.register(app.Membership)
    assert warned("W004", "'other'") == ["MembershipAdmin"]
    other.unregister(
        [app.Document, app.User, app.Folder, app.Membership]
    )  # Django keeps the site until it is collected


def test_the_system_check_names_a_class_that_admits_everyone_before_the_guard(site, monkeypatch):
    class IsOwner(site.permissions.BasePermission):
        def has_object_permission(self, request, _view, row):
            return row.owner == request.user

    def check(*classes):
        monkeypatch.setattr(site.Detail, "permission_classes", classes)
        return warned("W005", "every signed-in user")

    guard, staff, user = site.RingwardGuard, site.permissions.IsAdminUser, site.permissions.IsAuthenticated
    for each in (IsOwner | guard, user | guard, staff | IsOwner | guard, user & (IsOwner | guard)):
        assert check(each) == ["Detail.permission_classes"]
    for each in (guard | IsOwner, staff | guard, (staff & IsOwner) | guard, user & guard, IsOwner | staff):
        assert check(each) == []
    assert check(IsOwner | guard, guard) == []


def test_a_string_is_refused_as_the_list_of_names(app, act, required):
    from django.core.exceptions import ImproperlyConfigured

    with (
        settings(RINGWARD_UNGUARDED="folder"),
        pytest.raises(ImproperlyConfigured, match="list of names, not 'folder'"),
    ):
        act(lambda _: app.Document.objects.update(folder="secret"))


def test_an_admin_cannot_widen_the_rows_of_the_mixin(app, ben, site, monkeypatch):
    def search(_admin, _request, rows, term):
        return rows | app.Folder.objects.filter(pk=term), False

    monkeypatch.setattr(site.FolderAdmin, "get_search_results", search)
    assert ["(secret)" in ben.get(f"/admin/drive/folder/?q={each}").text for each in ("own", "secret")] == [False] * 2

    def get_queryset(admin, request):
        return site.RingwardAdminMixin.get_queryset(admin, request) | app.Folder.objects.filter(pk="secret")

    monkeypatch.setattr(site.FolderAdmin, "get_queryset", get_queryset)
    assert ben.get("/admin/drive/folder/").status_code == 403


def test_the_system_check_names_an_admin_that_replaces_the_queryset(app, site):
    class Replacing(site.FolderAdmin):
        def get_queryset(self, _request):
            return app.Folder.objects.all()

    class Narrowing(site.DocumentAdmin):
        def get_queryset(self, request):
            return super().get_queryset(request).filter(public=False)

    other = site.admin.AdminSite("querysets")
    other.register(app.Folder, Replacing)
    other.register(app.Document, Narrowing)
    assert warned("W004", "super().get_queryset(request)") == ["Replacing.get_queryset"]
    other.unregister([app.Folder, app.Document])


@pytest.mark.slow
def test_the_admin_changes_a_relation_only_with_the_permission_that_is_named_for_it(app, ben, site, monkeypatch):
    def owner_after(**named):
        monkeypatch.setattr(site.DocumentAdmin, "ringward_fields", named, raising=False)
        assert (
            ben.post("/admin/drive/document/2/change/", {"title": "new", "owner": 2, "viewers": [2]}).status_code == 302
        )
        return app.Document.objects.get(pk=2, title="new").owner_id

    app.Document.objects.get(pk=2).viewers.add(2)
    monkeypatch.setattr(site.DocumentAdmin, "ringward_permissions", {"change": "view"})
    assert [owner_after(), owner_after(owner="edit"), owner_after(owner="view")] == [1, 1, 2]
    monkeypatch.setattr(site.DocumentAdmin, "ringward_fields", {})
    assert "DocumentAdmin.owner" in warned("W010", "ringward_fields = {'owner': …}")


@pytest.mark.slow
def test_an_inline_changes_memberships_only_with_the_permission_that_is_named_for_them(app, ben, site):
    class Seats(site.admin.TabularInline):
        model = app.Membership

    class Teams(site.RingwardAdminMixin):
        ringward_permissions = {"change": "member"}  # noqa: RUF012
        inlines = (Seats,)

    def promote(**named):
        Teams.ringward_fields = named
        row = {"id": 1, "team": 1, "user": 2, "role": "admin"}
        data = {f"memberships-0-{name}": value for name, value in row.items()}
        data |= {"memberships-TOTAL_FORMS": 1, "memberships-INITIAL_FORMS": 1}
        return ben.post("/teams/drive/team/1/change/", data).status_code

    app.Membership.objects.create(team_id=1, user_id=2)
    other = site.admin.AdminSite("teams")
    other.register(app.Team, Teams)
    with settings(ROOT_URLCONF=type("Urls", (), {"urlpatterns": [site.path("teams/", other.urls)]})):
        assert warned("W010", "site 'teams'") == ["Teams.memberships"]
        assert [promote(), promote(memberships="admin"), promote(memberships="member")] == [403, 403, 302]
    other.unregister(app.Team)


@pytest.mark.slow
def test_the_admin_hides_a_row_only_with_the_permission_that_is_named_for_it(app, ben, site, monkeypatch, hide):
    def titles_after(**named):
        monkeypatch.setattr(site.DocumentAdmin, "ringward_fields", named)
        listed = {"form-TOTAL_FORMS": 1, "form-INITIAL_FORMS": 1, "form-0-id": 2, "form-0-title": "gone", "_save": ""}
        titles = []
        for page, data in (("2/change/", {"title": "gone"}), ("", listed)):
            app.Document.objects.update(title="")
            assert ben.post(f"/admin/drive/document/{page}", data).status_code == 302
            titles.append(app.Document.objects.get(pk=2).title)
        return titles

    app.Document.objects.get(pk=2).viewers.add(2)
    hide(app.Document, title="gone")
    monkeypatch.setattr(site.DocumentAdmin, "ringward_permissions", {"change": "view"})
    assert "DocumentAdmin.title" in warned("W010", "ringward_fields = {'title': …}")
    assert [titles_after(), titles_after(title="delete"), titles_after(title="view")] == [
        [""] * 2,
        [""] * 2,
        ["gone"] * 2,
    ]
