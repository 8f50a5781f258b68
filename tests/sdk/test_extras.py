"""The extras for FastAPI, Django and SQLAlchemy, with the real libraries and a real node."""
# ruff: noqa: PLC0415 - Django must be configured first, and slow imports would delay every test run

from types import SimpleNamespace
from uuid import UUID, uuid4

import pytest
import sqlalchemy as sa

from ringward.bench.processes import free_port
from ringward_client import AsyncClient, TooMany
from ringward_client.sqlalchemy import permitted, permitted_async

IDS = ("1", "3", "002", "plan", "9" * 30)  # only 1 and 3 name rows


async def test_a_select_has_the_permitted_rows(ringward_client, ringward_async_client):
    name = uuid4()
    ringward_client.write(*(f"document:{each}#owner@user:ann" for each in (*IDS, name)))
    table = sa.Table("document", sa.MetaData(), sa.Column("id", sa.Integer), sa.Column("name", sa.Uuid))
    engine = sa.create_engine("sqlite://")
    with engine.begin() as database:
        table.create(database)
        database.execute(table.insert(), [{"id": n, "name": name if n == 2 else UUID(int=n)} for n in (1, 2, 3)])

        def rows(condition):
            return list(database.scalars(sa.select(table.c.id).where(condition)))

        assert rows(permitted(ringward_client, "user:ann", "view", "document", table.c.id)) == [1, 3]
        assert rows(permitted(ringward_client, "user:bob", "view", "document", table.c.id)) == []
        async with ringward_async_client as authz:
            assert rows(await permitted_async(authz, "user:ann", "view", "document", table.c.name)) == [2]
    engine.dispose()
    with pytest.raises(TooMany):
        permitted(ringward_client, "user:ann", "view", "document", table.c.id, limit=2)


@pytest.fixture(scope="module")
def site():
    import django
    from django.conf import settings
    from django.db import connection, models

    if not settings.configured:
        settings.configure(
            INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"],
            DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
            AUTHENTICATION_BACKENDS=["django.contrib.auth.backends.ModelBackend", "ringward_client.django.Backend"],
            TIME_ZONE=None,  # Django would set the zone of the whole process
        )
        django.setup()
    from django.contrib.auth.models import AnonymousUser, User

    class Document(models.Model):
        class Meta:
            app_label = "drive"

    with connection.schema_editor() as editor:
        editor.create_model(Document)
    Document.objects.bulk_create(Document(pk=number) for number in (1, 2, 3))
    yield SimpleNamespace(Document=Document, User=User, anonymous=AnonymousUser())
    connection.connection.close()


@pytest.mark.extended
def test_django_checks_objects_and_filters_querysets(site, ringward_client, ringward_address, ringward_tenant):
    from asgiref.sync import async_to_sync
    from django.test import override_settings

    from ringward_client.django import permitted as permitted_rows

    ringward_client.write(*(f"document:{each}#owner@user:7" for each in IDS))
    ann, inactive = site.User(pk=7), site.User(pk=7, is_active=False)
    documents = site.Document.objects.order_by("pk")
    first = documents[0]
    with override_settings(RINGWARD={"address": ringward_address, "tenant": ringward_tenant, "timeout": 60}):
        assert [ann.has_perm("drive.view_document", each) for each in documents] == [True, False, True]
        assert async_to_sync(ann.ahas_perm)("view", first)
        assert not ann.has_perm("other.view_document", first)
        assert [each.pk for each in permitted_rows(ann, "view", documents)] == [1, 3]
        for user in (inactive, site.anonymous):
            assert not user.has_perm("view", first)
            assert not permitted_rows(user, "view", documents)
        with pytest.raises(TooMany):
            permitted_rows(ann, "view", documents, limit=2)


async def status_of(client, path):
    from fastapi import FastAPI

    from ringward_client.fastapi import Guard

    app, sent = FastAPI(), []
    guard = Guard(client, subject=lambda: "user:ann")
    app.get("/{name}", dependencies=[guard.require("view", "document:{name}")])(lambda name: name)

    async def send(message):
        sent.append(message)

    async with client:
        await app({"type": "http", "method": "GET", "path": path, "headers": [], "query_string": b""}, None, send)
    return sent[0]["status"]


async def test_fastapi_tells_denials_from_outages(ringward_client, ringward_async_client):
    ringward_client.write("document:plan#owner@user:ann")
    paths = ("/plan", "/other", "/plan#owner", "/a<b")
    assert [await status_of(ringward_async_client, path) for path in paths] == [200, 403, 403, 403]
    assert await status_of(AsyncClient(f"127.0.0.1:{free_port()}", timeout=0.2), "/plan") == 503
