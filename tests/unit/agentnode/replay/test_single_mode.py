"""Every handler follows the same replay rules, and no option selects others."""

from typing import Any

import pytest

from agentnode import Agent, Context, Registry
from coord.client import TaskFailedError
from tests.support.strict import Log


def test_strict_false_names_the_upgrade_step():
    with pytest.raises(ValueError, match=r"strict=False.*Remove the argument.*`agentnode check`"):
        Agent(strict=False)


@pytest.mark.parametrize("make", [Agent, Registry])
def test_on_change_rerun_names_the_upgrade_step(make):
    with pytest.raises(ValueError, match=r"'rerun'.*Remove the argument.*resolve --rerun"):
        make(on_change="rerun")


every_application = pytest.mark.parametrize(
    "make",
    [Agent, Registry, lambda: Agent(strict=True, on_change="park")],
    ids=["agent", "registry", "explicit options"],
)


async def result_of(cluster, application, handler):
    async def with_payload(_: object, ctx: Context) -> Any:
        return await handler(ctx)

    application.task(name="work")(with_payload if isinstance(application, Registry) else handler)
    cluster.work(application, queues=["default"])
    task = await cluster.client.tasks.submit("default", b"{}", type="work")
    return await cluster.client.tasks.result(task.task_id, timeout_ms=60_000)


@every_application
async def test_two_steps_with_one_key_both_run(cluster, make):
    drawn = Log()

    def draw() -> int:
        drawn.append(None)
        return len(drawn)

    async def work(ctx: Context) -> list[int]:
        found = [await ctx.step(draw, key="draw") for _ in range(2)]
        await ctx.sleep(5_000)
        return found

    assert await result_of(cluster, make(), work) == b"[1,2]"


@every_application
async def test_a_step_that_changes_its_argument_ends_the_task(cluster, make):
    async def work(ctx: Context) -> None:
        await ctx.step(list.append, [], 1)

    with pytest.raises(TaskFailedError, match=r"ReplayError: .* changed its argument"):
        await result_of(cluster, make(), work)
