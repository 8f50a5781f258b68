"""The tables of the outbox for Django; ``outbox/tables.py`` explains and uses them."""
# ruff: noqa: D106

from __future__ import annotations

from django.db import models


class OutboxMark(models.Model):  # type: ignore[misc]  # Django has no types
    """An entity to deliver."""

    id = models.BigAutoField(primary_key=True)
    entity = models.TextField()
    changed_at = models.FloatField(null=True)
    is_deleted = models.BooleanField()
    due_at = models.FloatField()
    error = models.TextField()

    class Meta:
        db_table = "ringward_outbox"
        default_permissions = ()
        indexes = (
            models.Index(fields=["entity"], name="ringward_outbox_entity"),
            models.Index(fields=["due_at", "changed_at"], name="ringward_outbox_stage"),
        )


class OutboxLease(models.Model):  # type: ignore[misc]
    """An entity that is being delivered."""

    entity = models.TextField(primary_key=True)
    holder = models.TextField()
    ends_at = models.FloatField()

    class Meta:
        db_table = "ringward_leases"
        default_permissions = ()
