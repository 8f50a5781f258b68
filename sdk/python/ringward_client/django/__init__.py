"""Ringward in Django: a backend, a filter for querysets, the outbox of declared models, and guards.

An outage raises or gives 503, and never looks like a denial. ``RingwardGuard`` decides before a handler runs, and
refuses a handler that it cannot decide (docs/adr/0028). Delivery itself is in ../outbox/.

A *handler* is the method of a view that serves a request. A *key* is a foreign key field, or the value of a primary
key. A function or class is *stock* if the REST framework defines it, and not the application.

    checks, lists     backend.py, entity_types.py, expressions.py
    declarations      declared.py, managers.py (their filters)
    the outbox        outbox.py, database.py, tracking.py (commits, migrations, flush)
    REST framework    rest_framework.py (exports), guard.py, endpoints.py (what to check), views.py, parents.py,
                      serializers.py, form_choices.py, results.py, responses.py
    access fields     field_rules.py (which fields request data may set), hiding_columns.py,
                      request_data.py (checks a serializer's input)
    the admin         admin.py, admin_choices.py
    foreign keys      foreign_keys.py (enforces ``requires``), bulk_writes.py
    system checks     system_checks.py, admin_checks.py, view_checks.py, ineffective.py, routed_views.py, unguarded.py
    tests             testing.py

Start at backend.py for checks, at outbox.py for declared models, or at guard.py for the REST framework.
"""

from .backend import Backend, Middleware, client, permitted
from .entity_types import check_types
from .outbox import check_declarations, deliver, outbox_status, reconcile, verify

__all__ = [
    "Backend",
    "Middleware",
    "check_declarations",
    "check_types",
    "client",
    "deliver",
    "outbox_status",
    "permitted",
    "reconcile",
    "verify",
]
