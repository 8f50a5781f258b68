"""The extras for FastAPI, Django and SQLAlchemy, with the real libraries and a real node."""
# ruff: noqa: PLC0415 - Django must be configured first, and slow imports would delay every test run

import inspect
import os
import subprocess
import sys
from enum import Enum
from functools import partial
from typing import Annotated
from uuid import UUID, uuid4

import pytest
import sqlalchemy as sa

from ringward.tools.local.ports import free_port
from ringward_client import AsyncClient, Attribute, Everyone, InvalidReference, Match, Relationship, TooMany
from ringward_client.sqlalchemy import permitted, permitted_async
from tests.support.programs import ROOT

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


async def status_of(client, path, subject="user:ann"):
    from fastapi import FastAPI

    from ringward_client.fastapi import Guard

    app = FastAPI()
    guard = Guard(client, subject=lambda: subject)
    app.get("/{name}", dependencies=[guard.require("view", "document:{name}")])(lambda name: name)
    async with client:
        return await response_status(app, path)


async def response_status(app, path, kind="http"):
    sent = []

    async def send(message):
        sent.append(message)

    async def receive():
        return {"type": "websocket.connect"}

    path, _, query = path.partition("?")
    await app(
        {"type": kind, "method": "GET", "path": path, "headers": [], "query_string": query.encode()}, receive, send
    )
    return sent[0].get("status") or sent[0].get("code", sent[0]["type"])


async def test_fastapi_tells_denials_from_outages(ringward_client, ringward_async_client):
    ringward_client.write("document:plan#owner@user:ann")
    paths = ("/plan", "/other", "/plan#owner", "/a<b")
    assert [await status_of(ringward_async_client, path) for path in paths] == [200, 403, 403, 403]
    assert await status_of(AsyncClient(f"127.0.0.1:{free_port()}", timeout=0.2), "/plan") == 503


@pytest.mark.parametrize(("subject", "status"), [("user:ann", 200), (f"user:{None}", 403), ("user:", 403), (None, 403)])
async def test_fastapi_refuses_a_caller_without_an_id(ringward_client, ringward_async_client, subject, status):
    ringward_client.write(Relationship("document:plan", "viewer", Everyone("user")))
    assert await status_of(ringward_async_client, "/plan", subject) == status


def test_a_subject_without_an_id_gets_no_rows_and_no_grant(ringward_client):
    nobody = f"user:{None}"
    for call in (
        lambda: permitted(ringward_client, nobody, "view", "document", sa.column("id")),
        lambda: ringward_client.permissions(nobody, "document:plan"),
        lambda: ringward_client.write(f"document:plan#owner@{nobody}"),
    ):
        with pytest.raises(InvalidReference, match="user:None"):
            call()
    ringward_client.write("document:None#owner@user:ann")
    assert ringward_client.delete(f"document:plan#owner@{nobody}", Match(subject=nobody)).deleted == 0


class Shelf(Enum):
    TOP = "7"


NAME = "0b9f6f0e-7c1d-4e55-9a3b-5d2f4c6e8a10"


@pytest.mark.parametrize("place", ["handler", "alias", "dependency", "prefix"])
@pytest.mark.parametrize(
    ("kind", "secret", "spellings", "public"),
    [
        (int, "7", ("7", "07", "+7", "7.0", "0_7"), "08"),
        (UUID, NAME, (NAME, NAME.upper(), NAME.replace("-", "")), str(UUID(int=8))),
        (Shelf, "7", ("7",), None),
    ],
)
async def test_fastapi_checks_the_value_that_the_handler_receives(
    ringward_async_client, place, kind, secret, spellings, public
):
    from fastapi import APIRouter, Depends, FastAPI, Path

    from ringward_client.fastapi import Guard

    def handler(name: kind):
        return name

    def aliased(value: Annotated[kind, Path(alias="name")]):
        return value

    def dependent(value: Annotated[object, Depends(handler)]):
        return value

    app, router = FastAPI(), APIRouter()
    guard = Guard(ringward_async_client, subject=lambda: "user:ann").require("view", "document:{name}")
    if place == "prefix":
        router.get("")(handler)
        app.include_router(router, prefix="/{name}", dependencies=[guard])
    else:
        app.get("/{name}", dependencies=[guard])({"handler": handler, "alias": aliased}.get(place, dependent))
    async with ringward_async_client as authz:
        await authz.write_schema(
            "entity user { attribute staff boolean }\n"
            "entity document { attribute secret boolean  permission view = @user.staff not secret }"
        )
        await authz.write(Attribute("user:ann", "staff", True), Attribute(f"document:{secret}", "secret", True))
        assert {await response_status(app, f"/{each}") for each in spellings} == {403}
        assert public is None or await response_status(app, f"/{public}") == 200


