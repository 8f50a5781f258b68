"""Settings, attributes and declarations that have no effect in Django or SQLAlchemy are logged."""
# ruff: noqa: PLC0415 - Django must be configured first

from contextlib import closing

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, mapped_column

from ringward_client import Entity, InvalidDeclaration, Related
from ringward_client.sqlalchemy import Outbox
from ringward_client.sqlalchemy.declared import declarations_of
from tests.sdk.drive.fixtures import views_installed

__all__ = ("views_installed",)


@pytest.fixture
def logged(caplog):
    """Return the findings of Django's system checks by name, for a project with some views and settings."""
    from django.core.checks import registry
    from django.test import override_settings
    from django.urls import path

    from ringward_client.django import system_checks, unguarded
    from tests.sdk.drive import site

    def logged(*views, **settings):
        urls = type("Urls", (), {"urlpatterns": [*site.urlpatterns, *(path("<pk>/", each) for each in views)]})
        unguarded.log_once.cache_clear()
        caplog.clear()
        with override_settings(**{"ROOT_URLCONF": urls, **settings}):
            assert system_checks.check_effects() == []
        return dict(each.split(" has no effect: ") for each in caplog.messages)

    assert system_checks.check_effects in registry.registry.get_checks()
    return logged


@pytest.fixture
def api():
    from tests.sdk.drive.views import guarded

    return guarded


def view(*bases, **attributes):
    return type("View", bases, attributes).as_view({"get": "retrieve"})


def test_a_correct_project_logs_nothing(logged, api):
    assert logged(RINGWARD_TYPES={"auth.User": "user"}) == {}
    assert logged(view(api.Documents), view(api.Comments), view(api.ForStaff)) == {}


def test_an_unknown_setting_or_key_is_logged_with_the_nearest(logged):
    found = logged(
        RINGWARD_ANONYMUS="user:anonymous",
        RINGWARD_TENANT="acme",
        RINGWARD_TYPES={"auth.user": "person"},
        RINGWARD_DELIVERY_DATABASES={"defualt": "default"},
    )
    hints = {
        "RINGWARD_ANONYMUS": "nearest is RINGWARD_ANONYMOUS",
        "RINGWARD_TENANT": "arguments into RINGWARD",
        "RINGWARD_TYPES.auth.user": "nearest is auth.User",
        "RINGWARD_DELIVERY_DATABASES.defualt": "not a key of DATABASES",
    }
    assert {name: hints[name] in text for name, text in found.items()} == dict.fromkeys(hints, True)
    assert logged(RINGWARD_TENANT="acme", RINGWARD_UNGUARDED=["RINGWARD_TENANT"]) == {}


def test_an_attribute_that_no_permission_class_reads_is_logged(logged, api):
    base, mapping = api.viewsets.ModelViewSet, {"view": "edit"}
    assert "is ringward_permissions" in logged(view(api.Documents, ringward_permission={}))["View.ringward_permission"]
    assert [*logged(view(base, ringward_permissions=mapping))] == ["View.ringward_permissions"]
    assert logged(view(base, ringward_permissions=mapping, get_permissions=lambda _: [api.RingwardGuard()])) == {}
    assert [*logged(view(base, ringward_parent=api.Comments.ringward_parent))] == ["View.ringward_parent"]


def test_a_mapping_or_parent_that_the_guard_cannot_use_is_logged(logged, api):
    mixin = type("Mixin", (), {"ringward_permissions": {"retreive": "edit", "share": "edit"}})
    assert [*logged(view(mixin, api.Documents), view(mixin, api.Comments))] == ["Mixin.ringward_permissions.retreive"]
    given = api.Documents.as_view({"get": "retrieve"}, ringward_permissions={"retreive": "edit"})
    assert [*logged(given)] == ["Documents.ringward_permissions.retreive"]
    for key, attributes in {
        "destroy": {"ringward_permissions": {"destroy": "edit"}},
        "view": {"ringward_permissions": {"view": None}},
        "retrieve": {"ringward_permissions": {"retrieve": "edit"}, "ringward_exemption": "public"},
    }.items():
        found = logged(view(api.viewsets.ReadOnlyModelViewSet, api.Generic, **attributes))
        assert [*found] == [f"View.ringward_permissions.{key}"]
    assert [*logged(view(api.Documents, ringward_parent=api.Comments.ringward_parent))] == ["View.ringward_parent"]


def test_a_mapping_that_the_admin_ignores_is_logged(logged, api):
    from django.contrib import admin

    from ringward_client.django.admin import RingwardAdminMixin

    mapping, site = {"ringward_permissions": {"change": "edit", "add": "edit"}}, admin.AdminSite("ineffective")
    inline = type("Inline", (admin.TabularInline,), {"model": api.Comment, **mapping})
    site.register(api.Document, type("Guarded", (RingwardAdminMixin,), {"inlines": [inline], **mapping}))
    site.register(api.Team, type("Plain", (admin.ModelAdmin,), mapping))
    try:
        names = {"Guarded.ringward_permissions.add", "Inline.ringward_permissions", "Plain.ringward_permissions"}
        assert {*logged()} == names
    finally:
        site.unregister([api.Document, api.Team])


def test_a_django_declaration_without_effect_is_logged(logged, api, monkeypatch):
    relations = {"parent": Related("folder", all_rows=False), "viewer": Related("title", type="user", all_rows=False)}
    monkeypatch.setattr(api.Document, "__ringward__", Entity(relations=relations))
    monkeypatch.setattr(api.Comment, "ringward", Entity(), raising=False)
    assert {*logged()} == {"Document.title.all_rows", "Comment.ringward"}


def test_a_sqlalchemy_declaration_without_effect_is_logged(caplog):
    class Base(DeclarativeBase):
        id = mapped_column(sa.Integer, primary_key=True)

    class Folder(Base):
        __tablename__, ringward_type, ringward = "folders", "directory", Entity()

    class Document(Base):
        __tablename__ = "documents"
        folder_id = mapped_column(sa.ForeignKey(Folder.id))
        __ringward__ = Entity(relations={"parent": "folder_id"})

    assert [*declarations_of([Document.__mapper__, Folder.__mapper__])] == ["document", "folder"]
    assert {each.partition(" has no effect")[0] for each in caplog.messages} == {
        "Folder.ringward_type",
        "Folder.ringward",
    }


@pytest.mark.parametrize("option", [{"requires": "edit"}, {"all_rows": False}])
def test_a_sqlalchemy_class_cannot_ask_for_a_protection_that_it_would_not_get(option):
    class Base(DeclarativeBase):
        id = mapped_column(sa.Integer, primary_key=True)

    entity = Entity(relations={"parent": Related("folder_id", type="folder", **option)})
    members = {"__tablename__": "documents", "folder_id": mapped_column(sa.Integer), "__ringward__": entity}
    with pytest.raises(InvalidDeclaration, match=f"Document.folder_id: {next(iter(option))}=.* only in Django"):
        type("Document", (Base,), members)


def test_an_outbox_without_declared_classes_says_so(ringward_client, caplog):
    class Base(DeclarativeBase):
        pass

    engine = sa.create_engine("sqlite://")
    with closing(Outbox(ringward_client, engine, Base)) as outbox:
        outbox.verify()
    engine.dispose()
    assert "the outbox delivers nothing" in caplog.text
