"""Indexes the stages of the outbox."""

from __future__ import annotations

from django.db import migrations, models


class Migration(migrations.Migration):  # type: ignore[misc]  # Django has no types
    """Lets a delivery find the changes that it must follow without reading a whole backlog."""

    dependencies = (("ringward_client", "0001_initial"),)
    operations = (
        migrations.AddIndex("OutboxMark", models.Index(fields=["due_at", "changed_at"], name="ringward_outbox_stage")),
    )
