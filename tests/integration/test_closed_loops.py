"""gRPC completes the operations of all event loops on whichever one is running."""

import asyncio

import pytest

from coord.localcluster import free_base_port
from coord.security.channels import aio_channel

pytestmark = pytest.mark.integration


async def test_a_late_completion_for_a_closed_loop_is_not_reported():
    address, errors = f"127.0.0.1:{free_base_port(1)}", []
    asyncio.get_running_loop().set_exception_handler(lambda _, error: errors.append(error))

    async def abandon():
        channel = aio_channel(address)
        watch = asyncio.create_task(channel.wait_for_state_change(channel.get_state()))
        await asyncio.sleep(0)
        watch.cancel()
        return channel

    async with aio_channel(address) as own:
        abandoned = await asyncio.to_thread(asyncio.run, abandon())
        abandoned.get_state(try_to_connect=True)
        while (state := own.get_state(try_to_connect=True)).name != "TRANSIENT_FAILURE":
            await own.wait_for_state_change(state)
        await abandoned.close()
    assert errors == []
