"""Reports the verdicts and writes of all clients to ``RingwardPermission``, while that guards a request."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Protocol
from weakref import WeakSet


class Listener(Protocol):
    """A guard that observes the checks and writes of a request."""

    def on_verdict(self, tenant: str, subject: object, permission: str, entity: str, *, is_allowed: bool) -> None:
        """Record a check or a lookup.

        Args:
            entity: The entity of a check, or only the type for a lookup.
        """

    def before_write(self, tenant: str, types: Collection[str]) -> None:
        """Record that relationships or attributes are about to change.

        Args:
            types: The types of the entities that get new relationships or attributes.
        """


# Each listener is alone in a weak set. Clearing that set removes it from all copies of the context too. The set is weak
# because a guard never removes its listener if another permission class denies the request.
_listeners: ContextVar[tuple[WeakSet[Listener], ...]] = ContextVar("ringward_listeners", default=())


def listen(listener: Listener) -> Callable[[], None]:
    """Add a listener to the current context; return the function that removes it, also from the context's copies."""
    holder = WeakSet([listener])
    _listeners.set((*filter(None, _listeners.get()), holder))
    return holder.clear


def listeners() -> list[Listener]:
    """Return the listeners of the current context, of which there are several if a view calls another view."""
    return [each for holder in _listeners.get() for each in holder]


@contextmanager
def muted() -> Iterator[None]:
    """Hide the calls in the block from all listeners, as a guard does with its own checks and queries."""
    token = _listeners.set(())
    try:
        yield
    finally:
        _listeners.reset(token)
