"""Each function is a handler, and ``@case`` says whom it admits, by default and in the strict mode.

Document 1, in the folder "top", has an owner and a viewer. It and its comment 1 are titled "secret". A user is admitted
who reads that word or changes a row. The stranger owns document 2, and a folder whose id is also 1.
"""
# ruff: noqa: ARG001 - the framework names the arguments

import pickle
from functools import wraps
from typing import NamedTuple

from adrf import views as async_views
from adrf import viewsets as async_viewsets
from django.conf import settings
from django.db import connection, transaction
from django.http import Http404
from django.shortcuts import get_object_or_404
from rest_framework import generics, serializers, views, viewsets
from rest_framework.decorators import api_view, permission_classes
from rest_framework.exceptions import PermissionDenied
from rest_framework.response import Response

from ringward_client import AsyncClient
from ringward_client.django import client, permitted
from ringward_client.django.rest_framework import RingwardFilter, RingwardPermission, checks_itself, public
from tests.sdk.drive.models import Document, Folder
from tests.sdk.drive.views.models import Comment, Profile

NOBODY, OWNER, BOTH, ALL = "", "owner", "viewer owner", "stranger viewer owner"
CASES = {}
DOCUMENTS = Document.objects


class Titles(serializers.Serializer):
    title = serializers.CharField()

    def update(self, instance, validated_data):
        instance.title = validated_data["title"]
        instance.save()
        return instance


class Plain(views.APIView):
    permission_classes = (RingwardPermission,)


class Generic(Plain, generics.GenericAPIView):
    queryset = DOCUMENTS.all()
    serializer_class = Titles


class List(Generic, generics.ListAPIView):
    pass


class Detail(Generic, generics.RetrieveUpdateAPIView):
    pass


class Set(viewsets.ModelViewSet, Generic):
    filter_backends = (RingwardFilter,)


class AsyncSet(async_viewsets.ModelViewSet, Generic):
    filter_backends = (RingwardFilter,)


class AsyncPlain(async_views.APIView, Plain):
    pass


class Case(NamedTuple):
    view: object
    method: str
    arguments: dict
    admits: str
    admits_if_strict: str


def view_of(base, method, action, arguments, attributes):
    view = type("View", (base,), attributes)
    if issubclass(base, viewsets.ViewSetMixin):
        return view.as_view({method: action}, detail="pk" in arguments)
    return view.as_view()


def case(base, request, admits, strict=None, *, action="act", member=None, mapped=None, **attributes):
    """request: the method and the URL's arguments. member: the function's name in the view, if it is no handler."""
    method, *pairs = request.split()
    arguments = dict(each.split("=") for each in pairs)

    def add(function):
        name = member or (action if issubclass(base, viewsets.ViewSetMixin) else method)
        members = {name: function, "ringward_permissions": mapped or {}, **attributes}
        view = view_of(base, method, action, arguments, members)
        title = f"{len(CASES)} {function.__name__}: {base.__name__} {request}"
        CASES[title] = Case(view, method, arguments, admits, admits if strict is None else strict)
        return function

    return add


def titles(rows):
    return Response([each.title for each in rows])


def rename(rows):
    return Response(rows.filter(title="secret").update(title="new"))


def ensure(is_allowed):
    if not is_allowed:
        raise PermissionDenied


def viewable(view):
    return permitted(view.request.user, "view", DOCUMENTS.all())


def asks_about_archive(view):
    return DOCUMENTS.all() if view.request.user.has_perm("drive.view_archived") else DOCUMENTS.filter(level=None)


def context_with_row(view):
    return {"row": view.get_object()} if view.detail else {}


# Many rows


@case(Set, "get", BOTH, get_queryset=asks_about_archive)
@case(Set, "get", BOTH, get_serializer_context=context_with_row)
@case(Set, "get", OWNER, get_serializer_context=context_with_row, mapped={"act": "manage"})
@case(Set, "get", OWNER, get_queryset=viewable, mapped={"act": "manage"})
@case(Set, "post", BOTH, mapped={"act": "view"})
@case(Set, "post", OWNER)
@case(Generic, "get", BOTH)
@case(Generic, "get", BOTH, get_queryset=lambda _: DOCUMENTS.order_by("pk")[:5])
@case(Generic, "get", BOTH, get_queryset=lambda _: DOCUMENTS.filter(pk=1).union(DOCUMENTS.filter(pk=2)))
@case(Generic, "get", BOTH, get_queryset=lambda _: [*DOCUMENTS.all()])
@case(Generic, "get", BOTH, get_queryset=lambda _: permitted(DOCUMENTS.get(pk=1).owner, "view", DOCUMENTS.all()))
@case(Generic, "get pk=2", NOBODY)
@case(Generic, "get pk=top", BOTH, NOBODY, get_queryset=lambda view: DOCUMENTS.filter(folder=view.kwargs["pk"]))
def serializes_queryset(view, request, **_):
    return Response(view.get_serializer(view.get_queryset(), many=True).data)


