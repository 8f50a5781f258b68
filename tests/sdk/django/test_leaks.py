"""``RingwardGuard`` keeps foreign rows out of what filter backends return, and out of HTML pages and their forms."""
# ruff: noqa: PLC0415 - Django must be configured first

import re

import pytest

from ringward_client.pytest_plugin import ringward_django
from tests.sdk.drive.fixtures import app, views_installed
from tests.sdk.drive.views.guarded_fixtures import USERS, api, call, ringward_schema
from tests.support.extended import if_extended

__all__ = ("api", "app", "ringward_django", "ringward_schema", "views_installed")

pytestmark = pytest.mark.parametrize("application_uri", ["sqlite", *if_extended("postgres")], indirect=True)

MIGRATES_ONCE = True  # see the fixture app
MEDIA_TYPES = ("application/json", "application/x-www-form-urlencoded", "multipart/form-data")
RESULTS = {  # from the rows that a backend gets, and all rows
    "other manager": lambda _, every: every.all(),
    "manager": lambda _, every: every.model.objects,
    "or": lambda rows, every: rows | every.filter(title="secret"),
    "or, then filtered": lambda rows, every: (every | rows).exclude(title=""),
    "xor": lambda rows, every: rows ^ every.filter(title="secret"),
    "slice": lambda _, every: every[:1],
    "union": lambda rows, every: rows.order_by().union(every.order_by()),
    "union of unions": lambda rows, every: rows.order_by().union(rows.order_by().union(every.order_by()))[:2],
    "intersection": lambda _, every: every.order_by().intersection(every.order_by()),
    "difference": lambda _, every: every.order_by().difference(every.order_by().filter(title="")),
    "values": lambda _, every: every.values("title"),
    "list": lambda _, every: [*every],
    "generator": lambda _, every: every.iterator(),
    "raw": lambda _, every: every.raw("SELECT * FROM drive_document"),
}


def listing(api, result, *, is_async=False, request="get", **attributes):
    class Backend:
        def filter_queryset(self, _request, rows, _view):
            return result(rows, rows.model.objects.order_by("pk"))

    base, action = (api.Async, "alist") if is_async else (api.Documents, "list")
    attributes = {"base": base, "actions": {"get": action}, **attributes}
    return call(
        request=request,
        filter_backends=[Backend],
        serializer_class=api.serializer_of(api.Document, "title"),
        **attributes,
    )


def options(response):
    return {*re.findall(r'<option value="([^"]*)"', response.text)} - {"", *MEDIA_TYPES}


@pytest.mark.slow
@pytest.mark.parametrize("is_async", [False, True])
def test_a_backend_cannot_add_foreign_rows(api, is_async):
    found = {name: listing(api, result, is_async=is_async).data for name, result in RESULTS.items()}
    assert found == {name: [{"title": "own"}] for name in RESULTS}


@pytest.mark.slow
def test_a_page_counts_only_permitted_rows(api):
    from rest_framework.pagination import LimitOffsetPagination

    for name, result in RESULTS.items():
        page = listing(api, result, request="get limit=1", pagination_class=LimitOffsetPagination).data
        assert (name, page["count"], page["results"]) == (name, 1, [{"title": "own"}])


@pytest.mark.slow
def test_a_filter_method_cannot_add_foreign_rows(api):
    from django_filters import rest_framework as filters

    class Filters(filters.FilterSet):
        title = filters.CharFilter(method=lambda _rows, _name, value: api.Document.objects.filter(title=value))

    view = {"actions": {"get": "list"}, "filter_backends": [filters.DjangoFilterBackend], "filterset_class": Filters}
    assert [len(call(api.Documents, "get title=secret", user=each, **view).data) for each in USERS] == [0, 1, 1, 1]


def test_a_backend_cannot_leave_the_parent_in_the_url(api):
    api.client().write("document:2#editor@user:4")
    nested = {"base": api.NestedComments, "user": "editor"}
    for name in ("other manager", "list"):
        assert listing(api, RESULTS[name], url={"document": 2}, **nested).data == [{"title": "own"}]
    row = {"actions": {"get": "retrieve"}, "url": {"document": 2, "pk": 1}}
    assert listing(api, RESULTS["other manager"], **nested, **row).status_code == 404


@pytest.mark.parametrize("is_async", [False, True])
def test_a_result_that_is_not_rows_is_refused(api, caplog, is_async):
    from django.test import override_settings

    def dictionaries(rows, _):
        return iter(rows.values("title"))

    assert listing(api, dictionaries, is_async=is_async).status_code == 403
    assert "View.filter_queryset returns a list of dict, from which RingwardGuard cannot" in caplog.text
    with override_settings(RINGWARD_UNGUARDED=["View.filter_queryset"]):
        assert listing(api, dictionaries, is_async=is_async).data == [{"title": "own"}]
        assert listing(api, RESULTS["list"], is_async=is_async).data == [{"title": "own"}]


