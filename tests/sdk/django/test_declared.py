"""A declaration of a Django model means what its collection holds, or is refused."""
# ruff: noqa: PLC0415 - Django must be configured first

from contextvars import copy_context
from enum import Enum

import pytest

from ringward_client import Entity, InvalidDeclaration, Related
from ringward_client.pytest_plugin import ringward_django
from tests.sdk.drive import settings, stored

__all__ = ("ringward_django",)

BANS = "entity person {} entity doc { relation owner @person  relation guest @person  permission p = guest not owner }"


@pytest.fixture
def ringward_schema():
    return """
    entity user {}  entity person {}  entity clerk {}  entity group { relation member @user }
    entity doc { relation owner @person @clerk @group#member }
    """


@pytest.fixture(scope="module", autouse=True)
def app():
    settings.configure()
    from django.test import override_settings

    installed = ["django.contrib.auth", "django.contrib.contenttypes", "ringward_client", "tests.sdk.library"]
    with override_settings(INSTALLED_APPS=installed):
        from tests.sdk.library import models

        yield models


@pytest.fixture
def declare(app, monkeypatch):
    from django.test import override_settings

    from ringward_client.django.declared import declarations

    def declare(related, model="Book"):
        monkeypatch.setattr(app.Reprint, "__ringward__", None, raising=False)
        entity = Entity("doc", relations={"owner": related})
        monkeypatch.setattr(getattr(app, model), "__ringward__", entity, raising=False)
        with override_settings(RINGWARD_TYPES={}):  # a changed setting clears the caches
            return declarations()["doc"].sources[0]

    with override_settings(RINGWARD_TYPES={}):
        yield declare


@pytest.fixture
def reconciled(app, application_uri, ringward_django, ringward_client):  # noqa: ARG001 - it sets the client
    from django.contrib.contenttypes.models import ContentType
    from django.core.management import call_command

    from ringward_client import django as ringward

    def reconciled():
        call_command("migrate", verbosity=0, skip_checks=True)
        ringward.reconcile(repair=True)
        return stored(ringward_client)

    connection = settings.connect(application_uri)
    call_command("migrate", run_syncdb=True, verbosity=0, skip_checks=True)
    ContentType.objects.clear_cache()
    people = [app.Clerk.objects.create(deleted=n == 2) for n in (1, 2, 3)]
    for book in (app.Book.objects.create(author_id=1), app.Novel.objects.create(author_id=2)):
        book.readers.add(1, 2)
        book.clerks.add(2, 3)
        book.notes.create(person_id=book.pk)
        for n, state in enumerate(("banned", "suspended", None), 1):
            book.shares.create(person_id=n, state=state, deleted=n == 3, tenant=n, tags=[n])
            book.seats.create(person_id=n, deleted=n == book.pk)
    app.Note.objects.create(about=people[1], person_id=3)
    with ringward.client():
        yield reconciled
    connection.close()
    ContentType.objects.clear_cache()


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
        *(("Book", path) for path in ("shares.person", "seats.person", "readers", "clerks", "sharers")),
        *(("Novel", path) for path in ("shares.person", "readers", "notes.person")),
    ],
)
def test_a_relation_equals_its_collection(app, declare, reconciled, model, path):
    declare(path, model)
    assert reconciled() == loaded(getattr(app, model), path) != set()


def test_a_foreign_key_ignores_the_default_manager(declare, reconciled):
    declare("author")
    assert reconciled() == {"doc:1#owner@person:1", "doc:2#owner@person:2"}


@pytest.mark.parametrize("name", ["method", "either", "constant", "joined", "optional tenant"])
def test_a_manager_filters_as_it_does_outside_of_requests(app, declare, reconciled, monkeypatch, name):
    monkeypatch.setattr(app.Alive, "get_queryset", app.FOLLOWED[name])
    request = copy_context()
    request.run(app.TENANT.set, 1)
    request.run(declare, "shares.person")
    assert request.run(reconciled) == loaded(app.Book, "shares.person") != set()


@pytest.mark.extended
def test_a_manager_that_may_vary_is_refused_unless_all_rows_count(app, declare, reconciled, monkeypatch):
    for method in app.REFUSED.values():
        monkeypatch.setattr(app.Alive, "get_queryset", method)
        declare("shares.person")
        for refused in (reconciled, lambda: declare(Related("shares.person", all_rows=False))):
            with pytest.raises(InvalidDeclaration, match=r"manager Alive of library\.Share .*all_rows=True"):
                refused()
        declare(Related("shares.person", all_rows=True))
        assert reconciled() == of_both_books([1, 2, 3])


@pytest.mark.parametrize("manager", ["method", "tenant or none"])
def test_a_hidden_ban_still_bans_in_a_new_tenant(app, declare, reconciled, ringward_client, monkeypatch, manager):
    from django.conf import settings

    from ringward_client.django import check_declarations, testing

    ringward_client.write_schema(BANS)
    monkeypatch.setattr(app.Alive, "get_queryset", (app.FOLLOWED | app.REFUSED)[manager])
    declare("shares.person")
    testing.load_rows(["default"], settings.RINGWARD)
    assert stored(ringward_client) == reconciled() == of_both_books([1, 2, 3])
    assert "keep that with all_rows=True" in check_declarations()[0].msg


@pytest.mark.slow
def test_a_relation_that_grants_and_bans_needs_the_option(app, declare, reconciled, ringward_client):
    from ringward_client.django import check_declarations, outbox_status

    declare("shares.person")
    reconciled()
    ringward_client.write_schema(BANS.replace("not owner", "not owner  permission appeal = owner"))
    assert [each.id for each in check_declarations()] == ["ringward_client.E002"]
    app.Share.objects.filter(book=1, person=1).update(deleted=True)
    assert "all_rows=False" in outbox_status().refused["doc:1"]
    app.Share._base_manager.filter(book=2, person__in=[1, 3]).delete()
    assert "doc:2#owner@person:1" not in stored(ringward_client)
    declare(Related("shares.person", all_rows=False))
    assert (reconciled(), check_declarations()) == (of_both_books([2]), [])


def test_where_takes_a_wrapped_constant_and_another_column(app, declare, reconciled, ringward_client):
    declare(Related("shares.person", where={"state": app.models.Value("banned"), "person": app.models.F("tenant")}))
    assert reconciled() == of_both_books([1])
    app.Share.objects.update(tenant=9)
    assert stored(ringward_client) == set()


def test_a_manager_with_an_unknown_instruction_is_refused(declare, monkeypatch):
    from ringward_client.django import managers

    monkeypatch.setattr(managers, "_NAME_OPERATIONS", managers._NAME_OPERATIONS - {"LOAD_GLOBAL"})
    with pytest.raises(InvalidDeclaration, match=r"Alive .* LOAD_GLOBAL is unknown"):
        declare(Related("shares.person", all_rows=False))


def test_where_replaces_the_managers_condition_on_its_column(app, declare, reconciled, monkeypatch):
    monkeypatch.setattr(app.Alive, "get_queryset", app.REFUSED["branch"])
    declare(Related("shares.person", where={"deleted": True}))
    assert reconciled() == of_both_books([3])


def test_a_source_names_the_columns_that_it_reads(app, declare, monkeypatch):
    def reads(*declared):
        return {(str(column), key and key.name) for column, key in declare(*declared).reads}

    assert reads("sharers", "Novel") == {("library.Novel.book_ptr", "book")}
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
    declare(Related("shares.person", where=where))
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