@case(Set, "post", OWNER, get_queryset=asks_about_archive)
@case(Set, "post", OWNER, get_queryset=viewable)
@case(Set, "post", OWNER, get_serializer_context=context_with_row, mapped={"act": "manage"})
@case(Set, "post", NOBODY, mapped={"act": "mistyped"})
@case(Set, "post", ALL, OWNER, action="create")  # further rows of a creation are filtered only in the strict mode
def updates_queryset(view, request):
    view.get_serializer()
    return rename(view.get_queryset())


@case(Set, "delete", OWNER)
def deletes_from_attribute(view, request):
    return Response(view.queryset.filter(pk=1).delete())


@case(Set, "get", BOTH)
def caches_queryset(view, request):
    return titles(pickle.loads(pickle.dumps(view.get_queryset())).all())


@case(Set, "get", OWNER, mapped={"act": "manage"})
def responds_with_lazy_queryset(view, request):
    return Response({"page": {"rows": view.get_queryset().values("title")}})


@case(Set, "post", BOTH)
@case(Set, "post", OWNER, mapped={"act": "manage"})
def searches_with_permitted(view, request):
    return titles(permitted(request.user, "view", view.get_queryset()))


@case(Set, "post", NOBODY, mapped={"act": "manage"})
def updates_without_any_check(view, request):
    return rename(DOCUMENTS)


@case(Plain, "get", ALL, NOBODY)
@case(Plain, "get year=2020", ALL, NOBODY)
def has_no_row(view, request, **_):
    return Response("secret")


@case(Plain, "get", BOTH, NOBODY)
@case(Plain, "get pk=top", BOTH, NOBODY)
def lists_permitted_children(view, request, pk="top"):
    return Response(viewable(view).filter(folder=pk).values("title"))


@case(Plain, "get pk=secret", BOTH, NOBODY)
def lists_permitted_by_column(view, request, pk):
    return titles(viewable(view).filter(title=pk))


@case(Plain, "get pk=secret", NOBODY)
def lists_all_by_column_too(view, request, pk):
    return titles([*viewable(view).filter(title=pk), *DOCUMENTS.filter(title=pk)])


@case(List, "get pk=1", BOTH, NOBODY, member="get_queryset")
@case(List, "get document=1", BOTH, NOBODY, member="get_queryset")
def children_of_checked_parent(view):
    view.check_object_permissions(view.request, parent := DOCUMENTS.get(pk=next(iter(view.kwargs.values()))))
    return parent.comments.all()


@case(List, "get pk=1", BOTH, NOBODY, member="get_queryset")
def children_among_permitted_parents(view):
    return Comment.objects.filter(document=view.kwargs["pk"], document__in=viewable(view))


@case(List, "get pk=2", NOBODY, member="get_queryset")
def all_children_under_own_parent(view):
    view.check_object_permissions(view.request, DOCUMENTS.get(pk=view.kwargs["pk"]))
    return Comment.objects.all()


@case(List, "get pk=top", OWNER, NOBODY, member="get_queryset")
def documents_of_checked_folder(view):
    ensure(view.request.user.has_perm("view", folder := Folder.objects.get(pk=view.kwargs["pk"])))
    return folder.document_set.all()


# One row, in a view with a queryset


@case(Set, "delete pk=1", OWNER, action="destroy", get_queryset=viewable)
@case(Set, "post pk=1", OWNER, get_queryset=viewable)
@case(Generic, "put pk=1", OWNER, get_queryset=viewable)
def updates_through_queryset(view, request, pk):
    return rename(view.get_queryset().filter(pk=pk))


@case(Set, "post pk=1", OWNER)
@case(Set, "post pk=1", NOBODY, queryset=DOCUMENTS.filter(public=True))
@case(Plain, "post pk=1", OWNER, NOBODY)
def updates_and_lists_permitted(view, request, pk):
    response = titles(viewable(view))
    rename(DOCUMENTS.filter(pk=pk))
    return response


@case(Set, "post pk=1", OWNER)
@case(Plain, "post pk=1", NOBODY)
def updates_by_raw_sql(view, request, pk):
    with connection.cursor() as cursor:
        cursor.execute("UPDATE drive_document SET title = 'new' WHERE id = %s", [pk])
    return titles(viewable(view))


