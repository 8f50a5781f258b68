"""The tests of a Django project never reach its real tenant, under ``manage.py test`` and pytest."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
import sqlalchemy as sa

from tests.sdk.drive import stored

SCHEMA = "entity user {} entity note { relation owner @user }"
REAL = {"note:1#owner@user:real"}

MODELS = """
from django.db import models
from ringward_client import Entity, Related

class Note(models.Model):
    id = models.IntegerField(primary_key=True)
    owner = models.TextField()
    __ringward__ = Entity(relations={"owner": Related("owner", type="user")})
"""
MIGRATION = """
from django.db import migrations, models
from ringward_client.django import reconcile

def load(apps, _):
    apps.get_model("notes.Note").objects.create(id=9, owner="migrated")
    reconcile(repair=True)

class Migration(migrations.Migration):
    dependencies = [("ringward_client", "0001_initial")]
    operations = [
        migrations.CreateModel("Note", [("id", models.IntegerField(primary_key=True)), ("owner", models.TextField())]),
        migrations.RunPython(load),
    ]
"""
MANAGE = """
import multiprocessing, os
from django.core.management import execute_from_command_line

if __name__ == "__main__":
    multiprocessing.set_start_method(os.environ.get("START", "fork"))
    execute_from_command_line()
"""
PRELUDE = f"""
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.test import TestCase, TransactionTestCase, override_settings
from notes.models import Note
from ringward_client.django import client, deliver, outbox_status, reconcile

SCHEMA = {SCHEMA!r}

def owners():
    return {{str(each).rpartition(":")[2] for each in client().relationships()}}
"""
UNPREPARED = """
class Commits(TransactionTestCase):
    def test_plain(self):
        Note.objects.create(id=1, owner="ann")
        reconcile(repair=True)
        assert (deliver(), outbox_status().undelivered > 0) == (0, True)
        self.assertRaisesMessage(ImproperlyConfigured, "RINGWARD_TEST", client().write, "note:2#owner@user:ann")

    @override_settings(RINGWARD={**settings.RINGWARD, "timeout": 30})
    def test_same_tenant(self):
        Note.objects.create(id=1, owner="ann")

@override_settings(RINGWARD=settings.OTHER)
class Overridden(TransactionTestCase):
    def test_other_tenant(self):
        Note.objects.create(id=1, owner="ann")
        assert "ann" in owners()
"""
SHARED_TENANT = """
class Commits(TransactionTestCase):
    def test_writes(self):
        Note.objects.create(id=2, owner="ann")
        assert "ann" in owners()
        client().write("note:7#owner@user:ann")
"""
CLASS_DATA = """
class Data(*BASES):
    @classmethod
    def setUpTestData(cls):
        Note.objects.create(id=1, owner="ann")
        deliver()

    def test_first(self):
        assert owners() == {"ann", "migrated"}
        Note.objects.filter(id=1).update(owner="ben")
        deliver()
        assert owners() == {"ben", "migrated"}

    test_second = test_first

class Again(Data):
    pass
"""
MIXIN = """
from ringward_client.django.testing import RingwardTestMixin
from ringward_client.models import OutboxMark

class Isolated(RingwardTestMixin):
    ringward_schema = SCHEMA

BASES = Isolated, TestCase

class Flushed(Isolated, TransactionTestCase):
    def _post_teardown(self):
        with self.assertNoLogs("ringward_client"), override_settings(RINGWARD_TEST=settings.OTHER | {"tenant": "bare"}):
            super()._post_teardown()

    def test_first(self):
        assert not OutboxMark.objects.filter(entity="note:5")
        Note.objects.create(id=5, owner="ann")
        assert "ann" in owners()

    test_second = test_first
"""
FIXTURES = """
import pytest

BASES = (TestCase,)

@pytest.fixture(scope="session")
def ringward_address():
    return settings.OTHER["address"]

@pytest.fixture
def ringward_schema():
    return SCHEMA
"""
# What pytest-django does, as far as these tests need it.
CONFTEST = """
import django, pytest
from django.test.utils import setup_databases, teardown_databases

django.setup()

@pytest.fixture(scope="session", autouse=True)
def databases():
    created = setup_databases(0, False)
    yield
    teardown_databases(created, 0)
