"""Reads a request that arrives as a stream of parts, each of which names the tenant and says whether more follow."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from google.protobuf.message import Message

from ringward.api.limits.request_memory import Reservation
from ringward.api.services import Rpc
from ringward.model.errors import DeadlineExceeded, ErrorCode, InvalidRequest, LimitExceeded

_MAX_RECEIVE_S = 60.0  # as for a request of one message


async def merged_parts(
    rpc: Rpc, first: bytes, next_part: Callable[[], Awaitable[bytes | None]], memory: Reservation, *, max_bytes: int
) -> Message:
    """Return all parts as one message, whose ``has_more`` is that of the last one.

    Raises InvalidRequest, LimitExceeded and DeadlineExceeded.
    """
    merged: Any = rpc.request_type()
    raw: bytes | None = first
    size = 0
    is_first = True
    try:
        async with asyncio.timeout(_MAX_RECEIVE_S):
            while raw is not None:
                if (size := size + len(raw)) > max_bytes:
                    raise LimitExceeded(f"the change has over {max_bytes} bytes; raise server.max_request_memory")
                memory.receive(len(raw))
                part: Any = rpc.parse(raw)
                if not is_first and not (merged.has_more and merged.tenant_id == part.tenant_id):
                    raise InvalidRequest("a part follows the last one, or names another tenant", ErrorCode.VALIDATION)
                merged.MergeFrom(part)
                merged.has_more = part.has_more
                is_first = False
                raw = await next_part()
    except TimeoutError as error:
        raise DeadlineExceeded(f"the parts did not arrive within {_MAX_RECEIVE_S:g} s; nothing was written") from error
    await memory.wait_to_parse()
    whole: Message = merged
    return whole