def test_a_list_asks_once_and_a_correct_backend_adds_no_sql(api, monkeypatch):
    from django.db import connection
    from django.test.utils import CaptureQueriesContext

    from ringward_client.django import guard

    calls, permitted_condition = [], guard.permitted_condition
    monkeypatch.setattr(guard, "permitted_condition", lambda *given: calls.append(given) or permitted_condition(*given))

    def sql(result):
        with CaptureQueriesContext(connection) as queries:
            listing(api, result)
        return [each["sql"] for each in queries]

    assert sql(lambda rows, _: rows.order_by("-pk").reverse()) == sql(lambda rows, _: rows)
    assert len(sql(RESULTS["or"])) == len(sql(lambda rows, _: rows))
    assert len(calls) == 4


def admin_page(api, method, action, *, order=1, body="{", **attributes):
    """Return the page of a request that fails in a permission class which reads the body, or else in its handler."""
    from rest_framework.renderers import AdminRenderer

    class ReadsBody(api.permissions.BasePermission):
        def has_permission(self, request, _view):
            return request.data is not None

    attributes |= {"permission_classes": [api.RingwardGuard, ReadsBody][::order], "renderer_classes": [AdminRenderer]}
    actions = {method: action, "get": "list" if method == "post" else "retrieve"}
    response = call(api.Documents, method, actions=actions, body=body, **attributes)
    assert response.status_code == 400
    return response.text


@pytest.mark.slow
@pytest.mark.parametrize("order", [1, -1])
def test_the_admin_renderers_page_of_an_error_is_decided_like_a_get(api, order):
    def titles(**attributes):
        text = admin_page(api, order=order, **{"method": "post", "action": "create", **attributes})
        return re.findall(r">\s*(secret|own)\s*<", text)[:2]

    def create(view, request):
        return api.Documents.create(view, request)

    invalid = '{"folder": "absent"}'
    assert titles() == ["own"]
    assert titles(method="put", action="update", url={"pk": 1}) == []
    assert titles(body=invalid, create=api.public(create)) == ["own"]
    assert titles(body=invalid, user="viewer") == ["secret"]
    assert titles(body=invalid, user="editor", ringward_permissions={"list": "manage", "change": "edit"}) == []


def form_view(api, model=None, **attributes):
    field = api.serializers.PrimaryKeyRelatedField(queryset=(model or api.Document).objects.all())
    fields = type("Fields", (api.serializers.Serializer,), {"row": field})
    return {"serializer_class": fields, "post": api.checks_itself(lambda *_: api.Response()), **attributes}


def test_a_view_without_get_serializer_offers_only_viewable_rows(api):
    response = call(api.Plain, "get format=api", **form_view(api))
    assert (response.status_code, options(response)) == (405, {"2"})
    viewset = type("Set", (api.viewsets.ViewSet, api.Plain), {"create": api.mails})
    assert options(call(viewset, "get format=api", actions={"post": "create"}, **form_view(api))) == {"2"}


@pytest.mark.slow
def test_the_form_of_a_serializer_that_the_handler_built_offers_only_viewable_rows(api):
    @api.checks_itself
    def post(view, _request):
        return api.Response(view.serializer_class(api.Document.objects.get(pk=2)).data)

    assert options(call(api.Generic, "post format=api", post=post)) == {"other"}


def test_a_form_that_is_the_whole_response_offers_only_viewable_rows(api):
    from rest_framework.renderers import HTMLFormRenderer

    view = {"actions": {"get": "retrieve"}, "url": {"pk": 2}, "renderer_classes": [HTMLFormRenderer]}
    assert options(call(api.Documents, **view)) == {"other"}


@pytest.mark.slow
def test_a_form_follows_the_mapping_of_view(api, app, caplog):
    def offered(user, permission, **attributes):
        view = form_view(api, ringward_permissions={"view": permission}, **attributes)
        return options(call(api.Generic, "get format=api", user=user, **view))

    for queryset in (api.Document.objects.all(), None):  # with None, the mapping may be meant for another model
        assert [offered(each, "edit", queryset=queryset) for each in USERS] == [{"2"}, set(), {"1"}, {"1"}]
    assert offered("editor", "edit", model=api.Team) == {"1"}
    assert offered("viewer", "edit", model=api.Comment) == set()
    assert offered("owner", "mistyped", model=app.Folder, queryset=app.Folder.objects.all()) == set()
    assert "View offers no drive.Folder in its forms, because the schema has no permission 'mistyped'" in caplog.text


