"""Views of the REST framework under ``RingwardGuard``, as the manual of 0.5.0 describes them."""

# ruff: noqa: E402, ARG002, RUF012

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
        STATIC_URL="/static/",
        INSTALLED_APPS=[
            *("django.contrib.auth", "django.contrib.contenttypes", "rest_framework", "django_filters"),
            *("ringward_client", "__main__.App"),
        ],
        TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "app.db"}},
        DEFAULT_AUTO_FIELD="django.db.models.AutoField",
        AUTHENTICATION_BACKENDS=["django.contrib.auth.backends.ModelBackend", "ringward_client.django.Backend"],
        REST_FRAMEWORK={"DEFAULT_PERMISSION_CLASSES": ["ringward_client.django.rest_framework.RingwardGuard"]},
        RINGWARD={"address": os.environ["GRPC"], "timeout": 60},
    )
    django.setup()
    sys.exit("\n".join(import_module(MODULE).failures()) or 0)


import re

from adrf import viewsets as async_viewsets
from django.contrib.auth.models import User
from django.core.management import call_command
from django.db import models, transaction
from django.shortcuts import get_object_or_404
from django.urls import path
from django_filters.rest_framework import DjangoFilterBackend
from rest_framework import filters, generics, pagination, permissions, serializers, viewsets
from rest_framework.decorators import action, api_view
from rest_framework.response import Response
from rest_framework.routers import SimpleRouter
from rest_framework.test import APIClient

from ringward_client import Entity, Related
from ringward_client.django import client, permitted
from ringward_client.django.rest_framework import Parent, RingwardGuard, checks_itself, public

SCHEMA = """
entity user {}
entity folder {
  relation owner @user  relation guest @user
  permission view = owner or guest  permission edit = owner
}
entity document {
  relation parent @folder  relation owner @user  relation guest @user
  permission view = owner or guest  permission comment = view  permission edit = owner  permission delete = owner
}
entity note { relation parent @folder  permission view = parent.view }
"""


class Row(models.Model):
    title = models.TextField(default="", blank=True)

    class Meta:
        abstract, app_label, ordering = True, "app", ("pk",)

    def __str__(self):
        return f"{type(self).__name__}-{self.pk}"


class Folder(Row):
    owner = models.ForeignKey(User, models.CASCADE, related_name="+")
    guest = models.ForeignKey(User, models.CASCADE, related_name="+", null=True)
    __ringward__ = Entity(relations=["owner", "guest"])


class Tag(Row):
    pass


class Document(Row):
    owner = models.ForeignKey(User, models.CASCADE, related_name="+")
    guest = models.ForeignKey(User, models.CASCADE, related_name="+", null=True)
    folder = models.ForeignKey(Folder, models.CASCADE, null=True)
    tag = models.ForeignKey(Tag, models.CASCADE, null=True)
    __ringward__ = Entity(relations={"parent": Related("folder", requires="edit"), "owner": "owner", "guest": "guest"})


class Note(Row):
    folder = models.ForeignKey(Folder, models.CASCADE)
    __ringward__ = Entity(relations={"parent": "folder"})


class Comment(Row):
    document = models.ForeignKey(Document, models.CASCADE)


def serializer_of(model, *fields):
    meta = type("Meta", (), {"model": model, "fields": ("id", "title", *fields)})
    return type(f"{model.__name__}Serializer", (serializers.ModelSerializer,), {"Meta": meta})


def listed(rows):
    return Response([{"id": row.pk} for row in rows])


class OfDocuments:
    queryset = Document.objects.all()
    serializer_class = serializer_of(Document, "folder", "tag")


