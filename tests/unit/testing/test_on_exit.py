"""`ctx.on_exit`, judged by what the handlers have done."""

import asyncio
import weakref

import pytest

from agentnode import Agent, Context, PermanentError, TaskContext
from coord.client import BulkAction, CoordError, TaskFilter, TaskState
from coord.testing import crash_everywhere
from tests.support.deployments import checked_cluster
from tests.support.pages import Shell

pytestmark = pytest.mark.slow


class Shop:
    def __init__(self):  # noqa: C901
        self.agent, self.log = Agent(queue="q"), []
        task, shop = self.agent.task, weakref.ref(self)  # so the log is no part of a step's data

        async def use(name: str) -> None:
            try:
                await asyncio.sleep(100)
            finally:
                await asyncio.sleep(40)  # several leases
                shop().log.append(f"{name} stopped")

        @task(total_timeout_ms=30_000, cache_ms=600_000)
        async def give_back(ctx: Context, name: str) -> None:
            await asyncio.sleep(1)
            if name == "broken":
                raise PermanentError("the provider is down")
            shop().log.append(f"{name} {ctx.exit_state}")

        @task()
        async def run(ctx: Context, plan: list[str]) -> None:
            for at, action in enumerate(plan):
                if action == "call":
                    return await ctx.call(run, plan[at + 1 :])
                if action == "restart":
                    await ctx.restart(plan[at + 1 :])
                elif action.startswith("start "):
                    await ctx.start(run, action.split()[1:])
                elif action == "flow":
                    await ctx.start(flow, ["call", "use"])
                elif action == "wait":
                    await ctx.wait("go")
                elif action == "use":
                    await ctx.step(use, "work")
                elif action == "fail":
                    raise PermanentError("no")
                else:
                    await ctx.on_exit(give_back, action)
            return None

        @self.agent.workflow()
        def flow(plan: list[str]):
            return run.node(plan)

        @task()
        def plain(ctx: TaskContext) -> None:
            ctx.on_exit(give_back, "a")
            ctx.sleep(1_000)
            ctx.wait("go")

        self.run, self.flow, self.plain, self.give_back = run, flow, plain, give_back

    async def started(self, cluster, *plan):
        cluster.work(self.agent)
        handle = await self.run.submit(list(plan))
        await cluster.advance(5)
        return handle


async def reasons(cluster, handle):
    return (await cluster.client.tasks.explain(handle.task_id)).reasons


@pytest.mark.parametrize(
    ("plan", "expected"),
    [
        (["a", "b", "a"], ["a completed", "b completed", "a completed"]),
        (["a", "start use"], ["work stopped", "a completed"]),
        (["start call use", "a"], ["work stopped", "a completed"]),
        (["flow", "a"], ["work stopped", "a completed"]),
        (["a", "restart", "use", "b"], ["work stopped", "b completed", "a completed"]),
    ],
)
async def test_a_completed_run_cleans_up_after_its_work(plan, expected):
    async with checked_cluster() as cluster:
        await (shop := Shop()).started(cluster, *plan)
        await cluster.advance(160)
        assert shop.log == expected


@pytest.mark.parametrize(
    ("plan", "expected"),
    [
        (["a", "wait"], ["a cancelled"]),
        (["a", "fail"], ["a cancelled"]),
        (["a", "use"], ["work stopped", "a cancelled"]),
        (["a", "call", "call", "use"], ["work stopped", "a cancelled"]),
        (["a", "call", "b", "use"], ["work stopped", "b cancelled", "a cancelled"]),
        (["a", "flow", "wait"], ["work stopped", "a cancelled"]),
        (["a", "call", "call", "b", "fail"], ["b cancelled", "a cancelled"]),
        (["a", "call", "start wait", "fail"], ["a cancelled"]),
    ],
)
async def test_a_cancelled_run_cleans_up_after_its_work(plan, expected):
    async with checked_cluster() as cluster:
        handle = await (shop := Shop()).started(cluster, *plan)
        assert "CLEANUP_PENDING" in await reasons(cluster, handle)
        assert shop.log == []
        await handle.cancel()
        await cluster.advance(90)
        assert shop.log == expected
        with pytest.raises(CoordError, match="cannot be retried, because its cleanups"):
            await cluster.client.tasks.retry(handle.task_id)


async def test_a_plain_handler_cleans_up_after_a_bulk_cancellation_in_a_full_queue():
    async with checked_cluster() as cluster:
        cluster.work((shop := Shop()).agent)
        await cluster.client.queues.configure("q", quota_tasks=1)
        await shop.plain.submit()
        await cluster.advance(60)
        bulk = cluster.client.bulk
        await bulk.run(await bulk.count(BulkAction.CANCEL, TaskFilter(queue="q")))
        await cluster.advance(5)
        assert shop.log == ["a cancelled"]


