from django.conf import settings
from django.db import models

from ringward_client import Entity, Related


class Team(models.Model):
    __ringward__ = Entity(
        relations={"member": "memberships.user", "admin": Related("memberships.user", where={"role": "admin"})}
    )


class Membership(models.Model):
    team = models.ForeignKey(Team, models.CASCADE, related_name="memberships")
    user = models.ForeignKey(settings.AUTH_USER_MODEL, models.CASCADE)
    role = models.TextField(default="")


class Folder(models.Model):
    id = models.TextField(primary_key=True)
    owner = models.ForeignKey(settings.AUTH_USER_MODEL, models.CASCADE)
    __ringward__ = Entity(relations=["owner"])


class Document(models.Model):
    title = models.TextField(default="", blank=True)
    folder = models.ForeignKey(Folder, models.CASCADE, null=True, blank=True)
    owner = models.ForeignKey(settings.AUTH_USER_MODEL, models.SET_NULL, null=True, related_name="owned")
    viewers = models.ManyToManyField(settings.AUTH_USER_MODEL, blank=True, related_name="shared")
    teams = models.ManyToManyField(Team, blank=True)
    level = models.IntegerField(null=True, editable=False)
    public = models.BooleanField(default=False)
    __ringward__ = Entity(
        relations={"parent": "folder", "owner": "owner", "viewer": ["viewers", Related("teams", relation="member")]},
        attributes=["public", "level"],
    )


class Draft(Document):
    class Meta:
        proxy = True


class Contract(Document):
    pass
