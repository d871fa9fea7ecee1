"""Follows docs/operations/crash-loop.md after a bug in a command, and after one in a timer."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import re
from collections.abc import Awaitable

import pytest

from coord.client import Client, CoordError
from tests.e2e.recovery_drill.hosts import Hosts
from tests.e2e.recovery_drill.lost_cluster import ADD, PROMOTE
from tests.support.runbooks import blocks_of
from tests.support.state_machine_bugs import SECRET, TRIGGER_KEY, TRIGGER_QUEUE
from tests.support.waiting import eventually

PREVIEW, RECOVER, RESUME, DISABLE, CANCEL, BACK_UP = blocks_of("operations/crash-loop.md")


class CrashLoop:
    """Triggers the bugs under load, and checks that no acknowledged write is lost."""

    def __init__(self, hosts: Hosts, client: Client) -> None:
        self._hosts, self._client = hosts, client
        self._acknowledged: dict[bytes, bytes] = {}
        self._numbers = itertools.count()

    async def survive_a_bug_in_a_command(self) -> None:
        hosts = self._hosts
        await hosts.on("n1", "coord user create shop --role admin")
        token = await hosts.on("n1", "coord token create --user shop")
        hosts.variables["SENDER"] = "shop"
        async with Client(token=token, timeout_ms=60_000, use_session=False) as sender:
            put = sender.kv.put(TRIGGER_KEY, SECRET)
            host = await self._crash(put, "bug_in_a_command", "_handle", " KV_PUT")
            await self._recover(host)
            await hosts.on(host, DISABLE)
            for other in sorted(set(hosts.ids) - {host}):
                await hosts.on(other, ADD + PROMOTE)
            await hosts.on(host, RESUME)
            with pytest.raises(CoordError, match="token is not valid"):
                await sender.kv.put(TRIGGER_KEY, SECRET)
        assert await self._client.kv.get(TRIGGER_KEY) is None

    async def survive_a_bug_in_a_timer(self) -> None:
        hosts, client = self._hosts, self._client
        delayed = client.tasks.submit(TRIGGER_QUEUE, SECRET.encode(), delay_ms=200)
        host = await self._crash(delayed, "bug_in_a_timer", "_expire_due")
        await hosts.on(host, BACK_UP)
        await self._recover(host)

        # The timer returns after the hold, even in a paused queue.
        await client.queues.pause(TRIGGER_QUEUE)
        await self._recover(await self._crash(client.cluster.resume(), "bug_in_a_timer"))
        (task,) = await client.tasks.list(TRIGGER_QUEUE)
        hosts.variables["TASK"] = task.task_id
        assert "delayed for another" in await hosts.on(host, CANCEL)
        await hosts.on(host, RESUME)
        await client.tasks.submit("later", delay_ms=200)
        assert await client.tasks.claim(["later"], wait_ms=20_000)

    async def _write(self) -> None:
        for number in self._numbers:
            key, value = b"paid/%d" % number, b"%d," % number * (1 if number % 10 else 500)
            with contextlib.suppress(CoordError):
                await self._client.kv.put(key, value)
                self._acknowledged[key] = value

    async def _crash(self, trigger: Awaitable[object], *logged: str) -> str:
        """Trigger a bug, and stop every node. Return one that logged the error."""
        hosts, enough = self._hosts, len(self._acknowledged) + 30
        running = hosts.processes.keys() & hosts.ids
        calls = [asyncio.ensure_future(self._write()) for _ in range(4)]
        try:
            await eventually(lambda: len(self._acknowledged) > enough)
            calls.append(asyncio.ensure_future(trigger))
            await eventually(lambda: len(hosts.crashed()) > len(running) // 2)
        finally:
            for call in calls:
                call.cancel()
            await asyncio.gather(*calls, return_exceptions=True)
        host = hosts.crashed()[0]
        hosts.kill(*running)
        log = hosts.log(host).read_text()
        assert all(
            text in log for text in ("If other nodes still serve, rebuild this one", *logged)
        )
        assert not any(private in log for private in (SECRET, TRIGGER_KEY, TRIGGER_QUEUE))
        (hosts.variables["INDEX"],) = re.findall(r"--before-index (\d+)", log)
        return host

    async def _recover(self, host: str) -> None:
        preview = await self._hosts.on(host, PREVIEW)
        assert "Recovery drops" in preview
        assert "WARNING" not in preview
        assert "data/before-recovery-" in await self._hosts.on(host, RECOVER)
        found = {one.key: one.value for one in await self._client.kv.get_prefix("paid/")}
        assert self._acknowledged.items() <= found.items()
