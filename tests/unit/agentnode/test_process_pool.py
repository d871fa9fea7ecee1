"""What the process of a handler says to its worker."""

from __future__ import annotations

import asyncio
import json
import socket
from contextlib import closing

from agentnode.base.held import HeldTask
from agentnode.base.outcome import Done
from agentnode.runners.process_main import _Worker
from coord.client import ClaimedTask


async def test_nothing_of_an_attempt_follows_its_outcome() -> None:
    """The worker would credit the next task with what a thread of the last one still says."""
    ours, theirs = socket.socketpair()
    _, writer = await asyncio.open_connection(sock=ours)
    heard, other_end = await asyncio.open_connection(sock=theirs)
    held = HeldTask(ClaimedTask("t1", "default", "spell", b"", 1, 1, 1, 60_000), lease_start=0)
    worker = _Worker(writer, held)
    with closing(writer), closing(other_end):
        finishing = asyncio.create_task(worker.finish(held, Done(b"")))
        while "outcome" not in (message := json.loads(await heard.readline())):
            worker.answered({"answer": message["ask"], "value": None})
        await finishing

        worker.emit(held.claim, "late")
        held.report(checkpoint=b"late")
        worker.reported(held)

        writer.write_eof()
        assert await heard.read() == b""