@case(Set, "post pk=1", OWNER)
def shares_and_reports_can_view(view, request, pk):
    (row := DOCUMENTS.get(pk=pk)).viewers.add(3)
    return Response(request.user.has_perm("view", row))


@case(Set, "post pk=1", BOTH, OWNER)
@case(Set, "post pk=1", BOTH, OWNER, get_queryset=viewable)
@case(Set, "post pk=1", BOTH, OWNER, filter_backends=())
@case(Set, "post pk=1", BOTH, mapped={"act": "view"})
@case(Set, "post pk=1", OWNER, mapped={"act": "manage"})
@case(Plain, "post pk=1", BOTH, NOBODY)
def lets_viewers_comment(view, request, pk):
    with transaction.atomic(durable=True):
        ensure(request.user.has_perm("view", row := DOCUMENTS.get(pk=pk)))
        row.comments.create()
        row.save()
    assert not connection.in_atomic_block
    return Response()


@case(Set, "post pk=1", OWNER)
def checks_view_and_gets_object(view, request, pk):
    ensure(request.user.has_perm("view", Document(pk=pk)))
    return Response(view.get_object().comments.create().pk)


@case(Set, "post pk=1", OWNER, NOBODY, queryset=DOCUMENTS.filter(public=True))
def restores_and_gets_object(view, request, pk):
    DOCUMENTS.filter(pk=pk).update(public=True)
    return Response(view.get_object().pk)


@case(Set, "put pk=1", OWNER, action="update", get_queryset=viewable)
@case(Set, "put pk=9", ALL, NOBODY, action="update")
def creates_if_absent(view, request, pk):
    try:
        view.get_object().comments.create()
    except Http404:
        Document(pk=pk, owner=request.user).save()
    return Response()


@case(Set, "put pk=1", OWNER, action="update")
@case(Set, "put pk=9", ALL, NOBODY, action="update")
def creates_and_gets_object(view, request, pk):
    DOCUMENTS.get_or_create(pk=pk, defaults={"owner": request.user})
    return Response(view.get_object().title)


@case(Set, "get pk=1", BOTH)
@case(Set, "get pk=9", NOBODY)
@case(Set, "get pk=nine", NOBODY)
@case(Generic, "get pk=1", BOTH)
@case(Plain, "get pk=01", BOTH, NOBODY)
def reads_without_check(view, request, pk):
    return Response(DOCUMENTS.values("title").get(pk=pk))


@case(Detail, "get", ALL, member="get_object")
@case(Detail, "patch", ALL, member="get_object")
@case(Set, "get pk=me", ALL, action="retrieve", member="get_object")
def own_profile(view):
    return Profile.objects.get(user=view.request.user)


@case(Detail, "get pk=1", OWNER, member="get_object")
def profile_by_url(view):
    return Profile.objects.get(user=view.kwargs["pk"])


@case(Detail, "get pk=1", BOTH, member="get_object")
@case(Detail, "patch pk=1", NOBODY, member="get_object")
@case(Set, "get pk=1", BOTH, action="retrieve", member="get_object")
def child_among_viewable_parents(view):
    return get_object_or_404(Comment, pk=view.kwargs["pk"], document__in=viewable(view))


@case(Set, "patch pk=1", OWNER, action="partial_update", member="get_object")
def child_among_filtered_parents(view):
    return get_object_or_404(Comment, pk=view.kwargs["pk"], document__in=view.filter_queryset(view.get_queryset()))


@case(Detail, "get document=1 pk=1", BOTH, member="get_object")
@case(Detail, "patch document=1 pk=1", OWNER, member="get_object")
@case(Detail, "patch document=2 pk=1", NOBODY, member="get_object")
def any_child_of_checked_parent(view):
    view.check_object_permissions(view.request, DOCUMENTS.get(pk=view.kwargs["document"]))
    return Comment.objects.get(pk=view.kwargs["pk"])


@case(Detail, "get pk=1", NOBODY, member="get_object")
def child_without_check(view):
    return Comment.objects.get(pk=view.kwargs["pk"])


@case(Set, "get pk=1 comment=1", BOTH)
@case(Set, "get pk=2 comment=1", NOBODY)
@case(Set, "delete pk=1 comment=1", OWNER)
@case(Set, "delete pk=2 comment=1", NOBODY)
@case(Plain, "delete pk=1 comment=1", OWNER, NOBODY)
@case(Plain, "delete pk=2 comment=1", NOBODY)
@case(Plain, "get document=1 pk=1", BOTH, NOBODY)
@case(Plain, "get document=2 pk=1", NOBODY)
@case(Plain, "delete document=2 comment=1", NOBODY)
def joins_parent_and_child(view, request, **arguments):
    parent, child = arguments.values()
    view.check_object_permissions(request, DOCUMENTS.get(pk=parent))
    row = Comment.objects.get(pk=child)
    return Response(row.title if request.method == "GET" else row.delete())


