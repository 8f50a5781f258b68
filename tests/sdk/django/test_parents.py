"""Rows that follow a parent: moving them, link tables, hidden parents, and the ways around their guarded view."""
# ruff: noqa: PLC0415 - Django must be configured first

import pytest

from ringward_client import Entity, Related
from ringward_client.pytest_plugin import ringward_django
from tests.sdk.drive.fixtures import app, hide, hide_folder, views_installed
from tests.sdk.drive.views.guarded_fixtures import api, call, ringward_schema
from tests.sdk.drive.views.sending import public_create, send, view_of, warnings

__all__ = ("api", "app", "hide", "hide_folder", "ringward_django", "ringward_schema", "send", "views_installed")

pytestmark = pytest.mark.parametrize("application_uri", ["sqlite"], indirect=True)

MIGRATES_ONCE = True  # see the fixture app


@pytest.fixture
def seats(api):
    """A view of memberships. With membership 3, the editor administers team 2."""
    api.Membership(3, 2, 4, "admin").save()
    attributes = {"queryset": api.Membership.objects.all(), "ringward_parent": api.Seats.ringward_parent}
    return type("Seats", (api.viewsets.ModelViewSet, api.Plain), attributes)


@pytest.mark.parametrize("name", ["team", "team_id"])
@pytest.mark.parametrize("action", ["partial_update", "move"])
def test_a_move_needs_the_permission_of_its_key_on_both_parents(api, send, seats, name, action):
    declared = {"team_id": api.serializers.IntegerField()} if name == "team_id" else {}
    serializer = api.serializer_of(api.Membership, *{name} - {*declared}, **declared)
    view = {"base": seats, "pk": 3, "actions": {"patch": action}, "move": seats.update}
    view["ringward_permissions"] = {"create": "member", "change": "member", "move": "admin"}
    view["ringward_fields"] = {} if action == "move" else {"team": "admin"}
    view["get_serializer_class"] = lambda view: {action: serializer}[view.action]
    assert send("patch", {name: 1}, None, **view) == 403
    api.Membership(1, 1, 4, "admin").save()
    assert send("patch", {name: 1}, None, **view) == 200


def test_a_permission_can_be_named_for_the_parent_key_of_any_row(api, send):
    api.Document.objects.create(pk=3, owner_id=4)
    api.Document.objects.create(pk=4, owner_id=4)
    api.Comment(3, 3).save()
    view = {"base": api.Comments, "ringward_fields": {"document": "manage"}}
    moves = [(1, 3), (3, 1), (3, 4)]
    serializer = api.Comments.serializer_class
    assert [send("patch", {"document": to}, serializer, pk=pk, **view) for pk, to in moves] == [403, 403, 200]
    assert send("post", {"document": 1}, serializer, **view) == 201


def test_a_link_row_moves_only_where_it_could_be_created(api, send, seats):
    def move(**mapping):
        view = {"ringward_permissions": {"change": "member", **mapping}, "ringward_fields": {"team": "member"}}
        return send("patch", {"team": 1}, api.serializer_of(api.Membership, "team"), base=seats, pk=3, **view)

    assert [move(), move(create="admin"), move(create="member")] == [403, 400, 200]


@pytest.mark.parametrize("is_nested", [False, True])
def test_creating_a_link_row_has_no_default_permission(api, send, seats, is_nested):
    view = {"base": seats, "ringward_create_fields": ["user", "role"]}
    if is_nested:
        view |= {"ringward_parent": api.Parent(api.Membership.team, url_kwarg="team"), "url": {"team": 1}}
    data = {"team": 1, "user": 3, "role": "admin"}
    serializer = api.serializer_of(api.Membership, *data)
    assert send("post", data, serializer, **view, ringward_permissions={"change": "member"}) == 403
    assert send("post", data, serializer, **view, ringward_permissions={"create": "member"}) == 201


def test_a_requirement_covers_creating_a_link_row(api, send, seats, ringward_schema, monkeypatch):
    from ringward_client.django.declared import declarations

    api.client().write_schema(f"{ringward_schema} entity membership {{ relation team @team }}")
    entity = Entity(relations={"team": Related("team", requires="admin")})
    monkeypatch.setattr(api.Membership, "__ringward__", entity, raising=False)
    declarations.cache_clear()
    serializer = api.serializer_of(api.Membership, "team", "user")
    view = {"base": seats, "ringward_permissions": {"change": "member"}}
    assert [send("post", {"team": each, "user": 3}, serializer, **view) for each in (1, 2)] == [400, 201]


@pytest.mark.parametrize("key", ["delete", "destroy"])
def test_deleting_a_link_row_has_no_default_permission(api, send, seats, ringward_schema, key):
    api.client().write_schema(ringward_schema.replace("view = member", "view = member  permission delete = member"))
    view = {"base": seats, "pk": 2}
    assert send("delete", {}, None, **view) == 403
    assert send("delete", {}, None, **view, ringward_permissions={key: "delete"}) == 204


