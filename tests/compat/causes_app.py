"""A program that runs on 0.8.0 and on today's build.

`work ADDRESS QUEUE` parks a run for each of several causes, lets one time out, and prints the IDs
of the runs. `read ADDRESS IDS` prints what the client makes of them."""

import asyncio
import contextlib
import itertools
import json
import sys

from agentnode import Agent, Context, Operation
from coord.client import Client, TaskState
from coord.client.tasks.parked import can_help, consequences, is_resolvable

timed_out = asyncio.Event()


def report(op: Operation):
    try:
        yield
    except TimeoutError:
        timed_out.set()
        raise


async def act(amount: int) -> None:
    if not amount:
        raise ConnectionError


def application(queue: str, *, is_changed: bool) -> Agent:
    agent = Agent(queue=queue, strict=True, middleware=[report])

    @agent.task(name="CHANGED_CODE")
    async def changed(ctx: Context) -> None:
        await ctx.step(act, 1 + is_changed)
        await ctx.wait("go")

    @agent.task(name="SKIPPED_DECISION")
    async def skipped(ctx: Context) -> None:
        if not is_changed:
            await ctx.wait("first")
            await ctx.wait("go")

    @agent.task(name="UNKNOWN_OUTCOME")
    async def unknown(ctx: Context) -> None:
        await ctx.wait("go")
        for number in itertools.count():
            with contextlib.suppress(ConnectionError):
                await ctx.once(act, 0, key=f"turn-{number}")

    @agent.task(name="slow")
    async def slow(ctx: Context) -> None:
        await asyncio.Event().wait()

    return agent


async def until(client: Client, task_id: str, condition) -> None:
    while not condition(await client.tasks.get(task_id)):  # noqa: ASYNC110
        await asyncio.sleep(0.05)


async def work(client: Client, queue: str) -> dict[str, str]:
    ids = {}
    agent = application(queue, is_changed=False)
    async with agent.connect(client), agent.serve():
        for name in "CHANGED_CODE", "SKIPPED_DECISION", "UNKNOWN_OUTCOME":
            ids[name] = (await client.tasks.submit(queue, b"{}", type=name)).task_id
        await client.tasks.signal(ids["SKIPPED_DECISION"], "first", b"null")
        for task_id in ids.values():
            await until(client, task_id, lambda task: task.waits_for == ("go",))
    agent = application(queue, is_changed=True)
    async with agent.connect(client), agent.serve():
        for task_id in ids.values():
            await client.tasks.signal(task_id, "go", b"null")
            await until(client, task_id, lambda task: task.parked)
        slow = await client.tasks.submit(
            queue, b"{}", type="slow", progress_timeout_ms=500, max_attempts=1_000
        )
        await timed_out.wait()
        await client.tasks.cancel(slow.task_id)
        await until(client, slow.task_id, lambda task: task.state is TaskState.CANCELLED)
    return ids


async def read(client: Client, ids: str) -> dict[str, object]:
    found = {}
    for name, task_id in json.loads(ids).items():
        task, change = await client.tasks.get(task_id), await client.tasks.preview_resolve(task_id)
        found[name] = {
            "cause": getattr(task, "return_cause", None),
            "resolvable": is_resolvable(task),
            "keep": can_help(change, rerun=False, is_named=True),
            "skips": "skips a recorded decision" in consequences(change, rerun=False)[0],
        }
    return found


async def main(command: str, address: str, argument: str) -> None:
    async with Client(address) as client:
        print(json.dumps(await {"work": work, "read": read}[command](client, argument)))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
