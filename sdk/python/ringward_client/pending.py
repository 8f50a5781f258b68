"""Makes a forgotten ``await`` an error. A plain coroutine is true, so ``if authz.check(...)`` would allow."""

from __future__ import annotations

from collections.abc import Coroutine, Generator
from opcode import opmap
from types import FrameType
from typing import Any, NoReturn, TypeVar

T = TypeVar("T")

_CACHE, _POP_TOP = opmap.get("CACHE"), opmap.get("POP_TOP")


class Pending(Coroutine[Any, Any, T]):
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
        return bool(self) if isinstance(other, bool) else self is other

    __hash__ = object.__hash__


def discards_result(frame: FrameType) -> bool:
    """Return whether the frame's next instruction drops the result of its current call.

    That is ``authz.require(...)`` as a statement, whose result is never used and so cannot raise by itself.
    """
    code, index = frame.f_code.co_code, frame.f_lasti + 2
    while index < len(code) and code[index] == _CACHE:
        index += 2
    return index < len(code) and code[index] == _POP_TOP
