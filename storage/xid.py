"""Creates ids that sort by time and are unique without coordination, in the xid format that Permify uses."""

from __future__ import annotations

import base64
import binascii
import os
from collections.abc import Callable
from datetime import UTC, datetime

from ringward.model.errors import ErrorCode, InvalidRequest

_COUNTER_END = 1 << 24


def format_xid(*, time_s: int, origin: bytes, counter: int) -> str:
    """Return an id of 20 characters 0-9a-v.

    Args:
        time_s: The time in Unix seconds.
        origin: 5 bytes that identify the generator.
        counter: A number below 2^24.
    """
    packed = time_s.to_bytes(4, "big") + origin + counter.to_bytes(3, "big")
    return base64.b32hexencode(packed).decode().lower().rstrip("=")


def time_of_xid(text: str) -> datetime:
    """Return the time at which an id was made, to the second, in UTC.

    Raises InvalidRequest, quoting the text, if it is not an xid.
    """
    try:
        packed = base64.b32hexdecode(text.upper() + "=" * (-len(text) % 8))
    except (binascii.Error, ValueError) as error:
        raise _invalid_xid(text) from error
    if len(packed) != 12 or text != text.lower():
        raise _invalid_xid(text)
    return datetime.fromtimestamp(int.from_bytes(packed[:4], "big"), UTC)


class XidSequence:
    """Generates the ids of one origin, which are unique unless 2^24 are made within a second.

    Args:
        clock: Returns Unix seconds.
        origin: 5 bytes, best chosen at random in each process.
        first_counter: Also best chosen at random.
    """

    def __init__(self, clock: Callable[[], float], *, origin: bytes, first_counter: int) -> None:
        self._clock = clock
        self._origin = origin
        self._counter = first_counter

    def next(self) -> str:
        """Return a new id."""
        self._counter = (self._counter + 1) % _COUNTER_END
        return format_xid(time_s=int(self._clock()), origin=self._origin, counter=self._counter)


def _invalid_xid(text: str) -> InvalidRequest:
    return InvalidRequest(f"expected an id of 20 characters 0-9a-v, got {text[:200]!r}", ErrorCode.INVALID_ARGUMENT)


def new_xids(clock: Callable[[], float]) -> XidSequence:
    """Return a sequence with a random origin and a random first counter.

    Args:
        clock: Returns Unix seconds.
    """
    return XidSequence(clock, origin=os.urandom(5), first_counter=int.from_bytes(os.urandom(3), "big"))
