"""Reads a data directory with whichever build this process has imported. After a rollback, the
release must find what this build finds."""

from __future__ import annotations

import asyncio
import json
import sys
import time
from pathlib import Path
from typing import Any

from coord.client import Client
from coord.node.node import Hardware
from coord.node.recovery.stopped import open_stopped
from tests.compat.in_flight import serving


async def read_history(client: Client) -> dict[str, Any]:
    """Return a summary of each run, and of the model calls."""
    found: dict[str, Any] = {}
    for run in (await client.history.list(limit=1_000)).runs:
        one = await client.history.get(run.id, kind=run.kind)
        sizes = map(len, (one.input, one.result, one.attempts, one.steps, one.events))
        found[f"{run.kind} {run.id}"] = [run.state, *sizes]
    cost = (await client.history.cost()).total
    found["model calls"] = [cost.calls, cost.input_tokens, cost.nano_usd]
    return found


async def read_directory(folder: Path) -> dict[str, Any]:
    """Return the digest of the state and the history of an unpacked recording."""
    facts = json.loads((folder / "facts.json").read_text())
    with open_stopped(folder / "n1") as node:
        digest, wall_ns = node.machine.digest(), node.machine.state.wall_ms * 10**6
    offset_ns = wall_ns - time.monotonic_ns()
    hardware = Hardware(wall_ns=lambda: time.monotonic_ns() + offset_ns)
    async with serving(folder, hardware) as (_, connect), connect(facts["admin"]) as client:
        return {"digest": digest, **await read_history(client)}


def main() -> None:
    print(json.dumps(asyncio.run(read_directory(Path(sys.argv[1])))))
