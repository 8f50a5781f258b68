"""A room with a share that the test chooses."""

import asyncio

from ringward.model.pacer import MIN_SHARE, Pacer


class FixedPacer(Pacer):
    """Uses the clock of the running loop."""

    has_checks = True
    share = MIN_SHARE

    def __init__(self):
        super().__init__(clock=asyncio.get_running_loop().time)
