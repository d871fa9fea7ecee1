"""The kinds of work that release 0.6.0 introduced, for the recording of `in_flight.py`.

The recorded journals need the handlers here to stay as they are."""

from __future__ import annotations

import asyncio
import os
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import httpx2

from agentnode import Agent, Context, FileSnapshot, Retry, TaskLockGrant
from coord.client import Client, LimitBudget, TaskState
from coord.client.holdings.handles import Handles
from coord.client.holdings.sessions import HoldingSessions
from coord.integrations.usage import metered
from tests.compat import in_flight_level10
from tests.compat.in_flight import DAY_MS, IN_A_BLOB, outage, pay, until, working
from tests.support import agent_processes
from tests.support.model_api import openai_client

MONTHLY = LimitBudget(10, per="month", timezone="Europe/Berlin")
HARD = LimitBudget(100, hard=True)  # less than one response uses
BACKOFF_MS = 90_000

agent = Agent(queue="level11", strict=True)


async def is_suspended(client: Client, task_id: str) -> bool:
    task = await client.tasks.get(task_id)
    assert not task.finished, task.last_error
    return task.state is TaskState.SUSPENDED


# ---- strict replay


@agent.task()
async def invoice(ctx: Context) -> list[str]:
    lines = await asyncio.gather(ctx.step(pay, "goods"), ctx.step(pay, "postage"))
    receipt = await ctx.once(pay, "debit", key="debit")
    await ctx.wait("continue")
    return [*lines, receipt, await ctx.step(pay, "invoice")]


@agent.task()
async def diverge(ctx: Context) -> str:
    """The argument of its step differs after the recording."""
    price = await ctx.step(pay, "old price" if outage else "new price")
    await ctx.wait("continue")
    return price


async def poll() -> str:
    if outage:
        raise ValueError("not ready")
    return await pay("poll")


@agent.task()
async def persist(ctx: Context) -> str:
    """Its step is in a backoff."""
    with ctx.retrying(Retry(backoff_initial_ms=BACKOFF_MS, backoff_max_ms=BACKOFF_MS)):
        return await ctx.step(poll)


# ---- locks


async def use(what: str, grant: TaskLockGrant) -> int:
    await pay(what)
    return grant.fencing_token


@agent.task()
async def deploy(ctx: Context, who: str, lock: str, shared: bool) -> list[int]:
    async with ctx.lock(lock, shared=shared) as grant:
        first = await ctx.step(use, f"{who} begins", grant)
        await ctx.wait("continue")
        return [first, await ctx.step(use, f"{who} ends", grant)]


# ---- workspaces


async def check_out(root: Path) -> None:
    await pay("check out")
    _write_project(root)


def _write_project(root: Path) -> None:
    (root / "bin").mkdir()
    (root / "bin/run").write_text(f"cd {root}")
    (root / "bin/run").chmod(0o755)
    (root / "large").write_text(IN_A_BLOB)
    (root / "link").symlink_to("large")


def check_project(root: Path) -> list[str]:
    assert (root / "bin/run").read_text() == f"cd {root}"
    assert os.access(root / "bin/run", os.X_OK)
    assert (root / "link").is_symlink()
    assert (root / "link").read_text() == IN_A_BLOB
    return sorted(os.listdir(root))


def append(root: Path, text: str) -> str:
    with (root / "notes").open("a") as file:
        file.write(text)
    return (root / "notes").read_text()


@agent.task()
async def review(ctx: Context, files: FileSnapshot) -> list[str]:
    async with ctx.workspace() as root:
        await ctx.restore_files(root, files)
        return await ctx.step(check_project, root)


@agent.task()
async def develop(ctx: Context) -> list[list[str]]:
    async with ctx.workspace() as root:
        await ctx.step(check_out, root)
        files = await ctx.snapshot_files(root)
        await ctx.step(append, root, "after the snapshot")
        await ctx.wait("continue")
        return [await ctx.step(check_project, root), await ctx.call(review, files)]


