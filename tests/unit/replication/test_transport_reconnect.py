"""Transports whose peers change epoch, address or process while they are connected."""

import asyncio
from dataclasses import replace

import structlog

from coord.replication.peers.handshake import Refusal, RefusedError
from coord.replication.peers.runs import PeerRuns
from tests.support.ports import free_port
from tests.support.transports import Node, connect, linked
from tests.support.waiting import eventually


async def test_a_node_that_adopts_an_epoch_dials_each_peer_once(monkeypatch) -> None:
    """A backoff of zero expires in the same iteration as the cancellation."""
    async with Node("a") as a, Node("b") as b:
        dial, tasks = a.transport._dial_once, []

        async def refused_once(peer) -> None:
            tasks.append(asyncio.current_task())
            if len(tasks) == 1:
                raise RefusedError(Refusal.OTHER_EPOCH, "a recovered cluster", epoch="e1")
            await dial(peer)

        monkeypatch.setattr(a.transport, "_dial_once", refused_once)
        monkeypatch.setattr(a.transport._rng, "uniform", lambda *_: 0)
        a.transport.on_other_epoch = lambda *_: a.transport.reconnect()
        connect(a, b)
        await eventually(lambda: a.transport.connected("b"))
        assert tasks[0].done()
        assert a.events == [("connected", "b")]


async def test_a_peer_whose_address_is_corrected_is_still_heard():
    async with Node("a") as a, Node("b") as b:
        b.transport.set_peers({"a": f"127.0.0.1:{free_port()}"})
        a.transport.set_peers({"b": b.address})
        await eventually(lambda: a.transport.connected("b"))
        b.transport.set_peers({"a": a.address})
        assert a.transport.send("b", "hello")
        await eventually(lambda: b.messages == [("a", "hello")])


async def test_an_empty_namesake_does_not_displace_a_node_that_is_connected():
    runs = PeerRuns()
    async with Node("a", run_id="real") as a, Node("b", runs=runs) as b:
        await linked(a, b)
        async with Node("a", boot_id=99, run_id="empty", is_new=True) as namesake:
            namesake.run = replace(namesake.run, address=namesake.address)
            with structlog.testing.capture_logs() as lines:
                namesake.transport.set_peers({"b": b.address})
                await eventually(lambda: any(one["event"] == "peer_refused_us" for one in lines))
            assert (a.copied, runs.known) == ([], {"a": (1, "real")})
            assert a.transport.send("b", "hello")
            await eventually(lambda: b.messages == [("a", "hello")])
            b.transport.set_peers({"a": namesake.address})  # it is added again, at this address
            await eventually(lambda: namesake.transport.connected("b"))
