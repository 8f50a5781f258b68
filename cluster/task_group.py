"""Runs tasks for as long as a context lasts, and raises an error of its body without an ExceptionGroup."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import asynccontextmanager


@asynccontextmanager
async def task_group() -> AsyncIterator[asyncio.TaskGroup]:
    """Provide a TaskGroup that does not wrap an error of the ``async with`` body in an ExceptionGroup.

    Errors of its tasks are still raised in a group. Tasks that do not end by themselves must be cancelled before the
    context ends.
    """
    error_of_body: Exception | None = None
    async with asyncio.TaskGroup() as group:
        try:
            yield group
        except Exception as error:
            error_of_body = error
    if error_of_body is not None:
        raise error_of_body


@asynccontextmanager
async def kept_running(*loops: Callable[[], Awaitable[None]]) -> AsyncIterator[None]:
    """Run background loops while the context lasts.

    A loop may end by itself, but must not fail.
    """
    async with task_group() as group:
        tasks = [group.create_task(_run(loop)) for loop in loops]
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()


async def all_results[T](work: Iterable[Awaitable[T]]) -> Sequence[T]:
    """Run awaitables concurrently, and return their results in order.

    Raises the first error, once all have ended.
    """
    results = await asyncio.gather(*work, return_exceptions=True)
    for result in results:
        if isinstance(result, BaseException):
            raise result
    return [result for result in results if not isinstance(result, BaseException)]


async def _run(loop: Callable[[], Awaitable[None]]) -> None:
    """Await a loop in a coroutine, since ``create_task`` accepts no other awaitable."""
    await loop()
