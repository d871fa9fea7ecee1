"""A rolling upgrade with chats, framework adapters, forks and bulk actions in flight.

The program in `live_adapters/` runs as a worker and a caller of the last release, and then of this
build. All of them append their payments, tool calls and model calls to one file."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from agentnode.sdk.connections import provided
from coord.client import Client
from coord.security.credentials import load_credentials
from tests.compat import in_flight
from tests.compat import test_released_level9_data as recorded
from tests.compat.live_adapters import ledger
from tests.compat.rolling import Start, raised, roll, under_load
from tests.support.extras import needs_extra
from tests.support.faults import endpoints
from tests.support.old_build import NEW, Build
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.long, pytest.mark.timeout(1_200)]

PROGRAM = "tests.compat.live_adapters"


class Process:
    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process

    async def call(self, *command: Any) -> Any:
        """Call a method of `Program` in `live_adapters/__main__.py`."""
        self._process.stdin.write(json.dumps(command).encode() + b"\n")
        line = await asyncio.wait_for(self._process.stdout.readline(), 240)
        assert line, f"{command} failed: see the standard error"
        return json.loads(line)

    async def leave_debugger(self) -> None:
        await asyncio.wait_for(self._process.communicate(b"continue\n"), 120)
        assert self._process.returncode == 0

    async def kill(self) -> None:
        if self._process.returncode is None:
            self._process.kill()
        await self._process.wait()


@asynccontextmanager
async def running(build: Build, module: str = PROGRAM) -> AsyncIterator[Process]:
    started = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", module),
        env={**os.environ, **build.variables, "PYTHONBREAKPOINT": ""},
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
    )
    process = Process(started)
    try:
        yield process
    finally:
        await process.kill()


def install_program(old: Build) -> None:
    in_flight.install_in(old)
    folder = Path(__file__).with_name("live_adapters")
    shutil.copytree(folder, old.root / "tests/compat" / folder.name, dirs_exist_ok=True)


def connect(addresses: str, token: str) -> Client:
    credentials = replace(load_credentials(os.environ["COORD_CREDENTIALS"]), token=token)
    return Client(addresses, credentials=credentials, timeout_ms=60_000)


async def check_nothing_is_parked(client: Client) -> None:
    assert [one.task_id for one in await client.tasks.list(omit_payload=True) if one.parked] == []


@pytest.mark.parametrize(
    ("old_worker", "level_raised"),
    [("killed", "before the workers"), ("drained", "after the workers")],
)
async def test_chats_adapters_forks_and_bulk_actions_survive_a_rolling_upgrade(
    start: Start,
    old: Build,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    old_worker: str,
    level_raised: str,
) -> None:
    needs_extra("pydantic-ai", "openai-agents", "langgraph", "a2a")
    install_program(old)
    nodes = start(old, True, 3)
    addresses = endpoints(nodes.cluster)
    monkeypatch.setenv("COORD_ENDPOINTS", addresses)
    monkeypatch.setenv(ledger.FOLDER_VARIABLE, str(tmp_path))
    as_user = partial(connect, addresses)
    admin = load_credentials(os.environ["COORD_CREDENTIALS"]).token
    in_flight.paid.clear()
    in_flight.outage.clear()
    async with AsyncExitStack() as stack:
        enter = stack.enter_async_context
        worker, caller, new = [await enter(running(build)) for build in (old, old, NEW)]
        client = await enter(as_user(admin))
        stack.enter_context(provided(lambda: client))
        facts = await caller.call("prepare") | {"admin": admin}
        await worker.call("work", "v1")
        await caller.call("advance", "before")
        debugged = await enter(running(old, f"{PROGRAM}.debugged"))
        await eventually(lambda: "inspected" in ledger.read(), 120, "the breakpoint")

        load = await enter(under_load(nodes))
        await roll(nodes, old, load, partial(caller.call, "advance", ledger.MIXED))
        if level_raised == "before the workers":
            await raised(nodes.cluster, old)
        await recorded.repeat_and_decide(client, as_user, facts)
        await caller.call("advance", ledger.UPGRADED)
        await debugged.leave_debugger()

        await new.call("work", "v1", "v2")
        if old_worker == "drained":
            await worker.call("drain")
        await worker.kill()
        await new.call("taken_over")
        if level_raised == "after the workers":
            await raised(nodes.cluster, old)
        await caller.call("advance", ledger.REPLACED)
        await caller.call("check_costs")
        await caller.kill()
        await new.call("finish", facts["a2a"])
        await new.call("check_costs")

        await recorded.check_records(client, facts)
        await recorded.finish_work(client, facts)
        in_flight.paid.clear()
        await recorded.finish_edited_runs(client, as_user, facts)
        await check_nothing_is_parked(client)
    done, expected = ledger.read(), ledger.read("expected")
    assert {"repeated": done - expected, "lost": expected - done} == {"repeated": {}, "lost": {}}
