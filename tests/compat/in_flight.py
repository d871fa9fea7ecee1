"""Records the data of a release: a data directory and backups with work of every kind in flight.

    python -m tests.compat.in_flight COMMIT PYTHON

The release runs `record` with its own node, client and worker, on the interpreter PYTHON, which
must have its libraries. The archives in data/ must never be recorded again, and their journals need
the handlers here to stay as they are. The modules that `record` imports add the work that release
0.3.0 could not run. All of them return their facts under one set of names, so a new module must not
reuse a name. `in_flight_replay.py` and `in_flight_embedded.py` record further archives."""

from __future__ import annotations

import asyncio
import json
import shutil
import sys
import tarfile
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

# This also runs against earlier releases, so it uses their import paths.
from agentnode import (
    Agent,
    Context,
    Node,
    PermanentError,
    RegistryRunner,
    Results,
    Worker,
    WorkerConfig,
    approve,
    hours,
)
from agentnode.sdk.connections import provided
from coord.client import Client, Credentials, TaskState
from coord.core.journal.queries import journal_of
from coord.core.tasks.records import serial_of
from coord.node.node import Hardware
from coord.node.recovery.stopped import open_stopped
from coord.security.tokens import TokenKind, new_token
from tests.support.backups import Nodes, real_nodes
from tests.support.old_build import Build, extract
from tests.support.secure_nodes import CLUSTER, Certificates
from tests.support.waiting import eventually

DATA = Path(__file__).with_name("data")
DAY_MS = 86_400_000
ON_DISK, IN_A_BLOB = "d" * 5_000, "b" * 1_200_000

agent = Agent(queue="work")
paid: list[str] = []  # the steps and effects that this process has run
outage: set[str] = set()


async def pay(what: str) -> str:
    paid.append(what[:20])
    return what


async def refuse() -> None:
    paid.append("refuse")
    raise ValueError("refused")


@agent.task()
async def order(ctx: Context, text: str) -> list[Any]:
    draft = await ctx.step(pay, text)
    try:
        await ctx.step(refuse)
    except ValueError as error:
        draft += str(error)
    receipt = await ctx.once("charge", lambda: pay("charge"))
    early, late = await asyncio.gather(ctx.wait("early"), ctx.wait("late"))
    return [len(draft), receipt, early, late]


@agent.task()
async def fragile(ctx: Context, text: str) -> str:
    notes = await ctx.step(pay, text)
    if outage:
        raise PermanentError("the provider is down")
    return notes


@agent.task()
async def nap(ctx: Context) -> str:
    await ctx.sleep(60_000)
    return "awake"


@agent.task()
async def watch(ctx: Context, key: str) -> str:
    await ctx.step(pay, key)
    return (await ctx.board.named("shared").watch(key, returns=str)).value


@agent.task()
async def parent(ctx: Context) -> list[str]:
    return list(await asyncio.gather(ctx.call(watch, "old"), ctx.call(watch, "new")))


@agent.task(cache_ms=hours(24))
async def translate(text: str) -> str:
    return await pay(text[::-1])


@agent.task()
async def plan(ctx: Context) -> list[str]:
    await ctx.board.set("title", await pay("title"))
    return ["old", "new"]


@agent.task()
async def assemble(ctx: Context, parts: Results[str]) -> list[str]:
    return [await ctx.board.get("title"), *await parts.all()]


@agent.workflow()
def report() -> Node[list[str]]:
    return assemble.node(watch.map(plan.node().items)).when(approve("editor").approved)


@agent.workflow()
def inner() -> Node[str]:
    return fragile.node("nested")


@agent.workflow()
def outer() -> Node[str]:
    return inner.node()


@agent.mailbox("cart")
async def cart(ctx: Context, items: tuple[str, ...] = ()) -> None:
    message = await ctx.receive_message(returns=str)
    items = (*items, message.value)
    await ctx.reply(message, items)
    ctx.restart(items)


@asynccontextmanager
async def serving(
    folder: Path, hardware: Hardware | None = None, **settings: Any
) -> AsyncIterator[tuple[Nodes, Callable[[str], Client]]]:
    """Run a node on `folder`/n1 with new certificates. Yield it, and what connects with a token."""
    certificates = Certificates.create()
    tls_dir = certificates.write(folder / "tls", "n1")
    async with real_nodes(
        folder, 1, hardware, cluster_id=CLUSTER, tls_dir=tls_dir, **settings
    ) as nodes:

        def connect(token: str) -> Client:
            credentials = Credentials(token, certificates.authority.pem)
            return Client(
                nodes.endpoints,
                credentials=credentials,
                session_ttl_ms=DAY_MS,
                end_session=False,
                timeout_ms=60_000,
            )

        yield nodes, connect