class Documents(OfDocuments, viewsets.ModelViewSet):
    filter_backends = (DjangoFilterBackend, filters.SearchFilter, filters.OrderingFilter)
    filterset_fields, search_fields = ("folder", "tag"), ("title",)
    ringward_permissions = {"change": "edit", "share": "edit", "editable": "edit", "rename": "edit", "thread": "view"}

    def perform_create(self, serializer):
        serializer.save(owner=self.request.user)

    @action(["post"], detail=True)
    def share(self, request, pk):
        Document.objects.filter(pk=pk).update(guest=3)
        return Response()

    @action(detail=False)
    def editable(self, request):
        return listed(self.filter_queryset(self.get_queryset()))

    @action(detail=True)
    def thread(self, request, pk):
        return listed(self.get_object().comment_set.all())

    @checks_itself
    @action(["post"], detail=False)
    def rename(self, request):
        rows = self.filter_queryset(self.get_queryset())
        rows.update(title="new")
        return listed(rows)

    @public
    @action(["post"], detail=True)
    def request_access(self, request, pk):
        Comment.objects.create(document=self.get_object(), title="Please let me in.")
        return Response(status=201)


class ForStaff(Documents):
    permission_classes = (permissions.IsAdminUser | RingwardGuard,)


class Notes(viewsets.ModelViewSet):
    queryset, serializer_class = Note.objects.all(), serializer_of(Note, "folder")


class Comments(viewsets.ModelViewSet):
    queryset, serializer_class = Comment.objects.all(), serializer_of(Comment, "document")
    ringward_parent = Parent(Comment.document)
    ringward_permissions = {"create": "comment", "change": "edit", "delete": "edit"}


class NestedComments(Comments):
    serializer_class = serializer_of(Comment)
    ringward_parent = Parent(Comment.document, url_kwarg="document")

    def perform_create(self, serializer):
        serializer.save(document_id=self.kwargs["document"])


class Narrowing(filters.BaseFilterBackend):
    """Returns a part of the rows that it gets, in the form that the request names."""

    def filter_queryset(self, request, queryset, view):
        first, others = queryset.filter(tag=1).order_by(), queryset.exclude(tag=1).order_by()
        return {
            "slice": lambda: queryset[:1],
            "or": lambda: (first | others).order_by("pk"),
            "union": lambda: first.union(others).order_by("pk"),
            "values": lambda: queryset.values("id", "title"),
            "list": lambda: sorted(queryset, key=lambda row: -row.pk),
        }[request.query_params["as"]]()


class Narrowed(OfDocuments, generics.ListAPIView):
    filter_backends, serializer_class = (Narrowing,), serializer_of(Document)


class Paged(Narrowed):
    pagination_class = pagination.LimitOffsetPagination


class Titles(OfDocuments, generics.GenericAPIView):
    ringward_permissions = {"get": "view"}

    def get_object(self, pk=None):
        return get_object_or_404(Document, pk=pk)

    def get(self, request):
        return listed(self.get_queryset())


class AsyncDocuments(OfDocuments, async_viewsets.ModelViewSet):
    filter_backends, serializer_class = (Narrowing,), serializer_of(Document)


@checks_itself
@api_view()
def newest(request):
    return listed(permitted(request.user, "view", Document.objects.order_by("-pk"))[:1])


@public
class Catalogue(Narrowed):
    pass


router = SimpleRouter()
router.register("documents", Documents)
router.register("staff", ForStaff, "staff")
router.register("notes", Notes)
router.register("comments", Comments)
router.register("documents/(?P<document>[^/]+)/comments", NestedComments, "nested")
urlpatterns = [
    path("narrowed/", Narrowed.as_view()),
    path("paged/", Paged.as_view()),
    path("titles/", Titles.as_view()),
    path("async/", AsyncDocuments.as_view({"get": "alist"})),
    path("newest/", newest),
    path("catalogue/", Catalogue.as_view()),
    *router.urls,
]

