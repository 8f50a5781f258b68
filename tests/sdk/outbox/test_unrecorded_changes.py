"""The client reports changes that the triggers miss, and declarations that allow more than they seem to."""

import pytest

from ringward.tools.local.ports import free_port
from ringward_client import InvalidDeclaration, Relationship, SubjectSet
from tests.sdk.drive import stored
from tests.sdk.outboxes import (
    ANN,
    BEN,
    TWO_FOLDERS,
    command,
    engine,
    folders,
    on_postgres,
    on_sqlite,
    ringward_schema,
    run,
    stack,
    start,
)
from tests.sdk.project import Project

__all__ = ("engine", "ringward_schema", "stack", "start")

UP_TO_DATE = "the triggers are up to date"
CONDITION = '[parameters("n?: double", stored, context.data)].all(p, p.n < 5.0)'
CONDITIONAL = """
entity user {}
entity folder { relation owner @user @user:* @grant#holder @grant#holds }
entity grant { relation holder @user  attribute stored string  permission holds = holder and within(stored) }
rule within(stored string) { %s }
"""
SCHEMA = """
entity staff {}
entity group { relation member @staff }
entity box { relation owner @staff  relation guest @staff }
entity note { relation box @box  relation reader @staff @group#member }
"""
MODELS = """
from django.contrib.auth.models import Group, User
from django.db import models
from ringward.tools.local.ports import free_port
from ringward_client import Entity, Related

class Alive(models.Manager):
    def get_queryset(self):
        return super().get_queryset().filter(deleted=False)

class DeclaredGroup(Group):
    __ringward__ = Entity("group", relations={"member": "user"})

    class Meta:
        proxy = True

class Box(models.Model):
    owner, deleted, objects = models.ForeignKey(User, models.CASCADE), models.BooleanField(default=False), Alive()
    __ringward__ = Entity(relations=["owner"])

class Note(models.Model):
    box = models.ForeignKey(Box, models.CASCADE)
    readers, groups = models.ManyToManyField(User, through="Share"), models.ManyToManyField(Group)
    __ringward__ = Entity(
        relations={
            "box": Related("box", all_rows=True),
            "reader": [Related("readers", all_rows=False), Related("groups", relation="member")],
        }
    )

class Share(models.Model):
    note, user = models.ForeignKey(Note, models.CASCADE), models.ForeignKey(User, models.CASCADE)
    deleted, objects = models.BooleanField(), Alive()
"""


def output_of(outbox, name, **options):
    code, output = command(outbox, name, **options)
    assert code == 0, output
    return output


@on_postgres
def test_a_new_partition_is_reported_until_the_renewal(engine, start, ringward_client, caplog):
    partition = "CREATE TABLE {0} PARTITION OF folders FOR VALUES IN ('{0}')".format
    run(engine, "CREATE TABLE folders (id int, owner text, b text) PARTITION BY LIST (owner)", partition("ann"))
    outbox = start(folders())
    run(engine, partition("ben"), TWO_FOLDERS)
    assert "would miss TRUNCATE ben;" in output_of(outbox, "verify")
    caplog.clear()
    output_of(outbox, "deliver", once=True)
    assert "would miss TRUNCATE ben;" in caplog.text
    assert output_of(outbox, "install") == UP_TO_DATE
    run(engine, "TRUNCATE ben")
    assert stored(ringward_client) == {ANN}


@on_sqlite
def test_a_new_unique_index_outdates_the_triggers_until_the_renewal(engine, start, ringward_client):
    outbox = start(folders())
    run(engine, TWO_FOLDERS, "CREATE UNIQUE INDEX one ON folders (lower(owner))")
    assert (command(outbox, "verify")[0], [*outbox.status().unrecorded]) == (1, ["folder"])
    assert output_of(outbox, "install") == UP_TO_DATE
    run(engine, "REPLACE INTO folders (id, owner) VALUES (3, 'BEN')")
    assert stored(ringward_client) == {ANN, "folder:3#owner@user:BEN"}


