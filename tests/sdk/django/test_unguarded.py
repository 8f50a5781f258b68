"""What the guards cannot check is logged, or refused in the strict mode, unless the application accepts it."""
# ruff: noqa: PLC0415 - Django must be configured first, and slow imports would delay every test run
# ruff: noqa: ARG001 - fixtures that only set something up

from importlib import import_module

import pytest

from ringward_client import Related
from ringward_client.pytest_plugin import ringward_django
from tests.sdk.drive import SCHEMA, stored
from tests.sdk.drive.fixtures import app, configured, outage
from tests.support.extended import if_extended

__all__ = ("app", "configured", "outage", "ringward_django")

pytestmark = pytest.mark.parametrize("application_uri", ["sqlite", *if_extended("postgres")], indirect=True)

MIGRATES_ONCE = True  # see the fixture app
JSON = "application/json"


@pytest.fixture
def ringward_schema():
    return SCHEMA.replace("permission view = owner }", "permission view = owner  permission edit = owner }")


@pytest.fixture
def site(app, monkeypatch):
    from tests.sdk.drive import site

    monkeypatch.setattr("ringward_client.django.unguarded._logged", set())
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


def strict(*intended):
    return settings(RINGWARD_STRICT=True, RINGWARD_UNGUARDED=intended)


@pytest.fixture
def assert_reported(app, caplog, ringward_client):
    from django.db import transaction

    def mentions(name, send):
        caplog.clear()
        with transaction.atomic():
            assert send().status_code < 300
            transaction.set_rollback(True)
        return caplog.text.count(f"add {name!r} to RINGWARD_UNGUARDED")

    def assert_reported(name, send, *others):
        before = stored(ringward_client)
        with strict():
            assert (send().status_code, stored(ringward_client)) == (403, before)
        assert f"denies a request: {name} " in caplog.text
        with strict(name, *others):
            assert mentions(name, send) == 0
        assert [mentions(name, send) for _ in range(2)] == [1, 0]

    return assert_reported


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
def test_a_bulk_write_needs_the_required_permission(app, act, required, assert_reported, way):
    def move(folder):
        return act(lambda _: MOVES[way](app.Document.objects, app.Folder.objects.get(pk=folder)))

    assert_reported("DocumentAdmin.folder", lambda: move("secret"))
    with strict():
        assert move("hidden").status_code == (403 if way == "bulk_create" else 200)  # where document 1 is already
        assert move("own").status_code == 200
    assert app.Document.objects.filter(folder="own")


def test_a_bulk_write_may_use_a_folder_only_if_it_is_really_new(app, act, required):
    def fill(name, **options):
        app.Folder.objects.bulk_create([app.Folder(name, 1)], **options)
        app.Document.objects.bulk_create([app.Document(folder_id=name)])

    with strict():
        assert act(lambda _: fill("new")).status_code == 200
        assert act(lambda _: fill("secret", ignore_conflicts=True)).status_code == 403


def test_an_outage_fails_a_bulk_write_only_in_the_strict_mode(app, act, required, outage):
    def move(_view):
        with outage:
            app.Document.objects.filter(pk=1).update(folder="own")

    with strict():
        assert act(move).status_code == 503
    assert act(move).status_code == 200


def test_a_view_added_to_the_admin_needs_the_required_permission(app, ben, site, required, assert_reported):
    def add(_request, folder):
        return site.HttpResponse(app.Document.objects.create(folder_id=folder).pk)

    class Extended(site.DocumentAdmin):
        def get_urls(self):
            return [site.path("in/<folder>/", self.admin_site.admin_view(add)), *super().get_urls()]

    with settings(ROOT_URLCONF=(*Extended(app.Document, site.admin.site).urls,)):
        assert_reported("Extended.folder", lambda: ben.post("/in/secret/"))
        with strict():
            assert ben.post("/in/own/").status_code == 200


@pytest.mark.parametrize(
    "page", ["drive/folder/", "autocomplete/?app_label=drive&model_name=document&field_name=folder"]
)
def test_an_admin_that_bypasses_the_mixin_is_reported(app, ben, site, monkeypatch, assert_reported, page):
    rows = app.Folder.objects.order_by("pk")
    monkeypatch.setattr(site.FolderAdmin, "get_queryset", lambda *_: rows.all())
    assert_reported("FolderAdmin.get_queryset", lambda: ben.get(f"/admin/{page}"))
    rows = rows.filter(owner=2)
    with strict():
        assert ben.get(f"/admin/{page}").status_code == 200


@pytest.fixture
def serve(site, monkeypatch):
    def serve(model, *names, depth=0, **fields):
        meta = type("Meta", (), {"model": model, "fields": [*names, *fields], "depth": depth})
        serializer = type("Fields", (site.serializers.ModelSerializer,), {"Meta": meta, **fields})
        monkeypatch.setattr(site.Documents, "serializer_class", serializer)

    return serve


@pytest.mark.parametrize("key", ["id", "pk", "document_ptr_id"])
def test_creating_a_child_model_does_not_overwrite_a_foreign_parent(app, ben, site, serve, key):
    serve(app.Contract, "title", **{key: site.serializers.IntegerField()})
    app.Document.objects.get(pk=2).viewers.add(2)
    statuses = [ben.post("/documents/", {key: pk, "title": "mine"}, JSON).status_code for pk in (2, 1, 9)]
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


def test_the_system_check_names_a_class_that_admits_everyone_before_the_guard(site, monkeypatch):
    class IsOwner(site.permissions.BasePermission):
        def has_object_permission(self, request, _view, row):
            return row.owner == request.user

    def check(*classes):
        monkeypatch.setattr(site.Detail, "permission_classes", classes)
        return warned("W005")

    guard, staff, user = site.RingwardGuard, site.permissions.IsAdminUser, site.permissions.IsAuthenticated
    for each in (IsOwner | guard, user | guard, staff | IsOwner | guard, user & (IsOwner | guard)):
        assert check(each) == ["Detail.permission_classes"]
    for each in (guard | IsOwner, staff | guard, (staff & IsOwner) | guard, user & guard, IsOwner | staff):
        assert check(each) == []
    assert check(IsOwner | guard, guard) == []


def test_a_string_is_refused_as_the_list_of_names(ben):
    from django.core.exceptions import ImproperlyConfigured

    with (
        settings(RINGWARD_UNGUARDED="folder"),
        pytest.raises(ImproperlyConfigured, match="list of names, not 'folder'"),
    ):
        ben.post("/documents/", {"folder": "own"})
