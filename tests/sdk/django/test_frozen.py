"""``RingwardPermission`` denies what 0.3.0 denied where it can tell, and logs the other views."""
# ruff: noqa: PLC0415 - Django must be configured first

import pytest

from ringward_client.pytest_plugin import ringward_django
from tests.sdk.drive import stored
from tests.sdk.drive.fixtures import app, views_installed
from tests.sdk.drive.views.fixtures import USERS, ask, call, cases, ringward_schema
from tests.support.extended import if_extended

__all__ = ("app", "ask", "cases", "ringward_django", "ringward_schema", "views_installed")

pytestmark = pytest.mark.parametrize("application_uri", ["sqlite", *if_extended("postgres")], indirect=True)

MIGRATES_ONCE = True  # see the fixture app
PAGE = "docs/reference/moving-to-ringward-guard.md"


def unprotected(caplog):
    return [each.split()[0] for each in caplog.messages if "is not protected" in each and PAGE in each]


def handlers_that_grant(cases):
    def grant(request, pk):
        return f"document:{pk}#owner@user:{request.user.pk}"

    def reads_first(_view, request, pk):
        title = cases.DOCUMENTS.get(pk=pk).title
        cases.client().add(grant(request, pk))
        return cases.Response(title)

    def reads_last(_view, request, pk):
        cases.client().write(grant(request, pk))
        return cases.Response(cases.DOCUMENTS.get(pk=pk).title)

    async def awaits(_view, request, pk):
        title = (await cases.DOCUMENTS.aget(pk=pk)).title
        async with cases.AsyncClient(**cases.settings.RINGWARD) as other:
            await other.apply(write=[grant(request, pk)])
        return cases.Response(title)

    return {"first": (cases.Plain, reads_first), "last": (cases.Plain, reads_last), "async": (cases.AsyncPlain, awaits)}


@pytest.mark.parametrize("kind", ["first", "last", "async"])
def test_a_grant_of_the_handler_does_not_admit_its_own_request(cases, ask, caplog, kind):
    base, handler = handlers_that_grant(cases)[kind]
    assert ask(base, "post", "owner", handler).status_code == 200
    assert "stay" not in caplog.text
    assert ask(base, "post", "stranger", handler).status_code == 403
    assert "View.post was denied after it wrote to Ringward, and those changes stay" in caplog.text


def test_a_check_of_the_handler_and_a_row_that_it_creates_still_count_after_a_grant(cases, ask):
    def accepts(view, request, pk):
        cases.client().add(f"document:{pk}#owner@user:3")
        view.check_object_permissions(request, cases.DOCUMENTS.get(pk=pk))
        return cases.Response()

    def creates(_view, _request, pk):
        cases.ensure(cases.DOCUMENTS.get_or_create(pk=pk)[1])
        cases.client().add(f"document:{pk}#guest@user:3")
        return cases.Response()

    assert ask(cases.Plain, "post", "stranger", accepts).status_code == 200
    assert ask(cases.Plain, "get", "stranger", creates, pk="9").status_code == 200


def test_the_log_says_that_the_grant_of_an_unmapped_action_stays(cases, ask, caplog, ringward_client):
    _, handler = handlers_that_grant(cases)["first"]
    assert ask(cases.Set, "post", "viewer", handler).status_code == 404
    assert "document:1#owner@user:2" in stored(ringward_client)
    assert "those changes stay. Map its action" in caplog.text


def test_a_stranger_is_denied_before_the_own_get_of_a_generic_view(app, cases, ask):
    from rest_framework.exceptions import ValidationError

    def complains(_view, request, pk):
        runs.append(request.user.pk)
        runs.append(title := cases.DOCUMENTS.get(pk=pk).title)
        raise ValidationError(title)

    runs = []
    assert (ask(cases.Generic, "get", "stranger", complains).status_code, runs) == (404, [3])  # 1 may be his folder
    app.Folder.objects.filter(pk="1").delete()
    assert [ask(cases.Generic, "get", each, complains).status_code for each in ("stranger", "viewer")] == [404, 400]
    assert runs == [3, 2, "secret"]


