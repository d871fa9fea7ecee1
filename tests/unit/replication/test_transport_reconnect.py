"""A transport that reconnects from within one of its own dialling tasks."""

import asyncio

from coord.replication.peers.handshake import Refusal, RefusedError
from tests.support.transports import Node, connect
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
