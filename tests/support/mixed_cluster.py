"""A local cluster whose nodes are of two builds, and clients that do a bit of everything to it."""

from __future__ import annotations

import asyncio
import itertools
import os
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil

from coord.client import Client
from coord.client.transport.errors import CoordError, FailedPreconditionError
from coord.localcluster import LocalCluster
from coord.localcluster.launch import node_command, node_environment
from coord.localcluster.ports import free_base_port
from coord.workflow.files import read_text
from tests.support.faults import config_of, endpoints
from tests.support.old_build import Build
from tests.support.waiting import eventually

PAUSE_S = 0.2  # nodes are to start beside this load
WORKFLOW = read_text(
    "name: churn\nnodes:\n  one: {queue: flows}\n  two: {queue: flows, after: [one]}"
)
_compiled: set[Build] = set()


@contextmanager
def _starting(build: Build) -> Iterator[None]:
    """Nodes that are started meanwhile run this build."""
    before = {name: os.environ.get(name) for name in build.variables}
    os.environ.update(build.variables)
    try:
        yield
    finally:
        for name, value in before.items():
            if value is None:
                del os.environ[name]
            else:
                os.environ[name] = value


class MixedCluster:
    """Wraps a `LocalCluster`. Methods block."""

    def __init__(
        self,
        directory: Path,
        build: Build,
        settings: Mapping[str, int | str],
        size: int,
        **more: bool,
    ) -> None:
        """Let the build set up and start the nodes, with TLS and users. `more` has further options
        of its `LocalCluster`."""
        more["secure"] = True
        options = {"nodes": size, "base_port": free_base_port(size), "settings": settings, **more}
        made = f"LocalCluster({str(directory)!r}, **{options!r})"
        self.cluster = cluster = LocalCluster(directory, settings=settings)
        self.builds: dict[str, Build] = {}
        try:
            before = ""
            if size > 1 and build not in _compiled:  # or each node would compile its modules
                before = "import coord.node.serve; "
                _compiled.add(build)
            build.run("-c", f"{before}from coord.localcluster import *; {made}.up()")
            self._note(*cluster.node_ids, build=build)
        except BaseException:
            cluster.down(grace_ms=0)
            raise

    def start_all(self, build: Build) -> None:
        """Start all nodes with this build, after they have stopped."""
        with _starting(build):
            self.cluster.up()
        self._note(*self.cluster.node_ids, build=build)

    def start(self, node_id: str, build: Build) -> None:
        """Of this build from now on; with the data that is there."""
        with _starting(build):
            self.cluster.start(node_id)
        self._note(node_id, build=build)

    def kill(self, node_id: str) -> None:
        """And start it again, as it was."""
        self.cluster.kill(node_id)
        self.start(node_id, self.builds[node_id])

    def change(self, node_id: str, build: Build) -> None:
        """Stop it in order and start it with this build."""
        self.cluster.stop(node_id)
        self.start(node_id, build)

    @contextmanager
    def alone(self, node_id: str, build: Build, config: Path | None = None) -> Iterator[Path]:
        """A node that is down, as a process that nobody waits for; gives its log."""
        log = self.cluster.directory / node_id / "alone.log"
        with log.open("wb") as output:
            process = subprocess.Popen(
                node_command(config or config_of(self.cluster, node_id)),
                stdout=output,
                stderr=output,
                env=node_environment({**os.environ, **build.variables}),
            )
            try:
                yield log
            finally:
                process.terminate()
                process.wait(30)

    def _note(self, *node_ids: str, build: Build) -> None:
        for node_id in node_ids:
            environment = psutil.Process(self.cluster.pids[node_id]).environ()
            assert environment["PYTHONPATH"] == str(build.root)
            self.builds[node_id] = build


class Churn:
    """Locks that are waited for, leases that run out, dead letters and redrives,
    transactions, deletes, compactions, workflows, limits, steps and effects. The digests of the
    nodes are compared afterwards."""

    def __init__(self, cluster: LocalCluster) -> None:
        self._endpoints = endpoints(cluster)
        self._stopping = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []
        self._turns = itertools.count()
        self.rounds = 0

    def start(self) -> None:
        self._tasks = [asyncio.create_task(self._forever(number)) for number in range(2)]

    async def stop(self) -> None:
        self._stopping.set()
        await asyncio.gather(*self._tasks)

    async def goes_on(self, rounds: int = 3) -> None:
        """Return when so many more rounds were made: here, unless `start` was called."""
        wanted = self.rounds + rounds
        if not self._tasks:
            async with asyncio.timeout(120):
                while self.rounds < wanted:
                    await self._try_round(self.rounds % 2)
        await eventually(lambda: self.rounds >= wanted, 60, f"{rounds} more rounds of churn")

    async def _forever(self, number: int) -> None:
        while not self._stopping.is_set():
            await self._try_round(number)
            await asyncio.sleep(PAUSE_S)

    async def _try_round(self, number: int) -> None:
        turn = next(self._turns)
        # A client of its own each time: what it holds at the end goes with its session.
        async with Client(self._endpoints, name=f"churn-{number}") as client:
            try:
                await self._round(client, number, turn)
                await self._workflow_round(client, number, turn)
                self.rounds += 1
            except CoordError:
                await asyncio.sleep(0.05)

    async def _round(self, client: Client, number: int, turn: int) -> None:
        await client.tasks.submit(
            "churn", b"x", max_attempts=2, idempotency_key=f"{number}:{turn % 5}", priority=turn % 3
        )
        claimed = await client.tasks.claim(["churn"], max_tasks=3, lease_ttl_ms=200)
        for task in claimed[:1]:
            await client.tasks.fail(task, "on purpose", retryable=bool(turn % 2), retry_after_ms=50)
        await client.tasks.redrive("churn", limit=2)
        await client.locks.acquire("shared", wait_ms=50, ttl_ms=300)
        key = f"churn/{turn % 7}"
        revision = await client.kv.put(key, str(turn))
        await client.kv.compare_and_set(key, revision, b"swapped")
        await client.kv.delete_prefix(f"churn/{(turn + 3) % 7}")
        if turn % 10 == 9:
            await client.kv.compact(revision)

    async def _workflow_round(self, client: Client, number: int, turn: int) -> None:
        """Start a workflow, and work on a task of this one or of an earlier one."""
        await client.limits.set("model", slots=2 + turn % 3)
        workflow_id = f"churn-{number}-{turn}"
        await client.workflows.start(WORKFLOW, b"in", workflow_id=workflow_id)
        for task in await client.tasks.claim(["flows"], max_tasks=2, lease_ttl_ms=5_000):
            await client.limits.take(task, "model")
            await client.journal.record(task, "step", b"outcome")
            if await client.journal.begin(task, "effect") is None:
                await client.journal.end(task, "effect", b"done")
            if turn % 3:
                await client.tasks.complete(task, b"out")
            else:
                await client.tasks.fail(task, "on purpose", retry_after_ms=50)
        if turn % 4 == 3:
            with suppress(FailedPreconditionError):  # it may have ended
                await client.workflows.cancel(workflow_id)
