"""Fixtures that declare the library's models, and load their rows into Ringward."""
# ruff: noqa: PLC0415 - Django must be configured first

import pytest

from ringward_client import Entity
from tests.sdk.drive import settings, stored


@pytest.fixture(scope="module", autouse=True)
def app():
    settings.configure()
    from django.apps import apps
    from django.test import override_settings

    from ringward_client.django import tracking

    installed = ["django.contrib.auth", "django.contrib.contenttypes", "ringward_client", "tests.sdk.library"]
    with override_settings(INSTALLED_APPS=installed):
        from tests.sdk.library import models

        # These models get their declarations later, so the application has not connected to ``migrate`` by itself.
        tracking.observe(apps.get_app_config("ringward_client"))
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
