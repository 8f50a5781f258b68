"""What the guards cannot check is logged, or refused in the strict mode, unless the application accepts it."""
# ruff: noqa: PLC0415 - Django must be configured first, and slow imports would delay every test run
# ruff: noqa: ARG001 - fixtures that only set something up

from importlib import import_module

import pytest

from ringward_client import Entity, Related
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
    """Run a function of the view in an action on document 1."""

    def act(function):
        def publish(view, _request, pk):
            function(view)
            return site.Response()

        monkeypatch.setattr(site.Documents, "publish", publish)
        return ben.post("/documents/1/publish/")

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

    assert_reported("Documents.publish.folder", lambda: move("secret"))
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


@pytest.mark.parametrize(
    ("model", "data"),
    [
        ("Document", {"folder": "secret"}),
        ("Document", {"owner": 1}),
        ("Document", {"viewers": [3]}),
        ("Contract", {"teams": [1]}),
        ("Membership", {"team": 1, "user": 2}),
        ("Team", {"document_set": [2]}),
        ("User", {"owned": [2], "username": "di"}),
    ],
)
def test_input_that_writes_relationships_is_reported(app, ben, serve, assert_reported, model, data):
    serve(getattr(app, model), *data)
    name, *others = (f"Fields.{each}" for each in data)
    assert_reported(name, lambda: ben.post("/documents/", data, JSON), *others)


def test_required_hidden_and_omitted_fields_are_not_reported(app, ben, site, serve, required):
    owner = site.serializers.HiddenField(default=site.serializers.CurrentUserDefault())
    serve(app.Document, "title", "folder", "viewers", owner=owner)
    with strict():
        assert ben.post("/documents/", {"title": "new", "folder": "own", "owner": 1}, JSON).status_code == 201


def test_unchanged_relations_are_not_reported(app, ben, serve):
    serve(app.Document, "owner", "viewers")
    app.Document.objects.get(pk=1).viewers.add(3)
    with strict():
        assert ben.put("/documents/1/", {"owner": 2, "viewers": [3]}, JSON).status_code == 200
        assert ben.post("/documents/", {"title": "a form sends no empty list"}).status_code == 201
        for changed in ({"owner": None}, {"viewers": []}, {"viewers": [3, 1]}):
            assert ben.patch("/documents/1/", changed, JSON).status_code == 403


@pytest.mark.parametrize("data", [{"role": "other"}, {"user": 3}])
def test_a_change_of_the_users_own_link_is_reported(app, ben, site, serve, monkeypatch, assert_reported, data):
    rows = app.Membership.objects
    rows.create(team_id=1, user_id=2, role="guest")
    serve(app.Membership, "role", "user")
    monkeypatch.setattr(site.Documents, "get_object", lambda view: rows.get(user=view.request.user, **view.kwargs))
    assert_reported(f"Fields.{next(iter(data))}", lambda: ben.patch("/documents/1/", data, JSON))
    with strict():
        assert ben.patch("/documents/1/", {"role": "guest", "user": 2}, JSON).status_code == 200


def test_a_row_without_permissions_is_reported_on_a_hidden_parent(app, ben, site, monkeypatch, assert_reported):
    class Comment(site.serializers.Serializer):
        document = site.serializers.PrimaryKeyRelatedField(queryset=app.Document.objects.all())

        def create(self, values):
            return values

    monkeypatch.setattr(site.Documents, "serializer_class", Comment)
    assert_reported("Comment.document", lambda: ben.post("/documents/", {"document": 2}, JSON))
    with strict():
        assert ben.post("/documents/", {"document": 1}, JSON).status_code == 201


@pytest.fixture(params=["RingwardGuard", "RingwardPermission"])
def either_guard(request, site, monkeypatch):
    guard = getattr(import_module("ringward_client.django.rest_framework"), request.param)
    monkeypatch.setattr(site.Guarded, "permission_classes", [guard])
    return guard


@pytest.mark.parametrize("key", ["id", "pk", "document_ptr_id"])
def test_creating_a_child_model_does_not_overwrite_a_foreign_parent(app, ben, site, serve, key, either_guard):
    serve(app.Contract, "title", **{key: site.serializers.IntegerField()})
    app.Document.objects.get(pk=2).viewers.add(2)
    statuses = [ben.post("/documents/", {key: pk, "title": "mine"}, JSON).status_code for pk in (2, 1, 9)]
    assert (statuses, app.Document.objects.get(pk=2).title) == ([403, 201, 201], "")


