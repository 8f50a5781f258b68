"""Creates the tables of the outbox."""

from __future__ import annotations

from django.db import migrations, models


class Migration(migrations.Migration):  # type: ignore[misc]  # Django has no types
    """Creates the outbox and its leases."""

    initial = True
    operations = (
        migrations.CreateModel(
            "OutboxMark",
            [
                ("id", models.BigAutoField(primary_key=True, serialize=False)),
                ("entity", models.TextField()),
                ("changed_at", models.FloatField(null=True)),
                ("is_deleted", models.BooleanField()),
                ("due_at", models.FloatField()),
                ("error", models.TextField()),
            ],
            options={
                "db_table": "ringward_outbox",
                "default_permissions": (),
                "indexes": [models.Index(fields=["entity"], name="ringward_outbox_entity")],
            },
        ),
        migrations.CreateModel(
            "OutboxLease",
            [
                ("entity", models.TextField(primary_key=True, serialize=False)),
                ("holder", models.TextField()),
                ("ends_at", models.FloatField()),
            ],
            options={"db_table": "ringward_leases", "default_permissions": ()},
        ),
    )