@on_postgres
def test_the_worker_reports_a_deletion_in_the_replica_role(engine, start, caplog):
    outbox = start(folders())
    run(engine, TWO_FOLDERS)
    run(engine, "SET LOCAL session_replication_role = replica", "DELETE FROM folders WHERE id = 2")
    output_of(outbox, "deliver", once=True)
    assert f"extra {BEN}" in caplog.text


def test_the_worker_reports_the_grants_of_a_recreated_table(engine, start, caplog):
    outbox = start(base := folders())
    run(engine, TWO_FOLDERS)
    run(engine, "DROP TABLE folders")
    base.metadata.create_all(engine)
    assert command(outbox, "deliver", once=True)[0] == 1
    assert "drift: found 2" in caplog.text


@on_sqlite
def test_a_declared_relation_that_accepts_conditions_is_refused(start, ringward_client):
    outbox = start(folders())
    ringward_client.write_schema(CONDITIONAL % 'stored == "parameters"')
    outbox.verify()
    ringward_client.write_schema(CONDITIONAL % CONDITION)
    with pytest.raises(InvalidDeclaration, match=r"folder\.owner accepts conditions"):
        outbox.verify()


@on_sqlite
def test_a_delivery_keeps_the_conditional_rows_of_such_a_relation(engine, start, ringward_client):
    outbox = start(folders())
    ringward_client.write_schema(CONDITIONAL % CONDITION)
    for relation in ("holds", "holder"):
        ringward_client.write(Relationship("folder:1", "owner", SubjectSet("grant:1", relation)))
    run(engine, TWO_FOLDERS)
    outbox.deliver()
    assert {*stored(ringward_client)} == {"folder:1#owner@grant:1#holds", ANN, BEN}
    assert "accepts conditions" in outbox.status().refused["folder:1"]


@pytest.fixture
def project(tmp_path, application_uri, ringward_address, ringward_tenant, ringward_client):
    ringward_client.write_schema(SCHEMA)
    access = {"address": ringward_address, "tenant": ringward_tenant, "timeout": 60}
    return Project(tmp_path, application_uri, access, MODELS)


@pytest.mark.extended
@pytest.mark.parametrize("is_down", [False, True])
def test_flush_revokes_the_grants_of_the_flushed_rows(project, ringward_client, is_down):
    project.manage("migrate")
    project.run("Note.objects.create(box=Box.objects.create(owner=User.objects.create())).groups.create()")
    ringward_client.write("box:1#guest@staff:9", "box:9#guest@staff:1", kept := "box:9#guest@staff:9")
    access = project.settings["RINGWARD"]
    if is_down:
        project.settings["RINGWARD"] = {"address": f"127.0.0.1:{free_port()}", "timeout": 0.2}
    project.manage("flush", "--noinput")
    if is_down:
        project.settings["RINGWARD"] = access
        project.manage("ringward", "deliver", "--once")
    assert stored(ringward_client) == {kept}


@pytest.mark.extended
@on_sqlite
def test_soft_deletion_that_revokes_nothing_is_reported(project):
    (project.folder / "notes/models.py").write_text(MODELS.replace("all_rows=False", "").replace("all_rows=True", ""))
    assert "E004" in project.manage("migrate")
    project.manage("ringward", "deliver", "--once")
    assert "all_rows=False" in project.manage("ringward", "verify", code=2)
    output = project.manage("check", code=1)
    assert [
        each in output for each in ("E004) note.box (from 'box')", "E004) note.reader (from 'readers')", "groups")
    ] == [
        True,
        True,
        False,
    ]
    models = MODELS.replace("all_rows=False", "where={'deleted': False}")
    (project.folder / "notes/models.py").write_text(models)
    project.settings["INSTALLED_APPS"].append("django.contrib.admin")  # whose GroupAdmin needs no mixin
    project.settings["SILENCED_SYSTEM_CHECKS"] = [f"admin.E{each}" for each in range(403, 411)]
    assert "ringward_client" not in project.manage("check")