def continuous_backup(folder: Path) -> dict[str, Any]:
    """Return the settings of nodes that back up their log to `folder`/continuous."""
    return {
        "backup_destination": str(folder / "continuous"),
        "backup_interval_ms": 31 * DAY_MS,
        "backup_log_interval_ms": 1_000,
    }


@asynccontextmanager
async def working(client: Client, app: Agent = agent) -> AsyncIterator[None]:
    config = WorkerConfig(tuple(app.registry.queues), slots=16, lease_ttl_ms=600_000)
    worker = Worker(client, RegistryRunner(app.registry), config)
    running = asyncio.create_task(worker.run())
    try:
        yield
    finally:
        worker.stop()
        await running


async def until(condition: Callable[[], Awaitable[bool]]) -> None:
    async with asyncio.timeout(60):
        while not await condition():  # noqa: ASYNC110 - the state is in the cluster
            await asyncio.sleep(0.05)


async def is_idle(client: Client, name: str) -> bool:
    queue = await client.queues.get(name)
    return not queue.ready + queue.claimed + queue.scheduled


async def start_handlers(client: Client) -> dict[str, str]:
    outage.add("provider")
    await client.boards.named("shared").set("old", ON_DISK)
    submits = {"order": order.submit(IN_A_BLOB), "dead": fragile.submit(ON_DISK)}
    submits |= {"nap": nap.submit(), "parent": parent.submit(), "cached": translate.submit("abc")}
    ids = {name: (await submit).task_id for name, submit in submits.items()}
    await client.tasks.signal(ids["order"], "early", 1)
    async with working(client):
        for name, workflow in (("running", report), ("paused", report), ("failed", outer)):
            await workflow.start(id=name)
        for name in ("cart/ann", "cart/bob"):
            await client.mailboxes.request(name, "tea")
        await until(lambda: is_idle(client, "work"))
    await client.workflows.pause("paused")
    await client.mailboxes.send("cart/bob", "milk")
    await client.schedules.put("hourly", every_ms=3_600_000, task=translate.spec("abc"))
    return ids


async def start_plain_tasks(client: Client) -> dict[str, Any]:
    tasks, found = client.tasks, {}
    await client.limits.set("api", slots=1)
    for name in ("ready", "claimed", "completed", "cancelled", "scheduled"):
        options: Any = {"scheduled": {"delay_ms": 60_000}, "claimed": {"limits": {"api": 1}}}
        submitted = await tasks.submit(name, b"in", idempotency_key="k", **options.get(name, {}))
        found[name] = submitted.task_id
    await tasks.cancel(found["cancelled"])
    await tasks.complete((await tasks.claim(["completed"]))[0], b"out")
    (held,) = await tasks.claim(["claimed"], lease_ttl_ms=DAY_MS)
    return {**found, "task_token": held.fencing_token}


async def store_data(client: Client) -> dict[str, Any]:
    topics = client.topics
    for number in range(4):
        await topics.publish("orders", number, message_id=f"m{number}")
    await topics.subscribe("orders", "billing", ack_wait_ms=60_000)
    acknowledged, rejected, _ = await topics.fetch("orders", "billing", 3)
    await topics.ack(acknowledged)
    await topics.reject(rejected, "invalid")
    await client.blobs.put("manual", IN_A_BLOB.encode())
    lease = await client.leases.grant(DAY_MS)
    await client.kv.put("leased", b"1", lease=lease.id)
    lock = await client.locks.acquire("report")
    assert lock is not None
    assert await client.semaphores.acquire("pool", 1)
    await client.auth.put_user("ann", ["submitter"])
    return {
        "key_revision": await client.kv.put("kept", b"1"),
        "lease": lease.id,
        "lock_token": lock.fencing_token,
        "ann": (await client.auth.create_token("ann")).text,
    }


