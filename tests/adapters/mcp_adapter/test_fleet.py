"""Assistants share a task list through kills and freezes, in memory and in git worktrees."""

from __future__ import annotations

import asyncio
import json
import random
import signal
import subprocess
import sys
import tomllib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import psutil
import pytest

from tests.support.extras import needs_extra

needs_extra("mcp")

import mcp

from coord.client import Client, TaskState
from coord.client.embedded_store import close_stores, use_store
from coord.client.holdings import lock_sets
from coord.client.holdings.handles import Handles, LostError, Outcome
from coord.client.holdings.paths import lock_names
from coord.integrations.mcp.keeper import Keeper
from coord.integrations.mcp.worker import worker_server
from coord.testing import LocalCluster
from tests.support.assistants import Fleet, call_tool
from tests.support.pages import Page, Shell
from tests.support.repositories import git_environment, new_repository

pytestmark = pytest.mark.slow

PAGE = Page("guides/coding-assistants.md")
IDLE_S = 10


@dataclass
class InMemory:
    client: Any
    keeper: Keeper

    def spell(self, path: str) -> str:
        return random.choice([path, f"./{path}/", f"z/../{path}", path.replace("/", "\\")])

    async def edit(self, path: str, text: str) -> bool:
        await asyncio.sleep(1)
        return True

    async def freeze(self) -> None:
        await self.kill()
        await asyncio.sleep(IDLE_S * 2)
        await self.keeper.__aenter__()

    async def kill(self) -> None:
        assert self.keeper._renewing is not None
        self.keeper._renewing.cancel()
        self.keeper._renewing = None


async def run_in_memory(cluster: LocalCluster, tasks: int) -> tuple[Fleet, list[str]]:
    @asynccontextmanager
    async def connect(_name: str) -> AsyncIterator[InMemory]:
        async with (
            Keeper(cluster.client, IDLE_S * 1_000, None, attached=True) as keeper,
            mcp.Client(worker_server(keeper)) as client,
        ):
            yield InMemory(client, keeper)

    fleet = Fleet(connect, {2: "freeze", 4: "kill", 6: "idle"}, IDLE_S)
    return fleet, await fleet.run(cluster.client, 8 if tasks > 10 else 4, tasks)


async def test_eight_assistants_in_memory(cluster: LocalCluster) -> None:
    fleet, violations = await run_in_memory(cluster, 12)
    assert violations == []
    assert all(fleet.seen[one] for one in ("kill", "freeze", "idle", "lost", "refused"))