async def test_fastapi_guards_queries_and_websockets_with_the_client_of_a_test(ringward_async_client):
    from fastapi import FastAPI, Query, WebSocket
    from pydantic import BaseModel, Field

    from ringward_client.fastapi import Guard

    class Wanted(BaseModel):
        number: int = Field(alias="id")

    def single(id: int = 8): ...  # noqa: A002
    def several(ids: Annotated[list[int], Query(alias="id")]): ...
    def modelled(wanted: Annotated[Wanted, Query()]): ...
    def undeclared(): ...
    async def socket(websocket: WebSocket):
        await websocket.accept()

    app = FastAPI()
    guard = Guard(AsyncClient(f"127.0.0.1:{free_port()}", timeout=0.2), subject=lambda: "user:ann")
    needs = [guard.require("view", "document:{id}")]
    for handler in (single, several, modelled, undeclared):
        app.get(f"/{handler.__name__}", dependencies=needs)(handler)
    app.websocket("/socket/{id}", dependencies=needs)(socket)
    async with guard.client:
        assert await response_status(app, "/socket/7", "websocket") == 1013
    async with ringward_async_client as guard.client:
        await guard.client.write("document:7#owner@user:ann", "document:08#owner@user:ann")
        for path, expected in {
            "/single": [200, 403, 200, 403],
            "/several": [200, 403, 403, 403],
            "/modelled": [200, 403, 200, 403],
        }.items():
            assert [
                await response_status(app, path + each) for each in ("?id=7", "?id=08", "?id=8&id=7", "")
            ] == expected
        with pytest.raises(KeyError, match="no parameter of the route"):
            await response_status(app, "/undeclared?id=7")
        assert [await response_status(app, f"/socket/{each}", "websocket") for each in "78"] == [
            "websocket.accept",
            1008,
        ]


async def test_a_background_task_revokes(ringward_async_client):
    from starlette.background import BackgroundTasks

    async with ringward_async_client as authz:
        await authz.write("document:plan#owner@user:ann")
        tasks = BackgroundTasks()
        tasks.add_task(authz.delete, "document:plan#owner@user:ann")
        await tasks()
        assert not await authz.check("user:ann", "view", "document:plan")
        assert all(map(inspect.iscoroutinefunction, (authz.check, AsyncClient.write, partial(authz.apply))))
        assert list(inspect.signature(authz.check).parameters)[:3] == ["subject", "permission", "entity"]


SITE = """
SECRET_KEY = "test"
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes", "docs", "wiki", "ringward_client"]
AUTHENTICATION_BACKENDS = ["ringward_client.django.Backend"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
"""
MODELS = """
from django.db import models
class Document(models.Model): pass
class Draft(Document):
    ringward_type = "document"
    class Meta: proxy = True
"""
QUESTIONS = """
from django.contrib.auth.models import User
from django.core.exceptions import ImproperlyConfigured
from ringward_client.django import permitted
import docs.models, wiki.models
for ask in (
    lambda: User(pk=1).has_perm("view", docs.models.Document(pk="07")),
    lambda: User(pk=1).has_perm("view", docs.models.Draft(pk=7)),
    lambda: User(pk=1).has_perm("view", wiki.models.Document(pk=7)),
    lambda: permitted(User(pk=1), "view", wiki.models.Document.objects).query.where.children[0].lhs._values,
):
    try: print(ask())
    except ImproperlyConfigured: print("refused")
"""


@pytest.mark.extended
def test_django_models_with_one_type_fail_a_check_and_get_no_answer(
    ringward_client, ringward_address, ringward_tenant, tmp_path
):
    def manage(*words):
        environment = {**os.environ, "PYTHONPATH": str(ROOT / "sdk" / "python"), "DJANGO_SETTINGS_MODULE": "project"}
        command = [sys.executable, "-B", "-m", "django", *words]
        return subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)

    ringward_client.write_schema(
        "entity user {} entity document { relation view @user } entity page { relation view @user }"
    )
    ringward_client.write("document:7#view@user:1")
    for app, models in (("docs", MODELS), ("wiki", MODELS.partition("class Draft")[0])):
        (tmp_path / app).mkdir()
        (tmp_path / app / "models.py").write_text(models)
    settings = SITE + f"RINGWARD = dict(address={ringward_address!r}, tenant={ringward_tenant!r}, timeout=60)\n"
    (tmp_path / "project.py").write_text(settings)
    failed = manage("check")
    assert failed.returncode == 1
    assert "(ringward_client.E001) the models docs.Document and wiki.Document" in failed.stderr
    assert manage("shell", "-v0", "-c", QUESTIONS).stdout.split() == ["refused"] * 4
    (tmp_path / "project.py").write_text(settings + "RINGWARD_TYPES = {'wiki.Document': 'page'}")
    assert manage("check").returncode == 0
    assert manage("shell", "-v0", "-c", QUESTIONS).stdout.split() == ["True", "True", "False", "[]"]
