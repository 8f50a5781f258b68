"""Waiting for a future ends in three ways, and none cancels the future."""

import asyncio

from ringward.model.waiting import until_done


async def test_the_wait_ends_with_the_future_and_does_not_raise_its_error():
    future = asyncio.Future()
    asyncio.get_running_loop().call_soon(future.set_exception, KeyError())
    await until_done(future)
    assert isinstance(future.exception(), KeyError)


async def test_a_timeout_and_a_cancellation_leave_the_future_running():
    future = asyncio.Future()
    await until_done(future, timeout_s=0)
    waiting = asyncio.create_task(until_done(future))
    await asyncio.sleep(0)
    waiting.cancel()
    await until_done(waiting)
    assert (waiting.cancelled(), future.done()) == (True, False)