@agent.task()
async def take_notes(ctx: Context, text: str, waits: bool) -> str:
    async with ctx.workspace("notebook") as root:
        await ctx.step(append, root, text)
        if waits:
            await ctx.wait("continue")
        return await ctx.step(append, root, ".")


# ---- budgets

llm = metered(openai_client(httpx2.MockTransport(in_flight_level10.complete)), budget="hard")


async def ask(prompt: str) -> str | None:
    messages: Any = [{"role": "user", "content": prompt}]
    response = await llm.chat.completions.create(model="gpt-5-mini", messages=messages)
    return response.choices[0].message.content


@agent.task()
async def research(ctx: Context) -> list[str | None]:
    """Its second request waits for the hard budget."""
    return [await ctx.step(ask, prompt) for prompt in ("first", "second")]


@agent.task(limits={"monthly": 6})
async def spend(ctx: Context) -> str:
    ctx.charge("monthly", 6)
    return "spent"


# ---- kept releases

KEPT_APP = """
from agentnode import Agent, Context

agent = Agent(queue="kept", strict=True)

def write(text: str) -> str:
    with open("ledger", "a") as ledger:
        print(text, file=ledger)
    return text

@agent.task()
async def reply(ctx: Context) -> list[str]:
    draft = await ctx.step(write, "EDITION draft")
    await ctx.wait("continue")
    return [draft, await ctx.step(write, "EDITION reply")]
"""


@asynccontextmanager
async def deployed(
    client: Client, edition: str, source: str = KEPT_APP, option: str = "--keep-releases"
) -> AsyncIterator[Path]:
    """Run a worker that stores its release, and yield its ledger."""
    env = os.environ | {
        "COORD_ENDPOINTS": ",".join(client.endpoints),
        "COORD_TOKEN": (await client.auth.create_token("deployer")).text,
        "COORD_RELEASE_KEY": "a key for tests only",
    }
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        (folder / "app.py").write_text(source.replace("EDITION", edition))
        async with agent_processes.agent(folder, "run", "app.py", option, env=env):
            yield folder / "ledger"


async def start_kept_run(client: Client) -> str:
    await client.auth.put_user("deployer", ["worker"])
    async with deployed(client, "first"):
        task_id = (await client.tasks.submit("kept", type="reply")).task_id
        await until(partial(is_suspended, client, task_id))
    return task_id


# ---- the handles of coding assistants


def handles_of(client: Client) -> Handles:
    return Handles(HoldingSessions(client, {}, attached=False), DAY_MS)


async def claim_with_paths(client: Client) -> str:
    await client.tasks.submit("backlog", b"fix the parser")
    claim = await handles_of(client).claim("ada", "backlog", 0, reuse=True)
    assert claim is not None
    await handles_of(client).lock("ada", ["src/parser.py"], "a fix", 0, claim.handle)
    return str(claim.handle)


async def start_handlers(client: Client) -> dict[str, str]:
    runs: dict[str, Any] = {
        "invoice": invoice.submit,
        "diverge": diverge.submit,
        "lock_holder": partial(deploy.submit, "holder", "site", False),
        "lock_waiter": partial(deploy.submit, "waiter", "site", False),
        "lock_reader": partial(deploy.submit, "reader", "schema", True),
        "lock_writer": partial(deploy.submit, "writer", "schema", False),
        "develop": develop.submit,
        "notes_holder": partial(take_notes.submit, "b", True),
        "notes_waiter": partial(take_notes.submit, "c", False),
        "research": research.submit,
        "persist": persist.submit,
    }
    await client.limits.set("monthly", budget=MONTHLY)
    await client.limits.set("hard", budget=HARD)
    async with working(client, agent):
        await (await take_notes.submit("a", False)).result()
        await (await spend.submit()).result()
        ids = {"spend": (await spend.submit()).task_id}
        for name, submit in runs.items():
            ids[name] = (await submit()).task_id
            await until(partial(is_suspended, client, ids[name]))
    return ids


async def start(client: Client) -> dict[str, str]:
    """Start the work, and return its IDs."""
    ids = {"on_release": await start_kept_run(client)}
    return ids | {"handle": await claim_with_paths(client)} | await start_handlers(client)
