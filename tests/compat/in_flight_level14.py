"""The kinds of work that release 0.9.0 introduced, for the recording of `in_flight.py`. Its
continuous backup and the paused graph of `in_flight_level13.py` have the formats of that level too.

The recorded journals need the handlers here to stay as they are."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from agentnode import Agent, Concurrency, Context, Node, WorkflowBudget, key, minutes
from coord.client import Budget, Charges, Client, NotFoundError
from tests.compat.in_flight import DAY_MS, outage, paid, pay, until, working
from tests.compat.in_flight_level9 import is_parked
from tests.compat.in_flight_level11 import is_suspended

REMIND_AFTER_MINUTES = 90
IDLE_MINUTES = 180
IDLE_QUEUES = [f"idle-{number:04}" for number in range(1_005)]  # the cluster keeps 1,000
PAID_COST, UNPAID_COST, CHARGE = 50, 700, 3

agent = Agent(queue="level14", strict=True)


# ---- a key that has not waited for a postponed cleanup


@agent.task()
async def perform(ctx: Context, action: str) -> None:
    await ctx.step(pay, action)


@agent.task(concurrency=Concurrency(key("branch"), strategy="ordered"))
async def propose(ctx: Context, branch: str, reminds: bool) -> str:
    if reminds:
        await ctx.on_exit(perform, "close")
        await ctx.start(perform.options(delay_ms=minutes(REMIND_AFTER_MINUTES)), "remind")
    else:
        await ctx.wait("continue")
    return branch


# ---- causes


async def wire() -> str:
    paid.append("wire")
    if outage:
        raise ConnectionError("no response")
    return "wired"


@agent.task()
async def settle(ctx: Context) -> str:
    """It is parked, because its second effect may repeat the first."""
    with suppress(ConnectionError):
        await ctx.once(wire, key="first")
    return await ctx.once(wire, key="second")


# The deploy of the second version pauses the schedule that only the first one declares.
first, second = Agent(queue="versions", version="1"), Agent(queue="versions", version="2")


@first.schedule("@yearly")
async def audit() -> None:
    pass


@second.schedule("@yearly")
async def inspect() -> None:
    pass


@first.task()
async def greet(ctx: Context) -> str:
    greeting = await ctx.step(pay, "hello")
    await ctx.wait("continue")
    return f"{greeting} from version 1"


@second.task(name="greet")
async def greet_again() -> str:
    return "hello from version 2"


async def deploy_versions(client: Client, connect: Callable[[], Client]) -> str:
    """Return the ID of a run that stays on the first version."""

    async def has_declared(version: str) -> bool:
        live = [one.version for one in await client.deployments.list() if one.workers]
        declared = [one.version for one in await client.queues.task_types("versions")]
        return version in live and version in declared

    async def is_paused(expected: bool) -> bool:
        with suppress(NotFoundError):
            return (await client.schedules.get("audit")).paused is expected
        return False

    for app, version in (first, "1"), (second, "2"):
        async with connect() as own, working(own, app):
            await until(partial(has_declared, version))
            await client.deployments.set(version)
            await until(partial(is_paused, app is second))
            if app is first:
                task_id = (await client.tasks.submit("versions", type="greet")).task_id
                await until(partial(is_suspended, client, task_id))
    return task_id


# ---- the spending of a purged workflow


@agent.task()
async def spend(ctx: Context) -> None:
    ctx.charge("campaign/budget", CHARGE)


@agent.workflow(budget=WorkflowBudget(100))
def campaign() -> Node[None]:
    return spend.node()


async def purge_campaign(client: Client) -> None:
    """The sweep that deletes its spending is due a minute later."""

    async def is_purged() -> bool:
        await client.kv.put("filler", b"")
        return "spring" not in [one.workflow_id for one in await client.workflows.list()]

    await campaign.start(id="spring", retention_ms=1)
    async with working(client, agent):
        await until(is_purged)
    assert (await client.limits.get_key("campaign/budget", "spring")).spent == CHARGE


async def start(client: Client, connect: Callable[[], Client]) -> dict[str, str]:
    """Start the work, and return its IDs. `connect` makes another administrator's client."""
    await client.cluster.set_idle_queue_retention(minutes(IDLE_MINUTES))
    for change in client.queues.pause, client.queues.resume:
        for at in range(0, len(IDLE_QUEUES), 201):
            await asyncio.gather(*map(change, IDLE_QUEUES[at : at + 201]))
    ids = {"on_version": await deploy_versions(client, connect)}
    ids["unknown_outcome"] = (await settle.submit()).task_id
    async with working(client, agent):
        await until(partial(is_parked, client, ids["unknown_outcome"]))
        await (await propose.submit("main", True)).result()
        ids["after_postponed"] = (await propose.submit("main", False)).task_id

        async def is_waiting() -> bool:
            return (await client.tasks.get(ids["after_postponed"])).waits_for == ("continue",)

        await until(is_waiting)
    return ids


async def start_plain_tasks(client: Client) -> dict[str, Any]:
    """Hold a task with two open blocks of a limit, of which one has paid."""
    await client.limits.set("itemized", budget=Budget(10_000))
    await client.tasks.submit("itemized")
    (task,) = await client.tasks.claim(["itemized"], lease_ttl_ms=DAY_MS)
    for use, cost in enumerate((PAID_COST, UNPAID_COST), 1):
        assert await client.limits.take(task, "itemized", cost, use=use, itemized=True)
    await client.limits.charge(task, Charges({"itemized": CHARGE}, {}, (), [1], 1))
    return {"itemized": [task.task_id, task.fencing_token]}
