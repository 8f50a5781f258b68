"""Django's ``has_perm`` and ``permitted``, without declarations or an installed application."""

import os

import django
from django.apps import apps
from django.conf import settings
from django.core.management import call_command

settings.configure(
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "app.db"}},
    AUTHENTICATION_BACKENDS=["django.contrib.auth.backends.ModelBackend", "ringward_client.django.Backend"],
    RINGWARD={"address": os.environ["GRPC"], "timeout": 60},
)
django.setup()
call_command("migrate", verbosity=0)

from ringward_client.django import client, permitted  # noqa: E402 - needs the settings

Group = apps.get_model("auth.Group")
ann = apps.get_model("auth.User").objects.create(username="ann")
own, other = (Group.objects.create(name=name) for name in ("own", "other"))
client().write_schema("entity user {} entity group { relation member @user permission view = member }")
client().write(f"group:{own.pk}#member@user:{ann.pk}")
assert ann.has_perm("auth.view_group", own)
assert not ann.has_perm("view", other)
assert list(permitted(ann, "view", Group.objects.all())) == [own]
ann.is_active = False
assert not ann.has_perm("view", own)
