"""A `task claim` or `lock acquire --detach` that fails holds nothing, or says what it may hold."""

from __future__ import annotations

import asyncio
import itertools
import re
import signal
import subprocess
import sys

import pytest

from coord.cli.exits import CommandError
from coord.client import Client, CoordError, TaskState
from tests.support.cross_products import sampled
from tests.support.failing_commands import Calls, held
from tests.support.lone_node import PROGRAM, lone_node
from tests.support.pages import Shell

COMMANDS = [
    "coord task claim --holder ann",
    "coord task claim --wait-ms 1000",
    "coord lock acquire a --holder ann --detach",
    "coord lock acquire a b --holder ann --detach --shared",
]
EARLIER = "coord lock acquire earlier --holder ann --detach"


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("command", COMMANDS),
    pytest.mark.parametrize(
        ("interrupted", "outage_s"), [(True, 0), (True, 1), (False, 13), (True, 600), (False, 600)]
    ),
)
async def test_a_command_that_fails_at_any_call_holds_nothing_unreported(
    cluster, monkeypatch, capsys, command: str, interrupted: bool, outage_s: int
) -> None:
    client, shell = cluster.client, Shell(cluster.client.endpoints)
    await shell.run(EARLIER)
    task_id = (await client.tasks.submit("default")).task_id
    calls, failures, printed = Calls(cluster, monkeypatch), 0, []
    monkeypatch.setattr("coord.cli.output.Output.flush", lambda _: printed.append(True))
    for at in itertools.count():
        capsys.readouterr()
        running = asyncio.ensure_future(shell.run(command.replace("ann", f"ann{at}")))
        calls.arm(at, outage_s, running.cancel if interrupted else lambda: None)
        await asyncio.wait({running})
        if printed or not (running.cancelled() or running.exception()):
            break
        assert running.cancelled() or isinstance(running.exception(), CommandError | CoordError)
        failures += 1
        calls.arm(-1, 0)
        if outage_s == 600:
            for advice in re.findall(r"`(coord .*?)`", capsys.readouterr().err):
                await shell.run(advice)
            await cluster.advance(minutes=2)  # a closed session returns its task after a backoff
        else:
            task = await client.tasks.get(task_id)
            assert (task.state, task.attempt, task.lost_leases) == (TaskState.READY, 0, 0)
            assert "warning" not in capsys.readouterr().err
        assert await held(client) == ["earlier"], at
        if outage_s == 600 and "task" in command:
            await client.tasks.cancel(task_id)
            task_id = (await client.tasks.submit("default")).task_id
    assert failures >= 3
    assert len(await held(client)) > 1


@pytest.mark.parametrize("command", [COMMANDS[0], COMMANDS[2]])
async def test_an_interrupted_repeat_keeps_what_the_first_command_got(
    cluster, monkeypatch, command: str
) -> None:
    shell = Shell(cluster.client.endpoints)
    await cluster.client.tasks.submit("default")
    await shell.run(command)
    before, calls = await held(cluster.client), Calls(cluster, monkeypatch)
    for at in itertools.count():
        running = asyncio.ensure_future(shell.run(command))
        calls.arm(at, 0, running.cancel)
        await asyncio.wait({running})
        assert await held(cluster.client) == before != []
        if not calls.hit:
            break


@pytest.mark.slow
async def test_sigterm_ends_a_waiting_command_and_its_session(tmp_path) -> None:
    with lone_node(tmp_path) as node:
        async with Client(node.address) as client:
            await client.locks.acquire("a")
            words = [*COMMANDS[2].split()[1:], "--endpoints", node.address]
            argv = [sys.executable, "-c", PROGRAM, *words]
            process = await asyncio.create_subprocess_exec(*argv, stderr=subprocess.DEVNULL)
            try:
                async with asyncio.timeout(60):
                    while not (await client.locks.get("a")).waiter_count:  # noqa: ASYNC110
                        await asyncio.sleep(0.02)
            finally:
                process.terminate()
                code = await process.wait()
            assert code == -signal.SIGTERM
            assert "ann" not in [one.name for one in await client.sessions.list()]