VISIBLE = ([3], [1], [1, 2])
CASES = {  # for the stranger, the guest, who is staff, and the owner
    "get /documents/": VISIBLE,
    "get /documents/ tag=1": ([3], [1], [1]),
    "get /documents/ search=plan ordering=-id": ([3], [1], [2, 1]),
    "get /documents/editable/": ([3], [], [1, 2]),
    "get /documents/1/": (404, 200, 200),
    "get /documents/1/thread/": (404, [2], [2]),
    "patch /documents/1/ title=new": (404, 403, 200),
    "delete /documents/1/": (404, 403, 204),
    "post /documents/ title=new": (201, 201, 201),
    "post /documents/ folder=1": (400, 400, 201),
    "patch /documents/3/ folder=1": (400, 404, 404),
    "post /documents/1/share/": (404, 403, 200),
    "post /documents/rename/": ([3], [], [1, 2]),
    "post /documents/1/request_access/": (201, 201, 201),
    "get /staff/": ([3], [1, 2, 3], [1, 2]),
    "post /notes/ folder=1": (None, None, 201),
    "get /comments/": ([1], [2], [2]),
    "post /comments/ document=1": (400, 201, 201),
    "patch /comments/2/ title=new": (404, 403, 200),
    "get /documents/1/comments/": (404, [2], [2]),
    "get /documents/3/comments/2/": (404, 404, 404),
    "post /documents/1/comments/ title=new": (404, 201, 201),
    **{f"get /{url}/ as={form}": VISIBLE for url in ("narrowed", "async") for form in ("or", "union", "values")},
    **{f"get /{url}/ as=slice": ([3], [1], [1]) for url in ("narrowed", "async")},
    **{f"get /{url}/ as=list": ([3], [1], [2, 1]) for url in ("narrowed", "async")},
    **{f"get /paged/ as={form} limit=1 offset=1": ([], [], [2]) for form in ("or", "union", "values")},
    "get /titles/": VISIBLE,
    "get /newest/": ([3], [1], [2]),
    "get /catalogue/ as=list": ([3, 2, 1],) * 3,
    "get /documents/ format=api": ("Folder-2 Tag-1 Tag-2", "Folder-1 Tag-1 Tag-2", "Folder-1 Tag-1 Tag-2"),
    "get /comments/ format=api": ("Document-3", "Document-1", "Document-1 Document-2"),
}
TABLES = (Comment, Note, Document, Folder, Tag)


def reset():
    """Make the rows anew. Their ids coincide across tables, and the same id mostly belongs to different users."""
    with transaction.atomic():
        for model in TABLES:
            model.objects.all().delete()
    with transaction.atomic():
        Folder.objects.bulk_create([Folder(1, owner_id=1, guest_id=2), Folder(2, owner_id=3)])
        Tag.objects.bulk_create([Tag(1), Tag(2)])
        Document.objects.create(pk=1, title="plan", owner_id=1, guest_id=2, folder_id=1, tag_id=1)
        Document.objects.create(pk=2, title="plan", owner_id=1, folder_id=1, tag_id=2)
        Document.objects.create(pk=3, title="plan", owner_id=3, folder_id=2, tag_id=1)
        Comment.objects.bulk_create([Comment(1, document_id=3), Comment(2, document_id=1)])


def stored():
    return [list(model.objects.values_list()) for model in TABLES]


def outcome(user, method, url, *data):
    """Return the ids of a list, the rows that a page's forms offer, or else the status."""
    browser, before = APIClient(raise_request_exception=False), stored()
    browser.force_authenticate(user)
    response = getattr(browser, method)(url, dict(each.split("=") for each in data))
    if stored() != before:
        reset()
        if response.status_code >= 400:
            return f"{response.status_code} with a change"
    if response.status_code != 200:
        return response.status_code
    if "format=api" in data:
        return " ".join(sorted(set(re.findall(r"(?:Folder|Tag|Document)-\d", response.text))))
    rows = response.data["results"] if url == "/paged/" else response.data
    return [row["id"] for row in rows] if isinstance(rows, list) else 200


def failures():
    client().write_schema(SCHEMA)
    call_command("migrate", run_syncdb=True, verbosity=0)
    call_command("check", fail_level="WARNING")
    names = ("owner", "guest", "stranger")
    owner, guest, stranger = (User.objects.create(username=name, is_staff=name == "guest") for name in names)
    reset()
    for request, outcomes in CASES.items():
        for user, expected in zip((stranger, guest, owner), outcomes, strict=True):
            if expected is not None and (found := outcome(user, *request.split())) != expected:
                yield f"{request} as {user}: {found}, expected {expected}"
