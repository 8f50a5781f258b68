"""``migrate`` installs the triggers of a Django project, also with several databases and row-level security."""

import json
from uuid import UUID, uuid4

import pytest

from tests.sdk.drive import stored
from tests.sdk.project import Project
from tests.support.extended import if_extended

pytestmark = pytest.mark.slow
each_database = pytest.mark.parametrize("application_uri", ["postgres", *if_extended("sqlite")], indirect=True)

SCHEMA = "entity user {} entity note { relation owner @user  relation guest @user  relation other @user }"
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
    project.manage("ringward", "uninstall")
    assert "run manage.py migrate" in project.run(CREATE)
    assert "W002" in project.manage("check", "--database=default")
    project.manage("ringward", "verify", code=1)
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


@pytest.mark.extended
@pytest.mark.parametrize("step", ["install", "uninstall"])
@each_database
def test_a_deletion_in_one_database_needs_no_table_of_the_other(project, ringward_client, step):
    project.databases["users"] = {"ENGINE": "django.db.backends.sqlite3", "NAME": "users.db"}
    project.settings["DATABASE_ROUTERS"] = ["notes.models.Router"]
    for alias in project.databases:
        project.manage("migrate", f"--database={alias}")
    project.manage("ringward", "--database=users", step)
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
