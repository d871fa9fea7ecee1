"""Records runs in flight under both sets of replay rules, on one version of Python.

    python -m tests.compat.in_flight_replay COMMIT PYTHON

The release starts the runs, and its data directory is archived. In a new process, it then finishes
a copy of them. The results and the ledger of that process are what later builds must reproduce."""

from __future__ import annotations

import asyncio
import importlib
import json
import shutil
import sys
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

from agentnode import RegistryRunner, Worker, WorkerConfig
from agentnode.sdk.connections import provided
from coord.client import Budget, Client, Task, TaskState
from coord.node.node import Hardware
from coord.security.tokens import TokenKind, new_token
from tests.compat.in_flight import archive, run_in, serving
from tests.compat.in_flight_cases import Cases, Process, ledger, stalled
from tests.support.waiting import eventually

GROUPS = ("shapes", "values", "adapters")
DATABASE = "bookings.db"

Facts = dict[str, Any]


def cases_of(group: str) -> Cases:
    """Only the adapters need extras."""
    cases: Cases = importlib.import_module(f"tests.compat.in_flight_{group}").cases
    return cases


@asynccontextmanager
async def working(client: Client, group: str, folder: Path) -> AsyncIterator[None]:
    """Run the workers of a group. They interrupt their tasks when they stop."""
    cases, workers = cases_of(group), []
    for agent in cases.default, cases.strict:
        queues = tuple(agent.registry.queues)
        config = WorkerConfig(queues, slots=32, lease_ttl_ms=600_000, drain_timeout_ms=0)
        workers.append(Worker(client, RegistryRunner(agent.registry), config))
    async with AsyncExitStack() as stack:
        if group == "adapters":
            from sqlalchemy import create_engine

            from tests.compat.in_flight_adapters import engines

            engines.append(create_engine(f"sqlite:///{folder / DATABASE}"))
            stack.callback(lambda: engines.pop().dispose())
        running = asyncio.gather(*(one.run() for one in workers))
        try:
            yield
        finally:
            for worker in workers:
                worker.stop()
            await running


async def unfinished(client: Client, group: str) -> list[Task]:
    states = [TaskState.SCHEDULED, TaskState.READY, TaskState.CLAIMED, TaskState.SUSPENDED]
    queues = cases_of(group).queues
    return [one for queue in queues for one in await client.tasks.list(queue, states, limit=1_000)]


async def until_at_rest(client: Client, group: str) -> list[Task]:
    """Wait until only an answer can continue the runs, and return them."""
    earlier, deadline = None, time.monotonic() + 60
    while True:
        tasks = await unfinished(client, group)
        busy = [one for one in tasks if not _is_resting(one)]
        # The queues are listed in turn, so a run in one may have woken a run in the other.
        revisions = [(one.task_id, one.mod_revision) for one in tasks]
        if not busy and revisions == earlier:
            return tasks
        assert time.monotonic() < deadline, [(one.type, one.state, one.last_error) for one in busy]
        earlier = revisions
        await asyncio.sleep(0.1)


def _is_resting(task: Task) -> bool:
    """A sleep, and a wait for the signal "never", end by themselves."""
    waits = task.state is TaskState.SUSPENDED and task.waits_for != ("never",)
    waits = waits and (task.waits_for or task.type == "child")  # a pending cleanup
    return bool(waits or task.parked or task.task_id in stalled.lines())


# ---- the recording


async def start_from_outside(client: Client, folder: Path) -> dict[str, str]:
    """Start the chats and the runs that other programs submit. Return the IDs of the latter."""
    from sqlalchemy import text

    from coord.integrations.mcp import create_server
    from coord.integrations.webhooks import webhook_app
    from tests.compat.in_flight_adapters import CHATS, TRIAGE, cases, engines
    from tests.support.chat import Site
    from tests.support.webhooks import SECRET, deliver

    with engines[-1].begin() as connection:
        connection.execute(text("CREATE TABLE bookings (account TEXT, cents INTEGER)"))
    for name, chat in CHATS.items():
        for said in "hello", "asks":
            shown = (await Site(chat, name).say(said)).shown
        assert shown[-1][-1] == "approval-requested", shown
    ids = {}
    for task, queue in zip(TRIAGE, cases.queues, strict=True):
        hook = webhook_app(task, provider="github", secret=SECRET, name=f"github/{queue}")
        assert (await deliver(hook, {"title": "webhook"})).is_success
        arguments = {"queue": queue, "type": "triage", "payload": {"title": "mcp"}}
        await create_server(client, allow_writes=True).call_tool("submit", arguments)
        found = [one.task_id for one in await client.tasks.list(queue) if one.type == "triage"]
        ids |= dict(zip((f"{queue} webhook", f"{queue} mcp"), found, strict=True))
    return ids