@pytest.mark.slow
def test_the_system_check_names_the_mappings_that_a_link_table_needs(api, seats):
    def found(**mapping):
        view = {"serializer_class": api.serializer_of(api.Membership, "team"), "ringward_fields": {"team": "admin"}}
        actions = {"post": "create", "patch": "partial_update", "delete": "destroy"}
        return warnings(view_of(seats, actions, ringward_permissions=mapping, **view))

    messages = found(change="admin")
    assert {*messages} == {"View.create", "View.destroy", "View.team"}
    assert all("ringward_permissions = {'create': …}" in messages[each] for each in ("View.create", "View.team"))
    assert "ringward_permissions = {'delete': …}" in messages["View.destroy"]
    assert found(create="admin", delete="admin") == {}


def test_a_row_in_no_parent_needs_a_public_create(app, api, send):
    def many(_view, **options):
        return serializer(many=True, **options)

    def bulk_create(_serializer, items):
        return api.Document.objects.bulk_create(api.Document(**each) for each in items)

    serializer = api.Generic.serializer_class
    for data in ({}, {"folder": None}, {"folder": ""}):
        assert [send("post", data, serializer, user=each) for each in ("stranger", "owner")] == [403, 403]
        assert send("post", data, serializer, user="stranger", create=public_create(api)) == 201
    assert send("post", {}, serializer, perform_create=lambda _, given: given.save(folder_id="top")) == 201
    assert send("post", {"folder": "top"}, serializer, perform_create=lambda _, given: given.save(folder=None)) == 403
    bulk = api.serializer_of(api.Document, "folder")
    bulk.Meta.list_serializer_class = type("Bulk", (api.serializers.ListSerializer,), {"create": bulk_create})
    for serializer in (api.Generic.serializer_class, bulk):
        statuses = [
            send("post", [{"folder": "top"}, each], serializer, get_serializer=many) for each in ({}, {"folder": "top"})
        ]
        assert statuses == [403, 201]
    app.User.objects.filter(username="stranger").update(is_superuser=True)
    assert send("post", {}, serializer, user="stranger") == 201


def test_a_default_parent_needs_the_permission(api, send, monkeypatch):
    monkeypatch.setattr(api.Document.folder.field, "get_default", lambda: "top")
    assert [send("post", {}, api.Generic.serializer_class, user=each) for each in ("stranger", "editor")] == [403, 201]


def test_one_of_several_parents_is_enough_unless_it_is_the_row_itself(api, send, ringward_schema, monkeypatch):
    from ringward_client.django.declared import declarations

    api.client().write_schema(f"{ringward_schema} entity comment {{ relation on @document @comment }}")
    keys = [Related("answers", requires="on"), Related("quotes", requires="view")]
    monkeypatch.setattr(api.Comment, "__ringward__", Entity(relations={"on": keys}), raising=False)
    declarations.cache_clear()
    numbers = {name: api.serializers.IntegerField(required=False) for name in ("id", "answers_id", "quotes_id")}
    serializer = api.serializer_of(api.Comment, "document", **numbers)
    sent = ({}, {"id": 9, "answers_id": 9}, {"quotes_id": 1})
    assert [
        send("post", {"document": 1, **each}, serializer, base=api.Orphans, ringward_permissions={}) for each in sent
    ] == [403, 403, 201]


def test_a_new_row_does_not_keep_other_rows_from_being_in_no_parent(api, send):
    def perform_create(_view, serializer):
        serializer.save()
        api.Document.objects.get(pk=2).save()

    serializer = api.Generic.serializer_class
    assert send("post", {"folder": "top"}, serializer, perform_create=perform_create) == 201
    view = {"ringward_fields": {"folder": "manage"}}
    assert [send("patch", {"folder": None}, serializer, user=each, **view) for each in ("editor", "owner")] == [
        403,
        200,
    ]


@pytest.mark.slow
def test_the_system_check_names_a_create_whose_rows_may_be_in_no_parent(app, api):
    from django.test import override_settings

    def found(attributes=None, **options):
        field = api.serializers.PrimaryKeyRelatedField(queryset=app.Folder.objects.all(), **options)
        serializer = api.serializer_of(api.Document, folder=field)
        view = view_of(api.Documents, {"post": "create"}, serializer_class=serializer, **attributes or {})
        return warnings(view).get("View.create", "")

    assert all("@public" in found(**each) for each in ({"required": False}, {"allow_null": True}, {"source": "title"}))
    assert not found()
    assert not found({"create": public_create(api)}, required=False)
    assert not found({"ringward_parent": api.FolderContents.ringward_parent}, required=False)
    with override_settings(RINGWARD_UNGUARDED=["View.create"]):
        assert not found(required=False)


