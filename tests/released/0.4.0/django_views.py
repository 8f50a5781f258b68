"""Views of the REST framework for the rules that the manual of 0.4.0 added, by default and in the strict mode."""

# ruff: noqa: E402, ARG002, RUF012

import os
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import django
from django.apps import AppConfig
from django.conf import settings

MODULE, MODE = Path(__file__).stem, sys.argv[-1]


class App(AppConfig):
    """Imports this file again, as the application's models."""

    name, label = "__main__", "app"

    def import_models(self):
        super().import_models()
        self.models_module = import_module(MODULE)


if MODE not in ("default", "strict"):
    sys.exit(any([subprocess.call([sys.executable, __file__, mode]) for mode in ("default", "strict")]))  # noqa: C419
if __name__ == "__main__":
    settings.configure(
        SECRET_KEY="example",
        ALLOWED_HOSTS=["testserver"],
        ROOT_URLCONF=MODULE,
        INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "ringward_client", "__main__.App"],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": f"{MODE}.db"}},
        DEFAULT_AUTO_FIELD="django.db.models.AutoField",
        AUTHENTICATION_BACKENDS=["django.contrib.auth.backends.ModelBackend", "ringward_client.django.Backend"],
        REST_FRAMEWORK={
            "DEFAULT_PERMISSION_CLASSES": ["ringward_client.django.rest_framework.RingwardPermission"],
            "DEFAULT_FILTER_BACKENDS": ["ringward_client.django.rest_framework.RingwardFilter"],
        },
        RINGWARD={"address": os.environ["GRPC"], "tenant": MODE, "timeout": 60},
        RINGWARD_UNGUARDED=["DocumentSerializer.guest", "MembershipSerializer.accepted"],
        **({"RINGWARD_STRICT": True} if MODE == "strict" else {}),
    )
    django.setup()
    sys.exit("\n".join(import_module(MODULE).failures()) or 0)


from adrf import viewsets as async_viewsets
from django.contrib.auth.models import User
from django.core.management import call_command
from django.db import models, transaction
from django.shortcuts import get_object_or_404
from django.urls import path
from rest_framework import generics, serializers, viewsets
from rest_framework.decorators import action, api_view
from rest_framework.exceptions import PermissionDenied
from rest_framework.response import Response
from rest_framework.routers import SimpleRouter
from rest_framework.test import APIClient
from rest_framework.views import APIView

from ringward_client import Entity, Related
from ringward_client.django import client, permitted
from ringward_client.django.rest_framework import RingwardFilter, RingwardPermission, checks_itself, public

SCHEMA = """
entity user {}
entity folder { relation owner @user  relation guest @user  permission view = owner or guest }
entity document {
  relation owner @user  relation guest @user  relation reader @user
  permission view = owner or guest or reader  permission change = owner  permission manage = owner
}
entity team { relation member @user  relation invited @user  permission view = member or invited }
"""
DENIED = "denied"  # 403 or 404


class Row(models.Model):
    class Meta:
        abstract, app_label, ordering = True, "app", ("pk",)


class Folder(Row):
    owner = models.ForeignKey(User, models.CASCADE, related_name="+")
    guest = models.ForeignKey(User, models.CASCADE, related_name="+", null=True)
    __ringward__ = Entity(relations={"owner": "owner", "guest": "guest"})


class Tag(Row):
    pass


class Document(Row):
    owner = models.ForeignKey(User, models.CASCADE, related_name="+")
    guest = models.ForeignKey(User, models.CASCADE, related_name="+", null=True)
    folder = models.ForeignKey(Folder, models.CASCADE, null=True)
    tag = models.ForeignKey(Tag, models.CASCADE, null=True)
    __ringward__ = Entity(relations={"owner": "owner", "guest": "guest"})


class Comment(Row):
    document = models.ForeignKey(Document, models.CASCADE)
    text = models.TextField(default="")


class Team(Row):
    __ringward__ = Entity(
        relations={
            "member": Related("memberships.user", where={"accepted": True}),
            "invited": Related("memberships.user", where={"accepted": False}),
        }
    )


class Membership(Row):
    team = models.ForeignKey(Team, models.CASCADE, related_name="memberships")
    user = models.ForeignKey(User, models.CASCADE)
    accepted = models.BooleanField(default=False)
    muted = models.BooleanField(default=False)


def serializer_of(model, *fields):
    meta = type("Meta", (), {"model": model, "fields": ("id", *fields)})
    return type(f"{model.__name__}Serializer", (serializers.ModelSerializer,), {"Meta": meta})


def listed(rows):
    return Response([{"id": row.pk} for row in rows])


def changed(row, **values):
    vars(row).update(values)
    row.save()
    return Response()


def require(user, permission, row):
    if not user.has_perm(permission, row):
        raise PermissionDenied
    return row


