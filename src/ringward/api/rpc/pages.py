"""Divides long answers into pages.

A page has at most ``MAX_ITEMS`` items, whatever the client asks for: a response is sent in one piece, and
other calls wait meanwhile. It has at most ``MAX_RESPONSE_BYTES``, since gRPC clients refuse more by default.

The continuous token of a lookup holds the last id returned, so any node can continue a list. Ids are listed in order,
so whatever is written between two pages, none is listed twice, and none that stays allowed is skipped. The token also
holds its page's snapshot and schema version, at which the next page is read if snap tokens mean ``at-snapshot``.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing
from typing import NamedTuple, Protocol

from google.protobuf.internal.containers import RepeatedCompositeFieldContainer as Repeated
from google.protobuf.message import Message

from ringward.cluster.invoker.lookups import Lookup
from ringward.model.current_call import current_call
from ringward.model.turns import in_slices
from ringward.storage.reads import Page, PageRequest
from ringward.storage.tokens import bad_token, lower_bound_of, token_of

MAX_ITEMS = 10_000
MAX_RESPONSE_BYTES = 4_000_000  # of the items; with a token the response stays below 4 MiB
ITEM_BYTES = 5  # the tag and the length before an item
_DEFAULT_ITEMS = 50
_ITEMS_PER_SLICE = 100
type Fill[M: Message, T] = Callable[[M, T], None]
"""Sets the fields of an empty message to those of an item."""


def page_request(asked: int, token: str) -> PageRequest:
    """Return the page to read from a store.

    Args:
        asked: The page size that the client asked for; 0 for the default.
    """
    return PageRequest(min(asked or _DEFAULT_ITEMS, MAX_ITEMS), token)


async def permitted_tenants[T](
    read: Callable[[PageRequest], Awaitable[Page[T]]], page: PageRequest, *, id_of: Callable[[T], str]
) -> Page[T]:
    """Return a page of tenants in order of id, with only those that the caller may use.

    Reading skips to the next permitted id. Clients can decode a token, so it too names only a permitted tenant.
    """
    scope = current_call().caller.tenants
    if scope.is_all:
        return await read(page)
    found: list[T] = []
    start = scope.first_from(lower_bound_of(page.token))
    while start is not None and len(found) <= page.size:
        listed = await read(PageRequest(page.size + 1, token_of(start)))
        found += (item for item in listed.items if id_of(item) in scope)
        start = scope.first_from(lower_bound_of(listed.next_token)) if listed.next_token else None
    return Page(found[: page.size], token_of(id_of(found[page.size])) if len(found) > page.size else "")


async def fill_page[M: Message, T](
    messages: Repeated[M], read: Callable[[PageRequest], Awaitable[Page[T]]], page: PageRequest, fill: Fill[M, T]
) -> str:
    """Read a page into a response, and return the token of the next page.

    A page that is too large for a response is shortened.
    """
    while True:
        found = await read(page)
        room = ResponseSpace()
        if await room.add(messages, found.items, fill):
            return found.next_token
        # The store's token points behind the whole page, so read again with only as many items as fit.
        page = PageRequest(len(messages), page.token)
        del messages[:]


def copying[T, M: Message](message_of: Callable[[T], M]) -> Fill[M, T]:
    """Return a ``Fill`` that copies the message which a function returns."""
    return lambda message, item: message.CopyFrom(message_of(item))


class ResponseSpace:
    """The space that is left in one response."""

    def __init__(self) -> None:
        self._left_bytes = MAX_RESPONSE_BYTES

    async def add[M: Message, T](self, messages: Repeated[M], items: Sequence[T], fill: Fill[M, T]) -> bool:
        """Add a message for each item that fits, in turns, and return whether all did.

        The first item always fits.
        """
        async for some in in_slices(items, _ITEMS_PER_SLICE):
            for item in some:
                message = messages.add()
                fill(message, item)
                self._left_bytes -= ITEM_BYTES + message.ByteSize()
                if self._left_bytes < 0 and len(messages) > 1:
                    del messages[-1]
                    return False
        return True


class PageCursor(NamedTuple):
    """The position at which a list continues.

    Attributes:
        snap_token: That of the previous page; at the start, that of the request.
        page_version: The schema version of the previous page; empty at the start.
        beyond: The last id that was returned; empty at the start.
    """

    snap_token: str
    page_version: str
    beyond: str

    @property
    def token(self) -> str:
        """The continuous token."""
        return token_of(" ".join(self))


class Metadata(Protocol):
    """What the metadata of lookups have in common."""

    snap_token: str


class IdPage(NamedTuple):
    """Some ids in order, and the token of the next page; empty when nothing follows."""

    ids: list[str]
    next_token: str


def cursor_of(token: str, metadata: Metadata) -> PageCursor:
    """Return the position in a continuous token, or without one the start, with the metadata's snap token.

    Raises InvalidRequest (INVALID_CONTINUOUS_TOKEN), quoting a token that is not ours.
    """
    if not token:
        return PageCursor(metadata.snap_token, "", "")
    parts = lower_bound_of(token).split(" ")
    if len(parts) != 3 or not all(parts):
        raise bad_token(token)
    return PageCursor(*parts)


async def page_of(lookup: Lookup, size: int) -> IdPage:
    """Return the next ``size`` ids of a lookup, or as many as fit into a response, and close the lookup."""
    ids: list[str] = []
    room = MAX_RESPONSE_BYTES
    async with aclosing(lookup.ids) as found:
        async for one in found:
            room -= ITEM_BYTES + len(one.encode())
            if len(ids) == size or room < 0:
                return IdPage(ids, PageCursor(lookup.snap_token, lookup.schema_version, ids[-1]).token)
            ids.append(one)
    return IdPage(ids, "")


async def tokens_of(lookup: Lookup, size: int) -> AsyncGenerator[tuple[str, str]]:
    """Yield the next ``size`` ids of a lookup, each with the token that continues after it.

    The token is empty if nothing follows.
    """
    snap_token = lookup.snap_token
    version = lookup.schema_version
    given = 0
    last = ""
    async with aclosing(lookup.ids) as ids:
        async for following in ids:
            # Stay one id behind: whether an id gets a token depends on whether another follows.
            if last:
                yield last, PageCursor(snap_token, version, last).token
                given += 1
                if given == size:
                    return
            last = following
    if last:
        yield last, ""
