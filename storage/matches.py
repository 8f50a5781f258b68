"""Reads all rows that a filter matches, which are those that a delete by that filter removes."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing
from functools import partial

from ringward.model.snapshot import Snapshot
from ringward.model.tuples import RelationTuple
from ringward.model.turns import give_way
from ringward.storage.base import Storage
from ringward.storage.reads import AttributeFilter, DataFilter, Page, PageRequest, TupleFilter, filter_for

_PAGE_SIZE = 400


async def has_match(storage: Storage, tenant: str, snapshot: Snapshot, where: DataFilter) -> bool:
    """Return whether a filter matches a stored row, or a relationship that starts later."""
    rows: AsyncGenerator[object]
    if isinstance(where, AttributeFilter):
        rows = (row async for page in pages(partial(storage.read_attributes, tenant, snapshot, where)) for row in page)
    else:
        rows = matching_tuples(storage, tenant, snapshot, where)
    async with aclosing(rows):
        return await anext(rows, None) is not None


async def matching_tuples(
    storage: Storage, tenant: str, snapshot: Snapshot, where: TupleFilter | RelationTuple
) -> AsyncGenerator[RelationTuple]:
    """Yield the matching tuples, and then those that start later."""
    # A filter for one tuple also matches the usersets of its subject.
    exact = where if isinstance(where, RelationTuple) else None
    wider = filter_for(where) if isinstance(where, RelationTuple) else where
    async for rows in pages(partial(storage.read_tuples, tenant, snapshot, wider)):
        for row in rows:
            if exact in (None, row):
                yield row
    async for pending in pages(partial(storage.schedule.read_pending, tenant, snapshot, wider)):
        for row, _ in pending:
            if exact in (None, row):
                yield row


async def pages[T](read: Callable[[PageRequest], Awaitable[Page[T]]]) -> AsyncGenerator[Sequence[T]]:
    """Yield the items of each page of a list, and let other work run in between."""
    token: str | None = ""
    while token is not None:
        await give_way()
        page = await read(PageRequest(_PAGE_SIZE, token))
        yield page.items
        token = page.next_token or None