class Guarded:
    permission_classes = (RingwardPermission,)
    filter_backends = (RingwardFilter,)
    queryset = Document.objects.all()
    serializer_class = serializer_of(Document, "guest")


class Documents(Guarded, viewsets.ModelViewSet):
    ringward_permissions = {"share": "manage"}

    def perform_create(self, serializer):
        document = serializer.save(owner=self.request.user)
        client().add(f"document:{document.pk}#reader@user:3")

    @action(["post"], detail=True)
    def comment(self, request, pk):
        Comment.objects.create(document=require(request.user, "view", get_object_or_404(Document, pk=pk)))
        return Response(status=201)

    @action(["post"], detail=True)
    def share(self, request, pk):
        client().add(f"document:{self.get_object().pk}#reader@user:3")
        return Response()

    @public
    @action(["post"], detail=True)
    def request_access(self, request, pk):
        Comment.objects.create(document=self.get_queryset().get(pk=pk), text="Please let me in.")
        return Response(status=201)

    @checks_itself
    @action(["post"], detail=False)
    def each(self, request):
        return listed(row for row in self.get_queryset() if request.user.has_perm("view", row))


class Share(APIView):  # guarded by the settings, as is each view without Guarded
    def post(self, request, pk):
        if not client().check(f"user:{request.user.pk}", "manage", f"document:{pk}"):
            raise PermissionDenied
        client().add(f"document:{pk}#reader@user:3")
        return Response()


class New(APIView):
    def post(self, request):
        client().add(f"document:{Document.objects.create(owner=request.user).pk}#reader@user:3")
        return Response(status=201)


@public
@api_view()
def everything(_request):
    return listed(Document.objects.all())


class InFolder(Guarded, generics.GenericAPIView):
    def get(self, request, pk):
        folder = require(request.user, "view", get_object_or_404(Folder, pk=pk))
        return listed(self.filter_queryset(self.get_queryset()).filter(folder=folder))


@checks_itself
class MarkedInFolder(InFolder):
    pass


class Selected(Guarded, generics.GenericAPIView):
    field = "tag"

    def get(self, request, pk):
        return listed(permitted(request.user, "view", self.get_queryset().filter(**{self.field: pk})))


class OwnHandlers(Guarded, generics.GenericAPIView):
    def get(self, request, pk):
        return listed(Document.objects.filter(pk=pk))

    def put(self, request, pk):
        Document.objects.update_or_create(pk=pk, defaults={"tag": None}, create_defaults={"owner": request.user})
        return Response()


class NestedComments(generics.ListAPIView):
    filter_backends, serializer_class = (), serializer_of(Comment)

    def get_queryset(self):
        document = require(self.request.user, "view", get_object_or_404(Document, pk=self.kwargs["document"]))
        return Comment.objects.filter(document=document)


class Comments(generics.RetrieveUpdateAPIView):
    filter_backends, queryset, serializer_class = (), Comment.objects.all(), serializer_of(Comment, "text")

    def check_object_permissions(self, request, comment):
        super().check_object_permissions(request, comment.document)


class Memberships(viewsets.ModelViewSet):
    serializer_class = serializer_of(Membership, "accepted", "muted")

    def get_object(self):
        return get_object_or_404(Membership, pk=self.kwargs["pk"], user=self.request.user)

    @action(["post"], detail=True)
    def accept(self, request, pk):
        return changed(self.get_object(), accepted=True)

    @action(["post"], detail=True)
    def mute(self, request, pk):
        return changed(self.get_object(), muted=True)

    @action(["post"], detail=True)
    def leave(self, request, pk):
        self.get_object().delete()
        return Response(status=204)


class AsyncDocuments(Guarded, async_viewsets.ModelViewSet):
    ringward_permissions = {"retrieve": "manage", "annotate": "view"}

    @action(["post"], detail=True)
    async def annotate(self, request, pk):
        await Comment.objects.acreate(document_id=pk)
        return Response(status=201)


router = SimpleRouter()
router.register("documents", Documents)
router.register("memberships", Memberships, "membership")
urlpatterns = [
    path("share/<int:pk>/", Share.as_view()),
    path("new/", New.as_view()),
    path("everything/", everything),
    path("folders/<int:pk>/documents/", InFolder.as_view()),
    path("folders/<int:pk>/marked/", MarkedInFolder.as_view()),
    path("tags/<int:pk>/documents/", Selected.as_view()),
    path("users/<int:pk>/documents/", Selected.as_view(field="owner")),
    path("own/<int:pk>/", OwnHandlers.as_view()),
    path("documents/<int:document>/comments/", NestedComments.as_view()),
    path("comments/<int:pk>/", Comments.as_view()),
    path("async/", AsyncDocuments.as_view({"get": "alist"})),
    path("async/<int:pk>/", AsyncDocuments.as_view({"get": "aretrieve"})),
    path("async/<int:pk>/annotate/", AsyncDocuments.as_view({"post": "annotate"})),
    *router.urls,
]

