"""The migration guide's programs for coord, and the defaults that it compares with other tools."""

from __future__ import annotations

import asyncio
import sys
from types import ModuleType

import pytest

from agentnode import Agent, Context, Retry
from coord.client import CoordError, TaskFailedError, TaskState
from coord.client.sync import Client
from tests.support.page_project import project_of
from tests.support.pages import Page

# The module that the page assumes. Each call fails `outages` times before it succeeds.
SHOP = """
from collections import Counter
calls, outages = Counter(), 0
def call(name):
    calls[name] += 1
    if calls[name] <= outages:
        raise ConnectionError(name)
def mail_receipt(order: str) -> None:
    call(f"mail {order}")
async def reserve(order: str) -> None:
    call(f"reserve {order}")
async def unreserve(order: str) -> None:
    call(f"unreserve {order}")
async def ship(parcel: str) -> str:
    call(f"ship {parcel}")
    return f"shipped {parcel}"
"""


@pytest.fixture
def shop(monkeypatch):
    module = ModuleType("shop")
    exec(SHOP, vars(module))
    monkeypatch.setitem(sys.modules, "shop", module)
    return module


@pytest.fixture
async def project(cluster, tmp_path, shop):
    async with project_of(Page("guides/migrating.md"), cluster, tmp_path) as project:
        yield project


@pytest.mark.parametrize(("outages", "state"), [(4, TaskState.COMPLETED), (5, TaskState.DEAD)])
async def test_a_receipt_is_tried_five_times(project, cluster, shop, outages, state):
    def check_out() -> None:
        with Client() as client:
            receipts.on_checkout(client, "o1")

    shop.outages = outages
    receipts = project.load("receipts.py")
    await project.run("agentnode run receipts.py")
    await asyncio.to_thread(check_out)
    await cluster.advance(minutes=1)
    (task,) = await cluster.client.tasks.list("mail")
    assert (task.state, shop.calls) == (state, {"mail o1": 5})


async def test_an_order_survives_outages_a_crash_and_a_repeated_checkout(project, cluster, shop):
    shop.outages = 9
    guide = project.load("fulfillment.py")
    await project.run("agentnode run fulfillment.py")
    task_id = await guide.on_checkout("o1")
    await cluster.advance(hours=1)
    await project.run("kill -9 $!\nagentnode run fulfillment.py")
    await guide.on_packed("o1", "p1")
    assert await guide.fulfill.handle(task_id).result() == "shipped p1"
    await cluster.advance(hours=2)
    assert await guide.on_checkout("o1") == task_id
    with pytest.raises(CoordError) as conflict:
        await guide.fulfill.options(idempotency_key="o1").submit("o2")
    assert conflict.value.reason == "IDEMPOTENCY_CONFLICT"
    assert shop.calls == {"reserve o1": 10, "ship p1": 10}


async def test_an_order_that_is_never_packed_fails(project, cluster, shop):
    guide = project.load("fulfillment.py")
    await project.run("agentnode run fulfillment.py")
    handle = guide.fulfill.handle(await guide.on_checkout("o1"))
    await cluster.advance(days=7, minutes=1)
    with pytest.raises(TaskFailedError, match="WaitTimeoutError"):
        await handle.result()
    assert shop.calls == {"reserve o1": 1}


async def test_three_attempts_keep_finished_steps_and_a_dead_tasks_id_lasts_14_days(cluster, shop):
    agent = Agent()

    @agent.task()
    async def fulfill(ctx: Context) -> None:
        await ctx.step(shop.reserve, "o1")
        shop.outages = 3
        await ctx.step(shop.ship, "p1")

    cluster.work(agent)
    submit = fulfill.options(idempotency_key="o1").submit
    with pytest.raises(TaskFailedError):
        await (await submit()).result()
    assert shop.calls == {"reserve o1": 1, "ship p1": 3}
    await cluster.advance(days=14, minutes=-1)
    assert (await submit()).existed
    await cluster.advance(minutes=2)
    assert not (await submit()).existed


async def test_a_job_with_one_attempt_runs_again_after_a_crash(cluster):
    agent, starts = Agent(), []

    @agent.task(retry=Retry(1))
    async def job() -> None:
        starts.append(cluster.now)
        await asyncio.sleep(10)

    workers = cluster.work(agent)
    handle = await job.submit()
    await cluster.advance(seconds=5)
    workers.kill()
    cluster.work(agent)
    await handle.result()
    assert len(starts) == 2


async def test_only_a_cancelled_order_is_restocked(project, cluster, shop):
    guide = project.load("reservations.py")
    await project.run("agentnode run reservations.py")
    cancelled, collected = await guide.hold.map(["o1", "o2"])
    await cluster.advance(seconds=5)
    await cancelled.cancel()
    await collected.signal("collected")
    await cluster.advance(seconds=5)
    assert "unreserve o1" not in shop.calls  # a request may still be on its way
    await cluster.advance(seconds=30)
    assert shop.calls == {"reserve o1": 1, "reserve o2": 1, "unreserve o1": 1}


async def test_payments_start_one_run_whose_state_can_be_read(project, cluster):
    guide = project.load("invoices.py")
    await project.run("agentnode run invoices.py")
    assert await guide.paid_so_far(cluster.client, "o1") == 0
    await asyncio.gather(*(guide.on_payment("o1", 100, 30, one) for one in ("e1", "e1", "e2")))
    await cluster.advance(seconds=5)
    assert await guide.paid_so_far(cluster.client, "o1") == 60
    await guide.on_payment("o1", 100, 40, "e3")
    assert await (await guide.collect.find("o1")).result() == 100
    with pytest.raises(CoordError) as late:
        await guide.on_payment("o1", 100, 1, "e4")
    assert late.value.reason == "TASK_FINISHED"


async def test_an_update_is_validated_and_answered(project, cluster):
    guide = project.load("carts.py")
    await project.run("agentnode run carts.py")
    for by, accepted, count in (2, True, 2), (-3, False, 2), (-1, True, 1):
        assert await guide.change(cluster.client, "ann", by) == {
            "accepted": accepted,
            "count": count,
        }
