"""The kinds of work that release 0.7.0 introduced, for the recording of `in_flight.py`.

The recorded journals need the handlers here to stay as they are."""

from __future__ import annotations

import subprocess
from functools import partial
from typing import Any

import httpx2

from agentnode import Agent, Context, PermanentError, Retry
from coord.client import Client, HeartbeatItem, TaskSpec
from coord.client.journal_types import JournalCall
from coord.client.primitives.run_locks import enter_lock
from tests.compat import in_flight_level10
from tests.compat.in_flight import DAY_MS, is_idle, paid, pay, until, working
from tests.compat.in_flight_level11 import KEPT_APP, deployed, is_suspended
from tests.support.model_api import openai_client

STOP_ERROR = "thread migrate has not stopped"

agent = Agent(queue="level12", strict=True)


# ---- cleanups


@agent.task()
async def delete(ctx: Context, resource: str, waits: bool = False) -> None:
    await ctx.step(pay, f"{ctx.exit_state} {resource}")
    if waits:
        await ctx.board.named("provider").watch("deleted")


@agent.task()
async def rent(ctx: Context, fails: bool = False, cleanup_waits: bool = False) -> None:
    await ctx.on_exit(delete, "disk")
    await ctx.on_exit(delete, "machine", cleanup_waits)
    if fails:
        raise PermanentError("the experiment failed")
    await ctx.wait("continue")


# ---- paused runs


@agent.task()
async def crawl(ctx: Context) -> list[str]:
    first = await ctx.step(pay, "first page")
    await ctx.wait("continue")
    return [first, await ctx.step(pay, "second page")]


@agent.task()
async def survey(ctx: Context) -> list[str]:
    return await ctx.call(crawl)


# ---- commands, stored dependencies, and a model client's method as a step

llm = openai_client(httpx2.MockTransport(in_flight_level10.complete))


@agent.task()
async def build(ctx: Context) -> list[Any]:
    """A command that ran twice would add a line to the log."""
    found: list[Any] = []
    async with ctx.workspace() as root:
        install = "mkdir -p node_modules; echo installed | tee -a node_modules/log"
        found.append((await ctx.exec(install, cwd=root)).stdout)
        try:
            await ctx.exec("echo failed | tee -a node_modules/log; exit 3", cwd=root, check=True)
        except subprocess.CalledProcessError as error:
            found.append([error.returncode, error.stdout])
        await ctx.once(ctx.exec, "echo published >> node_modules/log", cwd=root, key="publish")
        await ctx.wait("continue")
        return [*found, (await ctx.exec(["cat", root / "node_modules/log"])).stdout.split()]


@agent.task()
async def consult(ctx: Context) -> str | None:
    messages: Any = [{"role": "user", "content": "hi"}]
    with ctx.retrying(Retry(2), timeout_ms=60_000):
        response = await ctx.step(llm.chat.completions.create, model="gpt-5", messages=messages)
    await ctx.wait("continue")
    return response.choices[0].message.content


async def start_handlers(client: Client) -> dict[str, str]:
    submits = {
        "cleanups_pending": rent.submit(),
        "cleanups_of_dead": rent.submit(fails=True),
        "cleanups_running": rent.submit(cleanup_waits=True),
        "paused_parent": survey.submit(),
        "commands": build.submit(),
        "method_as_step": consult.submit(),
    }
    ids = {name: (await submit).task_id for name, submit in submits.items()}
    async with working(client, agent):
        await until(partial(is_idle, client, "level12"))
        tasks = await client.tasks.list("level12")
        (ids["paused_child"],) = [one.task_id for one in tasks if one.type == "crawl"]
        await client.tasks.pause(ids["paused_parent"])
        await client.tasks.signal(ids["paused_child"], "continue")
        await client.tasks.cancel(ids["cleanups_running"])
        await until(partial(_has_begun_cleanup, client))
    return ids


async def _has_begun_cleanup(client: Client) -> bool:
    return "cancelled machine" in paid and await is_idle(client, "level12")


# ---- pinned releases

# Its runs fit every edition, so only a pin keeps one on its release.
PINNED_APP = KEPT_APP.replace('"kept"', '"pinned"').replace("EDITION draft", "draft")

deployed_with_pins = partial(deployed, source=PINNED_APP, option="--pin-releases")


async def start_pinned_runs(client: Client) -> dict[str, str]:
    """One run stays on the first release. Another is moved, and has not woken up since."""
    ids = {}
    for edition, names in ("first", ("pinned", "moved")), ("second", ("on_second",)):
        async with deployed_with_pins(client, edition):
            for name in names:
                ids[name] = (await client.tasks.submit("pinned", type="reply")).task_id
                await until(partial(is_suspended, client, ids[name]))
    first, second = [(await client.tasks.get(ids[name])).release for name in ("moved", "on_second")]
    await client.deployments.move(first, second, task_id=ids["moved"])
    return ids


async def start(client: Client) -> dict[str, str]:
    """Start the work, and return its IDs."""
    await client.auth.put_user("deployer", ["worker"])
    return await start_pinned_runs(client) | await start_handlers(client)


# ---- stopping attempts and retry policies


async def start_plain_tasks(client: Client) -> dict[str, Any]:
    """The client acts as a worker, so its session must outlive it and have no offer."""
    tasks = client.tasks
    await tasks.submit("policies", b"explicit", max_attempts=3)
    await tasks.submit("policies", b"default")
    await client.schedules.put(
        "policy", "@yearly", task=TaskSpec("policies", b"scheduled", max_attempts=3)
    )
    for _ in range(2):
        await tasks.submit("stopping")
    holder, waiter = await tasks.claim(["stopping"], max_tasks=2, lease_ttl_ms=DAY_MS)
    for task in holder, waiter:
        call = JournalCall(task.task_id, task.fencing_token, "lock")
        await enter_lock(client._core, call, "database", shared=False, wait_ms=None)
    await tasks.cancel(holder.task_id)
    await tasks.heartbeat(
        [HeartbeatItem(holder.task_id, holder.fencing_token, stop_error=STOP_ERROR)]
    )
    return {"stopping": [holder.task_id, holder.fencing_token], "after_stopping": waiter.task_id}
