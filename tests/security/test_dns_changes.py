"""Nodes and clients follow a host name to its new address. All addresses are on loopback."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import grpc
import pytest

from coord.client.transport.channel import OPTIONS
from coord.client.transport.liveness import NODE_STATUS
from coord.node.rpc import forwarding
from coord.security.channels import aio_channel
from tests.support.client import fake_cluster
from tests.support.forwarders import lone_forwarder
from tests.support.network_mocks import MockDns, mock_dns
from tests.support.waiting import eventually

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs 127.0.0.2")
PATIENCE_S = 20  # gRPC's default would wait 30 s before it resolves the name again


@asynccontextmanager
async def misplaced_node(ip: str) -> AsyncIterator[tuple[MockDns, str]]:
    """Yield a DNS server that gives the wrong address of a node, and the node's name."""
    async with fake_cluster() as (node,), mock_dns(ip) as dns:
        yield dns, dns.target(node.address.rpartition(":")[2])


async def test_forwarding_follows_a_name() -> None:
    async with misplaced_node("127.0.0.2") as (dns, target), lone_forwarder() as forwarder:
        asked = asyncio.create_task(forwarder.ask(target, NODE_STATUS.path, b"", PATIENCE_S))
        await eventually(lambda: dns.lookups)
        dns.ip = "127.0.0.1"
        assert await asked


async def test_forwarding_does_not_wait_for_the_back_off_of_failed_lookups(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(forwarding, "_REPLACE_FAILING_AFTER_S", 0)
    async with misplaced_node("") as (dns, target), lone_forwarder() as forwarder:
        first = forwarder._channel(target)
        assert not await first.connect(0.01)
        await eventually(lambda: first.is_stale)
        dns.ip = "127.0.0.1"
        assert await forwarder.ask(target, NODE_STATUS.path, b"", PATIENCE_S)
        assert first.is_closed
        assert not forwarder._channel(target).is_stale


async def test_forwarding_leaves_another_member_that_took_over_the_address(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def refuse(_: bytes, context: Any) -> None:
        await context.abort(grpc.StatusCode.UNAUTHENTICATED, "this key is for another member")

    monkeypatch.setattr(forwarding, "_REPLACE_FAILING_AFTER_S", 0)
    service, method = NODE_STATUS.path.split("/")[1:]
    handlers = {method: grpc.unary_unary_rpc_method_handler(refuse)}
    other = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler(service, handlers)])
    async with misplaced_node("127.0.0.2") as (dns, target), lone_forwarder() as forwarder:
        other.add_insecure_port(f"127.0.0.2:{target.rpartition(':')[2]}")
        await other.start()
        try:
            assert await forwarder.ask(target, NODE_STATUS.path, b"", PATIENCE_S) is None
            dns.ip = "127.0.0.1"
            assert await forwarder.ask(target, NODE_STATUS.path, b"", PATIENCE_S)
        finally:
            await other.stop(0)


async def test_the_channel_of_a_client_follows_a_name() -> None:
    async with (
        misplaced_node("127.0.0.2") as (dns, target),
        aio_channel(target, OPTIONS) as channel,
    ):
        failed = grpc.ChannelConnectivity.TRANSIENT_FAILURE
        await eventually(lambda: channel.get_state(try_to_connect=True) is failed)
        dns.ip = "127.0.0.1"
        call = channel.unary_unary(NODE_STATUS.path)
        assert await call(b"", timeout=PATIENCE_S, wait_for_ready=True)
