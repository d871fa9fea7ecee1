"""The mark of the runs that an earlier release has begun, and of those that come from them."""

import pytest

from agentnode import Agent, Context, Node
from agentnode.releases.archive import Manifest
from coord.client.runs.files import decode_recording, encode_recording
from coord.client.runs.recordings import read_recording
from coord.core.base.levels import SPARING_LEVEL
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.machine import Machine
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.sparing import is_spared
from coord.core.tasks.spec import TaskSpec
from tests.support.core_machine import new_machine
from tests.support.core_rows import read_rows
from tests.support.strict import claiming_as_last_release

agent = Agent()


@agent.task()
async def report(ctx: Context, after: object = None) -> bool:
    return ctx._run.is_spared


@agent.task()
async def twice(ctx: Context) -> bool:
    await ctx.now()
    await ctx.sleep(60_000)
    await ctx.sleep(60_000)
    return ctx._run.is_spared


@agent.workflow()
def inner() -> Node[bool]:
    return report.node()


@agent.task(retention_ms=3_600_000)
async def parent(ctx: Context, restarts: bool = True) -> list[bool]:
    if restarts:
        await ctx.sleep(60_000)
        ctx.restart(False)
    return [ctx._run.is_spared, await ctx.call(report), await ctx.call(inner)]


async def begin(cluster, start, *, is_earlier):
    """Begin a run with one worker, and finish it with a current one."""
    run = await start()
    with claiming_as_last_release() if is_earlier else pytest.MonkeyPatch.context():
        first = cluster.work(agent)
        await cluster.advance(10)
        await first.stop()
    cluster.work(agent)
    await cluster.advance(120)
    return run


@pytest.mark.parametrize("is_earlier", [False, True])
async def test_the_mark_survives_a_restart_and_reaches_children_and_forks(cluster, is_earlier):
    run, tasks = await begin(cluster, parent.submit, is_earlier=is_earlier), cluster.client.tasks
    assert await run.result() == [is_earlier] * 3
    fork = await tasks.fork(run.task_id, after=1)
    for task_id in (run.task_id, fork.task_id):
        exported = encode_recording(await read_recording(cluster.client, task_id))
        assert decode_recording(exported.decode()).claim.is_spared == is_earlier
    assert not await (await report.submit()).result()
    await cluster.advance(days=30)
    assert not cluster._server.backend.state.task_tables.spared.size


async def test_a_run_that_a_current_worker_has_begun_waits_for_another_one(cluster):
    run = await twice.submit()
    for is_earlier in (False, True):
        with claiming_as_last_release() if is_earlier else pytest.MonkeyPatch.context():
            worker = cluster.work(agent)
            await cluster.advance(300 if is_earlier else 50)
            await worker.stop()
    assert "journal_format 7" in (await cluster.client.tasks.explain(run.task_id)).summary
    cluster.work(agent)
    assert await run.result() is False


async def test_a_task_that_was_released_unstarted_is_new(cluster):
    run, tasks = await report.submit(), cluster.client.tasks
    await tasks.release(*await tasks.claim(["default"]))
    cluster.work(agent)
    assert await run.result() is False


def test_raising_the_level_spares_the_tasks_that_exist():
    machine, submit = new_machine(level=SPARING_LEVEL - 1), SubmitTasks((TaskSpec("q", b""),))
    machine.apply(Batch(1, 2, [Request(submit)]))
    (old,) = machine.state.tasks
    assert is_spared(machine.state.ctx, machine.state.task_tables, old)
    machine.apply(Batch(1, 2, [Request(RaiseLevel(SPARING_LEVEL)), Request(submit)]))
    for state in (machine.state, Machine.from_rows(read_rows(machine)).state):
        found = [is_spared(state.ctx, state.task_tables, serial) for serial in state.tasks]
        assert found == [True, False]


@pytest.mark.parametrize(
    ("python", "is_earlier"), [("3.11", True), ("3.14", True), ("3.15", False)]
)
def test_a_release_from_an_earlier_python_is_spared(python, is_earlier):
    assert Manifest("app", [], [], [], python, {}, {}, "").is_spared == is_earlier


async def test_a_spared_run_parks_for_a_mistake_until_it_is_corrected(cluster):
    def deploy(body):
        deployed = Agent()
        return deployed, deployed.task(name="count")(body)

    async def mistaken(ctx: Context) -> int:
        await ctx.now()
        return ctx.attempt

    async def corrected(ctx: Context) -> int:
        await ctx.now()
        return 7

    old, count = deploy(mistaken)
    run = await count.submit()
    with claiming_as_last_release():
        worker = cluster.work(old)
        await cluster.advance(10)
    assert "ctx.attempt outside a step" in (await run.info()).parked
    await worker.stop()
    cluster.work(deploy(corrected)[0])
    assert await run.result() == 7
