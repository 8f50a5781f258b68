"""Declared Django models stay equal to Ringward, and the backend obeys it."""
# ruff: noqa: PLC0415 - Django must be configured first, and slow imports would delay every test run
# ruff: noqa: ARG001 - fixtures that only set something up

import io
import json
import re

import pytest

from ringward_client import CallFailed, InvalidDeclaration, TooMany
from ringward_client.pytest_plugin import ringward_django
from tests.sdk.drive import SCHEMA, stored
from tests.sdk.drive.fixtures import app, configured, outage, ringward_schema
from tests.sdk.outboxes import on_sqlite

__all__ = ("app", "configured", "outage", "ringward_django", "ringward_schema")


def manage(*words):
    from django.core.management import call_command

    output = io.StringIO()
    try:
        call_command(*words, stdout=output, stderr=output)
    except SystemExit as ended:
        return ended.code, output.getvalue()
    return 0, output.getvalue()


def test_a_delivery_does_not_commit_a_transaction_of_raw_sql(app, ringward_client):
    from django.db import connection

    with connection.cursor() as cursor:
        for statement in ("BEGIN", "INSERT INTO drive_folder VALUES ('f', 1)", "ROLLBACK"):
            cursor.execute(statement)
    assert (app.Folder.objects.count(), stored(ringward_client)) == (0, set())


@pytest.mark.slow
def test_each_way_of_writing_is_delivered_with_its_commit(app, ringward_client):
    ann, ben, cy = app.users
    team, other = app.Team.objects.create(), app.Team.objects.create()
    folder = app.Folder.objects.create(id="f", owner=ann)
    document = app.Document.objects.create(owner=ann, folder=folder)
    membership = team.memberships.create(user=cy, role="admin")
    document.viewers.add(ben)
    document.teams.add(team)
    assert stored(ringward_client) == {
        "folder:f#owner@user:1",
        "document:1#parent@folder:f",
        "document:1#owner@user:1",
        "document:1#viewer@user:2",
        "document:1#viewer@team:1#member",
        "team:1#member@user:3",
        "team:1#admin@user:3",
    }
    documents = app.Document.objects
    for change in (
        ben.shared.clear,
        lambda: document.viewers.set([ann, cy]),
        lambda: app.Document.viewers.through.objects.filter(user=ann).delete(),
        lambda: app.Draft(pk=1, owner=ben).save(update_fields=["owner"]),
        lambda: app.Membership(pk=membership.pk, team=other, user=cy).save(),
        membership.delete,
        lambda: documents.bulk_create([app.Document(owner=ann), app.Document(pk=50)]),
        lambda: documents.bulk_create([app.Document(owner=cy)], ignore_conflicts=True),
        lambda: documents.filter(owner=ann).update(owner=ben),
        lambda: documents.bulk_update([app.Document(pk=50, public=True)], ["public"]),
        lambda: folder.document_set.add(documents.get(pk=50)),
        lambda: app.Contract.objects.create(owner=cy),
        lambda: app.Contract.objects.update(public=True),
        lambda: app.Contract.objects.get().delete(),
        team.delete,
        ben.delete,
        ann.delete,
    ):
        token = ringward_client.write()
        change()
        assert next(ringward_client.watch(token)).snap_token != token
        report = app.ringward.reconcile()
        assert (report.examples, report.undelivered) == ([], 0)


def test_a_rollback_changes_nothing_and_a_deletion_removes_both_sides(app, ringward_client):
    from django.db import transaction

    ann, ben, _ = app.users
    with transaction.atomic():
        with transaction.atomic():
            app.Document.objects.create(pk=1, owner=ben)
            transaction.set_rollback(True)
        documents = [app.Document.objects.create(pk=number, owner=ann, public=True) for number in (2, 3)]
        assert not stored(ringward_client)
    ringward_client.write("document:2#guest@user:3", "document:3#guest@user:2")
    documents[0].delete()
    ben.delete()
    assert stored(ringward_client) == {"document:3#owner@user:1"}
    assert not ringward_client.check("user:9", "view", "document:2")


def test_a_row_whose_own_id_is_refused_blocks_no_other_until_it_is_deleted(app, ringward_client):
    app.Folder.objects.bulk_create(
        app.Folder(id=name, owner=app.users[0]) for name in ("", "a b", "*", "x" * 2000, "f")
    )
    assert (stored(ringward_client), len(app.ringward.outbox_status().refused)) == ({"folder:f#owner@user:1"}, 4)
    app.Folder.objects.exclude(id="f").delete()
    assert (stored(ringward_client), app.ringward.outbox_status()) == ({"folder:f#owner@user:1"}, (0, 0, {}))


@pytest.mark.slow
def test_the_commands_deliver_after_an_outage_and_repair_a_lost_change(app, ringward_client, outage):
    from django.db import connection

    with outage:
        app.Document.objects.create(owner=app.users[0])
        code, status = manage("ringward", "status", "--max-age=0")
        assert (code, json.loads(status)["undelivered"]) == (1, 1)
        assert manage("ringward", "deliver", "--once")[0] == 2
        assert "ringward_client.W001" in manage("check")[1]
    assert manage("ringward", "deliver", "--once") == (0, "delivered 1 entities, 0 left\n")
    manage("ringward", "uninstall")
    connection.cursor().execute("UPDATE drive_document SET owner_id = 2")
    code, output = manage("ringward", "reconcile")
    assert (code, output.splitlines()[:2]) == (1, ["extra document:1#owner@user:1", "missing document:1#owner@user:2"])
    assert manage("ringward", "reconcile", "--repair", "--max-deletions=0")[0] == 2
    code, output = manage("ringward", "reconcile", "--repair")
    assert (code, output.splitlines()[0]) == (0, "compared 2, repaired 1 missing, 1 extra, 0 differing")
    assert "the outbox triggers of document" in output
    assert stored(ringward_client) == {"document:1#owner@user:2"}
    assert manage("makemigrations", "ringward_client", "--check", "--dry-run")[0] == 0


