"""Ringward in SQLAlchemy: filters for selects, and the outbox of declared models.

A declaration whose rows cannot be selected exactly raises InvalidDeclaration. Delivery itself is in ../outbox/.

    for applications   filters.py (``permitted``), outbox.py (``Outbox``), migrations.py (installs the triggers)
    declarations       declared.py, joins.py (relationships and subclasses), columns.py (ids and column values)
    the outbox         database.py (transactions), tracking.py (events)

Start at filters.py for lists, or at outbox.py for declared models.
"""

from .filters import permitted, permitted_async
from .migrations import run_migrations
from .outbox import AsyncOutbox, Outbox

__all__ = ["AsyncOutbox", "Outbox", "permitted", "permitted_async", "run_migrations"]