@pytest.mark.parametrize("key", ["folder", "owner", "folder__owner", "teams"])
def test_a_pk_may_name_a_parent_although_a_hidden_row_has_that_id(app, cases, ask, key):
    def children(view, _request, pk):
        return cases.titles(view.get_queryset().filter(**{key: pk}))

    app.Folder.objects.filter(pk="1").update(owner=1)
    row = cases.DOCUMENTS.create(pk=7, title="shared", folder_id="1" if key == "folder" else None)
    if key == "teams":
        row.teams.add(app.Team.objects.create(pk=1))
    cases.DOCUMENTS.filter(pk=row.pk).update(**{"owner": {"owner": 1}, "folder__owner": {"folder": "top"}}.get(key, {}))
    row.viewers.add(3)
    assert ask(cases.Generic, "get", "stranger", children).data == ["shared"]


@pytest.fixture
def seat(app, cases):
    """Change the viewer's own membership in team 1 by a PATCH, or by a function of the row."""
    from rest_framework.test import APIRequestFactory, force_authenticate

    rows = app.Membership.objects
    app.Team.objects.bulk_create([app.Team(1), app.Team(2)])
    rows.create(pk=1, team_id=1, user_id=2)

    def change(data=None, *, act=None, **members):
        meta = type("Meta", (), {"model": app.Membership, "fields": ["team", "role"]})
        attributes = {
            "serializer_class": type("Seat", (cases.serializers.ModelSerializer,), {"Meta": meta, **members}),
            "get_object": lambda view: rows.get(user=view.request.user, **view.kwargs),
            "act": lambda view, *_, **__: cases.Response(act(view.get_object())),
        }
        force_authenticate(request := APIRequestFactory().patch("/", data), app.users[1])
        view = cases.view_of(cases.Set, "patch", "act" if act else "partial_update", {"pk": 1}, attributes)
        return view(request, pk=1).status_code

    return change


@pytest.mark.parametrize("data", [{"role": "admin"}, {"team": 2}])
def test_a_plain_field_does_not_promote_or_move_the_users_own_link(seat, caplog, data):
    from django.test import override_settings

    name = f"Seat.{next(iter(data))}"
    assert seat(data) == 403
    assert f"add {name!r} to RINGWARD_UNGUARDED" in caplog.text
    with override_settings(RINGWARD_UNGUARDED=[name]):
        assert seat(data) == 200
    assert not unprotected(caplog)


def test_a_user_may_step_down_and_the_application_may_validate(seat):
    assert seat({"role": "other"}) == 200
    assert seat({"role": "admin"}, validate_role=lambda _, value: value) == 200
    assert seat({"role": ""}) == 200
    assert seat({"team": 2}, validate=lambda _, values: values) == 200


@pytest.mark.slow
@pytest.mark.parametrize("is_strict", [False, True])
@pytest.mark.parametrize("way", ["save", "update"])
def test_an_action_that_changes_the_users_own_link_is_logged(app, seat, caplog, way, is_strict):
    from django.test import override_settings

    def promote(row):
        row.role = "admin"
        return row.save() if way == "save" else app.Membership.objects.filter(pk=row.pk).update(role="admin")

    with override_settings(RINGWARD_STRICT=is_strict):
        assert seat(act=lambda row: row.save()) == 200
        assert "own drive.Membership" not in caplog.text
        assert seat(act=promote) == 200
    assert "View.act is not protected: it lets users change 'role' of their own drive.Membership" in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize("is_strict", [False, True])
def test_each_view_that_is_not_decided_beforehand_is_logged_once(cases, caplog, is_strict):
    from django.test import override_settings

    def request(name, base, method, action, arguments, mapped=(), handler=cases.serializes_queryset):
        view = type(name, (base,), {"act": handler, "ringward_permissions": dict.fromkeys(mapped, "manage")})
        view = view.as_view({method: action}, detail=bool(arguments))
        for user in ("owner", *USERS):
            call(view, method, user, **arguments)

    with override_settings(RINGWARD_STRICT=is_strict):
        for action, method, arguments in (("list", "get", {}), ("partial_update", "patch", {"pk": 1})):
            request("Standard", cases.Set, method, action, arguments)
        request("Mapped", cases.Set, "post", "act", {"pk": 1}, ["act"], cases.has_no_row)
        request("Marked", cases.Set, "post", "act", {}, handler=cases.public_search)
        request("Row", cases.Set, "post", "act", {"pk": 1}, handler=cases.has_no_row)
        request("Many", cases.Set, "post", "act", {}, ["act"])
    assert unprotected(caplog) == (["Many.act"] if is_strict else ["Row.act", "Many.act"])
