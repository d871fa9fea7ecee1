"""A keeper that starts late still receives everything that its worker sent."""

from __future__ import annotations

import asyncio
import socket

from agentnode.worker.keeper_link import Link


async def test_no_message_is_lost_to_a_full_socket_or_a_dead_sender() -> None:
    ours, theirs = socket.socketpair()
    received, drained = [], asyncio.Event()
    sent = [{"number": number} for number in range(5_000)]
    worker = Link(ours, lambda _: None, drained.set)
    for message in sent[:-1]:
        worker.send(message)
    assert worker.has_backlog
    keeper = Link(theirs, received.append)
    await drained.wait()
    keeper.read()
    keeper.send({"never": "read"})
    worker.send(sent[-1])
    worker.close()
    keeper.send({"too": "late"})
    await keeper.closed.wait()
    assert received == sent