@case(Set, "post folder=1 document=2", "stranger", action="create")
@case(Set, "post folder=1 document=1", NOBODY, action="create")
@case(Plain, "post folder=top document=1", OWNER, NOBODY)
@case(Plain, "post folder=1 document=1", NOBODY)
def comments_under_checked_folder(view, request, folder, document):
    ensure(request.user.has_perm("view", Folder.objects.get(pk=folder)))
    return Response(Comment.objects.create(document_id=document).pk)


def comments_of_viewable(view):
    ensure(view.request.user.has_perm("view", parent := DOCUMENTS.get(pk=view.kwargs["document"])))
    return parent.comments.all()


@case(Set, "patch document=1 pk=1", NOBODY, action="partial_update", get_queryset=comments_of_viewable)
@case(Set, "post document=1 pk=1", NOBODY, get_queryset=comments_of_viewable)
def changes_child_of_viewable_parent(view, request, document, pk):
    return rename(view.get_queryset().filter(pk=pk))


@case(Set, "post pk=1", OWNER)
def computes_flags_and_saves(view, request, pk):
    flags = [request.user.has_perm(each, Document(pk=pk)) for each in ("view", "change")]
    rename(DOCUMENTS.filter(pk=pk))
    return Response(flags)


@case(Set, "get pk=1", BOTH, NOBODY, action="retrieve", get_queryset=lambda view: view.rows)
def prepares_its_queryset(view, request, pk):
    view.rows = DOCUMENTS.all()
    return Response(view.get_object().title)


@case(Detail, "get pk=1", BOTH, member="check_object_permissions", queryset=Comment.objects.all())
@case(Detail, "patch pk=1", OWNER, member="check_object_permissions", queryset=Comment.objects.all())
def checks_the_parent_instead(view, request, obj):
    Detail.check_object_permissions(view, request, obj.document)


# One row, in a view without a queryset


@case(Plain, "patch pk=2", "viewer", NOBODY)
def lets_the_author_through(view, request, pk):
    ensure(Profile.objects.get(pk=pk).user_id == request.user.pk)
    return rename(Profile.objects.filter(pk=pk))


@case(Plain, "get pk=1", BOTH, NOBODY)
@case(Plain, "get id=1", BOTH, NOBODY)
@case(Plain, "get title=secret", BOTH, NOBODY)
def reports_can_edit(view, request, **arguments):
    row = DOCUMENTS.get(**arguments)
    return Response([row.title, request.user.has_perm("change", row)])


@case(Plain, "get pk=1", BOTH, NOBODY)
def checks_only_audits(view, request, pk):
    row = DOCUMENTS.get(pk=pk)
    ensure("audit" not in request.query_params or request.user.has_perm("view", row))
    return Response(row.title)


@case(Plain, "post pk=1", OWNER, NOBODY)
def checks_another_user(view, request, pk):
    row = DOCUMENTS.get(pk=pk)
    ensure(row.owner.has_perm("change", row))
    return Response(row.comments.create().pk)


@case(Plain, "get pk=1", NOBODY)
@case(Plain, "get folder=1 pk=1", NOBODY)
def checks_another_type_with_the_same_id(view, request, pk, folder="1"):
    view.check_object_permissions(request, Folder.objects.get(pk=folder))
    return titles(DOCUMENTS.filter(pk=pk))


@case(Plain, "get folder=top pk=1", BOTH, NOBODY)
def checks_child_but_not_parent(view, request, folder, pk):
    view.check_object_permissions(request, row := Folder.objects.get(pk=folder).document_set.get(pk=pk))
    return Response(row.title)


@case(Plain, "get pk=1", BOTH, NOBODY)
def checks_parent_outside_url(view, request, pk):
    ensure(request.user.has_perm("view", (row := Comment.objects.get(pk=pk)).document))
    return Response(row.title)


@case(Plain, "delete pk=1", OWNER, NOBODY)
@case(Set, "delete pk=1", OWNER)
@case(Set, "post pk=1", OWNER)
def deletes_what_is_viewable(view, request, pk):
    return Response(viewable(view).filter(pk=pk).delete())


