from contextvars import ContextVar
from functools import partialmethod

from django.contrib.auth.models import Group
from django.contrib.contenttypes.fields import GenericForeignKey, GenericRelation
from django.db import models
from django.db.models import Q
from django.db.models.functions import Now
from django.utils import timezone
from django.utils.functional import classproperty

TENANT = ContextVar("tenant")


class State(models.TextChoices):
    BANNED = "banned"
    SUSPENDED = "suspended"


class Rows(models.QuerySet):
    def alive(self):
        return self.exclude(deleted=True)

    def of_tenant(self):
        return self.filter(tenant=TENANT.get(None))


class Alive(models.Manager):
    def __init__(self, **options):
        self.hides = options.pop("hides", True)
        super().__init__()

    def get_queryset(self):
        rows = super().get_queryset()
        return rows.filter(deleted=False) if self.hides else rows


FOLLOWED = {
    "method": lambda self: Rows(self.model, using=self._db).alive().order_by("-pk"),
    "either": lambda self: Rows(self.model).filter(Q(state=Share.State.BANNED) | models.Q(state__isnull=True)),
    "constant": lambda self: Rows(self.model).filter(state__in=self.model.BLOCKING),
    "joined": lambda self: Rows(self.model).filter(person__deleted=False).select_related("book"),
    "optional tenant": lambda self: Rows(self.model).of_tenant() if TENANT.get(None) else Rows(self.model),
}
REFUSED = {
    "tenant or null": lambda self: Rows(self.model).of_tenant(),
    "tenant or default": lambda self: Rows(self.model).filter(tenant=TENANT.get(1)),
    "tenant or error": lambda self: Rows(self.model).filter(tenant=TENANT.get()),
    "tenant or none": lambda self: Rows(self.model) if TENANT.get(None) else Rows(self.model).none(),
    "branch": lambda self: Rows(self.model) if TENANT.get(None) else Rows(self.model).alive(),
    "property": lambda self: Rows(self.model).filter(tenant=self.model.CURRENT),
    "wrapped": partialmethod(lambda self: Rows(self.model).of_tenant()),
    "clock": lambda self: Rows(self.model).filter(ends__gt=timezone.now()),
    "database clock": lambda self: Rows(self.model).filter(ends__gt=Now()),
    "time zone": lambda self: Rows(self.model).filter(ends__hour=1),
    "query": lambda self: Rows(self.model).filter(tenant=Book.objects.count()),
    "two keys": lambda self: Rows(self.model).filter(book__author__deleted=False),
    "reverse key": lambda self: Rows(self.model).filter(person__seat__deleted=False),
    "slice": lambda self: Rows(self.model)[:1],
}


class Person(models.Model):
    deleted = models.BooleanField(default=False)


class Living(Person):
    objects = Alive()

    class Meta:
        proxy = True


class Clerk(Person):
    objects = Alive()


class Note(models.Model):
    content_type = models.ForeignKey("contenttypes.ContentType", models.CASCADE, related_name="+")
    object_id = models.TextField()
    about = GenericForeignKey()
    person = models.ForeignKey(Person, models.CASCADE)


class Shelf(models.Model):
    parent = models.ForeignKey("self", models.CASCADE, null=True)
    deleted = models.BooleanField(default=False)
    ends = models.DateTimeField(null=True)
    has_end = models.GeneratedField(
        expression=Q(ends__isnull=False), output_field=models.BooleanField(), db_persist=True
    )
    objects = Alive()


class Book(models.Model):
    shelf = models.ForeignKey(Shelf, models.SET_NULL, null=True)
    buyer = models.ForeignKey("auth.User", models.SET_NULL, null=True, related_name="+")
    author = models.ForeignKey(Living, models.CASCADE, related_name="written")
    readers = models.ManyToManyField(Living, related_name="read")
    clerks = models.ManyToManyField(Clerk, related_name="kept")
    sharers = models.ManyToManyField(Person, through="Share", related_name="shared")
    groups = models.ManyToManyField(Group, related_name="+")
    notes = GenericRelation(Note)


class Novel(Book):
    pass


class Reprint(Book):
    number = models.IntegerField(primary_key=True)


class Share(models.Model):
    State = State
    CURRENT = classproperty(lambda _: TENANT.get(1))
    BLOCKING = ("banned", "suspended")
    book = models.ForeignKey(Book, models.CASCADE, related_name="shares")
    person = models.ForeignKey(Person, models.CASCADE)
    deleted = models.BooleanField(default=False)
    state = models.TextField(choices=State, null=True)
    role = models.CharField(max_length=20, default="")
    tenant = models.IntegerField(null=True)
    ends = models.DateTimeField(null=True)
    tags = models.JSONField(default=list)
    objects = Alive()


class Placement(models.Model):
    book = models.OneToOneField(Book, models.CASCADE)
    shelf = models.ForeignKey(Shelf, models.CASCADE)
    deleted = models.BooleanField(default=False)
    objects = Alive()


class Seat(models.Model):
    pk = models.CompositePrimaryKey("book", "person")
    book = models.ForeignKey(Book, models.CASCADE, related_name="seats")
    person = models.ForeignKey(Person, models.CASCADE)
    deleted = models.BooleanField(default=False)
    objects = Alive()


class DeclaredGroup(Group):
    class Meta:
        proxy = True
