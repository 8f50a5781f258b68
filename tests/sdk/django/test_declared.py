"""A declaration of a Django model means what its collection holds, or is refused."""
# ruff: noqa: PLC0415 - Django must be configured first

from contextvars import copy_context
from enum import Enum

import pytest

from ringward_client import Entity, InvalidDeclaration, Related
from ringward_client.pytest_plugin import ringward_django
from tests.sdk.drive import stored
from tests.sdk.library.fixtures import app, declare, reconciled

__all__ = ("app", "declare", "reconciled", "ringward_django")


@pytest.fixture
def ringward_schema():
    return """
    entity user {}  entity person {}  entity clerk {}  entity group { relation member @user }
    entity doc { relation owner @person @clerk @group#member }
    """


def loaded(model, path):
    name, _, key = path.partition(".")
    rows = [(book.pk, each) for book in model.objects.all() for each in getattr(book, name).all()]
    kind = "clerk" if name == "clerks" else "person"
    return {f"doc:{book}#owner@{kind}:{each.person_id if key else each.pk}" for book, each in rows}


def of_both_books(people):
    return {f"doc:{book}#owner@person:{n}" for book in (1, 2) for n in people}


@pytest.mark.parametrize(
    ("model", "path"),
    [
        *(("Book", path) for path in ("shares.person", "seats.person", "readers", "clerks")),
        *(("Novel", path) for path in ("shares.person", "readers", "notes.person")),
    ],
)
def test_a_relation_equals_its_collection(app, declare, reconciled, model, path):
    declare(Related(path, all_rows=False), model)
    assert reconciled() == loaded(getattr(app, model), path) != set()


@pytest.mark.parametrize("name", ["method", "either", "constant", "joined", "optional tenant"])
def test_a_manager_filters_as_it_does_outside_of_requests(app, declare, reconciled, monkeypatch, name):
    monkeypatch.setattr(app.Alive, "get_queryset", app.FOLLOWED[name])
    request = copy_context()
    request.run(app.TENANT.set, 1)
    request.run(declare, Related("shares.person", all_rows=False))
    assert request.run(reconciled) == loaded(app.Book, "shares.person") != set()


@pytest.mark.extended
def test_a_manager_that_may_vary_is_refused_unless_all_rows_count(app, declare, reconciled, monkeypatch):
    from ringward_client.django import verify

    for method in app.REFUSED.values():
        monkeypatch.setattr(app.Alive, "get_queryset", method)
        for option in (None, False):
            declare(Related("shares.person", all_rows=option))
            with pytest.raises(InvalidDeclaration, match=r"manager Alive of library\.Share .*all_rows=True"):
                verify()
        declare(Related("shares.person", all_rows=True))
        assert reconciled() == of_both_books([1, 2, 3])


def test_the_option_applies_to_the_manager_of_a_through_model(app, declare, reconciled, ringward_client):
    declare(Related("sharers", all_rows=True))
    assert reconciled() == of_both_books([1, 2, 3])
    declare(Related("sharers", all_rows=False))
    assert reconciled() == of_both_books([1, 2])
    app.Share.objects.filter(person=1).update(deleted=True)
    assert stored(ringward_client) == of_both_books([2])


@pytest.mark.parametrize("path", ["shares.person", "sharers", "readers", "author"])
def test_a_manager_that_hides_rows_needs_the_option(app, declare, reconciled, path):
    from types import SimpleNamespace

    from ringward_client.django import Backend, check_declarations, permitted, verify

    declare(path)
    (error,) = check_declarations()
    assert error.is_serious()
    assert f"Related({path!r}, all_rows=False)" in error.msg
    assert check_declarations(databases=["default"]) == [error]  # as `check` calls it since Django 6.1
    reconciled()
    user = SimpleNamespace(pk=1, is_active=True, ringward_type="person")
    for ask in (
        verify,
        lambda: Backend().has_perm(user, "owner", app.Book(1)),
        lambda: permitted(user, "owner", app.Book.objects),
    ):
        with pytest.raises(InvalidDeclaration, match="all_rows=False"):
            ask()


@pytest.mark.parametrize("counted", [True, False])
def test_without_the_option_hidden_rows_keep_their_state_and_all_else_is_delivered(
    app, declare, reconciled, ringward_client, counted
):
    from ringward_client.django import outbox_status

    declare(Related("shares.person", all_rows=counted))
    before = reconciled()
    declare("shares.person")
    assert reconciled() == before
    app.Share.objects.filter(person=1).delete()
    assert stored(ringward_client) == before - of_both_books([1])
    app.Share.objects.filter(person=2).update(deleted=True)
    assert "all_rows=False" in outbox_status().refused["doc:1"]
    declare(Related("shares.person", all_rows=False))
    assert reconciled() == set()


