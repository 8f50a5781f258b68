"""Views of the REST framework that make their own checks."""

# ruff: noqa: E402, ARG002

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

from functools import wraps

from django.contrib.auth.models import User
from django.core.management import call_command
from django.db import models
from django.shortcuts import get_object_or_404
from django.urls import path
from rest_framework import generics, serializers, viewsets
from rest_framework.decorators import action, api_view, permission_classes
from rest_framework.exceptions import PermissionDenied
from rest_framework.response import Response
from rest_framework.routers import SimpleRouter
from rest_framework.test import APIClient
from rest_framework.views import APIView

from ringward_client import Entity
from ringward_client.django import client, permitted
from ringward_client.django.rest_framework import RingwardFilter, RingwardPermission

SCHEMA = """
entity user {}
entity document {
  relation owner @user  relation guest @user
  permission view = owner or guest  permission change = owner  permission delete = owner  permission manage = owner
}
"""
DENIED = "denied"  # 403 or 404


class Document(models.Model):
    owner = models.ForeignKey(User, models.CASCADE, related_name="+")
    guest = models.ForeignKey(User, models.CASCADE, related_name="+", null=True)
    __ringward__ = Entity(relations={"owner": "owner", "guest": "guest"})

    class Meta:
        app_label = "app"


class Profile(models.Model):
    user = models.OneToOneField(User, models.CASCADE)

    class Meta:
        app_label = "app"


class Ids(serializers.Serializer):
    id = serializers.IntegerField(read_only=True)

    def update(self, instance, validated_data):
        instance.save()
        return instance


class Guarded:
    permission_classes = (RingwardPermission,)
    serializer_class = Ids


class Filtered(Guarded):
    filter_backends = (RingwardFilter,)
    queryset = Document.objects.order_by("pk")


class Page(models.Model):
    document = models.ForeignKey(Document, models.CASCADE)

    class Meta:
        app_label = "app"


def with_document(handler):
    @wraps(handler)
    def checked(view, request, pk):
        document = get_object_or_404(Document, pk=pk)
        view.check_object_permissions(request, document)
        return handler(view, request, document)

    return checked


class Decorated(Guarded, APIView):
    @with_document
    def get(self, request, document):
        return Response({"id": document.pk})


class DocumentService:
    def __init__(self, view):
        self.view = view

    def load(self, pk):
        document = get_object_or_404(Document, pk=pk)
        self.view.check_object_permissions(self.view.request, document)
        return document


class ThroughService(Guarded, APIView):
    def get(self, request, pk):
        return Response({"id": DocumentService(self).load(pk).pk})


@api_view(["GET"])
@permission_classes([RingwardPermission])
def function_view(request, pk):
    if not request.user.has_perm("view", get_object_or_404(Document, pk=pk)):
        raise PermissionDenied
    return Response({"id": pk})


class ThroughClient(Guarded, APIView):
    def get(self, request, pk):
        if not client().check(f"user:{request.user.pk}", "view", f"document:{pk}"):
            raise PermissionDenied
        return Response({"id": Document.objects.get(pk=pk).pk})


class NestedPages(Guarded, generics.ListAPIView):
    def get_queryset(self):
        document = get_object_or_404(Document, pk=self.kwargs["pk"])
        self.check_object_permissions(self.request, document)
        return document.page_set.all()


class OwnProfile(Guarded, generics.RetrieveUpdateAPIView):
    def get_object(self):
        return Profile.objects.get(user=self.request.user)


class ChildRow(Guarded, generics.RetrieveAPIView):
    def get_object(self):
        parents = permitted(self.request.user, "view", Document.objects.all())
        return get_object_or_404(Page, pk=self.kwargs["pk"], document__in=parents)


class Documents(Filtered, viewsets.ModelViewSet):
    @action(detail=True, methods=["post"])
    def comment(self, request, pk):
        document = get_object_or_404(Document, pk=pk)
        if not request.user.has_perm("view", document):
            raise PermissionDenied
        Page.objects.create(document=document)
        return Response(status=201)


class Counted(Filtered, viewsets.ModelViewSet):
    def get_object(self):
        document = super().get_object()
        visits.append(self.request.user.username)
        return document


visits = []
router = SimpleRouter()
router.register("documents", Documents)
router.register("counted", Counted, "counted")
urlpatterns = [
    path("decorated/<int:pk>/", Decorated.as_view()),
    path("service/<int:pk>/", ThroughService.as_view()),
    path("function/<int:pk>/", function_view),
    path("client/<int:pk>/", ThroughClient.as_view()),
    path("documents/<int:pk>/pages/", NestedPages.as_view()),
    path("profile/", OwnProfile.as_view()),
    path("profiles/<pk>/", OwnProfile.as_view()),
    path("pages/<int:pk>/", ChildRow.as_view()),
    *router.urls,
]

CASES = {  # for the stranger, the guest and the owner
    "get /documents/": ([], [1], [1, 2]),
    "get /documents/1/": (404, 200, 200),
    "patch /documents/1/": (404, 403, 200),
    "get /decorated/1/": (DENIED, 200, 200),
    "get /service/1/": (DENIED, 200, 200),
    "get /function/1/": (DENIED, 200, 200),
    "get /client/1/": (DENIED, 200, 200),
    "get /documents/1/pages/": (DENIED, [11], [11]),
    "get /profile/": (200, 200, 200),
    "get /profiles/me/": (200, 200, 200),
    "get /pages/11/": (DENIED, 200, 200),
    "get /pages/12/": (DENIED, DENIED, 200),
    "post /documents/1/comment/": (DENIED, 201, 201),
    "get /counted/1/": (404, 200, 200),
    "delete /documents/1/": (404, 403, 204),
}


def outcome(user, method, url):
    """Return the ids of a list, or else the status."""
    browser = APIClient(raise_request_exception=False)
    browser.force_authenticate(user)
    response = getattr(browser, method)(url, {"document": 1} if method == "post" else None)
    is_list = response.status_code == 200 and isinstance(response.data, list)
    return [row["id"] for row in response.data] if is_list else response.status_code


def failures():
    client().write_schema(SCHEMA)
    call_command("migrate", run_syncdb=True, verbosity=0)
    owner, guest, stranger = users = [User.objects.create(username=name) for name in ("owner", "guest", "stranger")]
    Profile.objects.bulk_create(Profile(user=user) for user in users)
    Page.objects.create(pk=11, document=Document.objects.create(pk=1, owner=owner, guest=guest))
    Page.objects.create(pk=12, document=Document.objects.create(pk=2, owner=owner))
    for request, outcomes in CASES.items():
        for user, expected in zip((stranger, guest, owner), outcomes, strict=True):
            found = outcome(user, *request.split())
            if found not in ((403, 404) if expected == DENIED else (expected,)):
                yield f"{request} as {user}: {found}, expected {expected}"
    if visits != ["guest", "owner"]:
        yield f"visits: {visits}, expected one of the guest and one of the owner"
    if owner.has_perm("fly", Document.objects.get()) or owner.has_perm("view", owner.profile):
        yield "a name outside the schema is allowed"
