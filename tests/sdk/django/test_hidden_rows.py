"""A default manager hides a parent: which columns do that, and what becomes of the relationships to the parent."""
# ruff: noqa: PLC0415 - Django must be configured first

from types import SimpleNamespace

import pytest

from ringward_client import Entity, InvalidDeclaration, Related
from ringward_client.pytest_plugin import ringward_django
from tests.sdk.drive import stored
from tests.sdk.drive.fixtures import hide
from tests.sdk.library.fixtures import app, reconciled
from tests.support.extended import if_slow

__all__ = ("app", "hide", "reconciled", "ringward_django")

both_databases = pytest.mark.parametrize("application_uri", ["sqlite", *if_slow("postgres")], indirect=True)
on_sqlite = pytest.mark.parametrize("application_uri", ["sqlite"], indirect=True)

READER = SimpleNamespace(pk=9, is_active=True, ringward_type="person")


@pytest.fixture
def ringward_schema():
    return """
    entity user {}  entity person {}
    entity shelf {
      relation parent @shelf  relation viewer @person  relation banned @person
      permission view = viewer or parent.view
    }
    entity doc {
      relation shelf @shelf  relation viewer @person @user
      permission view = (viewer or shelf.view) not shelf.banned
    }
    """


@pytest.fixture
def declare(app, monkeypatch):
    from django.test import override_settings

    def declare(shelf, *, parent=None, viewer=Related("readers", all_rows=True)):  # noqa: B008 - it is frozen
        monkeypatch.setattr(app.Reprint, "__ringward__", None, raising=False)
        entity = Entity("doc", relations={"shelf": shelf, "viewer": viewer})
        monkeypatch.setattr(app.Book, "__ringward__", entity, raising=False)
        monkeypatch.setattr(app.Shelf, "__ringward__", parent and Entity(relations={"parent": parent}), raising=False)
        with override_settings(RINGWARD_TYPES={}):  # a changed setting clears the caches
            pass

    with override_settings(RINGWARD_TYPES={}):
        yield declare


@pytest.fixture
def shelves(app, reconciled, ringward_client):  # noqa: ARG001 - it creates the books
    """Book n is on shelf n, by its key and by a placement. Shelf 2 is in shelf 1, which the reader may view."""
    for n, parent in ((1, None), (2, 1), (3, None)):
        app.Shelf.objects.create(pk=n, parent_id=parent)
    for n in (1, 2):
        app.Book.objects.filter(pk=n).update(shelf=n)
        app.Placement.objects.create(book_id=n, shelf_id=n)
    ringward_client.write("shelf:1#viewer@person:9")
    return app.Shelf._base_manager


def viewable(app):
    """Return the books that the reader may view, on which lists and checks must agree."""
    from ringward_client.django import Backend, permitted

    listed = sorted(permitted(READER, "view", app.Book.objects).values_list("pk", flat=True))
    assert listed == [n for n in (1, 2) if Backend().has_perm(READER, "view", app.Book(n))]
    return listed


def links(client):
    return {each for each in stored(client) if "#shelf@" in each}


@both_databases
@pytest.mark.parametrize("path", ["shelf", "placement.shelf"])
def test_hiding_a_parent_revokes_what_it_granted_unless_all_rows_count(app, declare, reconciled, shelves, path):
    declare(Related(path, all_rows=False), parent=Related("parent", all_rows=False))
    reconciled()
    for hidden, expected in ((1, []), (2, [1]), (3, [1, 2])):
        shelves.update(deleted=app.Q(pk=hidden))
        assert viewable(app) == expected
    declare(Related(path, all_rows=True), parent=Related("parent", all_rows=True))
    reconciled()
    shelves.update(deleted=True)
    assert viewable(app) == [1, 2]


@on_sqlite
def test_a_list_still_tests_the_key_to_a_parent_that_can_be_hidden(app, declare, reconciled, shelves, ringward_client):
    from ringward_client.django import permitted

    declare(Related("shelf", all_rows=False))
    reconciled()
    app.Book.objects.bulk_create(app.Book(author_id=1, shelf_id=1) for _ in range(5))
    assert permitted(READER, "view", app.Book.objects, limit=3).count() == 6
    ringward_client.write("shelf:1#banned@person:9")
    app.Book.objects.get(pk=1).readers.add(app.Person.objects.create(pk=9).pk)
    assert viewable(app) == []
    shelves.update(deleted=True)  # which takes the shelf's bans along
    assert viewable(app) == [1]


