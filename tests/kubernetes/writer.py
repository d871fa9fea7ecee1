"""Writes keys and submits tasks until SIGTERM, and reports each to the ledger: writer.py NAME"""

import asyncio
import itertools
import json
import signal
import sys
import time

from coord.client import Client

LEDGER = "10.244.0.1", 9000


async def record(kind: str, name: str) -> None:
    """Return when the ledger has the entry. All pods share the machine's monotonic clock."""
    reader, writer = await asyncio.open_connection(*LEDGER)
    writer.write(json.dumps([time.monotonic(), kind, name]).encode() + b"\n")
    assert await reader.read() == b"ok"
    writer.close()


async def main(writer: str) -> None:
    stopped = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopped.set)
    async with Client() as client:
        for number in itertools.takewhile(lambda _: not stopped.is_set(), itertools.count()):
            name, kind = f"{writer}/{number}", "key" if number % 10 else "task"
            try:
                if kind == "key":
                    await client.kv.put(f"load/{name}", name)
                else:
                    await client.tasks.submit("load", json.dumps(name).encode())
            except Exception as error:
                kind, name = "error", f"{name}: {error!r}"
            await record(kind, name)
            await asyncio.sleep(0.05)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
