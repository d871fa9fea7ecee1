"""What releases from 0.6.0 on add to the recordings of `cluster_recorder.py`: strict runs that are
parked for several causes. The recorded journals need the handlers here to stay as they are."""

from __future__ import annotations

import contextlib
import itertools
from functools import partial

from agentnode import Agent, Context
from coord.client import Client, TaskState
from tests.compat.cluster_work import has_state, until, working

CAUSES = ("CHANGED_CODE", "SKIPPED_DECISION", "UNKNOWN_OUTCOME")


async def act(amount: int) -> int:
    if not amount:
        raise ConnectionError
    return amount


def application(*, is_edited: bool) -> Agent:
    agent = Agent(queue="parked", strict=True)

    @agent.task(name="CHANGED_CODE")
    async def changed(ctx: Context) -> int:
        amount = await ctx.step(act, 1 + is_edited)
        await ctx.wait("go")
        return amount

    @agent.task(name="SKIPPED_DECISION")
    async def skipped(ctx: Context) -> None:
        if not is_edited:
            await ctx.wait("first")
            await ctx.wait("go")

    @agent.task(name="UNKNOWN_OUTCOME")
    async def unknown(ctx: Context) -> None:
        await ctx.wait("go")
        for number in itertools.count():
            with contextlib.suppress(ConnectionError):
                await ctx.once(act, 0, key=f"turn-{number}")

    return agent


async def park_runs(client: Client) -> dict[str, str]:
    async def is_parked(task_id: str) -> bool:
        return bool((await client.tasks.get(task_id)).parked)

    ids = {one: (await client.tasks.submit("parked", b"{}", type=one)).task_id for one in CAUSES}
    await client.tasks.signal(ids["SKIPPED_DECISION"], "first", b"null")
    async with working(client, application(is_edited=False).registry, "parked"):
        for task_id in ids.values():
            await until(partial(has_state, client, task_id, TaskState.SUSPENDED))
    async with working(client, application(is_edited=True).registry, "parked"):
        for task_id in ids.values():
            await client.tasks.signal(task_id, "go", b"null")
            await until(partial(is_parked, task_id))
    return ids