@pytest.mark.long
async def test_the_checker_catches_locks_that_ignore_directories(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def only_the_paths(paths: list[str]) -> dict[str, bool]:
        return {lock_names(path)[-1]: False for path in paths}

    monkeypatch.setattr(lock_sets, "path_locks", only_the_paths)
    _, violations = await run_in_memory(cluster, 12)
    assert {one.partition(":")[0] for one in violations} == {"overlap"}


async def test_the_checker_catches_a_stale_handle_that_completes(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    complete = Handles.complete

    async def never_refused(*arguments: Any) -> Outcome:
        with suppress(LostError):
            return await complete(*arguments)
        return Outcome(TaskState.COMPLETED, repeated=True)

    monkeypatch.setattr(Handles, "complete", never_refused)
    _, violations = await run_in_memory(cluster, 3)
    assert {one.partition(":")[0] for one in violations} == {"completion"}


async def shell(script: str, directory: Path, environment: dict[str, str]) -> tuple[int, str]:
    done = await asyncio.to_thread(
        subprocess.run,
        ["sh", "-ec", script],
        cwd=directory,
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    return done.returncode, done.stdout


@dataclass
class InWorktree:
    """A session with a server process, which finds the store by its working directory."""

    client: Any
    server: psutil.Process
    root: Path
    environment: dict[str, str]

    def spell(self, path: str) -> str:
        others = [str(self.root / path), str(self.root.parent / "main" / path)]
        return random.choice([path, f"./{path}/", path.replace("/", "\\"), *others])

    async def edit(self, path: str, text: str) -> bool:
        file = self.root / (path if path.endswith(".py") else f"{path}/notes")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        script = "git add . && git commit -m Edit || { git reset --hard; exit 1; }"
        code, output = await shell(script, self.root, self.environment)
        assert not code or "another holder has locked" in output, output
        return not code

    async def freeze(self) -> None:
        self.server.suspend()
        try:
            await asyncio.sleep(IDLE_S * 2)
        finally:
            self.server.resume()

    async def kill(self) -> None:
        self.server.kill()


@asynccontextmanager
async def in_worktree(
    root: Path, environment: dict[str, str], *options: str
) -> AsyncIterator[InWorktree]:
    pid_file = root.with_suffix(".pid")
    script = 'echo $$ > "$0" && exec coord mcp --worker "$@"'
    command = mcp.StdioServerParameters(
        command="sh", args=["-c", script, str(pid_file), *options], env=environment, cwd=root
    )
    async with mcp.Client(mcp.stdio_client(command, errlog=sys.__stderr__)) as client:
        yield InWorktree(client, psutil.Process(int(pid_file.read_text())), root, environment)


@asynccontextmanager
async def client_of(repository: Path) -> AsyncIterator[Client]:
    try:
        async with (
            use_store(repository / ".git" / "coord-store") as store,
            Client(store.endpoint) as one,
        ):
            yield one
    finally:
        await asyncio.to_thread(close_stores)


@pytest.mark.long
@pytest.mark.integration
@pytest.mark.timeout(1_800)
async def test_eight_assistants_in_eight_worktrees(tmp_path: Path) -> None:
    environment = git_environment(tmp_path / "bin")
    main = new_repository(tmp_path / "main", *(f"assistant-{number}" for number in range(8)))
    hook = [line for line in PAGE.block("git init").splitlines() if "pre-commit" in line]
    assert await shell("\n".join(hook), main, environment) == (0, "")

    def connect(name: str) -> Any:
        return in_worktree(tmp_path / name, environment, "--idle-ms", str(IDLE_S * 1_000))

    faults = dict(zip(range(5, 100, 6), ["kill", "freeze", "kill", "idle"] * 4, strict=True))
    fleet = Fleet(connect, faults, IDLE_S)
    async with client_of(main) as client:
        assert await fleet.run(client, 8, 100) == []
        assert await client.locks.list() == []
    print(dict(fleet.seen))
    assert [fleet.seen[one] for one in ("kill", "freeze", "idle")] == [8, 4, 4]
    assert fleet.seen["refused"]


@pytest.mark.integration
async def test_the_guide_from_an_empty_repository(tmp_path: Path) -> None:
    environment, main = git_environment(tmp_path / "bin"), tmp_path / "shop"
    run = partial(shell, environment=environment)
    setup, _, submits = PAGE.block("git init").partition("coord task submit")
    assert (await run(setup, tmp_path))[0] == 0
    configs = [
        json.loads((tmp_path / "shop-ann" / ".mcp.json").read_text())["mcpServers"]["coord"],
        tomllib.loads(PAGE.block("mcp_servers"))["mcp_servers"]["coord"],
        json.loads(PAGE.block('"servers"'))["servers"]["coord"],
    ]
    assert all((one["command"], one["args"]) == ("coord", ["mcp", "--worker"]) for one in configs)
    async with (
        client_of(main) as client,
        in_worktree(tmp_path / "shop-ann", environment) as ann,
        in_worktree(tmp_path / "shop-bob", environment) as bob,
    ):
        first, _, others = f"coord task submit{submits}".partition("\n")
        assert (await run(first, main))[0] == 0
        await Shell(client.endpoints).run(others)

        async def begin(session: InWorktree, name: str, path: str) -> Any:
            handle = (await call_tool(session.client, "claim", holder=name))["handle"]
            arguments = {"holder": name, "handle": handle, "paths": [path], "purpose": "edit"}
            return await call_tool(session.client, "lock", **arguments, wait_ms=wait_ms)

        wait_ms = 0
        assert (await begin(ann, "ann", str(ann.root / "src/api/users.py")))["locked"]
        assert "'ann' holds src/api/users.py" in (await begin(bob, "bob", "src/api/"))["held_by"][0]
        assert not await bob.edit("src/api/users.py", "by bob")
        await ann.kill()
        wait_ms = 20_000  # less than a lease, so only the kill can have freed the path
        assert (await begin(bob, "bob", "src/api/"))["locked"]
        (held,) = await client.tasks.list("default", [TaskState.CLAIMED])
        bob.server.send_signal(signal.SIGTERM)
        while bob.server.is_running():  # noqa: ASYNC110 - the MCP client owns the process
            await asyncio.sleep(0.05)
        released = await client.tasks.get(held.task_id)
        assert (released.state, released.lost_leases) == (TaskState.READY, 0)


@pytest.mark.long
@pytest.mark.integration
async def test_the_guide_for_shells_and_cursor(tmp_path: Path) -> None:
    environment, main = git_environment(tmp_path / "bin"), new_repository(tmp_path / "a b")
    (main / ".git/coord-store").mkdir()  # or the server would look for a local cluster
    config = json.loads(PAGE.block("workspaceFolder"))["mcpServers"]["coord"]
    arguments = [one.replace("${workspaceFolder}", str(main)) for one in config["args"]]
    command = mcp.StdioServerParameters(
        command=config["command"], args=arguments, env=environment, cwd=tmp_path
    )
    async with mcp.Client(mcp.stdio_client(command, errlog=sys.__stderr__)) as client:
        assert (await call_tool(client, "claim", holder="ann"))["task"] is None
    # No process keeps the store running between these commands.
    script = f"coord task submit --queue default\n{PAGE.block('jq')}"
    code, output = await shell(script, main, environment)
    assert (code, output.endswith(" completed\n")) == (0, True), output
    code, output = await shell("coord mcp --worker", tmp_path, environment)
    assert (code, "not in a git repository" in output) == (1, True), output


@pytest.mark.long
@pytest.mark.integration
async def test_a_server_releases_its_task_when_its_output_is_closed(tmp_path: Path) -> None:
    environment, main = git_environment(tmp_path / "bin"), new_repository(tmp_path / "shop")
    hello = {"protocolVersion": "2025-06-18", "capabilities": {}}
    messages = [
        {
            "id": 1,
            "method": "initialize",
            "params": {**hello, "clientInfo": {"name": "test", "version": "1"}},
        },
        {"method": "notifications/initialized"},
        {
            "id": 2,
            "method": "tools/call",
            "params": {"name": "claim", "arguments": {"holder": "ann"}},
        },
    ]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
    async with client_of(main) as client:
        assert (await shell("coord task submit --queue default", main, environment))[0] == 0
        start = partial(subprocess.Popen, cwd=main, env=environment, **pipes)
        with start(["coord", "mcp", "--worker"]) as server:
            for message in messages:
                print(json.dumps({"jsonrpc": "2.0", **message}), file=server.stdin)
                if "id" in message:
                    await asyncio.to_thread(server.stdout.readline)
            (held,) = await client.tasks.list("default", [TaskState.CLAIMED])
            server.stdout.close()
            async with asyncio.timeout(20):
                while (task := await client.tasks.get(held.task_id)).state is TaskState.CLAIMED:  # noqa: ASYNC110
                    await asyncio.sleep(0.05)
            assert (task.state, task.lost_leases) == (TaskState.READY, 0)