@on_sqlite
@pytest.mark.usefixtures("shelves")
def test_each_key_to_a_parent_that_can_be_hidden_needs_the_choice(app, declare, hide):
    from ringward_client.django import check_declarations

    def named():
        return [each.msg.split()[0] for each in check_declarations() if each.id.endswith("E004")]

    declare("shelf", parent="parent")
    assert sorted(named()) == ["doc.shelf", "shelf.parent"]
    with pytest.raises(InvalidDeclaration, match=r"Related\('shelf', all_rows=False\)"):
        viewable(app)
    declare(Related("placement.shelf", where={"deleted": False}))
    assert named() == ["doc.shelf"]
    hide(app.Book.buyer.field.related_model, is_active=False)  # such a user cannot sign in
    declare(Related("shelf", all_rows=True), viewer="buyer")
    assert named() == []


@on_sqlite
@pytest.mark.usefixtures("shelves")
def test_the_manager_of_a_parent_has_its_arguments(app, declare, monkeypatch):
    from ringward_client.django import check_declarations

    manager = app.Alive(hides=False)
    manager.model = app.Shelf
    monkeypatch.setattr(app.Shelf._meta, "default_manager", manager)
    declare("shelf")
    assert check_declarations() == []


@both_databases
@pytest.mark.parametrize("has_migrated", [False, True])
def test_without_the_choice_all_revocations_are_delivered(
    app, declare, reconciled, shelves, ringward_client, has_migrated
):
    from ringward_client.django import deliver, outbox_status

    declare(Related("shelf", all_rows=True))
    before = reconciled()
    shelves.filter(pk__in=[1, 3]).update(deleted=True)
    declare("shelf")
    if has_migrated:
        assert reconciled() == before
    app.Book.objects.get(pk=1).readers.remove(1)
    assert stored(ringward_client) == before - {"doc:1#viewer@person:1"}
    app.Book.objects.filter(pk=1).update(shelf=3)
    deliver()
    assert "all_rows=False" in outbox_status().refused["doc:1"]
    assert links(ringward_client) == {"doc:2#shelf@shelf:2"}
    app.Book.readers.through.objects.all().delete()
    shelves.filter(pk=2).delete()
    assert stored(ringward_client) == {"shelf:1#viewer@person:9"}


@on_sqlite
@pytest.mark.parametrize("path", ["shelf", "placement.shelf"])
@pytest.mark.parametrize("obstacle", ["closure", "database"])
@pytest.mark.usefixtures("shelves")
def test_a_parents_manager_that_cannot_be_applied_holds_nothing_back(
    app, declare, reconciled, ringward_client, hide, path, obstacle
):
    from django.db import router

    from ringward_client.django import verify

    with pytest.MonkeyPatch.context() as patch:
        if obstacle == "closure":
            hide(app.Shelf, deleted=True)
        else:
            patch.setattr(router, "db_for_write", lambda model, **_: "other" if model is app.Shelf else "default")
        declare(Related(path, all_rows=False))
        with pytest.raises(InvalidDeclaration, match=r"library\.Shelf .*all_rows=True"):
            verify()
    reconciled()
    for rows in (app.Book.objects, app.Placement.objects):
        rows.filter(pk=1).update(shelf=3)  # whose bans must apply
    app.Placement.objects.filter(pk=2).update(deleted=True)
    assert links(ringward_client) == {"doc:1#shelf@shelf:3", *(["doc:2#shelf@shelf:2"] if path == "shelf" else [])}


def test_the_columns_of_any_filter_are_access_fields(app, monkeypatch):
    from django.db.models import Exists, Manager, OuterRef
    from django.db.models.expressions import RawSQL

    from ringward_client.django.field_rules import is_access_field

    def columns(method):
        manager = type("Hiding", (Manager,), {"get_queryset": method})()
        manager.model = app.Share
        monkeypatch.setattr(app.Share._meta, "default_manager", manager)
        fields = (*app.Share._meta.fields, app.Book.author.field, app.Shelf.ends.field)
        return {each.name for each in fields if is_access_field(each.model, each.name)}

    rows = app.Rows(app.Share)
    known = app.FOLLOWED | app.REFUSED
    for method, expected in (
        (lambda _: rows.order_by("role").annotate(other=app.models.F("state")), set()),
        (known["method"], {"deleted"}),
        (known["either"], {"state"}),
        (known["clock"], {"ends"}),
        (known["two keys"], {"book", "author"}),
        (lambda _: rows.filter(book__shelf__has_end=False), {"book", "ends"}),
        (lambda _: rows.alias(other=app.models.F("tenant") + 1).filter(other__in=[app.models.F("pk")]), {"tenant"}),
        (lambda _: rows.exclude(Exists(app.Book.objects.filter(author=OuterRef("person")))), {"author", "person"}),
        (lambda _: rows.extra(where=["NOT deleted"]), {"deleted"}),
        (lambda _: rows.filter(RawSQL('"ends" IS NULL', [], app.models.BooleanField())), {"ends"}),
    ):
        assert columns(method) == expected
    token = app.TENANT.set(1)
    in_request = [columns(known[each]) for each in ("optional tenant", "tenant or error", "branch")]
    app.TENANT.reset(token)
    assert in_request == [{"tenant"}, {"tenant"}, {"deleted"}]
