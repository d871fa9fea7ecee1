"""An agent of whichever build is on the path. It uses only what the last release offers.

Each line of its input, `ENDPOINTS NAME`, runs a worker of the queue "orders" until SIGTERM. The
payload of a task names a file, to which its effect and its step add a line whenever they run."""

from __future__ import annotations

import asyncio
import os
import sys
import time
from typing import Any

from agentnode import PermanentError, Registry, RegistryRunner, WorkerConfig
from agentnode.process.app import serve

registry = Registry()


def note(path: str, what: str) -> str:
    with open(path, "a", encoding="utf-8") as file:
        file.write(f"{what}\n")
    return what


@registry.task("order")
def order(payload: dict[str, Any], ctx: Any) -> list[str]:
    path = payload["file"]
    done = [ctx.step(note, path, "priced"), ctx.once("pay", lambda: note(path, "paid"))]
    if payload["wait"]:
        return [*done, ctx.wait("approval")]
    raise PermanentError("a later step fails")


@registry.task("hold")
def hold(path: str) -> None:
    """Keep a slot until the file is removed."""
    note(path, "started")
    while os.path.exists(path):
        time.sleep(0.2)


if __name__ == "__main__":
    for line in sys.stdin:
        endpoints, name = line.split()
        config = WorkerConfig(("orders",), slots=16, name=name)
        asyncio.run(serve(RegistryRunner(registry), config, endpoints))
        print("worker stopped", flush=True)
