"""``migrate`` installs the triggers of a Django project, also with several databases and row-level security."""

import json
from uuid import UUID, uuid4

import pytest

from tests.sdk.drive import stored
from tests.sdk.outboxes import assert_closed, engine, grant_by_default, restricted, run, stack
from tests.sdk.project import Project
from tests.support.extended import if_extended
from tests.support.programs import ROOT
from tests.support.releases import source_of

__all__ = ("engine", "restricted", "stack")

pytestmark = pytest.mark.slow
each_database = pytest.mark.parametrize("application_uri", ["postgres", *if_extended("sqlite")], indirect=True)

SCHEMA = """entity user {}  entity draft { relation guest @user }
entity note { relation owner @user  relation guest @user  relation other @user }"""
MODELS = """
from django.db import models
from ringward_client import Entity, Related

class User(models.Model):
    id = models.UUIDField(primary_key=True)

class Note(models.Model):
    owner = models.ForeignKey(User, models.DO_NOTHING, db_constraint=False)
    guest = models.TextField(null=True)
    __ringward__ = Entity(relations={"owner": "owner", "guest": Related("guest", type="user")})

class Router:
    def db_for_write(self, model, **_):
        return "users" if model is User else None

    db_for_read = db_for_write

    def allow_migrate(self, db, app_label, model_name=None, **_):
        return (db == "users") == (model_name == "user") if app_label == "notes" else None
"""
MIGRATION = """
from django.db import migrations, models

def change(apps, _):
    apps.get_model("notes.Note").objects.filter(id=1).delete()

class Migration(migrations.Migration):
    dependencies = [("notes", "0001_initial")]
    operations = [
        migrations.RemoveField("note", "guest"),
        migrations.AddField("note", "guest", models.TextField(null=True, default="cy"), preserve_default=False),
        migrations.RunPython(change, migrations.RunPython.noop),
    ]
"""
VIEW = """
class Draft(models.Model):
    guest = models.TextField()
    __ringward__ = Entity(relations={"guest": Related("guest", type="user")})

    class Meta:
        managed = False
"""
TEST = """
from django.test import TestCase
from notes.models import Note
from ringward_client.django import client, deliver, outbox_status, verify

class Notes(TestCase):
    def test_a_change_is_delivered(self):
        verify()
        assert outbox_status() == (0, 0, {})
        Note.objects.create(id=1, owner_id=1, guest="ann")
        assert (deliver(), client().check("user:ann", "guest", "note:1")) == (1, True)
"""
ANN = UUID(int=1)
CREATE = "User.objects.create(id=1); [Note.objects.create(id=n, owner_id=1) for n in (1, 2)]"
OWNERS = {f"note:{n}#owner@user:{ANN}" for n in (1, 2)}


@pytest.fixture
def ringward_schema():
    return SCHEMA


@pytest.fixture
def project(tmp_path, application_uri, ringward_address, ringward_tenant):
    access = {"address": ringward_address, "tenant": ringward_tenant, "timeout": 60}
    return Project(tmp_path, application_uri, access, MODELS)


@each_database
def test_migrations_install_the_triggers_and_are_recorded(project, ringward_client):
    project.manage("migrate")
    project.run(CREATE)
    project.manage("ringward", "uninstall")
    assert "W002" in project.manage("check", "--database=default")
    assert "run manage.py migrate" in project.manage("ringward", "verify", code=1)
    ringward_client.write("note:1#other@user:ben")
    (project.folder / "notes/migrations/0002.py").write_text(MIGRATION)
    project.manage("migrate")
    project.manage("ringward", "verify")
    project.manage("ringward", "deliver", "--once")
    assert stored(ringward_client) == {f"note:2#owner@user:{ANN}", "note:2#guest@user:cy"}
    project.manage("flush", "--noinput")
    assert stored(ringward_client) == set()
    project.manage("migrate", "ringward_client", "zero")
    project.manage("migrate", "notes", "zero")


