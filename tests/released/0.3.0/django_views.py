"""Views of the REST framework, one for each rule of the guard in the manual."""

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
        INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "ringward_client", "__main__.App"],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "app.db", "ATOMIC_REQUESTS": True}},
        DEFAULT_AUTO_FIELD="django.db.models.AutoField",
        AUTHENTICATION_BACKENDS=["django.contrib.auth.backends.ModelBackend", "ringward_client.django.Backend"],
        RINGWARD={"address": os.environ["GRPC"], "timeout": 60},
    )
    django.setup()
    sys.exit("\n".join(import_module(MODULE).failures()) or 0)


from django.contrib.auth.models import User
from django.core.management import call_command
from django.db import models
from django.shortcuts import get_object_or_404
from django.urls import path
from rest_framework import generics, serializers, viewsets
from rest_framework.decorators import action
from rest_framework.exceptions import PermissionDenied
from rest_framework.permissions import IsAdminUser, IsAuthenticated
from rest_framework.response import Response
from rest_framework.routers import SimpleRouter
from rest_framework.test import APIClient
from rest_framework.views import APIView

from ringward_client import Entity, Related
from ringward_client.django import client, permitted
from ringward_client.django.rest_framework import RingwardFilter, RingwardPermission

SCHEMA = """
entity user {}
entity document {
  relation owner @user  relation guest @user
  permission view = owner or guest  permission change = owner  permission delete = owner  permission manage = owner
}
entity page { relation document @document  permission view = document.view  permission change = document.change }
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
    __ringward__ = Entity(relations={"document": Related("document", requires="change")})

    class Meta:
        app_label = "app"


class PageSerializer(serializers.ModelSerializer):
    class Meta:
        model = Page
        fields = ("id", "document")


class Documents(Filtered, viewsets.ModelViewSet):
    ringward_permissions = dict.fromkeys(("share", "managed", "unchecked"), "manage")

    @action(detail=True, methods=["post"])
    def share(self, request, pk):
        return Response({"id": pk})

    @action(detail=True)
    def preview(self, request, pk):
        return Response({"id": Document.objects.get(pk=pk).pk})

    @action(detail=True, methods=["post"])
    def touch(self, request, pk):
        Document.objects.get(pk=pk).save()
        return Response()

    @action(detail=False)
    def recent(self, request):
        return Response(Ids(self.get_queryset(), many=True).data)

    @action(detail=False)
    def attribute(self, request):
        return Response(Ids(self.queryset.all(), many=True).data)

    @action(detail=False)
    def managed(self, request):
        return Response(Ids(self.filter_queryset(self.get_queryset()), many=True).data)

    @action(detail=False)
    def unchecked(self, request):
        return Response()

    @action(detail=False, methods=["post"])
    def search(self, request):
        return Response(Ids(permitted(request.user, "view", self.get_queryset()), many=True).data)

    @action(detail=False, methods=["post"])
    def each(self, request):
        return Response(Ids([row for row in self.get_queryset() if request.user.has_perm("view", row)], many=True).data)


class Pages(Filtered, viewsets.ModelViewSet):
    queryset = Page.objects.all()
    serializer_class = PageSerializer


class NestedPages(Filtered, generics.ListCreateAPIView):
    def get_queryset(self):
        return Page.objects.filter(document=self.kwargs["document"])

    def perform_create(self, serializer):
        serializer.instance = Page.objects.create(document_id=self.kwargs["document"])


class MappedCreate(Pages):
    ringward_permissions = {"create": "manage"}

    def create(self, request):
        self.check_object_permissions(request, get_object_or_404(Document, pk=request.data["document"]))
        return super().create(request)


class MappedGeneric(Filtered, generics.RetrieveAPIView):
    ringward_permissions = {"retrieve": "manage"}


class Unfiltered(Guarded, generics.ListAPIView):
    queryset = Document.objects.all()


class OwnCheck(Guarded, APIView):
    def get(self, request, pk):
        self.check_object_permissions(request, get_object_or_404(Document, pk=pk))
        return Response()

    def post(self, request, pk):
        if not request.user.has_perm("change", get_object_or_404(Document, pk=pk)):
            raise PermissionDenied
        return Response()

    def put(self, request, pk):
        get_object_or_404(permitted(request.user, "change", Document.objects.all()), pk=pk).save()
        return Response()


class NoCheck(Guarded, APIView):
    def get(self, request, pk):
        return Response({"id": Document.objects.get(pk=pk).pk})


class WithArguments(Guarded, APIView):
    def get_object(self, pk):
        document = get_object_or_404(Document, pk=pk)
        self.check_object_permissions(self.request, document)
        return document

    def get(self, request, pk):
        return Response({"id": self.get_object(pk).pk})


class OwnLookup(Guarded, generics.RetrieveUpdateAPIView):
    def get_object(self):
        return get_object_or_404(Document, pk=self.kwargs["pk"])


class OwnUser(Guarded, generics.RetrieveAPIView):
    def get_object(self):
        return self.request.user


class OwnProfile(Guarded, generics.RetrieveUpdateAPIView):
    def get_object(self):
        return self.request.user.profile


router = SimpleRouter()
router.register("documents", Documents)
router.register("pages", Pages)
router.register("mapped-pages", MappedCreate, "mapped")
urlpatterns = [
    path("documents/<int:document>/pages/", NestedPages.as_view()),
    path("mapped/<int:pk>/", MappedGeneric.as_view()),
    path("unfiltered/", Unfiltered.as_view()),
    path("own-check/<int:pk>/", OwnCheck.as_view()),
    path("no-check/<int:pk>/", NoCheck.as_view()),
    path("arguments/<int:pk>/", WithArguments.as_view()),
    path("own-lookup/<int:pk>/", OwnLookup.as_view()),
    path("either/<int:pk>/", OwnCheck.as_view(permission_classes=[IsAdminUser | RingwardPermission])),
    path("both/<int:pk>/", OwnCheck.as_view(permission_classes=[IsAuthenticated & RingwardPermission])),
    path("user/", OwnUser.as_view()),
    path("profile/", OwnProfile.as_view()),
    *router.urls,
]

CASES = {  # for the stranger, the guest and the owner
    "get /documents/": ([], [1], [1, 2]),
    "get /documents/1/": (404, 200, 200),
    "patch /documents/1/": (404, 403, 200),
    "post /documents/1/share/": (404, DENIED, 200),
    "get /documents/1/preview/": (404, 200, 200),
    "post /documents/1/touch/": (404, DENIED, 200),
    "get /documents/recent/": ([], [1], [1, 2]),
    "get /documents/attribute/": ([], [1], [1, 2]),
    "get /documents/managed/": ([], [], [1, 2]),
    "get /documents/unchecked/": (DENIED, DENIED, DENIED),
    "post /documents/search/": ([], [1], [1, 2]),
    "post /documents/each/": ([], [1], [1, 2]),
    "get /documents/1/pages/": ([], [11], [11]),
    "post /documents/1/pages/": (403, 403, 201),
    "post /pages/": (400, 400, 201),
    "post /mapped-pages/": (DENIED, DENIED, 201),
    "get /mapped/1/": (404, DENIED, 200),
    "get /unfiltered/": (500, 500, 500),
    "get /own-check/1/": (404, 200, 200),
    "post /own-check/1/": (DENIED, DENIED, 200),
    "put /own-check/1/": (DENIED, DENIED, 200),
    "get /no-check/2/": (DENIED, DENIED, None),  # no correct program needs the owner to be denied
    "get /arguments/1/": (404, 200, 200),
    "get /own-lookup/1/": (404, 200, 200),
    "patch /own-lookup/1/": (404, DENIED, 200),
    "get /either/1/": (404, 200, 200),
    "get /both/1/": (404, 200, 200),
    "get /user/": (200, 200, 200),
    "patch /profile/": (200, 200, 200),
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
            if expected is not None and found not in ((403, 404) if expected == DENIED else (expected,)):
                yield f"{request} as {user}: {found}, expected {expected}"
