"""Keepalive pings end a connection that is open but silent, as after a firewall has dropped it."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

import grpc.aio
import pytest

from coord.client.transport import channel as client_channel
from coord.node.rpc import forwarding
from coord.security.channels import FIXED_WINDOW, aio_channel
from tests.support.cut_link import Link, link_to
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow

READY = grpc.ChannelConnectivity.READY
PING_FRAME = b"\x00\x00\x08\x06\x00\x00\x00\x00\x00"  # the header of one that is no acknowledgement


@contextlib.asynccontextmanager
async def connected(options) -> AsyncIterator[tuple[grpc.aio.Channel, Link]]:
    """Yield a channel with these options, except that it pings every second, and its link."""

    async def hold(request, context):
        await asyncio.Event().wait()

    server = grpc.aio.server(options=[("grpc.http2.max_ping_strikes", 0), *FIXED_WINDOW])
    handlers = {"Hold": grpc.unary_unary_rpc_method_handler(hold)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("test", handlers)])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        async with (
            link_to(f"127.0.0.1:{port}") as link,
            aio_channel(link.address, [*options, ("grpc.keepalive_time_ms", 1_000)]) as channel,
        ):
            await channel.channel_ready()
            yield channel, link
    finally:
        await server.stop(None)


@pytest.mark.parametrize(
    ("options", "has_call"),
    [(forwarding._OPTIONS, False), (client_channel.OPTIONS, True)],
    ids=["follower between calls", "client during a call"],
)
async def test_a_connection_that_falls_silent_after_a_quiet_period_is_closed(options, has_call):
    async with connected(options) as (channel, link):
        passed = bytearray()
        link.on_data = passed.extend
        call = channel.unary_unary("/test/Hold")(b"") if has_call else None
        # By default, gRPC sends two pings without data, and waits a minute for each reply.
        await eventually(lambda: passed.count(PING_FRAME) >= 3, timeout_s=30)
        assert channel.get_state() is READY
        link.cut()
        await eventually(lambda: channel.get_state() is not READY, timeout_s=30)
        if call is not None:
            assert await call.code() is grpc.StatusCode.UNAVAILABLE
