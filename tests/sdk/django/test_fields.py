"""Under ``RingwardGuard``, request data changes who has access, or creates a row, only where the view says so."""
# ruff: noqa: PLC0415 - Django must be configured first

import pytest

from ringward_client import Entity, Related
from ringward_client.pytest_plugin import ringward_django
from tests.sdk.drive.fixtures import app, hide, views_installed
from tests.sdk.drive.views.guarded_fixtures import api, call, ringward_schema
from tests.sdk.drive.views.sending import public_create, send, view_of, warnings

__all__ = ("api", "app", "hide", "ringward_django", "ringward_schema", "send", "views_installed")

pytestmark = pytest.mark.parametrize("application_uri", ["sqlite"], indirect=True)

MIGRATES_ONCE = True  # see the fixture app


@pytest.fixture
def unrequired(app, api, monkeypatch):  # noqa: ARG001 - it replaces the declaration of that fixture
    from ringward_client.django.declared import declarations

    relations = [("parent", Related("folder")), *app.Document.__ringward__.relations[1:]]
    monkeypatch.setattr(app.Document.__ringward__, "relations", relations)
    declarations.cache_clear()


@pytest.mark.parametrize("method", ["patch", "put"])
@pytest.mark.parametrize(
    "data",
    [{"owner": 4}, {"owner": None}, {"viewers": [2, 3]}, {"viewers": []}, {"teams": [1]}, {"public": True}],
    ids=str,
)
def test_a_field_changes_only_with_the_permission_that_is_named_for_it(api, send, method, data):
    serializer = api.serializer_of(api.Document, *data)
    named = {"ringward_fields": dict.fromkeys(data, "manage")}
    assert [send(method, data, serializer, user=each) for each in ("editor", "owner")] == [403, 403]
    assert [send(method, data, serializer, user=each, **named) for each in ("editor", "owner")] == [403, 200]


def test_a_move_needs_a_permission_on_the_row_and_one_on_the_folder(app, api, send):
    app.Folder.objects.create(id="mine", owner_id=4)
    serializer = api.serializer_of(api.Document, "folder")
    assert send("patch", {"folder": "mine"}, serializer, ringward_fields={}) == 403
    named = {"ringward_fields": {"folder": "manage"}}
    assert send("patch", {"folder": "mine"}, serializer, **named) == 403
    assert [send("patch", {"folder": each}, serializer, user="owner", **named) for each in ("mine", "spare")] == [
        400,
        200,
    ]


def test_a_field_is_recognized_under_any_name(app, api, send):
    fields = api.serializers
    users = app.User.objects.all()

    class Whole(fields.Field):
        def to_internal_value(self, data):
            return {"owner_id": data}

    for field, value in (
        (fields.IntegerField(source="owner_id"), 4),
        (fields.SlugRelatedField("username", source="owner", queryset=users), "editor"),
        (fields.CharField(source="owner.username"), "editor"),
        (fields.ListField(source="viewers", child=fields.IntegerField()), [3]),
        (api.serializer_of(api.Document, "owner")(source="*"), {"owner": 4}),
        (api.serializer_of(app.User, "id", "email")(source="owner"), {"email": ""}),
        (Whole(source="*"), 4),
    ):
        assert (field, send("patch", {"other": value}, api.serializer_of(api.Document, other=field))) == (field, 403)
    assert send("patch", {"owner_id": 4}, api.serializer_of(api.Document, owner_id=fields.IntegerField())) == 403
    assert (
        send("patch", {"owner_id": 4}, type("Plain", (fields.Serializer,), {"owner_id": fields.IntegerField()})) == 403
    )


def test_unchanged_values_and_those_of_the_views_own_code_pass(api, send):
    fields = api.serializers
    same = {"title": "new", "folder": "top", "owner": 1, "viewers": [2], "teams": [], "public": False}
    assert send("put", same, api.serializer_of(api.Document, *same)) == 200
    assert send("patch", {"owner_id": "1"}, api.serializer_of(api.Document, owner_id=fields.CharField())) == 200
    hidden = api.serializer_of(api.Document, "title", owner=fields.HiddenField(default=fields.CurrentUserDefault()))
    assert (
        send("post", {"owner": 1}, hidden, perform_create=lambda _, serializer: serializer.save(folder_id="top")) == 201
    )
    titles = api.serializer_of(api.Document, "title")
    assert send("patch", {}, titles, perform_update=lambda _, serializer: serializer.save(public=True)) == 200
    titles.validate = lambda _, values: {**values, "owner_id": 4}
    assert send("patch", {}, titles) == 200
    assert api.Document.objects.get(pk=1).owner_id == 4


