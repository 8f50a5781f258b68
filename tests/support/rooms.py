"""A room with a share that the test chooses."""

import asyncio

from ringward.model.room import MIN_SHARE, Room


class FixedRoom(Room):
    """Uses the clock of the running loop."""

    has_checks = True
    share = MIN_SHARE

    def __init__(self):
        super().__init__(clock=asyncio.get_running_loop().time)


def keep_rooms_busy(patch):
    """Have all nodes in this process act as if their checks were waiting."""
    patch.setattr(Room, "has_checks", True)
    patch.setattr(Room, "share", MIN_SHARE)