async def start(client: Client, group: str, folder: Path) -> Facts:
    ledger.clear()
    async with working(client, group, folder):
        ids = await start_from_outside(client, folder) if group == "adapters" else {}
        for name, (queue, task_type, payload) in cases_of(group).runs.items():
            ids[name] = (await client.tasks.submit(queue, payload, type=task_type)).task_id
        resting = {one.task_id for one in await until_at_rest(client, group) if not one.parked}
        others = [await client.tasks.get(one) for one in ids.values() if one not in resting]
        assert not others, [(one.task_id, one.type, one.parked or one.last_error) for one in others]
    return {"ids": ids, "paid": sorted(ledger.lines())}


async def record(folder: Path) -> None:
    """Write the directory n1, a SQL database, and facts.json."""
    Process.is_first, admin = True, new_token(TokenKind.ACCESS)
    facts: Facts = {"admin": admin.text, "python": sys.version}
    async with (
        serving(folder, admin_token_hash=admin.secret_hash.hex()) as (nodes, connect),
        AsyncExitStack() as stack,
    ):
        state = nodes.running[0].server.backend.state
        await eventually(lambda: "guarded" in state.settings)
        client = await stack.enter_async_context(connect(admin.text))
        await client.limits.set("tokens", budget=Budget(1_000_000))
        await client.auth.put_user("max", ["admin"])
        with provided(lambda: client):
            for group in GROUPS:
                facts[group] = await start(client, group, folder)
    (folder / "facts.json").write_text(json.dumps(facts | {"wall_ns": time.time_ns()}))


# ---- its continuation


async def answer(client: Client, manager: Client, task: Task) -> bool:
    """Give a run what it waits for. Return False if that must come from another run."""
    for signal in task.waits_for:
        value: object
        if signal in ("continue", "finish") or signal.startswith("approve-"):
            value = True
        elif signal == "resume":
            value = {"decisions": [{"type": "approve"}]}
        elif signal.startswith("answer-"):
            value = {"approvals": {"buy-0": True}}
        elif signal.startswith("$approval:"):
            await manager.tasks.decide(task.task_id, "send", approve=True)
            return True
        else:
            continue
        await client.tasks.signal(task.task_id, signal, json.dumps(value).encode())
        return True
    return False


async def finish_chats() -> Facts:
    from tests.compat.in_flight_adapters import CHATS
    from tests.support.chat import Site

    found = {}
    for name, chat in CHATS.items():
        site = Site(chat, name)
        await site.decide(True)
        await site.say("thanks")
        found[name] = json.loads(json.dumps(await site.answers()))
    return found


async def finish(
    client: Client, manager: Client, group: str, folder: Path, ids: dict[str, str]
) -> Facts:
    """Continue the runs of a group. Return their results, or else why they have none, and what
    this process has paid for. `manager` is another user, who decides on approvals."""
    ledger.clear()
    results = {}
    async with working(client, group, folder):
        if group == "adapters":
            results = await finish_chats()
        while True:
            waiting = [one for one in await until_at_rest(client, group) if not one.parked]
            if not any(await asyncio.gather(*(answer(client, manager, one) for one in waiting))):
                break
    for name, task_id in ids.items():
        task = await client.tasks.get(task_id)
        problem = f"{task.state.name}: {task.parked or task.last_error or task.waits_for}"
        results[name] = json.loads(task.result) if task.state is TaskState.COMPLETED else problem
    return {"results": results, "paid_later": sorted(ledger.lines())}


@asynccontextmanager
async def reopened(folder: Path, facts: Facts) -> AsyncIterator[tuple[Client, Client]]:
    """Run a node on a recording, with the calendar of that time. Yield two administrators."""
    offset_ns = facts["wall_ns"] - time.monotonic_ns()
    hardware = Hardware(wall_ns=lambda: time.monotonic_ns() + offset_ns)
    async with (
        serving(folder, hardware) as (_, connect),
        connect(facts["admin"]) as client,
        connect((await client.auth.create_token("max")).text) as manager,
    ):
        with provided(lambda: client):
            yield client, manager


async def add_outcomes(folder: Path) -> None:
    """Finish a copy of a recording, and add the outcomes to its facts."""
    facts = json.loads((folder / "facts.json").read_text())
    copy = shutil.copytree(folder, folder.with_name("copy"))
    async with reopened(copy, facts) as (client, manager):
        for group in GROUPS:
            facts[group] |= await finish(client, manager, group, copy, facts[group]["ids"])
    (folder / "facts.json").write_text(json.dumps(facts, indent=1))


def main(commit: str, python: str) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        calls = "record", "add_outcomes"
        version, out = run_in(commit, python, Path(temporary), "in_flight_replay", *calls)
        minor = json.loads((out / "facts.json").read_text())["python"].rsplit(".")[:2]
        archive(out, f"{version}-replay-python{'.'.join(minor)}", "n1", DATABASE, "facts.json")


if __name__ == "__main__":
    main(*sys.argv[1:])