def test_a_hidden_field_does_not_make_an_editor_the_owner(api, send):
    fields = api.serializers
    default = fields.CurrentUserDefault()
    always = api.serializer_of(api.Document, "title", owner=fields.HiddenField(default=default))
    once = api.serializer_of(api.Document, "title", owner=fields.HiddenField(default=fields.CreateOnlyDefault(default)))
    assert [send("put", {"title": "new"}, always, user=each) for each in ("editor", "owner")] == [403, 200]
    assert [send("patch", {"title": "new"}, always), send("put", {"title": "new"}, once)] == [200, 200]
    assert api.Document.objects.get(pk=1).owner_id == 1
    assert "CreateOnlyDefault" in warnings(view_of(api.Documents, serializer_class=always))["View.owner"]
    view = {"base": api.Documents, "create": public_create(api)}
    assert not warnings(view_of(**view, serializer_class=once))
    assert not warnings(view_of(**view, actions={"post": "create", "patch": "partial_update"}, serializer_class=always))


def test_leaving_out_a_field_does_not_reset_it(api, send):
    fields = api.serializers
    owner = fields.PrimaryKeyRelatedField(
        queryset=api.Document.owner.field.related_model.objects.all(), default=fields.CurrentUserDefault()
    )
    serializer = api.serializer_of(api.Document, owner=owner)
    assert [send(each, {}, serializer, create=public_create(api)) for each in ("put", "patch", "post")] == [
        403,
        200,
        201,
    ]


def test_only_the_own_serializer_of_a_mapped_action_may_change_access_fields(api):
    from django.test import override_settings
    from django.urls import path
    from rest_framework.test import APIClient

    whole, own, titles = (api.serializer_of(api.Document, *each) for each in (["owner"], ["owner"], ["title"]))
    client = APIClient()
    client.force_authenticate(api.Document.owner.field.related_model(4))

    def outcome(given=None, **attributes):
        @api.action(["post"], detail=True, **({"serializer_class": given} if given else {}))
        def rename(view, request, **_):
            return api.Documents.update(view, request, partial=True)

        attributes = {"ringward_permissions": {"rename": "edit"}, "serializer_class": whole} | attributes
        view = type("View", (api.Documents,), {"rename": rename, **attributes})
        function = view.as_view({"post": "rename"}, detail=True, **rename.kwargs)
        api.Document.objects.filter(pk=1).update(owner=1)
        with override_settings(ROOT_URLCONF=(path("<pk>/", function),)):
            return client.post("/1/", {"owner": 4}).status_code, "View.owner" in warnings(function)

    def choosing(condition, other=titles):
        return {"get_serializer_class": lambda view: own if condition(view) else other, "serializer_class": None}

    refused = [
        outcome(),
        outcome(whole),
        outcome(type("Heir", (whole,), {})),
        outcome(**choosing(lambda _: True)),
        outcome(**choosing(lambda view: view.request.method != "GET")),
        outcome(**choosing(lambda view: view.action not in ("list", "retrieve", "create"))),
        outcome(get_serializer_class=lambda _: api.serializer_of(api.Document, "owner")),
        outcome(titles, get_serializer=lambda _, *args, **options: own(*args, **options)),
    ]
    assert refused == [(403, True)] * len(refused)
    accepted = [
        outcome(own),
        outcome(**choosing(lambda view: view.action == "rename")),
        outcome(get_serializer_class=lambda view: {"rename": own}[view.action]),
        outcome(ringward_fields={"owner": "edit"}),
    ]
    assert accepted == [(200, False)] * len(accepted)
    assert outcome(own, ringward_fields={"owner": "manage"}) == (403, False)


