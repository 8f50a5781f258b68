"""A stream between peers leaves no reference cycle when it is dropped."""

import asyncio

import pytest

from ringward.cluster.invoker.results import NoAnswer
from tests.api.garbage import no_cycles
from tests.support.eventually import eventually
from tests.support.peers import FakeOwn, ask, asking, serving_by_proxy


@pytest.mark.extended
async def test_a_stream_to_a_silent_peer_that_is_replaced():
    async def is_answered():
        try:
            return bool(await ask(peers, proxy.address))
        except NoAnswer:
            await asyncio.sleep(0.1)
            return False

    async with serving_by_proxy(FakeOwn()) as (_, proxy), asking() as peers:
        with no_cycles():
            await eventually(is_answered)
            proxy.passes.clear()
            assert not await is_answered()
            proxy.passes.set()
            await eventually(is_answered)
