"""The commands of docs/operations/crash-loop.md, on three secured processes with planted bugs."""

from __future__ import annotations

import asyncio
import contextlib
import io
import itertools
import re
import subprocess
import textwrap
from collections.abc import AsyncIterator, Awaitable
from pathlib import Path
from unittest.mock import patch

import pytest

from coord.client import Client, CoordError
from coord.node.node import EXIT_FATAL
from coord.node.provision.cluster import create
from coord.node.provision.layout import ClusterPlan, NodePlan
from tests.support.pages import Page, Shell
from tests.support.ports import free_ports
from tests.support.state_machine_bugs import (
    FAULTY_COORD,
    SECRET,
    TRIGGER_KEY,
    TRIGGER_QUEUE,
    planted_bugs,
)
from tests.support.waiting import eventually

PAGE = Page("operations/crash-loop.md")
PREVIEW, RECOVER, RESUME, DISABLE, CANCEL, BACK_UP = map(
    textwrap.dedent, re.findall(r"```bash\n(.*?) *```", PAGE.text, re.DOTALL)
)
ADD = """coord member add n2 --address 10.0.0.2:7400 --peer-address 10.0.0.2:7500
mv data data.old
coord serve --config coord.toml
coord member promote n2"""

pytestmark = pytest.mark.slow


class Operator(Shell):
    """Runs blocks in the directory of a node. `ledger` has every acknowledged write."""

    def __init__(self, folder: Path) -> None:
        self.ports = {one: free_ports(2) for one in ("n1", "n2", "n3")}
        plans = tuple(NodePlan(one, "127.0.0.1", *ports) for one, ports in self.ports.items())
        super().__init__([f"127.0.0.1:{port}" for port, _ in self.ports.values()], mv=self._move)
        self.files = create(folder, ClusterPlan("c", plans))
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.ledger: dict[bytes, bytes] = {}
        self._numbers = itertools.count()

    def home(self, node_id: str) -> Path:
        return self.files.configuration_of(node_id).parent

    async def on(self, node_id: str, block: str) -> str:
        for shown, port in zip((7400, 7500), self.ports[node_id], strict=True):
            block = block.replace(f"10.0.0.2:{shown}", f"127.0.0.1:{port}")
        block = block.replace(" &&\n", "\n")  # `run` stops at the first failure
        answer = io.TextIOWrapper(io.BytesIO(b"y\n"))
        with contextlib.chdir(self.home(node_id)), patch("sys.stdin", answer):
            return " ".join((await self.run(block.replace(" n2", f" {node_id}"))).split())

    async def coord(self, *arguments: str) -> None:
        if arguments[0] == "serve":
            self._start(arguments)
        elif arguments[0] == "backup":  # it runs its own event loop
            await asyncio.to_thread(subprocess.run, [*FAULTY_COORD, *arguments], check=True)
        else:
            await super().coord("--timeout-ms", "30000", *arguments)

    def _start(self, arguments: tuple[str, ...]) -> None:
        with Path("log").open("wb") as log:
            command = [*FAULTY_COORD, *arguments]
            self.processes[Path.cwd().name] = subprocess.Popen(command, stdout=log, stderr=log)

    async def _move(self, source: str, target: str) -> None:
        await asyncio.to_thread(Path(source).rename, target)

    def stop(self) -> None:
        while self.processes:
            _, process = self.processes.popitem()
            process.kill()
            process.wait()

    async def _write(self, client: Client) -> None:
        for number in self._numbers:
            key, value = b"paid/%d" % number, b"%d," % number * (1 if number % 10 else 500)
            with contextlib.suppress(CoordError):
                await client.kv.put(key, value)
                self.ledger[key] = value

    async def crash(self, client: Client, trigger: Awaitable[object]) -> tuple[str, str]:
        """Trigger a bug under load, and do step 1. Return a node that stopped, and its log."""

        def stopped() -> list[str]:
            return [one for one, process in self.processes.items() if process.poll() == EXIT_FATAL]

        enough = len(self.ledger) + 30
        calls = [asyncio.ensure_future(self._write(client)) for _ in range(4)]
        try:
            await eventually(lambda: len(self.ledger) > enough, 30)
            calls.append(asyncio.ensure_future(trigger))
            await eventually(lambda: len(stopped()) > len(self.processes) // 2, 30)
        finally:
            for call in calls:
                call.cancel()
            await asyncio.gather(*calls, return_exceptions=True)
        node_id = stopped()[0]
        self.stop()
        log = (self.home(node_id) / "log").read_text()
        assert "If other nodes still serve, rebuild this one" in log
        assert not any(private in log for private in (SECRET, TRIGGER_KEY, TRIGGER_QUEUE))
        (self.variables["INDEX"],) = re.findall(r"--before-index (\d+)", log)
        return node_id, log

    async def recover(self, node_id: str) -> None:
        preview = await self.on(node_id, PREVIEW)
        assert "Recovery drops" in preview
        assert "WARNING" not in preview
        assert "data/before-recovery-" in await self.on(node_id, RECOVER)

    async def check_ledger(self, client: Client) -> None:
        for key, value in self.ledger.items():
            found = await client.kv.get(key)
            assert (found and found.value) == value, key


@pytest.fixture
async def operator(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Operator]:
    made = Operator(tmp_path / "cluster")
    monkeypatch.setenv("COORD_CREDENTIALS", str(made.files.credentials))
    monkeypatch.setenv("COORD_ELECTION_TIMEOUT_MS", "400")
    try:
        for node_id in made.ports:
            await made.on(node_id, "coord serve --config coord.toml")
        with planted_bugs():
            yield made
    finally:
        made.stop()


async def test_bugs_in_a_command_and_in_a_timer_lose_no_write(operator: Operator) -> None:
    async with Client(timeout_ms=30_000, use_session=False) as client:
        await operator.run("coord user create shop --role admin")
        await operator.run("TOKEN=$(coord token create --user shop)")
        operator.variables["SENDER"] = "shop"
        async with Client(token=operator.variables["TOKEN"], use_session=False) as sender:
            node_id, log = await operator.crash(client, sender.kv.put(TRIGGER_KEY, SECRET))
            assert all(word in log for word in ("bug_in_a_command", "_handle", " KV_PUT"))
            await operator.recover(node_id)
            await operator.on(node_id, DISABLE)
            for other in sorted(operator.ports.keys() - {node_id}):
                await operator.on(other, ADD)
            await operator.on(node_id, RESUME)
            with pytest.raises(CoordError, match="token is not valid"):
                await sender.kv.put(TRIGGER_KEY, SECRET)
        assert await client.kv.get(TRIGGER_KEY) is None

        delayed = client.tasks.submit(TRIGGER_QUEUE, SECRET.encode(), delay_ms=200)
        node_id, log = await operator.crash(client, delayed)
        assert all(word in log for word in ("bug_in_a_timer", "_expire_due"))
        await operator.on(node_id, BACK_UP)
        await operator.recover(node_id)

        # The timer returns after the hold, even in a paused queue.
        await operator.run(f"coord queue pause {TRIGGER_QUEUE}")
        node_id, log = await operator.crash(client, client.cluster.resume())
        assert "bug_in_a_timer" in log
        await operator.recover(node_id)
        (task,) = await client.tasks.list(TRIGGER_QUEUE)
        operator.variables["TASK"] = task.task_id
        assert "delayed for another" in await operator.on(node_id, CANCEL)
        await operator.on(node_id, RESUME)
        await client.tasks.submit("later", delay_ms=200)
        assert await client.tasks.claim(["later"], wait_ms=20_000)
        await operator.check_ledger(client)
