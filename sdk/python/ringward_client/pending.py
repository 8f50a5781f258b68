"""Turns a forgotten ``await`` into an error.

A plain coroutine is truthy, so ``if authz.check(...)`` would allow.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Coroutine, Generator
from functools import update_wrapper
from opcode import opmap
from types import FrameType, MethodType
from typing import Any, NoReturn

_CACHE = opmap.get("CACHE")
_POP_TOP = opmap.get("POP_TOP")


class Pending[T](Coroutine[Any, Any, T]):
    """A coroutine that raises TypeError if it is used as a truth value."""

    __slots__ = ("_coroutine",)

    def __init__(self, coroutine: Coroutine[Any, Any, T]) -> None:
        self._coroutine = coroutine

    def __await__(self) -> Generator[Any, None, T]:
        return self._coroutine.__await__()

    def send(self, value: Any) -> Any:
        """Resume the coroutine."""
        return self._coroutine.send(value)

    def throw(self, *error: Any) -> Any:
        """Raise an exception in the coroutine."""
        return self._coroutine.throw(*error)

    def close(self) -> None:
        """Close the coroutine."""
        self._coroutine.close()

    def __bool__(self) -> NoReturn:
        self.close()
        raise TypeError("a call of AsyncClient is used as an answer: 'await' is missing")

    def __eq__(self, other: object) -> bool:
        # ``check(...) == False`` is a forgotten await too, so comparing with a bool raises.
        return bool(self) if isinstance(other, bool) else self is other

    __hash__ = object.__hash__


class PendingMethod:
    """Wraps a method that returns a coroutine, so that it returns a ``Pending``.

    Frameworks await only what ``inspect`` takes for a coroutine function, and drop the result of anything else.
    ``inspect`` accepts an object that has the attributes of one. ``markcoroutinefunction`` would not do for ``mock``.

    Args:
        operation: Provides the name and the docstring.
    """

    def __init__(self, method: Callable[..., Coroutine[Any, Any, Any]], operation: Callable[..., Any]) -> None:
        self._method = method
        update_wrapper(self, operation)
        self.__code__ = _coroutine_function.__code__
        self.__defaults__ = None
        self.__kwdefaults__ = None

    def __get__(self, client: object, owner: type | None = None) -> Any:
        return self if client is None else MethodType(self, client)

    def __call__(self, *args: Any, **kwargs: Any) -> Pending[Any]:
        """Return the pending call, or raise TypeError if the caller discards it."""
        if _discards_result(sys._getframe(1)):  # noqa: SLF001 - the only way to the caller's frame
            raise TypeError("a call of AsyncClient would have no effect: 'await' is missing")
        return Pending(self._method(*args, **kwargs))


def _discards_result(frame: FrameType) -> bool:
    """Return whether the frame's next instruction drops the result of its current call.

    That is ``authz.require(...)`` as a statement, whose result is never used and so cannot raise by itself.
    """
    code = frame.f_code.co_code
    # Skip the call instruction and its inline cache entries, which take two bytes each.
    index = frame.f_lasti + 2
    while index < len(code) and code[index] == _CACHE:
        index += 2
    return index < len(code) and code[index] == _POP_TOP


async def _coroutine_function(*args: Any, **kwargs: Any) -> None:
    """Do nothing; ``PendingMethod`` only uses this function's code object."""