@case(Plain, "post pk=1", OWNER, NOBODY)
def writes_before_its_check(view, request, pk):
    Comment.objects.create(document_id=pk)
    view.check_object_permissions(request, Document(pk=pk))
    return Response()


@case(Plain, "get pk=1", BOTH, NOBODY)
def reports_a_conflict(view, request, pk):
    return Response(DOCUMENTS.get(pk=pk).title, 409)


def with_row(handler):
    @wraps(handler)
    def checked(view, request, pk):
        return handler(view, request, Service(view).load(pk))

    return checked


class Service(NamedTuple):
    view: object

    def load(self, pk):
        self.view.check_object_permissions(self.view.request, row := DOCUMENTS.get(pk=pk.removeprefix("doc-")))
        return row


@case(Plain, "get pk=1", BOTH, NOBODY)
@case(Plain, "get pk=doc-1", BOTH, NOBODY)
@with_row
def checks_in_decorator_and_service(view, request, row):
    return Response(row.title)


@case(Plain, "post pk=1", BOTH, NOBODY)
def asks_the_client(view, request, pk):
    ensure(client().check(f"user:{request.user.pk}", "view", f"document:{pk}"))
    assert not connection.in_atomic_block
    return Response("secret")


@case(Plain, "post pk=1", BOTH, NOBODY)
def asks_in_bulk_and_ignores_it(view, request, pk):
    client().filter(f"user:{request.user.pk}", "view", [f"document:{pk}", "document:2"])
    return Response("secret")


@case(Plain, "post pk=1", BOTH, NOBODY, member="initial", post=has_no_row)
def checks_in_initial(view, request, pk):
    Plain.initial(view, request)
    ensure(request.user.has_perm("view", Document(pk=pk)))


@case(Set, "get pk=secret", BOTH, member="initial", act=has_no_row, lookup_field="title", lookup_url_kwarg="pk")
def checks_another_row_in_initial(view, request, pk):
    Plain.initial(view, request)
    view.check_object_permissions(request, viewable(view).first())


def function_view(request, pk):
    ensure(request.user.has_perm("view", row := DOCUMENTS.get(pk=pk)))
    return Response(row.title)


for mark, admitted in ((lambda view: view, NOBODY), (checks_itself, BOTH)):
    marked = mark(api_view(["POST"])(permission_classes([RingwardPermission])(function_view)))
    CASES[f"function_view: {mark.__name__}"] = Case(marked, "post", {"pk": 1}, BOTH, admitted)


# Unchecked on purpose


@case(Set, "post", ALL)
@case(List, "get", ALL)
@public
def public_search(view, request):
    return titles(view.filter_queryset(view.get_queryset()))


@case(Set, "post pk=1", ALL)
@public
def requests_access(view, request, pk):
    return Response(view.get_object().comments.create().pk)


@case(Set, "post pk=1", OWNER)
@checks_itself
def checks_itself_by_get_object(view, request, pk):
    return Response(view.get_object().comments.create().pk)


# Asynchronous views


@case(AsyncSet, "get pk=1", OWNER, action="aretrieve", member="get_queryset", mapped={"retrieve": "manage"})
@case(AsyncSet, "get pk=1", OWNER, action="aretrieve", member="get_queryset", mapped={"aretrieve": "manage"})
@case(AsyncSet, "get pk=1", BOTH, action="aretrieve", member="get_queryset")
@case(AsyncSet, "get", OWNER, action="alist", member="get_queryset", mapped={"list": "manage"})
@case(AsyncSet, "delete pk=1", OWNER, action="adestroy", member="get_queryset")
def stock_actions(view):
    return DOCUMENTS.all()


@case(AsyncSet, "get pk=1", BOTH, action="aretrieve", member="aget_object")
async def own_async_lookup(view):
    return await DOCUMENTS.aget(pk=view.kwargs["pk"])


@case(AsyncSet, "get", BOTH)
async def iterates_queryset(view, request):
    return Response([each.title async for each in view.get_queryset()])


@case(AsyncSet, "post pk=1", OWNER)
@case(AsyncPlain, "post pk=1", OWNER, NOBODY)
async def comments_without_check(view, request, pk):
    return Response((await Comment.objects.acreate(document_id=pk)).pk)


@case(AsyncSet, "post pk=1", BOTH, OWNER)
@case(AsyncPlain, "post pk=1", BOTH, NOBODY)
async def asks_the_async_client(view, request, pk):
    async with AsyncClient(**settings.RINGWARD) as other:
        ensure(await other.check(f"user:{request.user.pk}", "view", f"document:{pk}"))
    return await comments_without_check(view, request, pk)
