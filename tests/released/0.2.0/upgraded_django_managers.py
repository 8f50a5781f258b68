"""Declarations read all rows: a ban that a manager hides, and shares whose manager needs a request."""

# ruff: noqa: E402

import os
import sys
from importlib import import_module
from pathlib import Path

import django
from django.apps import AppConfig
from django.conf import settings

MODULE = Path(__file__).stem


class App(AppConfig):
    """Imports this file again, as the application's models."""

    name, label = "__main__", "app"

    def import_models(self):
        super().import_models()
        self.models_module = import_module(MODULE)


if __name__ == "__main__":
    settings.configure(
        SECRET_KEY="example",
        ALLOWED_HOSTS=["testserver"],
        ROOT_URLCONF=MODULE,
        INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "ringward_client", "__main__.App"],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "app.db"}},
        DEFAULT_AUTO_FIELD="django.db.models.AutoField",
        AUTHENTICATION_BACKENDS=["django.contrib.auth.backends.ModelBackend", "ringward_client.django.Backend"],
        RINGWARD={"address": os.environ["GRPC"], "timeout": 60},
    )
    django.setup()
    sys.exit("\n".join(import_module(MODULE).failures()) or 0)

from contextvars import ContextVar

from django.contrib.auth.models import User
from django.core.management import call_command
from django.db import models

from ringward_client import Entity
from ringward_client.django import client, permitted, reconcile

SCHEMA = """
entity user {}
entity document { relation viewer @user  relation banned @user  permission view = viewer not banned }
"""
current_org = ContextVar("current_org", default=None)
urlpatterns = []


class Listed(models.Manager):
    def get_queryset(self):
        return super().get_queryset().filter(confidential=False)


class OfCurrentOrg(models.Manager):
    def get_queryset(self):
        rows, org = super().get_queryset(), current_org.get()
        return rows.filter(org=org) if org else rows.none()


class Document(models.Model):
    __ringward__ = Entity(relations={"viewer": "shares.user", "banned": "bans.user"})

    class Meta:
        app_label = "app"


class Share(models.Model):
    document = models.ForeignKey(Document, models.CASCADE, related_name="shares")
    user = models.ForeignKey(User, models.CASCADE)
    org = models.TextField()
    objects = OfCurrentOrg()

    class Meta:
        app_label = "app"


class Ban(models.Model):
    document = models.ForeignKey(Document, models.CASCADE, related_name="bans")
    user = models.ForeignKey(User, models.CASCADE)
    confidential = models.BooleanField()
    objects = Listed()

    class Meta:
        app_label = "app"


def wrong_answers(when):
    for user in User.objects.all():
        listed = permitted(user, "view", Document.objects.all())
        for document in Document.objects.all():
            found = user.has_perm("view", document), document in listed
            if found != (user.username == "guest",) * 2:
                yield f"{when}: {user} on document {document.pk}: check and list give {found}"


def failures():
    client().write_schema(SCHEMA)
    call_command("migrate", run_syncdb=True, verbosity=0)
    call_command("check")
    guest, banned, _ = (User.objects.get_or_create(username=name)[0] for name in ("guest", "banned", "stranger"))
    document = Document.objects.create()
    Ban(document=document, user=banned, confidential=True).save()
    for user in guest, banned:
        Share(document=document, user=user, org="acme").save()
    yield from wrong_answers("after the commit")
    reconcile(repair=True)
    yield from wrong_answers("after a repair")