def test_the_views_serializer_is_restricted_however_a_handler_builds_it(api, send):
    whole, other = (api.serializer_of(api.Document, "owner") for _ in range(2))

    def status(choose, action="rename", **attributes):
        def handler(view, request, **_):
            serializer = choose(view)(view.get_object(), data=request.data, partial=True)
            serializer.is_valid(raise_exception=True)
            serializer.save()
            return api.Response()

        api.Document.objects.filter(pk=1).update(owner=1)
        mapping = {"ringward_permissions": {action: "edit"}, "actions": {"patch": action}, action: handler}
        return send("patch", {"owner": 4}, whole, detail=True, **mapping, **attributes)

    for choose in (lambda view: view.serializer_class, lambda view: view.get_serializer_class(), lambda _: whole):
        assert [status(choose), status(choose, "partial_update")] == [403, 403]
        assert status(choose, ringward_fields={"owner": "edit"}) == 200
    assert status(lambda _: type("Heir", (whole,), {})) == 403
    assert status(lambda _: other) == 200
    assert whole(api.Document.objects.get(pk=1), data={"owner": 2}).is_valid()  # outside of a request


def test_an_inline_hides_a_row_only_with_the_permission_that_is_named_for_it(app, api, hide):
    from django.contrib.auth.models import Permission
    from django.core.checks import run_checks
    from django.test import Client, override_settings

    from tests.sdk.drive import site

    class Remarks(site.admin.TabularInline):
        model = api.Comment
        fk_name = "document"
        fields = ("title",)

    class Papers(site.RingwardAdminMixin):
        ringward_permissions = {"change": "edit"}  # noqa: RUF012
        fields = ("title",)
        inlines = (Remarks,)

    def retitle(**named):
        Papers.ringward_fields = named
        data = {"title": "a", "comments-TOTAL_FORMS": 1, "comments-INITIAL_FORMS": 1}
        data |= {"comments-0-id": comment.pk, "comments-0-document": 1, "comments-0-title": "gone"}
        return client.post("/drive/document/1/change/", data).status_code

    comment = api.Comment.objects.create(document_id=1)
    editor, client, other = app.User.objects.get(username="editor"), Client(), site.admin.AdminSite("papers")
    editor.is_staff = True
    editor.save()
    editor.user_permissions.set(Permission.objects.all())
    client.force_login(editor, "django.contrib.auth.backends.ModelBackend")
    hide(api.Comment, title="gone")
    other.register(app.Document, Papers)
    with override_settings(ROOT_URLCONF=(site.path("", other.urls),)):
        assert any(each.msg.startswith("Papers.comments ") for each in run_checks())
        assert [retitle(), retitle(comments="manage"), retitle(comments="edit")] == [403, 403, 302]
    assert api.Comment._base_manager.get(pk=comment.pk).title == "gone"
    other.unregister(app.Document)


def test_a_standard_or_only_marked_action_has_no_own_serializer(api, send):
    serializer = api.serializer_of(api.Document, "owner")
    view = {"get_serializer_class": lambda view: {"touch": serializer, "partial_update": serializer}[view.action]}
    assert send("patch", {"owner": 4}, None, ringward_permissions={"update": "edit"}, **view) == 403
    view = {"get_serializer_class": lambda view: {"touch": serializer}[view.action], "touch": api.Documents.update}
    assert (
        send("patch", {"owner": 4}, None, actions={"patch": "touch"}, ringward_exemption="checks_itself", **view) == 403
    )


@pytest.mark.parametrize("name", ["Document", "Comment"])
def test_a_column_that_hides_its_row_is_an_access_field(api, send, hide, name):
    model = getattr(api, name)
    hide(model, title="gone")
    serializer = api.serializer_of(model, "title")
    view = {"base": getattr(api, f"{name}s")}
    assert [send("patch", {"title": each}, serializer, **view) for each in ("secret", "gone")] == [200, 403]
    view["ringward_fields"] = {"title": "delete"}
    statuses = [send("patch", {"title": "gone"}, serializer, user=each, **view) for each in ("editor", "owner")]
    assert statuses == [403, 200]
    assert "hides rows" in warnings(view_of(view["base"], serializer_class=serializer))["View.title"]


def test_a_superuser_may_change_any_field(app, api, send):
    app.User.objects.filter(username="stranger").update(is_superuser=True)
    assert send("patch", {"owner": 3}, api.serializer_of(api.Document, "owner"), user="stranger") == 200