def test_a_link_table_with_requires_is_not_reported(app, ben, serve, monkeypatch, ringward_client, ringward_schema):
    ringward_client.write_schema(f"{ringward_schema} entity membership {{ relation team @team }}")
    app.Membership.objects.create(team_id=1, user_id=2, role="admin")
    entity = Entity(relations={"team": Related("team", requires="admin")})
    monkeypatch.setattr(app.Membership, "__ringward__", entity, raising=False)
    with strict():
        serve(app.Membership, "team", "user", "role")
        assert ben.post("/documents/", {"team": 1, "user": 3}, JSON).status_code == 201
        serve(app.Team, "memberships", depth=1)
        assert ben.post("/documents/").status_code == 201


@pytest.mark.parametrize("field", ["folder", "teams"])
def test_a_nested_declared_model_is_reported(app, ben, site, serve, monkeypatch, assert_reported, field):
    serve(app.Document, "owner", field, depth=1)
    assert_reported(f"Fields.{field}", lambda: ben.get("/documents/"))
    monkeypatch.setattr(site.Documents, "ringward_exemption", "checks_itself", raising=False)
    with strict():
        assert ben.get("/documents/").status_code == 200


def test_further_rows_of_an_action_are_reported_or_filtered(act, caplog):
    from ringward_client.django.legacy import guard

    guard._warn_once.cache_clear()
    counts = []
    act(lambda view: (view.get_object(), view.mine().count(), view.get_queryset().get(pk=1)))
    with strict():
        act(lambda view: counts.append(view.get_queryset().count()))
    assert "unchecked rows" not in caplog.text
    act(lambda view: counts.append(view.get_queryset().count()))
    assert (counts, "Documents.publish takes unchecked rows" in caplog.text) == ([1, 2], True)


def test_the_form_of_django_filter_offers_only_viewable_rows(ben, site, monkeypatch, either_guard):
    from django.test import modify_settings

    backend = import_module("django_filters.rest_framework").DjangoFilterBackend
    monkeypatch.setattr(site.Documents, "filter_backends", (site.RingwardFilter, backend))
    monkeypatch.setattr(site.Documents, "filterset_fields", ("folder", "owner"), raising=False)
    monkeypatch.setattr(site.Documents, "http_method_names", ("get",))
    with modify_settings(INSTALLED_APPS={"append": ["rest_framework", "django_filters"]}):
        text = ben.get("/documents/?format=api").text
        assert [each in text for each in ("(own)", ">ann<", "(secret)")] == [True, True, False]
        assert len(ben.get("/documents/?format=api&folder=hidden").data) == 1


def test_the_frozen_class_logs_a_filter_that_offers_the_values_of_all_rows(ben, site, monkeypatch, caplog):
    from django.test import modify_settings

    import_module("ringward_client.django.unguarded").log_once.cache_clear()
    filters = import_module("django_filters.rest_framework")
    filterset = type("Filters", (filters.FilterSet,), {"title": filters.AllValuesFilter()})
    monkeypatch.setattr(site.Documents, "filter_backends", (site.RingwardFilter, filters.DjangoFilterBackend))
    monkeypatch.setattr(site.Documents, "filterset_class", filterset, raising=False)
    monkeypatch.setattr(site.Documents, "http_method_names", ("get",))
    with modify_settings(INSTALLED_APPS={"append": ["rest_framework", "django_filters"]}):
        assert ben.get("/documents/?format=api").status_code == 200
    assert "Filters.title offers the values of all rows" in caplog.text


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


def test_the_system_check_names_a_class_that_admits_everyone_before_the_guard(site, monkeypatch, either_guard):
    class IsOwner(site.permissions.BasePermission):
        def has_object_permission(self, request, _view, row):
            return row.owner == request.user

    def check(*classes):
        monkeypatch.setattr(site.Detail, "permission_classes", classes)
        return warned("W005")

    guard, staff, user = either_guard, site.permissions.IsAdminUser, site.permissions.IsAuthenticated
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
