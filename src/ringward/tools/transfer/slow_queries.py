"""Warns when another application's database does not answer.

Its queries have no time limit, since they may scan large tables. TCP keepalive reveals a lost machine, but a server
that hangs, or one that is lost behind a proxy, looks like a slow query.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable

_log = logging.getLogger(__name__)

_WARN_AFTER_S = 60


async def warn_if_slow[T](query: Awaitable[T], place: str) -> T:
    """Return the result of a query, and log a warning if that takes over a minute."""
    message = f"{place} has not answered for {_WARN_AFTER_S} s; if it has failed over, start the command again"
    timer = asyncio.get_running_loop().call_later(_WARN_AFTER_S, _log.warning, message)
    try:
        return await query
    finally:
        timer.cancel()
