"""A process that holds a task and a lock in the embedded store until its input ends."""

from __future__ import annotations

import asyncio
import os
import sys

from coord.client import Client
from coord.client.embedded_store import use_store

TTL_MS = 3_000_000


async def main(name: str, forks: bool) -> None:
    async with use_store() as store, Client(store.endpoint, session_ttl_ms=TTL_MS) as client:
        await client.tasks.submit(name, b"", idempotency_key=name, attempt_timeout_ms=TTL_MS)
        (task,) = await client.tasks.claim([name], lease_ttl_ms=TTL_MS)
        await client.locks.acquire(name)
        if forks and os.fork() == 0:
            os.read(0, 1)
            os._exit(0)
        os.write(1, f"{task.task_id}\n".encode())
        ended = asyncio.Event()
        asyncio.get_running_loop().add_reader(0, ended.set)
        await ended.wait()


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], "--fork" in sys.argv))
