"""A Django project whose commands run as processes."""

import shutil

import sqlalchemy as sa

from tests.support.forking import APPLICATION, run_python
from tests.support.programs import ROOT


class Project:
    source = ROOT  # of the client

    def __init__(self, folder, uri, access, models):
        url, self.folder = sa.make_url(uri), folder
        database = {"ENGINE": f"django.db.backends.{'postgresql' if url.host else 'sqlite3'}", "NAME": url.database}
        self.databases = {"default": database | {"HOST": url.host, "PORT": url.port, "USER": url.username}}
        self.settings = {
            "INSTALLED_APPS": ["django.contrib.auth", "django.contrib.contenttypes", "notes", "ringward_client"],
            "RINGWARD_TYPES": {"auth.User": "staff"},
            "DATABASES": self.databases,
            "RINGWARD": access,
        }
        (folder / "notes").mkdir()
        (folder / "notes/models.py").write_text(models)
        self.manage("makemigrations", "notes")

    def manage(self, *words, code=0):
        (self.folder / "settings.py").write_text(f"globals().update({self.settings})")
        variables = {"PYTHONPATH": str(self.source / "sdk/python"), "DJANGO_SETTINGS_MODULE": "settings"}
        for cache in list(self.folder.rglob("__pycache__")):  # Python can miss an edit within the same second
            shutil.rmtree(cache)
        done = run_python("-m", "django", *words, source=APPLICATION, cwd=self.folder, env=variables)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def run(self, code):
        return self.manage("shell", "-c", f"from django.db import connection; from notes.models import *; {code}")