@pytest.mark.parametrize("is_superuser", [False, True])
def test_the_rows_of_a_hidden_parent_are_hidden(app, api, send, hide, is_superuser):
    app.User.objects.filter(username="owner").update(is_superuser=is_superuser)
    api.Comment(3, api.Document.objects.create(pk=3, owner_id=1).pk, "shown").save()
    hide(api.Document, pk=1)
    listed = {each["title"] for each in call(api.Comments, user="owner", actions={"get": "list"}).data}
    assert listed - {"own"} == {"shown"}
    serializer = api.serializer_of(api.Comment, document_id=api.serializers.IntegerField())
    view = {"base": api.Comments, "user": "owner"}
    for lookup in ({}, {"get_object": lambda _: api.Comment.objects.get(pk=1)}):
        assert send("get", {}, serializer, actions={"get": "retrieve"}, **view, **lookup) == 404
        assert [send(each, {"document_id": 3}, serializer, **view, **lookup) for each in ("put", "delete")] == [404] * 2
    assert [send(each, {"document_id": 1}, serializer, pk=3, **view) for each in ("post", "patch")] == [403, 403]
    assert [send(each, {"document_id": 3}, serializer, pk=3, **view) for each in ("post", "patch")] == [201, 200]


def test_a_hidden_parent_and_its_rows_are_no_choices(api, send, hide):
    hide(api.Document, pk=1)
    field = api.serializers.PrimaryKeyRelatedField(queryset=api.Document.objects.all())
    assert send("post", {"document": 1}, api.serializer_of(api.Comment, document=field), base=api.Comments) == 400
    field = api.serializers.SlugRelatedField("title", queryset=api.Comment.objects.all(), write_only=True)
    view = {"actions": {"get": "list", "post": "create"}, "queryset": api.Document.objects.none()}
    page = call(
        api.Documents,
        "get format=api",
        user="owner",
        serializer_class=api.serializer_of(api.Document, to=field),
        **view,
    )
    assert [each in page.text for each in ('name="to"', "secret")] == [True, False]


@pytest.mark.parametrize("method", ["post", "patch"])
def test_the_key_of_a_hidden_row_counts_as_taken(app, api, send, hide_folder, method):
    hide_folder("other")
    view = {"queryset": app.Folder.objects.all(), "create": public_create(api), "pk": "top", "user": "owner"}
    serializer = api.serializer_of(app.Folder, "id")
    assert [send(method, {"id": each}, serializer, **view) for each in ("other", "new")] == [
        400,
        201 if method == "post" else 200,
    ]


@pytest.mark.slow
def test_the_system_check_names_a_view_without_the_guard(app, api):
    from django.test import override_settings

    def found(model, *fields, actions=None, **attributes):
        attributes["serializer_class"] = api.serializer_of(model, *fields)
        view = view_of(api.viewsets.ModelViewSet, actions or {"get": "list"}, **attributes)
        return warnings(view, api.Comments.as_view({"get": "list"})).get("View.permission_classes", "")

    for model in (api.Document, api.Membership, api.Comment):
        assert model._meta.label in found(model, "id")
        assert not found(model, "id", permission_classes=[api.RingwardGuard])
    assert "drive.Document" in found(app.User, "id", queryset=api.Document.objects.all())
    profile = {"permission_classes": [api.permissions.IsAuthenticated], "actions": {"patch": "partial_update"}}
    assert "shared" in found(app.User, "email", "shared", **profile)
    assert "shared" in found(app.User, "shared", actions={"post": "extra"}, extra=api.mails)
    assert not found(app.User, "email", **profile)
    assert not found(app.User, "shared")
    assert not found(api.Document, "id", get_permissions=lambda _: [api.RingwardGuard()])
    assert not found(app.User, "id", __init__=lambda *_, **__: 1 / 0)
    with override_settings(RINGWARD_UNGUARDED=["View.permission_classes"]):
        assert not found(api.Document, "id")


@pytest.mark.slow
def test_the_system_check_names_an_unguarded_admin_of_rows_that_follow_a_parent(app, api):
    from django.contrib import admin
    from django.core.checks import run_checks
    from django.test import override_settings

    from ringward_client.django.admin import RingwardAdminMixin

    def found():
        return [each.msg.split()[0] for each in run_checks(tags=["urls"]) if "site 'children'" in each.msg]

    def inline(model):
        return type(f"{model.__name__}s", (admin.TabularInline,), {"model": model})

    site = admin.AdminSite("children")
    site.register(api.Comment)
    site.register(api.Document, RingwardAdminMixin, fields=["title"], inlines=[inline(api.Comment)])
    site.register(app.User, inlines=[inline(api.Membership)])
    try:
        assert found() == ["CommentAdmin", "UserAdmin.Memberships"]
        with override_settings(RINGWARD_UNGUARDED=["CommentAdmin", "UserAdmin.Memberships"]):
            assert found() == []
    finally:
        site.unregister([api.Comment, api.Document, app.User])  # Django keeps the site until it is collected