@pytest.mark.parametrize("application_uri", ["postgres"], indirect=True)
@pytest.mark.parametrize("release", [None, *if_extended("0.10.0")])
def test_migrate_closes_the_outbox_to_default_privileges(project, engine, restricted, ringward_client, release):
    other, role = restricted
    grant_by_default(engine, role)
    if release:
        project.source = source_of(release)
        project.manage("migrate")
        project.source = ROOT
    assert f"closed to {role}" in project.manage("migrate")
    run(
        other,
        f"INSERT INTO notes_note (owner_id) VALUES ('{ANN}'), ('{ANN}')",
        f"INSERT INTO notes_user VALUES ('{ANN}')",
    )
    assert_closed(other)
    project.manage("ringward", "deliver", "--once")
    assert stored(ringward_client) == OWNERS


@pytest.mark.extended
def test_a_changed_declaration_fails_verify_until_its_migration(project, ringward_client):
    project.manage("ringward", "verify", code=1)
    project.run("from ringward_client.django import verify; verify()")  # without tables, nothing can be missed
    project.manage("migrate")
    project.run(CREATE)
    models = MODELS.replace("    guest = ", "    other = models.TextField(default='di')\n    guest = ")
    models = models.replace('"owner": "owner",', '"owner": "owner", "other": Related("other", type="user"),')
    (project.folder / "notes/models.py").write_text(models)
    project.manage("makemigrations")
    assert "triggers of note on notes_note" in project.manage("ringward", "verify", code=1)
    project.manage("migrate")  # SQLite rebuilds the table
    project.manage("ringward", "deliver", "--once")
    project.run("connection.cursor().execute('DELETE FROM notes_note WHERE id = 1').close()")
    project.manage("ringward", "deliver", "--once")
    assert stored(ringward_client) == {f"note:2#owner@user:{ANN}", "note:2#other@user:di"}


@pytest.mark.extended
def test_a_model_on_a_view_fails_verify_but_not_migrate(project):
    (project.folder / "notes/models.py").write_text(MODELS + VIEW)
    project.manage("makemigrations")
    project.manage("migrate")
    project.run("connection.cursor().execute('CREATE VIEW notes_draft AS SELECT id, guest FROM notes_note')")
    assert "ringward reconcile" in project.manage("migrate")
    assert "changes of draft are not recorded" in project.manage("ringward", "verify", code=1)


@pytest.mark.extended
@pytest.mark.parametrize("migrates", [True, False])
def test_a_test_database_has_triggers_with_or_without_migrations(project, migrates):
    project.databases["default"]["TEST"] = {"MIGRATE": migrates}
    project.settings["RINGWARD_TEST"] = project.settings["RINGWARD"]
    (project.folder / "test_notes.py").write_text(TEST)
    assert "Ran 1 test" in project.manage("test", "test_notes", "--noinput")


@pytest.mark.extended
def test_a_database_that_0_9_0_has_migrated_needs_no_renewal(project, ringward_client):
    project.source = source_of("0.9.0")
    project.manage("migrate")
    project.run(CREATE)
    project.source = ROOT
    project.manage("ringward", "verify")
    project.run("Note.objects.get(id=1).delete()")
    assert stored(ringward_client) == {f"note:2#owner@user:{ANN}"}
    project.manage("migrate")
    project.manage("ringward", "status", "--max-age=0")  # a renewal would have left a mark


@pytest.mark.extended
@each_database
def test_a_deletion_in_one_database_needs_no_table_of_the_other(project, ringward_client):
    project.databases["users"] = {"ENGINE": "django.db.backends.sqlite3", "NAME": "users.db"}
    project.settings["DATABASE_ROUTERS"] = ["notes.models.Router"]
    for alias in project.databases:
        project.manage("migrate", f"--database={alias}")
    project.manage("ringward", "--database=users", "uninstall")
    assert "migrate --database users" in project.manage("ringward", "--database=users", "status", code=1)
    project.manage("migrate", "--database=users")
    ringward_client.write(f"note:1#other@user:{ANN}")
    project.run(f"{CREATE}; User.objects.all().delete()")
    project.manage("ringward", "--database=users", "deliver", "--once")
    assert "none of the declared" in project.manage("ringward", "--database=users", "reconcile", "--repair", code=2)
    assert stored(ringward_client) == OWNERS