# For the stranger, the guest and the owner. A second item is for the strict mode; with None, that needs a marked view.
CASES = {
    "post /documents/": [(201, 201, 201)],
    "patch /documents/1/ guest=3": [(404, 403, 200)],
    "post /documents/1/comment/": [(404, 201, 201), (404, DENIED, 201)],
    "post /documents/1/share/": [(404, DENIED, 200)],
    "post /documents/1/request_access/": [(201, 201, 201)],
    "post /documents/each/": [([3], [1], [1, 2])],
    "post /share/1/": [(DENIED, DENIED, 200), (403, 403, 403)],
    "post /new/": [(201, 201, 201), (403, 403, 403)],
    "get /everything/": [([1, 2, 3], [1, 2, 3], [1, 2, 3])],
    "get /folders/2/documents/": [([3], DENIED, DENIED), None],
    "get /folders/2/marked/": [([3], DENIED, DENIED)],
    "get /tags/1/documents/": [([3], [1], [1]), None],
    "get /users/1/documents/": [([], [1], [1, 2]), None],
    "get /own/1/": [(404, [1], [1])],
    "put /own/1/": [(404, DENIED, 200)],
    "put /own/9/": [(200, 200, 200), None],
    "get /documents/1/comments/": [(DENIED, [2], [2]), None],
    "get /comments/2/": [(404, 200, 200)],
    "patch /comments/2/ text=new": [(404, 403, 200)],
    "post /memberships/1/accept/": [(404, 200, 404)],
    "post /memberships/2/mute/": [(404, 404, 200)],
    "post /memberships/2/leave/": [(404, 404, 204)],
    "patch /memberships/1/ accepted=true": [(404, 200, 404)],
    "patch /memberships/2/ muted=true": [(404, 404, 200)],
    "delete /memberships/2/": [(404, 404, 204)],
    "get /async/": [([3], [1], [1, 2])],
    "get /async/1/": [(404, DENIED, 200)],
    "post /async/1/annotate/": [(404, 201, 201)],
}
TABLES = (Comment, Document, Folder, Tag, Membership, Team)


def reset():
    """Make the rows anew. Their ids coincide across tables, and the same id mostly belongs to different users."""
    with transaction.atomic():
        for model in TABLES:
            model.objects.all().delete()
    with transaction.atomic():
        Folder.objects.bulk_create([Folder(1, owner_id=1, guest_id=2), Folder(2, owner_id=3)])
        Tag.objects.bulk_create([Tag(1), Tag(2)])
        Document.objects.create(pk=1, owner_id=1, guest_id=2, folder_id=1, tag_id=1)
        Document.objects.create(pk=2, owner_id=1, folder_id=1, tag_id=2)
        Document.objects.create(pk=3, owner_id=3, folder_id=2, tag_id=1)
        Comment.objects.bulk_create([Comment(1, document_id=3), Comment(2, document_id=1)])
        Team.objects.bulk_create([Team(1), Team(2)])
        Membership.objects.create(pk=1, team_id=2, user_id=2)
        Membership.objects.create(pk=2, team_id=1, user_id=1, accepted=True)


def stored():
    relationships = {str(each) for kind in ("document", "team") for each in client().relationships(kind)}
    return relationships, [list(model.objects.values_list()) for model in TABLES]


def outcome(user, method, url, *data):
    """Return the ids of a list, or else the status. Only a request that succeeds in writing may change anything."""
    browser, before = APIClient(raise_request_exception=False), stored()
    browser.force_authenticate(user)
    response = getattr(browser, method)(url, dict(each.split("=") for each in data))
    is_list = response.status_code == 200 and isinstance(response.data, list)
    found = [row["id"] for row in response.data] if is_list else response.status_code
    if has_changed := stored() != before:
        reset()
    should_change = method != "get" and found in (200, 201, 204)
    return found if has_changed == should_change else f"{found} {'with' if has_changed else 'without'} a change"


def failures():
    client().write_schema(SCHEMA)
    call_command("migrate", run_syncdb=True, verbosity=0)
    owner, guest, stranger = (User.objects.create(username=name) for name in ("owner", "guest", "stranger"))
    reset()
    for request, modes in CASES.items():
        outcomes = modes[-1 if MODE == "strict" else 0]
        for user, expected in zip((stranger, guest, owner), outcomes or (), strict=False):
            found = outcome(user, *request.split())
            if found not in ((403, 404) if expected == DENIED else (expected,)):
                yield f"{MODE}: {request} as {user}: {found}, expected {expected}"