"""
PYTEST = ("-m", "pytest", "-p", "ringward_client.pytest_plugin", "notes/tests.py")


@pytest.fixture
def ringward_schema():
    return SCHEMA


@pytest.fixture
def project(tmp_path, application_uri, ringward_client, ringward_address, ringward_tenant):
    """Runs Python in a project, and returns what its real tenant has afterwards."""
    url = sa.make_url(application_uri)
    database = {"ENGINE": "django.db.backends.sqlite3", "NAME": str(tmp_path / "test_only_by_name.db")}
    if url.host:
        place = {"HOST": url.host, "PORT": url.port, "USER": url.username, "NAME": url.database}
        database = {"ENGINE": "django.db.backends.postgresql", **place}
    real = {"address": ringward_address, "tenant": ringward_tenant, "timeout": 60}
    other = {**real, "tenant": f"{ringward_tenant}-other"}
    ringward_client.write(*REAL)
    ringward_client.using(tenant=other["tenant"]).write_schema(SCHEMA)
    (tmp_path / "notes/migrations").mkdir(parents=True)

    def run(*words, tests="", setting="", **variables):
        for name, text in {
            "settings": "INSTALLED_APPS = ['django.contrib.auth', 'django.contrib.contenttypes', 'ringward_client',"
            f" 'notes']\nDATABASES = dict(default={database})\nRINGWARD = {real}\nOTHER = {other}\n{setting}",
            "manage": MANAGE,
            "conftest": CONFTEST,
            "notes/__init__": "",
            "notes/models": MODELS,
            "notes/tests": PRELUDE + tests,
            "notes/migrations/__init__": "",
            "notes/migrations/0001_initial": MIGRATION,
        }.items():
            (tmp_path / f"{name}.py").write_text(text)
        variables |= {
            "DJANGO_SETTINGS_MODULE": "settings",
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
            "PYTHONPATH": str(Path(__file__).parents[3] / "sdk/python"),
        }
        subprocess.run([sys.executable, *words], cwd=tmp_path, env=os.environ | variables, check=True)
        return stored(ringward_client)

    return run


@pytest.mark.extended
def test_a_suite_without_a_test_tenant_delivers_nothing(project):
    assert project("manage.py", "test", tests=UNPREPARED) == REAL


@pytest.mark.extended
@pytest.mark.parametrize("start", ["fork", "spawn"])
def test_parallel_workers_deliver_nothing(project, start):
    assert project("manage.py", "test", "--parallel=2", tests=UNPREPARED, START=start) == REAL


@pytest.mark.extended
def test_a_kept_database_delivers_nothing(project):
    for words in ["--keepdb"], ["--keepdb"], ["--noinput"]:
        assert project("manage.py", "test", *words, tests=UNPREPARED) == REAL


@pytest.mark.slow
@pytest.mark.parametrize("workers", ["1", pytest.param("2", marks=pytest.mark.extended)])
def test_the_mixin_gives_each_test_a_tenant_with_the_class_data(project, workers):
    words = ("manage.py", "test", "--parallel", workers)
    assert project(*words, tests=MIXIN + CLASS_DATA, setting="RINGWARD_TEST = OTHER") == REAL


@pytest.mark.extended
def test_the_plugin_gives_each_test_a_tenant_with_the_class_data(project):
    assert project(*PYTEST, tests=FIXTURES + CLASS_DATA) == REAL


@pytest.mark.extended
def test_one_line_keeps_the_tenant_of_a_test_settings_module(project):
    found = project("manage.py", "test", tests=SHARED_TENANT, setting="RINGWARD_TEST = RINGWARD")
    assert "note:7#owner@user:ann" in found
    assert "note:2#owner@user:ann" not in found  # the flush after the test has deleted its row


@pytest.mark.extended
def test_an_empty_fixture_keeps_the_setting(project):
    tests = f"{FIXTURES}{CLASS_DATA}\n@pytest.fixture\ndef ringward_django():\n    yield"
    assert "note:1#owner@user:ben" in project(*PYTEST, "-k", "Again and first", tests=tests)


@pytest.mark.extended
def test_the_real_database_delivers_in_a_shell_with_the_test_environment(project):
    script = (
        "from django.core.management import call_command; call_command('migrate')\n"
        "from django.test.utils import setup_test_environment; setup_test_environment()\n"
        "from notes.tests import *; Note.objects.create(id=1, owner='ann'); assert 'ann' in owners()"
    )
    assert "note:1#owner@user:ann" in project("manage.py", "shell", "-c", script, setting="RINGWARD_TEST = OTHER")