@pytest.mark.extended
@pytest.mark.parametrize("application_uri", ["postgres"], indirect=True)
def test_row_level_security_needs_a_connection_that_sees_all(project, ringward_client):
    role = f"r{uuid4().hex}"
    project.manage("migrate")
    statements = (
        f"CREATE ROLE {role} LOGIN; GRANT ALL ON ALL TABLES IN SCHEMA public TO {role};"
        " ALTER TABLE notes_note ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON notes_note USING (id = 1)"
    )
    project.run(f"{CREATE}; connection.cursor().execute({statements!r})")
    project.databases["all"] = {**project.databases["default"]}
    project.databases["default"]["USER"] = role
    assert "RINGWARD_DELIVERY_DATABASES" in project.run("Note.objects.update(guest='ben')")
    for command in (("deliver", "--once"), ("reconcile", "--repair")):
        assert "row-level security" in project.manage("ringward", *command, code=2)
    assert stored(ringward_client) == OWNERS
    project.settings["RINGWARD_DELIVERY_DATABASES"] = {"default": "all"}
    project.run("Note.objects.update(guest='cy')")
    assert stored(ringward_client) == {*OWNERS, "note:1#guest@user:cy"}


@pytest.mark.extended
@pytest.mark.parametrize("application_uri", ["sqlite"], indirect=True)
def test_a_foreign_key_in_another_case_names_the_row_that_it_refers_to(project, ringward_client):
    models = MODELS.replace("UUIDField(", "TextField(db_collation='NOCASE', ")
    models = models.replace("primary_key=True)", "primary_key=True); __ringward__ = Entity(relations=['note'])")
    (project.folder / "notes/models.py").write_text(models)
    ringward_client.write_schema(SCHEMA.replace("{}", "{ relation note @note }"))
    project.manage("makemigrations")
    project.manage("migrate")
    project.run("User.objects.create(id='Ann'); Note.objects.create(owner_id='ann')")
    assert stored(ringward_client) == {"note:1#owner@user:Ann", "user:Ann#note@note:1"}
    project.manage("ringward", "reconcile")


@pytest.mark.extended
def test_the_worker_reports_drift_until_it_is_repaired(project, ringward_client):
    project.manage("migrate")
    project.run(CREATE)
    ringward_client.delete(missing := f"note:2#owner@user:{ANN}")
    ringward_client.write(extra := "note:9#guest@user:ben")
    assert f"extra {extra}" in project.run(
        "from django.core.management import call_command; from ringward_client.outbox import drift;"
        "drift._PAGE_SIZE, drift._PAUSE_S, drift._PAUSE_PER_STEP = 1, 0, 0\n"
        "for _ in range(9): call_command('ringward', 'deliver', '--once')"
    )
    status = json.loads(project.manage("ringward", "status", "--fail-on-drift", code=1))
    assert (status["drift"], status["compared_at"] is None) == ([f"extra {extra}", f"missing {missing}"], False)
    project.manage("ringward", "status", "--max-age=0")
    project.manage("ringward", "reconcile", "--repair")
    project.manage("ringward", "status", "--fail-on-drift")


@pytest.mark.extended
@each_database
def test_deliver_sends_nothing_that_may_still_be_rolled_back(project, ringward_client):
    project.manage("migrate")
    imports = "from django.db import transaction; from ringward_client.django import deliver"
    project.run(f"{imports}\nwith transaction.atomic(): {CREATE}; deliver(); transaction.set_rollback(True)")
    assert stored(ringward_client) == set()
