"""Rows that a manager hides count as they did before an upgrade from a real earlier client."""

import pytest

from ringward.local.ports import free_port
from tests.sdk.drive import stored
from tests.sdk.project import Project
from tests.support.extended import if_extended
from tests.support.programs import ROOT
from tests.support.releases import source_of

pytestmark = [
    pytest.mark.slow,
    pytest.mark.parametrize("application_uri", ["sqlite", *if_extended("postgres")], indirect=True),
]

SCHEMA = """
entity user {}
entity note { relation guest @user  relation ban @user  relation late @user  permission view = (guest or late) not ban }
"""
MODELS = """
from django.db import models
from ringward_client import Entity, Related

class Alive(models.Manager):
    def get_queryset(self):
        return super().get_queryset().filter(hidden=False)

class Note(models.Model):
    __ringward__ = Entity(
        relations={each: Related("roles.name", type="user", where={"kind": each}) for each in ["guest", "ban"]}
    )

class Role(models.Model):
    note = models.ForeignKey(Note, models.CASCADE, related_name="roles")
    kind = models.TextField()
    name = models.TextField()
    hidden = models.BooleanField()
    objects = Alive()

def add(number, using="default"):
    from django.db.transaction import atomic
    with atomic(using):
        note = Note.objects.using(using).create(id=number)
        for kind in ("guest", "ban", "late"):
            for name in ("shown", "hidden"):
                Role(note=note, kind=kind, name=name, hidden=name == "hidden").save(using=using)
"""
NONE = ("filter(hidden=False)", "none()")
LATE = ('"ban"]', '"ban", "late"]')
SHOWN = {"guest@user:shown", "ban@user:shown"}
SAFE = {*SHOWN, "ban@user:hidden"}
ALL = {*SAFE, "guest@user:hidden"}

each_release = pytest.mark.parametrize(
    ("release", "kept"), [("0.2.0", ALL), ("0.3.0", SHOWN), (None, SAFE)], ids=["0.2", "0.3", "new"]
)


@pytest.fixture
def ringward_schema():
    return SCHEMA


@pytest.fixture
def project(tmp_path, application_uri, ringward_address, ringward_tenant):
    access = {"address": ringward_address, "tenant": ringward_tenant, "timeout": 60}
    return Project(tmp_path, application_uri, access, MODELS)


def steps(project, *commands, release=None):
    """Run commands of manage.py, and calls, in one process."""
    project.source = source_of(release) if release else ROOT
    calls = (each if "(" in each else f"manage(['', *{each.split()}])" for each in commands)
    output = project.run("; ".join(["from django.core.management import execute_from_command_line as manage", *calls]))
    project.source = ROOT
    return output


def edit(project, old, new):
    file = project.folder / "notes/models.py"
    file.write_text(file.read_text().replace(old, new))


def notes(rows, *numbers):
    return {f"note:{n}#{each}" for n in numbers for each in rows}


@pytest.mark.extended
@each_release
@pytest.mark.parametrize("first", ["migrate", *if_extended("add(2)", "ringward install", "ringward uninstall")])
def test_an_installation_keeps_its_meaning(project, ringward_client, release, kept, first):
    steps(project, "migrate", "add(1)", release=release)
    output = steps(project, first, "migrate", "add(3)", "ringward deliver --once", "ringward reconcile --repair")
    assert stored(ringward_client) == notes(kept, 1, 3, *[2] * (first == "add(2)"))
    assert ("keep that with all_rows=True" in output) == (kept != SHOWN)
    assert ("keep that with all_rows=False" in output) == (kept != ALL)


@pytest.mark.extended
@each_release
def test_migrate_needs_no_node_and_old_processes_go_on(project, ringward_client, release, kept):
    steps(project, "migrate", "add(1)", release=release)
    access = project.settings["RINGWARD"]
    project.settings["RINGWARD"] = {"address": f"127.0.0.1:{free_port()}", "timeout": 0.2}
    steps(project, "migrate", "add(2)")
    project.settings["RINGWARD"] = access
    steps(project, "add(3)", release=release)
    steps(project, "ringward deliver --once", "ringward uninstall")
    steps(project, "migrate", "add(4)", "ringward reconcile", release=release)
    steps(project, "migrate", "ringward reconcile --repair")
    assert stored(ringward_client) == notes(kept, 1, 2, 3, 4)


