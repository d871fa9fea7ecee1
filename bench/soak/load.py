"""The client process of the soak.

It reads one command from each line of its input, and answers with one line of JSON.
"""

from __future__ import annotations

import asyncio
import gc
import inspect
import itertools
import json
import sys
import time
from collections import Counter
from pathlib import Path
from typing import Any

import grpc
import httpx
import uvloop

from bench.apps import soak_app as app
from bench.soak.activities import PATIENCE_MS, PERIODS_S, Activity, Connections
from bench.soak.outage import Outage
from coord.client import Client, CoordError

_SESSION_TTL_MS = 300_000  # a session that ended in the outage would take its locks with it
_ROUND_TIMEOUT_S = 180
_CLEANUP_S = 60
_HISTORY_RETENTION_MS = 120_000
_MAX_WRONG = 20
_PRODUCT = Path(inspect.getfile(Client)).resolve().parents[2]


class Load:
    """Repeats every activity at its rate, and counts the rounds."""

    def __init__(self, to: Connections) -> None:
        self._to = to
        self._done: Counter[str] = Counter()
        self._failed: Counter[str] = Counter()
        self._wrong: list[str] = []
        self._sessions: list[int] = []
        self._loops: list[asyncio.Task[None]] = []
        self._stopping = asyncio.Event()

    async def start(self) -> dict[str, Any]:
        client = self._to.client
        self._sessions = [await one.open_session() for one in (client, self._to.rival)]
        await client.history.configure(retention_ms=_HISTORY_RETENTION_MS)
        await client.cluster.set_idle_queue_retention(app.RETENTION_MS)
        await (await app.echo.submit("first")).result()
        self._loops = [asyncio.create_task(self._repeat(one)) for one in PERIODS_S]
        return {"product": str(_PRODUCT)}

    async def report(self) -> dict[str, Any]:
        gc.collect()  # Python's own full collections are too rare for a comparison within 2 %
        status = await self._to.client.cluster.status()
        return {
            "done": self._done,
            "failed": self._failed,
            "leader": status.leader,
            "state_bytes": status.state_bytes,
        }

    async def finish(self) -> dict[str, Any]:
        """Let the rounds end, and return what is still held after the time for cleanups."""
        self._stopping.set()
        await asyncio.gather(*self._loops)
        deadline = time.monotonic() + _CLEANUP_S
        held = await held_locks(self._to.client)
        while held and time.monotonic() < deadline:
            await asyncio.sleep(1)
            held = await held_locks(self._to.client)
        if self._sessions != [self._to.client.session_id, self._to.rival.session_id]:
            self._wrong.append("a client lost its session, which has released its locks")
        return {"held": held, "wrong": self._wrong}

    async def _repeat(self, activity: Activity) -> None:
        """A late round is not made up for, so that a stall of the machine causes no burst."""
        kind = activity.__name__
        for number in itertools.count():
            if self._stopping.is_set():
                return
            due = time.monotonic() + PERIODS_S[activity]
            name = f"{kind}-{number}"
            try:
                async with asyncio.timeout(_ROUND_TIMEOUT_S):
                    await activity(self._to, name)
                self._done[kind] += 1
            except (CoordError, TimeoutError, grpc.RpcError, httpx.HTTPError) as error:
                self._failed[kind] += 1
                sys.stderr.write(f"{name} failed: {error!r}\n")
            except Exception as error:  # no outage explains it
                if len(self._wrong) < _MAX_WRONG:
                    self._wrong.append(f"{name}: {error!r}")
                sys.stderr.write(f"{name} is wrong: {error!r}\n")
            await asyncio.sleep(due - time.monotonic())


async def held_locks(client: Client) -> list[str]:
    """Return everything that has a holder or a waiter."""
    kinds = {
        "lock": client.locks,
        "semaphore": client.semaphores,
        "election": client.elections,
        "group": client.groups,
    }
    return [f"{kind} {one.name}" for kind, api in kinds.items() for one in await api.list()]


async def serve(endpoints: str, web_url: str, *metrics_urls: str) -> None:
    options: dict[str, Any] = {"timeout_ms": PATIENCE_MS, "session_ttl_ms": _SESSION_TTL_MS}
    async with (
        Client(endpoints, name="client", **options) as client,
        Client(endpoints, name="rival", **options) as rival,
        httpx.AsyncClient(base_url=web_url, timeout=PATIENCE_MS / 1_000, trust_env=False) as web,
        app.agent.connect(client),
    ):
        load, outage = Load(Connections(client, rival, web, [*metrics_urls])), Outage(client, rival)
        commands = {
            "start": load.start,
            "report": load.report,
            "finish": load.finish,
            "before": outage.before,
            "during": outage.during,
            "after": outage.after,
        }
        while command := (await asyncio.to_thread(sys.stdin.readline)).strip():
            sys.stdout.write(json.dumps(await commands[command]() or {}) + "\n")
            sys.stdout.flush()


if __name__ == "__main__":
    uvloop.run(serve(*sys.argv[1:]))
