"""Fixtures that run the Django application."""
# ruff: noqa: PLC0415 - Django must be configured first, and slow imports would delay every test run
# ruff: noqa: ARG001 - fixtures that only set something up

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from ringward.tools.local.ports import free_port
from ringward_client import operations
from tests.sdk.drive import SCHEMA, settings


@pytest.fixture
def ringward_schema():
    return SCHEMA


@pytest.fixture(scope="module", autouse=True)
def configured():
    settings.configure()


@pytest.fixture(scope="module", autouse=True)
def views_installed():
    settings.configure()
    from django.apps import apps
    from django.test import modify_settings

    with modify_settings(INSTALLED_APPS={"append": ["tests.sdk.drive.views", "rest_framework"]}):
        apps.clear_cache()  # otherwise a document doesn't know of its comments, if they were installed once before
        yield


_prepared = {}  # the SQLite file of each test module that sets MIGRATES_ONCE: migrating takes longer than most tests


@pytest.fixture
def app(application_uri, ringward_django, request):
    from django.contrib.auth.models import Permission, User
    from django.contrib.contenttypes.models import ContentType
    from django.core.management import call_command

    from ringward_client import django as ringward
    from tests.sdk.drive import models

    connection = settings.connect(application_uri)
    file = Path(connection.settings_dict["NAME"]) if connection.vendor == "sqlite" else None
    if file and request.module in _prepared:
        file.write_bytes(_prepared[request.module])
        ContentType.objects.clear_cache()
    else:
        call_command("migrate", run_syncdb=True, verbosity=0, skip_checks=True)
        if file and getattr(request.module, "MIGRATES_ONCE", False):
            _prepared[request.module] = file.read_bytes()
    users = [User.objects.create(username=name, is_staff=True) for name in ("ann", "ben", "cy")]
    for user in users:
        user.user_permissions.set(Permission.objects.all())
    with ringward.client():
        yield SimpleNamespace(**vars(models), User=User, users=users, ringward=ringward)
    connection.close()


@pytest.fixture
def outage(monkeypatch):
    from django.test import override_settings

    monkeypatch.setattr(operations, "_PAUSES_S", ())
    return override_settings(RINGWARD={"address": f"127.0.0.1:{free_port()}"})


@pytest.fixture
def hide(monkeypatch):
    """Make a model's default manager hide the rows that match a filter, as a manager for soft deletion does."""
    from django.db.models import Manager

    def hide(model, **hidden):
        class Live(Manager):
            def get_queryset(self):
                return super().get_queryset().exclude(**hidden)

        manager = Live()
        manager.model = model
        monkeypatch.setattr(model._meta, "default_manager", manager)

    return hide


@pytest.fixture
def hide_folder(app, hide, monkeypatch):
    """Hide a folder, which still counts as the parent of its documents."""
    from ringward_client.django.declared import declarations

    def hide_folder(name):
        (relation, parent), *others = app.Document.__ringward__.relations
        monkeypatch.setattr(
            app.Document.__ringward__, "relations", [(relation, replace(parent, all_rows=True)), *others]
        )
        hide(app.Folder, pk=name)
        declarations.cache_clear()

    yield hide_folder
    declarations.cache_clear()
