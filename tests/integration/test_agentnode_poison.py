"""A task that kills its process: its neighbours complete, and it dies with an explanation."""

from __future__ import annotations

import json
import signal
import uuid
from pathlib import Path

import pytest

from coord.client import Client, TaskSpec, TaskState
from tests.support.agent_processes import agent
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.timeout(150)]

HANDLERS = '''
import os, signal, time
from pathlib import Path
from agentnode import AsyncTaskContext, Registry, TaskContext

registry = Registry()


@registry.task()
def poison(folder: str, ctx: TaskContext) -> None:
    """Kills its process once its neighbours run in it, and again after they have finished."""
    while ctx.handover and not Path(folder, "finished").exists():
        time.sleep(0.01)
    while len(list(Path(folder).glob("neighbour-*"))) < NEIGHBOURS:
        time.sleep(0.01)
    os.kill(os.getpid(), signal.SIGKILL)


@registry.task()
def neighbour(folder: str, ctx: TaskContext) -> dict[str, object]:
    def work() -> dict[str, object]:
        if ctx.attempt == 1:
            ctx.save_checkpoint({"seen": ctx.attempt})
            ctx.flush()
            Path(folder, f"neighbour-{ctx.task_id}").touch()
            time.sleep(60)
        ctx.report_progress(0.5)
        ctx.save_checkpoint({**ctx.checkpoint_json(), "again": True})
        ctx.flush()
        left = [ctx.handover.attempt, ctx.handover.journal_length]
        return {"before": ctx.checkpoint_json(), "left": left}

    first = ctx.step(lambda: [ctx.attempt, "x" * 70_000], key="too large for the claim")
    first += ctx.step(lambda: [ctx.attempt], key="small")
    done = ctx.step(work)
    with ctx.limit("effects"):
        once = ctx.once("effect", lambda: ctx.attempt)
    return {**done, "once": once, "pid": os.getpid(), "steps": [first[0], first[2]]}


@registry.task()
async def vanish(folder: str, ctx: AsyncTaskContext) -> str:
    if ctx.handover is None:
        os._exit(3)
    Path(folder, "resumed").touch()
    await ctx.flush()
    while not Path(folder, "go").exists():
        ctx.check_cancelled()
        time.sleep(0.01)
    return "unreachable"
'''


@pytest.mark.slow
@pytest.mark.parametrize("count", [3, pytest.param(8, marks=pytest.mark.long)])
async def test_tasks_are_isolated_before_their_last_allowed_loss(
    tmp_path: Path, count: int
) -> None:
    (project := tmp_path / "project").mkdir()  # so that the handlers' files change no release
    (project / "handlers.py").write_text(f"{HANDLERS}\nNEIGHBOURS = {count}\n")
    queue, payload = f"q-{uuid.uuid4().hex[:8]}", json.dumps(str(tmp_path)).encode()
    async with local_node() as node, Client(node.address) as client:
        await client.limits.set("effects", slots=2)
        kinds = ["poison"] + ["neighbour"] * count
        specs = [
            TaskSpec(
                queue, payload, type=kind, max_attempts=2, backoff_initial_ms=1, max_lost_leases=2
            )
            for kind in kinds
        ]
        tasks = await client.tasks.submit_many(specs)
        run = ["run", "handlers.py", "--queues", queue, "--endpoints", node.address]
        options = ["--slots", str(count + 1), "--lease-ttl-ms"]
        async with agent(project, *run, *options, "3000") as first:
            assert await first.wait(60) == -signal.SIGKILL
        async with agent(project, *run, *options, "15000") as second:
            ids = [task.task_id for task in tasks]
            await client.tasks.wait(ids[1:], timeout_ms=90_000)
            (tmp_path / "finished").touch()
            poison, *neighbours = await client.tasks.wait(ids, timeout_ms=90_000)
            assert second.process.poll() is None, "nobody took the second worker along"
        told = await client.tasks.explain(poison.task_id)
    assert [task.state for task in neighbours] == [TaskState.COMPLETED] * count, [
        (task.attempt, task.lost_leases, task.last_error) for task in [poison, *neighbours]
    ]
    for task in neighbours:
        result = json.loads(task.result)
        assert result["before"] == {"seen": 1}
        assert result["once"] == task.attempt
        assert (result["steps"], result["left"]) == ([1, 1], [task.attempt - 1, 2])
        assert task.lost_leases == 1
    assert second.pid not in {json.loads(task.result)["pid"] for task in neighbours}
    assert (poison.state, poison.lost_leases, poison.attempt) == (TaskState.DEAD, 1, 3)
    assert "ran out of memory; it ran in a separate process" in poison.last_error
    assert "was killed by signal 9" in told.summary


@pytest.mark.long
async def test_a_task_that_is_run_apart_can_be_cancelled(tmp_path: Path) -> None:
    (tmp_path / "handlers.py").write_text(HANDLERS)
    queue, payload = f"q-{uuid.uuid4().hex[:8]}", json.dumps(str(tmp_path)).encode()
    async with local_node() as node, Client(node.address) as client:
        task = await client.tasks.submit(queue, payload, type="vanish", max_lost_leases=2)
        run = ["run", "handlers.py", "--queues", queue, "--endpoints", node.address]
        options = ["--lease-ttl-ms", "1000"]
        async with agent(tmp_path, *run, *options) as first:
            assert await first.wait(60) == 3
        async with agent(tmp_path, *run, *options) as process:
            await eventually((tmp_path / "resumed").exists, 60)
            await client.tasks.cancel(task.task_id, "not wanted")
            await eventually(lambda: "task dropped" in process.log, 30)
            assert "handler ignores" not in process.log
