"""The REST framework's guard admits the right users to the views of ``drive/views/cases.py``."""
# ruff: noqa: PLC0415 - Django must be configured first

from concurrent.futures import ThreadPoolExecutor

import pytest

from ringward_client.pytest_plugin import ringward_django
from tests.sdk.drive import SCHEMA, stored
from tests.sdk.drive.fixtures import app, outage, views_installed
from tests.sdk.drive.views.fixtures import USERS, ask, call, cases, reset, ringward_schema
from tests.support.extended import if_extended

__all__ = ("app", "ask", "cases", "outage", "ringward_django", "ringward_schema", "views_installed")

pytestmark = pytest.mark.parametrize("application_uri", ["sqlite", *if_extended("postgres")], indirect=True)

MIGRATES_ONCE = True  # see the fixture app


def rows(cases):
    models = (cases.Document, cases.Document.viewers.through, cases.Comment, cases.Profile)
    return [{*each.objects.values_list()} for each in models]


def is_admitted(cases, case, user):
    from django.db import connection

    before = rows(cases)
    response = call(case.view, case.method, user, **case.arguments)
    assert not connection.in_atomic_block
    if rows(cases) == before:
        return "secret" in response.text
    assert response.status_code < 400, f"a denied request of the {user} has changed rows"
    reset(cases)
    return True


@pytest.mark.extended
@pytest.mark.parametrize("is_strict", [False, True])
def test_each_view_admits_the_right_users(cases, is_strict):
    from django.test import override_settings

    wrong = []
    with override_settings(RINGWARD_STRICT=is_strict):
        for name, case in cases.CASES.items():
            admitted = " ".join(each for each in USERS if is_admitted(cases, case, each))
            if admitted != (case.admits_if_strict if is_strict else case.admits):
                wrong.append(f"{name} admits {admitted or 'nobody'}")
    assert not wrong, "\n".join(wrong)


def test_a_denied_request_leaves_no_grant_and_runs_no_callback(cases, ask, ringward_client, caplog):
    def join(_view, request, pk):
        cases.DOCUMENTS.get(pk=pk).viewers.add(request.user)
        cases.transaction.on_commit(pytest.fail)
        return cases.Response()

    before = stored(ringward_client), rows(cases)
    assert ask(cases.Plain, "post", "stranger", join).status_code == 403
    assert (stored(ringward_client), rows(cases)) == before
    assert "View.post is denied" in caplog.text
    assert "@checks_itself or @public" in caplog.text


@pytest.mark.parametrize(("is_strict", "expected"), [(False, [(2, True), (1, False)]), (True, [(1, False)])])
def test_only_an_undecided_request_runs_in_a_transaction(cases, ask, is_strict, expected):
    from django.test import override_settings

    def send_mail(_view, request, **_):
        runs.append((request.user.pk, cases.connection.in_atomic_block))
        return cases.Response()

    runs = []
    with override_settings(RINGWARD_STRICT=is_strict):
        statuses = [ask(cases.Set, "post", each, send_mail, get_queryset=cases.viewable).status_code for each in USERS]
    assert (statuses, runs) == ([404, 404, 200], expected)


def test_get_object_runs_once_unless_its_result_may_differ(cases, ask):
    def get_object(view):
        visits.append(view)
        return cases.Set.get_object(view)

    def read(view, _request, **_):
        return cases.Response(view.get_object().title)

    def write_first(view, request, **_):
        cases.rename(cases.DOCUMENTS)
        return read(view, request)

    for handler, title, count in (
        (read, "secret", 1),
        (cases.transaction.atomic(read), "secret", 2),
        (write_first, "new", 2),
    ):
        visits = []
        assert (ask(cases.Set, "post", "owner", handler, get_object=get_object).data, len(visits)) == (title, count)


def test_get_object_shows_what_another_request_wrote_while_the_handler_waited(cases, ask):
    def write():
        cases.rename(cases.DOCUMENTS)
        cases.connection.close()

    def wait_for_lock(view, _request, **_):
        with ThreadPoolExecutor() as other:
            other.submit(write).result()
        return cases.Response(view.get_object().title)

    assert ask(cases.Set, "post", "owner", wait_for_lock, get_object=lambda _: cases.DOCUMENTS.get(pk=1)).data == "new"


@pytest.mark.slow
def test_the_log_names_the_marks_for_views_that_are_unchecked_on_purpose(cases, ask, caplog):
    for _ in range(2):
        ask(cases.Set, "post", "viewer", cases.serializes_queryset, pk=None)
        ask(cases.Plain, "get", "stranger", cases.has_no_row, pk=None)
        ask(cases.Set, "post", "stranger", cases.has_no_row)
    hints = [each for each in caplog.messages if "is not protected" not in each]
    assert ["@public" in each for each in hints] == [True] * 2
    assert len(caplog.messages) == 4


def test_a_public_view_still_needs_a_user_and_marks_no_other_view(cases, ask):
    assert ask(cases.Set, "post", "anonymous", cases.requests_access).status_code == 403
    marked, other = cases.public(cases.Detail.as_view()), cases.Detail.as_view()
    assert [call(each, "get", "stranger", pk=1).status_code for each in (marked, other)] == [200, 404]
    with pytest.raises(TypeError, match="override it"):
        cases.public(cases.Set.list)


def test_a_check_in_another_tenant_does_not_count(cases, ask, ringward_client, ringward_tenant):
    def check(*_, **__):
        return cases.Response(other.check("user:3", "view", "document:1"))

    other = ringward_client.using(tenant=f"{ringward_tenant}-2")
    other.write_schema(SCHEMA)
    other.write("document:1#owner@user:3")
    assert ask(cases.Plain, "get", "stranger", check).status_code == 403


def test_a_superuser_needs_no_check(app, cases, ask):
    app.User.objects.filter(pk=3).update(is_superuser=True)
    assert ask(cases.Plain, "post", "stranger", cases.updates_by_raw_sql).status_code == 200
    assert ask(cases.Set, "get", "stranger", cases.reads_without_check, pk="9").status_code == 404


def test_an_outage_is_a_503_and_rolls_back(cases, ask, outage):
    before = rows(cases)
    with outage:
        assert ask(cases.Plain, "post", "owner", cases.writes_before_its_check).status_code == 503
        assert ask(cases.Set, "get", "owner", cases.responds_with_lazy_queryset, pk=None).status_code == 503
    assert rows(cases) == before
