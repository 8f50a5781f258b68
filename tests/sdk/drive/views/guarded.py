"""An API under ``RingwardGuard``. ``test_django_endpoints.py`` says whom each request admits."""
# ruff: noqa: ARG002, RUF012 - the framework names the arguments, and reads the attributes

from adrf import generics as async_generics
from adrf import viewsets as async_viewsets
from django.db import connection, transaction
from django.shortcuts import get_object_or_404
from django.urls import include, path
from django.utils.decorators import method_decorator
from django.views.decorators.cache import cache_page
from rest_framework import generics, permissions, routers, serializers, views, viewsets
from rest_framework.decorators import action, api_view, permission_classes
from rest_framework.exceptions import ValidationError
from rest_framework.response import Response

from ringward_client.django import client, permitted
from ringward_client.django.rest_framework import Parent, RingwardGuard, checks_itself, public
from tests.sdk.drive.models import Document, Membership, Team
from tests.sdk.drive.views.models import Comment

MAIL = []  # effects that no rollback undoes


def serializer_of(model, *names, **fields):
    meta = type("Meta", (), {"model": model, "fields": [*names, *fields]})
    return type("Fields", (serializers.ModelSerializer,), {"Meta": meta, **fields})


def titles(rows):
    return Response([each.title for each in rows])


def mails(_view, request, **_):
    MAIL.append(request.user)
    return Response()


def grants(_view, request, pk):
    client().add(f"document:{pk}#editor@user:{request.user.pk}")
    return mails(_view, request)


class Plain(views.APIView):
    permission_classes = (RingwardGuard,)


class Generic(Plain, generics.GenericAPIView):
    queryset = Document.objects.order_by("pk")
    serializer_class = serializer_of(Document, "title", "folder")
    ringward_permissions = {"change": "edit"}
    ringward_fields = {"folder": "edit"}


class Documents(viewsets.ModelViewSet, Generic):
    ringward_permissions = {"change": "edit", "share": "manage", "remark": "comment"} | dict.fromkeys(
        ("editable", "by_attribute", "rename_all", "rename_mine"), "edit"
    )

    def perform_create(self, serializer):
        serializer.save(owner=self.request.user)

    @action(["post"], detail=True)
    def share(self, request, pk):
        return grants(self, request, pk)

    @action(["post"], detail=True)
    def remark(self, request, pk):
        return Response(Comment.objects.create(document_id=pk).pk)

    @action(["post"], detail=True)
    def publish(self, request, pk):
        can_comment = request.user.has_perm("comment", Document(pk=pk))
        return Response([can_comment, Document.objects.filter(pk=pk).update(public=True)])

    @action(detail=False)
    def editable(self, request):
        return titles(self.get_queryset())

    @action(detail=False)
    def by_attribute(self, request):
        return titles(self.queryset)

    @action(detail=False)
    def recent(self, request):
        return titles(self.get_queryset())

    @action(["post"], detail=False)
    def rename_all(self, request):
        return Response([Document.objects.update(title="new"), self.get_queryset().count()])

    @checks_itself
    @action(["post"], detail=False)
    def rename_mine(self, request):
        return Response(self.get_queryset().filter(title="secret").update(title="new"))

    @checks_itself
    @action(detail=True)
    def flags(self, request, pk):
        return Response([each for each in ("view", "edit") if request.user.has_perm(each, Document(pk=pk))])

    @checks_itself
    @action(["post"], detail=True)
    def touch(self, request, pk):
        return mails(self, request, row=self.get_object())

    @public
    @action(detail=True)
    def teaser(self, request, pk):
        return Response(self.get_object().title[:3])


class OwnHandlers(Documents):
    def list(self, request):
        return titles(self.get_queryset())

    @method_decorator(cache_page(60))
    def retrieve(self, request, pk):
        return Response(Document.objects.get(pk=pk).title)

    def destroy(self, request, pk):
        assert not connection.in_atomic_block
        return mails(self, request)


class OwnRows(generics.ListAPIView, Generic):
    def list(self, request):
        return titles(self.filter_queryset(Document.objects.all()))


class WithComments(generics.UpdateAPIView, Generic):
    serializer_class = serializer_of(Document, "comments")


class Teams(generics.UpdateAPIView, Plain):
    queryset = Team.objects.all()
    serializer_class = serializer_of(Team, "memberships")
    ringward_permissions = {"change": "admin"}


class OwnLookup(Documents):
    def get_object(self):
        return get_object_or_404(Document, pk=self.kwargs["pk"])


class Locking(Documents):
    queryset = Document.objects.select_for_update()

    @transaction.atomic
    def update(self, request, **kwargs):
        return super().update(request, **kwargs)


class Prepared(Documents):
    def initial(self, request, **kwargs):
        super().initial(request, **kwargs)
        self.rows = Document.objects.all()

    def get_queryset(self):
        return self.rows


class Strict(Documents):
    ringward_permissions = {"update": "manage", "create": "manage", "list": "mistyped", "destroy": "mistyped"}


class ForStaff(Documents):
    permission_classes = (permissions.IsAdminUser | RingwardGuard,)


class IsAuthor(permissions.BasePermission):
    def has_object_permission(self, request, view, row):
        return request.user.username == "viewer"


class OrAuthor(Documents):
    permission_classes = (RingwardGuard | IsAuthor,)