def test_missing_triggers_fail_verify_and_the_status_until_migrate_has_them_repaired(app, ringward_client):
    app.Document.objects.create(owner_id=1)
    manage("ringward", "uninstall")
    app.Document.objects.update(owner=2)
    with pytest.raises(InvalidDeclaration, match=r"triggers of document on drive_document.* run manage\.py migrate"):
        app.ringward.verify()
    assert [*app.ringward.outbox_status().unrecorded] == ["team", "folder", "document", "user"]
    assert manage("ringward", "status")[0] == 1
    assert manage("migrate", "--run-syncdb")[0] == 0
    app.ringward.verify()
    assert manage("ringward", "deliver", "--once")[0] == 0
    assert (stored(ringward_client), manage("ringward", "status")[0]) == ({"document:1#owner@user:2"}, 0)


@on_sqlite
def test_a_database_without_our_triggers_fails_the_check_but_not_migrate(app, monkeypatch, capsys):
    from django.core.management import load_command_class
    from django.db import connections

    monkeypatch.setattr(connections["default"], "vendor", "mysql")
    found = app.ringward.check_declarations(databases=["default"])
    assert {(each.id.partition(".")[2], each.is_serious()) for each in found} == {("E005", True), ("W002", False)}
    with monkeypatch.context() as patch:
        patch.setattr("django.core.checks.run_checks", app.ringward.check_declarations)
        load_command_class("django.core", "migrate").check(databases=["default"])  # raises if there is an error
    assert re.search(r"WARNINGS:\n.*E005", capsys.readouterr().err)
    assert "ringward reconcile" in app.ringward.check_declarations()[0].msg
    with pytest.raises(InvalidDeclaration, match="needs PostgreSQL or SQLite"):
        app.ringward.verify()


@pytest.mark.slow
def test_a_schema_that_lacks_a_declared_relation_fails_the_check(app, ringward_client):
    from django.core.management.base import SystemCheckError

    assert manage("check")[0] == 0
    ringward_client.write_schema(SCHEMA.replace("relation admin @user", ""))
    with pytest.raises(SystemCheckError, match=r"E002\) the schema has no relation team.admin"):
        manage("check")


@pytest.mark.parametrize("ringward_schema", ["entity user {}"])
def test_the_plugin_verifies_the_declarations(ringward_schema):
    from ringward_client.django import client

    with pytest.raises(InvalidDeclaration, match="no entity type 'document'"):
        client()


def test_the_backend_and_the_filter_take_the_same_names(app, ringward_client, ringward_address):
    from asgiref.sync import async_to_sync
    from django.contrib.auth.models import AnonymousUser
    from django.test import override_settings

    ann, permitted = app.users[0], app.ringward.permitted
    first, *_ = app.Draft.objects.bulk_create(app.Draft(pk=number, public=number == 3) for number in (1, 2, 3))
    ringward_client.write(*(f"document:{each}#guest@user:1" for each in ("1", "002", "plan", "9" * 30)))
    drafts = app.Draft.objects.order_by("pk")

    def visible(user, name="view"):
        keys = [each.pk for each in permitted(user, name, drafts)]
        assert keys == [each.pk for each in drafts if user.has_perm(name, each)]
        return keys

    assert [visible(ann, name) for name in ("view", "drive.view_draft", "drive.view_document")] == [[1, 3]] * 3
    assert async_to_sync(ann.ahas_perm)("view", first)
    assert (
        visible(ann, "other.view_document")
        == visible(app.User(pk=1, is_active=False))
        == visible(AnonymousUser())
        == []
    )
    with override_settings(RINGWARD_ANONYMOUS="user:anonymous"):
        assert visible(AnonymousUser()) == [3]
    for name, thing in (("print", first), ("can-print", first), ("view", app.Membership(pk=1)), ("view", "text")):
        assert not ann.has_perm(name, thing)
    with pytest.raises(TooMany):
        permitted(ann, "view", drafts, limit=2)
    app.Folder.objects.create(id="f", owner=ann).document_set.add(drafts[1])
    assert visible(ann) == [1, 2, 3]
    assert "folder_id" in str(permitted(ann, "view", drafts).values("pk").query)
    with override_settings(RINGWARD={"address": ringward_address, "tenant": "empty"}), pytest.raises(CallFailed):
        ann.has_perm("view", first)


def test_the_last_generated_key_stays_that_of_the_application(app, ringward_client):
    from django.db import connection

    app.Document.objects.create().viewers.set(app.users)
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO drive_document (title, public, owner_id) VALUES ('', false, 1)")
        cursor.execute("SELECT last_insert_rowid()" if connection.vendor == "sqlite" else "SELECT lastval()")
        assert cursor.fetchall() == [(2,)]
    assert "document:2#owner@user:1" in stored(ringward_client)


def test_a_manual_commit_is_delivered(app, ringward_client):
    from django.db import connection

    membership = app.Team.objects.create().memberships.create(user_id=1)
    connection.set_autocommit(False)
    membership.delete()
    connection.commit()
    connection.set_autocommit(True)
    assert stored(ringward_client) == set()