def test_a_list_serializer_is_checked_for_each_row(api, send):
    @api.checks_itself
    def bulk(view, request, **_):
        rows = api.Document.objects.order_by("pk")
        view.get_serializer(rows, data=request.data, many=True, partial=True).is_valid(raise_exception=True)
        return api.Response()

    serializer = api.serializer_of(api.Document, "title", "owner")
    view = {"actions": {"patch": "bulk"}, "bulk": bulk, "user": "owner", "ringward_fields": {"owner": "manage"}}
    assert [send("patch", [each], serializer, **view) for each in ({"title": "a"}, {"owner": 1})] == [200, 403]

    class ByKey(api.serializers.ListSerializer):
        def run_child_validation(self, data):
            self.child.instance = self.instance.get(pk=data["id"])
            return super().run_child_validation(data)

    unchanged = [{"id": 1, "owner": 1}, {"id": 2, "owner": 3}]
    assert send("patch", unchanged, serializer, **view) == 403
    serializer.Meta.list_serializer_class = ByKey
    assert [send("patch", each, serializer, **view) for each in (unchanged, [{"id": 2, "owner": 1}])] == [200, 403]


def test_a_nested_serializer_needs_a_permission_for_the_outer_field(api, send):
    seats = api.serializer_of(api.Membership, "user", "role")(many=True)
    teams = {"base": api.Teams, "actions": None, "user": "owner", "perform_update": lambda *_: None}
    serializer = api.serializer_of(api.Team, memberships=seats)
    serializer.to_representation = lambda *_: {}
    for data in ([], [{"user": 3, "role": "admin"}]):
        assert send("patch", {"memberships": data}, serializer, **teams) == 403
        assert (
            send("patch", {"memberships": data}, serializer, **teams, ringward_fields={"memberships": "admin"}) == 200
        )
    document = api.serializer_of(api.Document, "title", "owner")()
    comments = {"base": api.Comments, "perform_update": lambda *_: None}
    serializer = api.serializer_of(api.Comment, document=document)
    serializer.to_representation = lambda *_: {}
    assert [send("patch", {"document": each}, serializer, **comments) for each in ({"title": "a"}, {"owner": 4})] == [
        200,
        403,
    ]
    serializer = api.serializer_of(api.Comment, owner=api.serializers.IntegerField(source="document.owner_id"))
    assert send("patch", {"owner": 4}, serializer, **comments) == 403


def test_the_relations_of_other_rows_are_not_changed_from_their_far_side(api, send):
    teams = {"base": api.Teams, "actions": None, "user": "owner", "ringward_fields": {"document_set": "admin"}}
    assert send("patch", {"document_set": [2]}, api.serializer_of(api.Team, "document_set"), **teams) == 403


def test_a_member_cannot_change_their_own_role(api, send):
    serializer = api.serializer_of(api.Membership, "role", "user")
    seats = {"base": api.Seats, "ringward_permissions": {"change": "member"}, "ringward_fields": {}}
    assert [send("patch", each, serializer, **seats) for each in ({"role": "admin"}, {"user": 3})] == [403, 403]
    seats["ringward_fields"] = {"role": "admin"}
    assert send("patch", {"role": "admin"}, serializer, **seats) == 403
    assert send("patch", {"role": "guest"}, serializer, user="owner", **seats) == 200


def test_a_membership_is_created_only_with_a_permission_that_is_named_for_that(api, send):
    serializer = api.serializer_of(api.Membership, "team", "user", "role")
    data = {"team": 1, "user": 3, "role": "admin"}
    assert send("post", data, serializer, base=api.Seats, ringward_permissions={"change": "member"}) == 403
    assert send("post", data, serializer, base=api.OwnSeats, create=public_create(api)) == 403
    seats = {"base": api.Seats, "ringward_permissions": {"create": "admin"}}
    assert [send("post", data, serializer, user=each, **seats) for each in ("editor", "owner")] == [400, 201]


def test_a_declared_membership_is_created_with_the_permission_that_it_requires(api, send, ringward_schema, monkeypatch):
    from ringward_client.django.declared import declarations

    api.client().write_schema(f"{ringward_schema} entity membership {{ relation team @team }}")
    entity = Entity(relations={"team": Related("team", requires="admin")})
    monkeypatch.setattr(api.Membership, "__ringward__", entity, raising=False)
    declarations.cache_clear()
    serializer = api.serializer_of(api.Membership, "team", "user", "role")
    data = {"team": 1, "user": 3, "role": "admin"}
    assert [send("post", data, serializer, user=each, base=api.OwnSeats) for each in ("editor", "owner")] == [400, 201]