class Bare(viewsets.ViewSet, Plain):
    list = retrieve = mails


class Async(async_viewsets.ModelViewSet, Generic):
    ringward_permissions = {"change": "edit", "share": "manage", "own_rows": "view"}

    async def perform_acreate(self, serializer):
        await Document.objects.acreate(folder_id="top")

    async def perform_aupdate(self, serializer):
        await Document.objects.filter(pk=serializer.instance.pk).aupdate(title="new")

    async def own_rows(self, request):
        return titles([each async for each in await self.afilter_queryset(Document.objects.all())])

    async def share(self, request, pk):
        return mails(self, request)

    async def unmapped(self, request, pk):
        return mails(self, request)


class AsyncOwnLookup(async_generics.RetrieveAPIView, Generic):
    async def aget_object(self):
        return await Document.objects.aget(pk=self.kwargs["pk"])


class Summary(Generic):
    def get(self, request, **arguments):
        mails(self, request)
        raise ValidationError(Document.objects.get(**arguments).title)


class MappedSummary(Summary):
    ringward_permissions = {"get": "edit"}


class InFolder(generics.ListCreateAPIView, Generic):
    def get_queryset(self):
        return self.queryset.filter(folder=self.kwargs["pk"])

    def perform_create(self, serializer):
        serializer.save(folder_id=self.kwargs["pk"])


class Page(Plain):
    @checks_itself
    def get(self, request, pk):
        return titles(permitted(request.user, "view", Document.objects.order_by("pk"))[pk - 1 : pk])


class Join(Plain):
    post = grants


class Comments(viewsets.ModelViewSet, Plain):
    queryset = Comment.objects.order_by("pk")
    serializer_class = serializer_of(Comment, "title", "document")
    ringward_parent = Parent(Comment.document)
    ringward_permissions = {"create": "comment", "change": "edit", "delete": "edit"}


class NestedComments(Comments):
    serializer_class = serializer_of(Comment, "title")
    ringward_parent = Parent(Comment.document, url_kwarg="document")

    def perform_create(self, serializer):
        serializer.save(document_id=self.kwargs["document"])


class WritableComments(Comments):
    ringward_parent = Parent(Comment.document, url_kwarg={"title": "title", "owner": "owner"})


class NewComment(generics.CreateAPIView, Plain):
    serializer_class = Comments.serializer_class
    ringward_parent = Comments.ringward_parent
    ringward_permissions = {"post": "manage", "change": "edit"}


class Orphans(Comments):
    ringward_parent = None


class FolderContents(Documents):
    ringward_parent = Parent(Document.folder)


class OwnSeats(viewsets.ModelViewSet, Plain):
    serializer_class = serializer_of(Membership, "team", "role")

    def get_object(self):
        return get_object_or_404(Membership, user=self.request.user)


class Seats(OwnSeats):
    ringward_parent = Parent(Membership.team)
    ringward_fields = {"role": "admin"}
    ringward_permissions = {"change": "admin"}


def function_view(mark):
    @mark
    @api_view(["POST"])
    @permission_classes([RingwardGuard])
    def notify(request, pk):
        return mails(None, request) if request.user.has_perm("edit", Document(pk=pk)) else Response(status=403)

    return notify


def routed(view):
    router = routers.SimpleRouter()
    router.register("", view, view.__name__)
    return include(router.urls)


router = routers.DefaultRouter()
router.APIRootView = type("Root", (routers.APIRootView, Plain), {})
for each in (
    *(Documents, OwnHandlers, OwnLookup, Locking, Prepared, Strict, ForStaff, OrAuthor, Bare),
    *(Comments, Orphans, FolderContents, OwnSeats, Seats),
):
    router.register(each.__name__.lower(), each, each.__name__)
urlpatterns = [
    path("documents/<document>/comments/", routed(NestedComments)),
    path("titled/<owner>/<title>/comments/", routed(WritableComments)),
    path("async/", Async.as_view({"get": "alist", "post": "acreate"})),
    path("async/<pk>/", Async.as_view({"get": "aretrieve", "patch": "partial_aupdate", "delete": "adestroy"})),
    path("async/<pk>/share/", Async.as_view({"post": "share", "put": "unmapped"})),
    path("async/<pk>/own/", AsyncOwnLookup.as_view()),
    path("summary/<pk>/", Summary.as_view()),
    path("summary/<pk>/mapped/", MappedSummary.as_view()),
    path("summary/<id>/by_id/", MappedSummary.as_view()),
    path("ownrows/", OwnRows.as_view()),
    path("async_rows/", Async.as_view({"get": "own_rows"})),
    path("withcomments/<pk>/", WithComments.as_view()),
    path("teams/<pk>/", Teams.as_view()),
    path("folders/<pk>/", InFolder.as_view()),
    path("pages/<int:pk>/", Page.as_view()),
    path("comment/", NewComment.as_view()),
    path("join/<pk>/", Join.as_view()),
    path("notify/<pk>/", function_view(lambda view: view)),
    path("notify/<pk>/marked/", function_view(checks_itself)),
    path("remove/<pk>/", Documents.as_view({"post": "destroy"})),
    path("top/", Documents.as_view({"get": "list"}, queryset=Document.objects.all()[:5])),
    *router.urls,
]
