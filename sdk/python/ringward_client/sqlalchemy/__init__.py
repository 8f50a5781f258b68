"""Ringward in SQLAlchemy: filters for selects, and the outbox of declared models."""

from .filters import permitted, permitted_async
from .migrations import run_migrations
from .outbox import AsyncOutbox, Outbox

__all__ = ["AsyncOutbox", "Outbox", "permitted", "permitted_async", "run_migrations"]
