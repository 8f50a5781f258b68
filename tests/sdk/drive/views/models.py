"""Rows that have no permissions of their own."""

from django.db import models

from tests.sdk.drive.models import Document


class Comment(models.Model):
    document = models.ForeignKey(Document, models.CASCADE, related_name="comments")
    title = models.TextField(default="")
    answers = models.ForeignKey("self", models.SET_NULL, null=True, related_name="+")
    quotes = models.ForeignKey(Document, models.SET_NULL, null=True, related_name="+")