@pytest.mark.parametrize("data", [{"owner": 1}, {"viewers": [3]}, {"public": True}], ids=str)
def test_a_new_row_takes_only_the_fields_that_the_view_lists(api, send, data):
    serializer = api.serializer_of(api.Document, "folder", "owner", "viewers", "public")
    assert send("post", {"folder": "top", "owner": None, "viewers": [], "public": False}, serializer) == 201
    sent = {"folder": "top", "owner": None, **data}
    assert send("post", sent, serializer, ringward_fields=dict.fromkeys(data, "manage")) == 403
    assert send("post", sent, serializer, ringward_create_fields=[*data]) == 201


@pytest.mark.usefixtures("unrequired")
def test_creating_needs_a_requirement_a_parent_or_a_mark(api, send):
    titles = api.serializer_of(api.Document, "title")
    assert send("post", {}, titles) == 403
    assert send("post", {}, titles, create=public_create(api)) == 201
    assert send("post", {"folder": "top"}, api.Generic.serializer_class, base=api.FolderContents) == 201
    comments = {"base": api.Orphans, "ringward_permissions": {}, "user": "stranger"}
    assert send("post", {"document": 1}, api.Comments.serializer_class, **comments) == 403
    assert send("post", {}, titles, ringward_parent=api.Comments.ringward_parent) == 403


def test_the_serializer_decides_which_model_is_created(api, send):
    comments = api.Comments.serializer_class
    assert send("post", {"document": 1}, None, get_serializer_class=lambda _: comments) == 403
    assert (
        send(
            "post", {"folder": "top"}, None, queryset=None, get_serializer_class=lambda _: api.Generic.serializer_class
        )
        == 201
    )


@pytest.mark.usefixtures("unrequired")
def test_request_data_picks_a_folder_only_with_a_requirement(api, send):
    from django.test import override_settings

    view = {"create": public_create(api), "ringward_fields": {"folder": "manage"}, "ringward_create_fields": ["folder"]}

    def statuses():
        serializer = api.Generic.serializer_class
        return [send(each, {"folder": "other"}, serializer, user="owner", **view) for each in ("post", "patch")]

    assert statuses() == [403, 403]
    with override_settings(RINGWARD_UNGUARDED=["View.folder"]):
        assert statuses() == [201, 200]


def test_a_refused_form_of_the_browsable_api_is_still_a_page(api):
    view = {"actions": {"patch": "partial_update", "put": "update"}, "url": {"pk": 1}, "body": '{"owner": 4}'}
    serializer = api.serializer_of(api.Document, "owner")
    assert call(api.Documents, "put format=api", user="editor", serializer_class=serializer, **view).status_code == 403


@pytest.mark.slow
def test_the_system_check_names_each_field_with_the_line_to_add(api):
    serializer = api.serializer_of(
        api.Document, "title", "folder", "viewers", boss=api.serializers.IntegerField(source="owner_id")
    )
    found = warnings(view_of(api.Documents, serializer_class=serializer, ringward_fields={}))
    assert {*found} == {"View.create", "View.folder", "View.viewers", "View.owner"}
    assert "ringward_fields = {'owner': …}" in found["View.owner"]
    assert "ringward_create_fields = ['owner']" in found["View.owner"]
    assert "ringward_create_fields" not in found["View.folder"]
    named = {"ringward_fields": dict.fromkeys(("folder", "viewers", "owner"), "manage")}
    named["ringward_create_fields"] = ["viewers", "owner"]
    assert warnings(view_of(api.Documents, serializer_class=serializer, create=public_create(api), **named)) == {}

    def get_serializer_class(view):
        return serializer if view.action == "update" and view.request.method == "PUT" else None

    dynamic = view_of(api.Documents, {"put": "update"}, get_serializer_class=get_serializer_class)
    assert "View.owner" in warnings(dynamic)
    assert "'onwer'" in warnings(view_of(api.Documents, ringward_fields={"onwer": "manage"}))["View.ringward_fields"]


@pytest.mark.slow
@pytest.mark.usefixtures("unrequired")
def test_the_system_check_names_a_create_that_needs_a_change(api):
    found = warnings(view_of(api.Documents, {"post": "create"}))
    assert "Related('folder', requires=…)" in found["View.create"]
    assert "@public on its method create()" in found["View.create"]
    assert "Related('folder', requires=…)" in found["View.folder"]
    found = warnings(view_of(api.Orphans, {"post": "create"}, ringward_permissions={}))
    assert "ringward_parent = Parent(Comment.document)" in found["View.create"]