async def record(folder: Path) -> None:
    """Write the directories n1, backup and continuous, a SQL database, and facts.json with the
    work's ids. The continuous backup has a nearly empty state, and then all the work as a log."""
    # These modules import this one, and some need extras.
    from tests.compat import (
        in_flight_framework_state,
        in_flight_frameworks,
        in_flight_level9,
        in_flight_level10,
        in_flight_level11,
        in_flight_level12,
        in_flight_level13,
        in_flight_level14,
        in_flight_releases,
    )

    admin = new_token(TokenKind.ACCESS)
    settings: Any = {"admin_token_hash": admin.secret_hash.hex(), "snapshot_entries": 100}
    settings |= {"segment_bytes": 1 << 20, "seal_after_ms": 200}
    settings |= continuous_backup(folder)
    async with serving(folder, **settings) as (nodes, connect):
        state = nodes.running[0].server.backend.state
        await eventually(lambda: "guarded" in state.settings)
        await eventually(lambda: nodes.running[0].server.backend.backups.restorable_until_ms, 60)
        async with connect(admin.text) as client:
            with provided(lambda: client):
                facts: dict[str, Any] = await start_handlers(client)
                facts |= await in_flight_level9.start(client, connect)
                facts |= await in_flight_level10.start(client, folder)
                await in_flight_frameworks.start(client)
                facts |= await in_flight_framework_state.start(client)
                facts |= await in_flight_level12.start(client)
                facts |= await in_flight_level13.start(client)
                facts |= await in_flight_level14.start(client, lambda: connect(admin.text))
                facts |= await in_flight_releases.start(client)
                # These come last, because they begin a backoff and plan a sweep.
                facts |= await in_flight_level11.start(client)
                await in_flight_level14.purge_campaign(client)
        async with connect(admin.text) as client:  # a session without the worker's offer
            while not (await client.cluster.node_status(nodes.endpoints[0])).snapshot_index:
                await client.kv.put("filler", b"")
            facts |= await start_plain_tasks(client) | await store_data(client)
            facts |= await in_flight_level10.start_plain_tasks(client)
            facts |= await in_flight_level12.start_plain_tasks(client)
            facts |= await in_flight_level14.start_plain_tasks(client)
            states = {task.state for task in await client.tasks.list()}
            assert states == {one for one in TaskState if one > 0}, states
            idle = {serial_of(facts[name]) for name in ("order", "dead", "parent", "undecided")}
            await eventually(lambda: idle <= set(journal_of(state).storage.sealed), 60)
            await eventually(lambda: not nodes.running[0].server.history.usage.has_unshared, 60)
            await client.backups.create(folder / "backup", history=True)
            await nodes.stop()  # before the client releases anything
    with open_stopped(folder / "n1") as node:
        facts |= {"admin": admin.text, "digest": node.machine.digest(), "wall_ns": time.time_ns()}
    (folder / "facts.json").write_text(json.dumps(facts | {"python": sys.version}))


def install_in(build: Build) -> None:
    """Copy the `in_flight*` modules to where a release can import them."""
    (there := build.root / "tests/compat").mkdir(exist_ok=True)
    for module in Path(__file__).parent.glob("in_flight*.py"):
        shutil.copy(module, there)


def run_in(commit: str, python: str, folder: Path, module: str, *calls: str) -> tuple[str, Path]:
    """Let a release run coroutine functions of a module, each in a new process. Return its version,
    and the directory that they were given."""
    build, out = replace(extract(commit, folder), python=python), folder / "out"
    install_in(build)
    for call in calls:
        script = (
            "from tests.compat.in_flight_names import name_stored_data; name_stored_data()\n"
            f"import agentnode, coord, pathlib; from tests.compat.{module} import *\n"
            f"assert all(one.__file__.startswith({str(folder)!r}) for one in (agentnode, coord))\n"
            f"asyncio.run({call}(pathlib.Path({str(out)!r})))"
        )
        build.run("-c", script, timeout_s=600)
    return build.version, out


def archive(folder: Path, name: str, *members: str) -> None:
    with tarfile.open(DATA / f"{name}.tar.xz", "x:xz") as file:
        for member in members:
            file.add(folder / member, member)


def main(commit: str, python: str) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        version, out = run_in(commit, python, Path(temporary), "in_flight", "record")
        archive(out, version, "n1", "backup", "continuous", "shop.db", "facts.json")


if __name__ == "__main__":
    main(*sys.argv[1:])