@pytest.mark.extended
@each_release
def test_list_filters_follow_the_meaning(project, release, kept):
    guest = "Role.objects.create(note_id=1, kind='guest', name='hidden', hidden=False)"
    steps(project, "migrate", "add(1)", guest, release=release)
    imports = "from ringward_client.django import permitted; from types import SimpleNamespace as User"
    listed = f"{imports}; print('notes:', permitted(User(pk='hidden', is_active=True), 'view', Note.objects).count())"
    assert f"notes: {int(kept == SHOWN)}" in steps(project, "migrate", "ringward reconcile --repair", listed)


@pytest.mark.extended
def test_0_3_without_triggers_is_not_taken_for_0_2(project, ringward_client):
    steps(project, "migrate", "add(1)", "ringward uninstall", release="0.3.0")
    steps(project, "Role.objects.update(hidden=True)")
    assert stored(ringward_client) == notes({"ban@user:shown", "ban@user:hidden"}, 1)


@pytest.mark.extended
@pytest.mark.parametrize("before", ["check", "migrate"])
def test_a_new_declaration_inherits_no_meaning(project, ringward_client, before):
    steps(project, "migrate", "add(1)", release="0.2.0")
    steps(project, before)
    edit(project, *LATE)
    steps(project, "migrate", "ringward reconcile --repair")
    assert stored(ringward_client) == notes({*ALL, "late@user:shown"}, 1)


@pytest.mark.extended
def test_the_option_overrides_the_stored_meaning(project, ringward_client):
    steps(project, "migrate", "add(1)", release="0.2.0")
    steps(project, "migrate", "ringward deliver --once")
    edit(project, "where=", "all_rows=each == 'ban', where=")
    assert "all_rows" not in steps(project, "migrate", "ringward reconcile --repair --allow-mass-deletion")
    edit(project, "all_rows=each == 'ban', ", "")
    steps(project, "add(2)")
    assert stored(ringward_client) == notes(SAFE, 1, 2)


@pytest.mark.extended
def test_a_manager_that_shows_nothing_outside_of_requests_is_still_ignored(project, ringward_client):
    edit(project, *NONE)
    assert "all_rows=True" in project.manage("migrate", code=1)  # a new installation
    steps(project, "migrate", "add(1)", release="0.2.0")
    steps(project, "check", "add(2)", "migrate", "ringward deliver --once", "ringward reconcile")
    assert stored(ringward_client) == notes(ALL, 1, 2)
    edit(project, *LATE)
    assert "note.late" in project.manage("check", code=1)


@pytest.mark.extended
def test_an_outbox_that_delivered_nothing_has_no_meaning(project):
    edit(project, *NONE)
    steps(project, "migrate", release="0.2.0")
    assert "E002" in project.manage("check", code=1)


@pytest.mark.extended
def test_each_database_has_its_own_meaning(project, ringward_client):
    project.databases["old"] = {"ENGINE": "django.db.backends.sqlite3", "NAME": "old.db"}
    steps(project, "migrate --database=old", "add(1, 'old')", release="0.2.0")
    steps(project, "migrate", "migrate --database=old", "add(2)", "add(3, 'old')")
    assert stored(ringward_client) == notes(ALL, 1, 3) | notes(SAFE, 2)


@pytest.mark.extended
def test_a_row_that_0_2_missed_does_not_stop_the_application(project, ringward_client):
    edit(project, *NONE)
    steps(project, "migrate", "add(1)", release="0.2.0")
    ringward_client.delete("note:1#guest@user:shown")
    steps(project, "check", "migrate", "ringward reconcile --repair")
    assert stored(ringward_client) == notes(ALL, 1)


@pytest.mark.extended
def test_a_revocation_that_waits_in_the_outbox_is_no_sign_of_0_2(project, ringward_client):
    steps(project, "migrate", "add(1)", "Role._base_manager.filter(hidden=True).delete()", release="0.3.0")
    access = project.settings["RINGWARD"]
    project.settings["RINGWARD"] = {"address": f"127.0.0.1:{free_port()}", "timeout": 0.2}
    steps(project, "Role.objects.update(hidden=True)", "ringward uninstall", release="0.3.0")
    project.settings["RINGWARD"] = access
    steps(project, "migrate", "ringward reconcile --repair")
    assert stored(ringward_client) == notes({"ban@user:shown"}, 1)
