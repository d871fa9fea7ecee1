"""A node counts the connections to its client port, and warns at their limit."""

from __future__ import annotations

from contextlib import AsyncExitStack

import grpc
import pytest
from structlog.testing import capture_logs

from coord.node.rpc import connection_count
from coord.pb import etcd_rpc_pb2 as etcd
from coord.security.channels import aio_channel
from tests.support.rpc import Stubs, local_node
from tests.support.waiting import eventually


async def connect(stack: AsyncExitStack, address: str) -> None:
    channel = aio_channel(address, (("grpc.use_local_subchannel_pool", 1),))
    await Stubs(await stack.enter_async_context(channel)).kv.Put(etcd.PutRequest(key=b"k"))


async def test_a_node_at_its_limit_warns_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection_count, "_SAMPLE_INTERVAL_S", 0.005)
    with capture_logs() as logs:
        async with local_node(max_connections=2) as node, AsyncExitStack() as first:
            count = node.server.connections
            await connect(first, node.address)
            await eventually(lambda: count.open == 1)
            assert not [line for line in logs if "limit" in line]
            async with AsyncExitStack() as others:
                await connect(others, node.address)
                await eventually(lambda: count.open == 2)
                with pytest.raises(grpc.RpcError):
                    await connect(others, node.address)
                count.open = 0
                await eventually(lambda: count.open == 2, what="another sample")
            await eventually(lambda: count.open == 1)
    (warning,) = [line for line in logs if "limit" in line]
    assert (warning["event"], warning["limit"]) == ("node.connection_limit_reached", 2)
    assert "open-file limit" in warning["why"]