@pytest.mark.parametrize(
    ("option", "version"), [(True, "5900790bd592"), (False, "ee1654e90d2f"), (None, "082d0d2cc716")]
)
@pytest.mark.parametrize("application_uri", ["sqlite"], indirect=True)
@pytest.mark.usefixtures("reconciled")
def test_the_version_of_installed_triggers_stays_the_same(declare, option, version):
    from ringward_client.django.database import DjangoDatabase

    declare(Related("shares.person", all_rows=option))
    assert [each.version for each in DjangoDatabase("default").watches if each.sources] == [version]


def test_where_takes_a_wrapped_constant_and_another_column(app, declare, reconciled, ringward_client):
    declare(
        Related(
            "shares.person",
            all_rows=False,
            where={"state": app.models.Value("banned"), "person": app.models.F("tenant")},
        )
    )
    assert reconciled() == of_both_books([1])
    app.Share.objects.update(tenant=9)
    assert stored(ringward_client) == set()


def test_a_manager_with_an_unknown_instruction_is_refused(declare, monkeypatch):
    from ringward_client.django import managers, verify

    monkeypatch.setattr(managers, "_NAME_OPERATIONS", managers._NAME_OPERATIONS - {"LOAD_GLOBAL"})
    declare(Related("shares.person", all_rows=False))
    with pytest.raises(InvalidDeclaration, match=r"Alive .* LOAD_GLOBAL is unknown"):
        verify()


def test_where_replaces_the_managers_condition_on_its_column(app, declare, reconciled, monkeypatch):
    monkeypatch.setattr(app.Alive, "get_queryset", app.REFUSED["branch"])
    declare(Related("shares.person", where={"deleted": True}))
    assert reconciled() == of_both_books([3])


def test_a_source_names_the_columns_that_it_reads(app, declare, monkeypatch):
    def reads(*declared):
        return {(str(column), key and key.name) for column, key in declare(*declared).reads}

    assert reads("sharers", "Novel") == {("library.Novel.book_ptr", "book"), ("library.Share.deleted", None)}
    monkeypatch.undo()
    assert reads("shares.person") == {("library.Share.deleted", None)}
    assert reads("clerks") == {("library.Person.deleted", "clerk")}
    monkeypatch.setattr(app.Alive, "get_queryset", app.FOLLOWED["joined"])
    assert reads("shares.person") == {("library.Person.deleted", "person"), ("library.Share.person", None)}


@pytest.mark.parametrize(
    ("model", "path", "message"),
    [
        ("Reprint", "readers", "must refer to the primary key of library.Reprint"),
        ("Book", "notes.person", "library.Novel has another content type"),
        ("Note", "about", "is no column"),
    ],
)
def test_keys_of_other_models_are_refused(declare, model, path, message):
    with pytest.raises(InvalidDeclaration, match=message):
        declare(path, model)


@pytest.mark.parametrize(
    ("where", "people"),
    [
        ({"state": ["banned", "suspended"]}, [1, 2]),
        ({"state": {"banned", None}, "deleted": (0, True)}, [1, 3]),
        ({"ends": None, "person": ["2", 3]}, [2]),
        ({"tags": [1]}, [1]),
    ],
)
def test_where_selects_rows_with_any_of_the_values(declare, reconciled, where, people):
    declare(Related("shares.person", all_rows=False, where=where))
    assert reconciled() == of_both_books(people)


def test_where_refuses_what_the_column_cannot_hold(app, declare, caplog):
    declare(Related("shares.person", where={"state": "baned"}))
    assert "'baned' is none of the choices" in caplog.text
    declare(Related("shares.person", where={"state": app.State.BANNED, "role": [*app.State]}))
    for where in (
        *({"role": each} for each in ([], None, True, "x" * 21, [["a"]], {"a": 1}, Enum("Role", "A").A)),
        *({"ends": each} for each in (app.Now(), app.timezone.now, "soon")),
        *({"tenant": each} for each in ("one", 1.5)),
        {"deleted": "no"},
    ):
        with pytest.raises(InvalidDeclaration, match=r"where: .*library\.Share\."):
            declare(Related("shares.person", where=where))


@pytest.mark.slow
def test_a_proxy_declares_the_groups_of_django(app, declare, reconciled, ringward_client, monkeypatch):
    monkeypatch.setattr(app.DeclaredGroup, "__ringward__", Entity("group", relations={"member": "user"}), raising=False)
    declare(Related("groups", relation="member"))
    reconciled()
    group = app.Book.objects.get(pk=1).groups.create(name="staff")
    user = group.user_set.create(username="ann")
    assert stored(ringward_client) == {"doc:1#owner@group:1#member", "group:1#member@user:1"}
    user.groups.clear()
    assert stored(ringward_client) == {"doc:1#owner@group:1#member"}
    group.delete()
    assert stored(ringward_client) == set()
