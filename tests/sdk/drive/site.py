"""The admin and the API of the Django application."""
# ruff: noqa: ARG002 - the framework names the arguments

from django import forms
from django.contrib import admin
from django.contrib.auth.models import User
from django.db import transaction
from django.http import HttpResponse
from django.shortcuts import get_object_or_404
from django.urls import path
from rest_framework import generics, permissions, routers, serializers, viewsets
from rest_framework.decorators import action
from rest_framework.response import Response

from ringward_client.django.admin import RingwardAdminMixin
from ringward_client.django.rest_framework import RingwardGuard, public
from tests.sdk.drive.models import Document, Folder


@admin.register(Document)
class DocumentAdmin(RingwardAdminMixin, admin.ModelAdmin):
    ringward_permissions = {"change": "edit"}  # noqa: RUF012
    ringward_fields = {"folder": "edit", "owner": "edit"}  # noqa: RUF012
    list_display = ("id", "title")
    list_editable = ("title",)
    list_filter = ("folder",)
    ordering = ("id",)
    actions = ("publish",)

    def publish(self, _request, queryset):
        queryset.update(public=True)


@admin.register(Folder)
class FolderAdmin(RingwardAdminMixin, admin.ModelAdmin):
    search_fields = ("id",)
    ordering = ("id",)


class DocumentInline(admin.TabularInline):
    model = Document
    fields = ("title",)


class OwnedInline(admin.TabularInline):
    model = Document
    fields = ("folder",)


class DeclaredFieldForm(forms.ModelForm):
    folder = forms.ModelChoiceField(Folder.objects.all(), required=False)


class LateChoicesForm(forms.ModelForm):
    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        self.fields["folder"].queryset = Folder.objects.all()


class UserAdmin(RingwardAdminMixin, admin.ModelAdmin):
    fields = ("username",)
    inlines = (OwnedInline,)


people = admin.AdminSite("people")
people.register(User, UserAdmin)
people.register(Folder, FolderAdmin)


class DocumentSerializer(serializers.ModelSerializer):
    class Meta:
        model = Document
        fields = ("id", "title", "folder")


class BulkSerializer(serializers.ListSerializer):
    def create(self, validated_data):
        return Document.objects.bulk_create(Document(**each) for each in validated_data)


class KeysSerializer(serializers.ModelSerializer):
    place = serializers.SlugRelatedField("id", source="folder", queryset=Folder.objects.all(), required=False)
    folder_id = serializers.CharField(required=False, allow_null=True)

    class Meta:
        model = Document
        fields = ("folder", "place", "folder_id")
        list_serializer_class = BulkSerializer


class FolderSerializer(serializers.ModelSerializer):
    new = DocumentSerializer(many=True, write_only=True, required=False)

    class Meta:
        model = Folder
        fields = ("id", "owner", "new", "document_set")
        extra_kwargs = {"document_set": {"required": False}}  # noqa: RUF012

    @transaction.atomic
    def create(self, validated_data):
        new = validated_data.pop("new", ())
        folder = super().create(validated_data)
        Document.objects.bulk_create(Document(**each) for each in new)
        folder.document_set.create(title="readme")
        return folder


class Guarded:
    queryset = Document.objects.order_by("id")
    serializer_class = DocumentSerializer
    permission_classes = (RingwardGuard,)
    ringward_permissions = {"change": "edit", "publish": "edit", "title": "view", "count": "view"}  # noqa: RUF012
    ringward_fields = {"folder": "edit"}  # noqa: RUF012


class Documents(Guarded, viewsets.ModelViewSet):
    @action(["post"], detail=True)
    def publish(self, request, pk):
        return Response(Document.objects.filter(pk=pk).update(public=True))

    @action(detail=True)
    def title(self, request, pk):
        return Response(Document.objects.get(pk=pk).title)

    @action(detail=False)
    def count(self, request):
        return Response(self.get_queryset().count())

    def mine(self):
        return self.filter_queryset(self.get_queryset())


class OwnLookup(Documents):
    def get_object(self):
        return get_object_or_404(self.mine(), pk=self.kwargs["pk"])


class BareLookup(Documents):
    def get_object(self):
        return get_object_or_404(Document, pk=self.kwargs["pk"])


class Locking(Documents):
    queryset = Document.objects.select_for_update()

    def get_object(self):
        return super().get_object()

    @transaction.atomic
    def update(self, request, **kwargs):
        return super().update(request, **kwargs)


class Composed(Documents):
    permission_classes = (permissions.IsAuthenticated & (RingwardGuard | ~permissions.IsAdminUser),)


class Keys(Documents):
    def get_serializer(self, *args, **kwargs):
        return KeysSerializer(*args, many=isinstance(kwargs.get("data"), list), **kwargs)


class Folders(Guarded, viewsets.ModelViewSet):
    queryset = Folder.objects.all()
    serializer_class = FolderSerializer
    ringward_create_fields = ("owner",)

    @public
    def create(self, request):
        return super().create(request)


class InFolder(Guarded, generics.ListCreateAPIView):
    def perform_create(self, serializer):
        serializer.save(folder_id=self.kwargs["pk"])


class Detail(Guarded, generics.RetrieveUpdateAPIView):
    pass


router = routers.SimpleRouter()
for each in (Documents, OwnLookup, BareLookup, Locking, Composed, Keys, Folders):
    router.register(each.__name__.lower(), each, each.__name__)
urlpatterns = [
    path("admin/", admin.site.urls),
    path("people/", people.urls),
    path("plain/", lambda request: HttpResponse(request.user.has_perm("view", Document(pk=1)))),
    path("folders/<pk>/generic/", InFolder.as_view()),
    path("folders/<pk>/viewset/", Documents.as_view({"get": "list", "post": "create"})),
    path("detail/<pk>/", Detail.as_view()),
    *router.urls,
]