@pytest.mark.slow
def test_a_form_offers_no_rows_of_a_declared_model_without_view(api, ringward_schema, app):
    api.client().write_schema(ringward_schema.replace("permission view = member", "permission enter = member"))
    assert options(call(api.Plain, "get format=api", user="editor", **form_view(api, api.Team))) == set()
    entering = form_view(api, api.Team, ringward_permissions={"view": "enter"})
    assert options(call(api.Plain, "get format=api", user="editor", **entering)) == {"1"}
    assert options(call(api.Plain, "get format=api", **form_view(api, app.User))) == {"1", "2", "3", "4"}


@pytest.mark.slow
def test_a_field_whose_rows_are_no_plain_queryset_offers_only_viewable_rows(api):
    def offered(result):
        every = api.Document.objects.order_by("pk")
        members = {"get_queryset": lambda _: result(every, every), "to_representation": lambda _, row: row.pk}
        row = type("Row", (api.serializers.RelatedField,), members)()
        fields = type("Fields", (api.serializers.Serializer,), {"row": row})
        return options(call(api.Generic, "get format=api", **form_view(api, serializer_class=fields)))

    assert [offered(RESULTS[each]) for each in ("slice", "union", "list")] == [{"2"}] * 3
    assert offered(lambda rows, _: [*rows.values("pk")]) == set()


@pytest.mark.extended
def test_a_filter_form_offers_only_the_values_of_viewable_rows(api, app):
    from django.test import modify_settings
    from django_filters import rest_framework as filters

    def offered(model, user="stranger", backends=(filters.DjangoFilterBackend,), attributes=None, **fields):
        view = {"queryset": model.objects.all(), "serializer_class": api.serializer_of(model, "pk")}
        view |= {"filter_backends": backends, "filterset_class": type("Filters", (filters.FilterSet,), fields)}
        with modify_settings(INSTALLED_APPS={"append": "django_filters"}):
            page = call(api.Documents, "get format=api", user=user, actions={"get": "list"}, **view, **attributes or {})
        return options(page)

    assert offered(api.Document, title=filters.AllValuesFilter()) == {"own"}
    assert offered(api.Document, title=filters.AllValuesMultipleFilter()) == {"own"}
    assert offered(api.Document, "viewer", folder=filters.AllValuesFilter()) == {"top"}
    api.Document.objects.create(title="hidden", folder_id="top")
    assert offered(app.Folder, "owner", document__title=filters.AllValuesFilter()) == {"secret"}
    rows = filters.ModelChoiceFilter("pk", queryset=api.Document.objects.all())
    assert offered(api.Document, "viewer", row=rows) == {"1"}
    assert offered(api.Document, "viewer", attributes={"ringward_permissions": {"view": "edit"}}, row=rows) == set()
    assert offered(api.Document, backends=property(lambda _: [filters.DjangoFilterBackend]), row=rows) == set()


@pytest.mark.parametrize("is_async", [False, True])
def test_get_object_may_have_optional_arguments(api, is_async):
    from asgiref.sync import sync_to_async

    def get_object(view, pk=None):
        return api.get_object_or_404(api.Document, pk=pk or view.kwargs["id"])

    async def aget_object(view, pk=None):
        return await sync_to_async(get_object)(view, pk)

    async def share(view, request, **_):
        return api.mails(view, request)

    base = api.Async if is_async else api.Documents
    view = {"aget_object": aget_object, "share": share} if is_async else {"get_object": get_object, "share": api.mails}
    for url in ({"pk": 1}, {"id": 1}):
        found = [call(base, "post", user=each, actions={"post": "share"}, url=url, **view) for each in USERS]
        assert [each.status_code for each in found] == [404, 403, 403, 200]


def test_get_queryset_may_have_optional_arguments(api):
    view = {"actions": {"get": "list"}, "get_queryset": lambda _, archived=False: api.Document.objects.all()}  # noqa: ARG005
    assert [each["title"] for each in call(api.Documents, **view).data] == ["own"]


def test_a_related_managers_add_is_checked_only_if_it_saves(api, app):
    def moves(**options):
        def share(view, _request, **_):
            app.Folder.objects.get(pk="top").document_set.add(view.get_object(), **options)
            return api.Response()

        return call(api.Documents, "post", actions={"post": "share"}, url={"pk": 2}, share=share).status_code

    assert [moves(bulk=False), moves()] == [403, 200]
