"""A room with a share that the test chooses."""

import asyncio

from ringward.model.room import MIN_SHARE, Room


class FixedRoom(Room):
    """Uses the clock of the running loop."""

    has_checks = True
    share = MIN_SHARE

    def __init__(self):
        super().__init__(clock=asyncio.get_running_loop().time)