async def test_a_dead_run_can_be_retried_and_cleans_up_when_it_is_purged():
    async with checked_cluster() as cluster:
        handle = await (shop := Shop()).started(cluster, "a", "fail")
        await cluster.client.tasks.retry(handle.task_id)
        await cluster.advance(5)
        assert shop.log == []
        bulk = cluster.client.bulk
        await bulk.run(await bulk.count(BulkAction.DELETE, TaskFilter(queue="q")))
        await cluster.advance(5)
        assert shop.log == ["a dead"]


async def test_a_failed_cleanup_is_shown_and_does_not_block_the_others():
    async with checked_cluster() as cluster:
        handle = await (shop := Shop()).started(cluster, "a", "broken")
        assert shop.log == ["a completed"]
        assert "CLEANUP_FAILED" in await reasons(cluster, handle)


async def test_a_retried_parent_fails_if_its_child_has_cleaned_up():
    async with checked_cluster() as cluster:
        handle = await (shop := Shop()).started(cluster, "call", "a", "wait")
        await handle.cancel()
        await cluster.client.tasks.retry(handle.task_id)
        await cluster.advance(60)
        assert (await cluster.client.tasks.get(handle.task_id)).state is TaskState.DEAD
        assert shop.log == ["a cancelled"]


@pytest.mark.parametrize("seconds", [0, 700], ids=["kept", "purged"])
async def test_a_child_is_not_retried_after_the_cleanup_of_its_caller(seconds):
    async with checked_cluster() as cluster:
        await Shop().started(cluster, "broken", "start call fail")
        await cluster.advance(seconds)
        cleanup, child, grandchild = sorted(
            await cluster.client.tasks.list("q", [TaskState.DEAD]),
            key=lambda one: int(one.task_id[1:]),
        )
        for task in child, grandchild:
            with pytest.raises(CoordError, match="those of a caller"):
                await cluster.client.tasks.retry(task.task_id)
        await cluster.client.tasks.retry(cleanup.task_id)


async def test_a_child_can_be_retried_while_the_cleanup_still_waits_for_its_parent():
    async with checked_cluster() as cluster:
        await (shop := Shop()).started(cluster, "a", "start flow wait")
        (grandchild,) = await cluster.client.tasks.list("q", [TaskState.CLAIMED])
        await cluster.client.tasks.cancel(grandchild.task_id)
        await cluster.advance(60)
        await cluster.client.tasks.retry(grandchild.task_id)
        assert shop.log == ["work stopped"]


async def test_explain_suggests_a_retry_only_before_the_cleanup():
    async with checked_cluster() as cluster:
        handle = await Shop().started(cluster, "a", "fail")
        run, command = Shell(cluster.client.endpoints).run, f"coord task explain {handle.task_id}"
        assert "coord task retry" in await run(command)
        await handle.cancel()
        for output in await run(command), await run(f"{command} -o json"):
            assert "coord task retry" not in output
            assert "submit a new task" in output


async def test_the_delay_of_a_cleanup_counts_from_the_end_of_its_run():
    shop = Shop()

    @shop.agent.task()
    async def rent(ctx: Context) -> None:
        await ctx.on_exit(shop.give_back.options(delay_ms=20_000), "a")
        await ctx.sleep(50_000)

    async with checked_cluster() as cluster:
        cluster.work(shop.agent)
        await (await rent.submit()).result()
        await cluster.advance(19)
        assert shop.log == []
        await cluster.advance(5)
        assert shop.log == ["a completed"]


async def test_a_workflow_is_not_resumed_after_a_cleanup():
    async with checked_cluster() as cluster:
        cluster.work((shop := Shop()).agent)
        await shop.flow.start(["a", "fail"], id="w")
        await cluster.advance(5)
        (dead,) = await cluster.client.tasks.list("q", [TaskState.DEAD])
        await cluster.client.tasks.cancel(dead.task_id)
        await cluster.advance(5)
        assert shop.log == ["a dead"]
        with pytest.raises(CoordError, match="cleanups"):
            await cluster.client.workflows.redrive("w")


async def test_a_fork_cannot_share_a_cleanup():
    async with checked_cluster() as cluster:
        handle = await Shop().started(cluster, "a", "wait")
        entries = await cluster.client.journal.read(handle.task_id)
        with pytest.raises(CoordError, match="registered a cleanup"):
            await cluster.client.tasks.fork(handle.task_id, after=len(entries))


async def test_a_crash_registers_no_second_cleanup():
    async def scenario(cluster):
        await (shop := Shop()).started(cluster, "a")
        await cluster.advance(60)
        tasks = await cluster.client.tasks.list("q")
        assert [one.state for one in tasks] == [TaskState.COMPLETED] * 2
        assert set(shop.log) == {"a completed"}

    await crash_everywhere(scenario)


async def test_a_script_waits_for_its_cleanups():
    async with checked_cluster():
        shop = Shop()
        await asyncio.to_thread(shop.agent.run, shop.run, ["a", "b"])
        assert shop.log == ["b completed", "a completed"]
