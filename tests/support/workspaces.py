"""Workers for tests of `ctx.workspace`, and the steps that those tests share."""

import asyncio
import inspect
import os
import subprocess
from collections import Counter
from pathlib import Path
from unittest import mock

import pytest

from agentnode import Agent, Context, Retry, TaskContext
from coord.client.files.directory import Directory
from tests.support.blobs import checked_state


class World:
    """`ran` lists the steps that have run. A name in `outages` fails that many more times."""

    def __init__(self):
        self.ran, self.outages = [], Counter()


world = World()


def append(root: Path, name: str, text: str) -> None:
    """A step that is not idempotent. During an outage of `text`, it fails after its write."""
    world.ran.append(text)
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    with (root / name).open("a") as file:
        file.write(text)
    if world.outages[text] > 0:
        world.outages[text] -= 1
        raise ConnectionError(f"{text} is down")


async def append_slowly(root: Path, name: str, text: str, seconds: float) -> None:
    await asyncio.sleep(seconds / 2)
    try:
        append(root, name, text)
    finally:
        await asyncio.sleep(seconds / 2)


def contents(root: Path) -> dict[str, str]:
    """Return the text of each file, by its relative path."""
    files = (Path(folder, name) for folder, _, names in os.walk(root) for name in names)
    return {str(one.relative_to(root)): one.read_text() for one in sorted(files)}


def shell(root: Path, command: str) -> str:
    return subprocess.check_output(command, shell=True, cwd=root, text=True)


def slow_disk(seconds):
    """Pause for `seconds()` around the work on a directory, which takes no virtual time."""

    def slowed(method):
        async def call(*arguments, **options):
            await asyncio.sleep(seconds())
            result = await method(*arguments, **options)
            await asyncio.sleep(seconds())
            return result

        return call

    names = "scan", "settled_scan", "save", "restore"
    return mock.patch.multiple(Directory, **{one: slowed(getattr(Directory, one)) for one in names})


class Fleet:
    def __init__(self, cluster):
        self.cluster, self.agent = cluster, Agent()
        self.tasks = cluster.client.tasks
        self.workers = None

    def task(self, body, name="work", attempts=3, **options):
        async def in_coroutine(ctx: Context, argument=None):
            return await body(ctx, *[argument][: argument is not None])

        def in_thread(ctx: TaskContext, argument=None):
            return body(ctx, *[argument][: argument is not None])

        handler = in_coroutine if inspect.iscoroutinefunction(body) else in_thread
        declare = self.agent.task(name=name, retry=Retry(attempts), retention_ms=10**9, **options)
        return declare(handler)

    async def start(self, task, argument=None, seconds=60):
        """Submit a task, or a new one with this body, and let time pass."""
        task = task if hasattr(task, "submit") else self.task(task)
        self.workers = self.workers or self.cluster.work(self.agent, slots=8)
        handle = await task.submit(argument)
        await self.run(seconds)
        return handle

    async def deploy(self, body):
        await self.workers.stop()
        self.agent = Agent()
        self.task(body)
        self.workers = self.cluster.work(self.agent)

    async def run(self, seconds=60):
        await self.cluster.advance(seconds)
        checked_state(self.cluster)

    async def signal(self, handle, name="go"):
        await handle.signal(name)
        await self.run()

    async def result(self, handle):
        task = await self.tasks.get(handle.task_id)
        assert task.state.name == "COMPLETED", task.parked or task.last_error or task.state
        return await handle.result()

    async def error(self, handle):
        task = await self.tasks.get(handle.task_id)
        assert task.state.name == "DEAD", task.parked or task.state
        return task.last_error

    async def parked(self, handle):
        task = await self.tasks.get(handle.task_id)
        assert task.parked, task.last_error or task.state
        return task.parked

    async def entries(self, handle, name):
        """Return the numbers of the entries whose key starts with `name`."""
        entries = await self.cluster.client.journal.read(handle.task_id)
        return [one.number for one in entries if one.key.startswith(name)]


@pytest.fixture
def disk(tmp_path, monkeypatch):
    """The directory in which workers keep workspaces."""
    world.__init__()
    monkeypatch.setenv("AGENTNODE_WORKSPACE_DIR", str(tmp_path / "disk"))
    return tmp_path / "disk"


@pytest.fixture
async def fleet(cluster, disk):
    return Fleet(cluster)
