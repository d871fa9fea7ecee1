"""A sample call of every public method of the client, for `test_client_paths.py`."""

from __future__ import annotations

import asyncio
import inspect
import io
import itertools
import tempfile
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import timedelta
from functools import cached_property
from typing import Any

import pytest

from coord.client import (
    Budget,
    Charges,
    Client,
    Compare,
    Get,
    HeartbeatItem,
    JournalState,
    JournalWrite,
    NewMessage,
    NotFoundError,
    OutputEnd,
    Put,
    Rate,
    SessionExpiredError,
    TaskFilter,
    TaskSpec,
    TaskState,
)
from coord.client.journal_types import JournalCall
from coord.client.sync import client as sync
from coord.client.tasks.approvals import ApprovalCalls
from coord.common.journal_keys import PARKED_KEY
from coord.common.released_messages import CHANGED
from coord.node.node import Node

PARTS = [
    name
    for name, one in vars(Client).items()
    if isinstance(one, cached_property) and name[0] != "_"
]
_numbers = itertools.count(1)


class Face:
    """A client, awaited or blocking: `call` hides which."""

    def __init__(self, client: Any) -> None:
        self.client = client
        self.blocking = isinstance(client, sync.Client)
        self.uses_timedeltas = False

    async def call(self, name: str, *args: Any, **kwargs: Any) -> Any:
        part, _, method = name.rpartition(".")
        owner = getattr(self.client, part) if part else self.client
        if self.uses_timedeltas:
            args, kwargs = _with_timedeltas(getattr(owner, method), args, kwargs)
        if self.blocking:
            return await asyncio.to_thread(lambda: _whole(getattr(owner, method)(*args, **kwargs)))
        found = getattr(owner, method)(*args, **kwargs)
        if inspect.isasyncgen(found):
            return [one async for one in found]
        return await found if inspect.isawaitable(found) else found

    async def all_of(self, name: str, *args: Any) -> list[Any]:
        """What a method of the tasks yields."""
        method = getattr(self.client.tasks, name)
        if self.blocking:
            return await asyncio.to_thread(lambda: list(method(*args)))
        return [one async for one in method(*args)]

    async def submitted(self) -> tuple[str, str]:
        """A new queue and the task in it."""
        queue = new("q")
        return queue, (await self.call("tasks.submit", queue, b"in")).task_id

    async def claimed(self) -> Any:
        queue, _ = await self.submitted()
        (task,) = await self.call("tasks.claim", [queue], wait_ms=5_000)
        return task

    async def dead(self) -> tuple[str, str]:
        task = await self.claimed()
        await self.call("tasks.fail", task, "no", retryable=False)
        return task.queue, task.task_id


def _with_timedeltas(method: Any, args: Any, kwargs: Any) -> tuple[Any, Any]:
    """Return the arguments of a call with each duration as a timedelta, including the defaults."""
    bound = inspect.signature(method).bind(*args, **kwargs)
    bound.apply_defaults()
    for name, value in bound.arguments.items():
        ms = 15_000 if name == "timeout_ms" and value is None else value
        if name.endswith("_ms") and "unix" not in name and isinstance(ms, int):
            bound.arguments[name] = timedelta(milliseconds=ms)
    return bound.args, bound.kwargs


def _whole(found: Any) -> Any:
    """All that a generator yields, or what is none as it is."""
    return list(found) if inspect.isgenerator(found) else found


def new(prefix: str) -> str:
    return f"{prefix}{next(_numbers)}"


@dataclass(frozen=True)
class Cluster:
    """Three nodes, and what is on all of them."""

    nodes: dict[str, Node]
    task_id: str = ""
    worker: int = 0

    @property
    def leader(self) -> Node:
        return next(n for n in self.nodes.values() if n.server.leadership.is_leader)

    @property
    def follower(self) -> Node:
        return next(n for n in self.nodes.values() if not n.server.leadership.is_leader)


Sample = Callable[[Face, Cluster], Awaitable[None]]
SAMPLES: dict[str, Sample] = {}


def sample(name: str) -> Callable[[Sample], Sample]:
    def keep(function: Sample) -> Sample:
        SAMPLES[name] = function
        return function

    return keep


# ---- tasks


@sample("tasks.submit")
async def _(face: Face, _: Cluster) -> None:
    assert (await face.call("tasks.submit", new("q"), b"x")).task_id


@sample("tasks.submit_many")
async def _(face: Face, _: Cluster) -> None:
    assert len(await face.call("tasks.submit_many", [TaskSpec(new("q"))] * 3)) == 3


@sample("tasks.submit_gang")
async def _(face: Face, _: Cluster) -> None:
    assert len(await face.call("tasks.submit_gang", [TaskSpec(new("q"))] * 2)) == 2


@sample("tasks.claim")
async def _(face: Face, _: Cluster) -> None:
    assert (await face.claimed()).payload == b"in"


@sample("tasks.work")
async def _(face: Face, _: Cluster) -> None:
    if face.blocking:
        return
    queue, task_id = await face.submitted()
    async with face.client.tasks.work([queue]) as work:
        async for task in work:
            await work.complete(task, b"out")
            break
    assert await face.call("tasks.result", task_id) == b"out"


@sample("tasks.heartbeat")
async def _(face: Face, _: Cluster) -> None:
    task = await face.claimed()
    item = HeartbeatItem(task.task_id, task.fencing_token)
    assert [one.ok for one in await face.call("tasks.heartbeat", [item])] == [True]


@sample("tasks.complete")
async def _(face: Face, _: Cluster) -> None:
    assert (await face.call("tasks.complete", await face.claimed(), b"r")).ok


@sample("tasks.complete_many")
async def _(face: Face, _: Cluster) -> None:
    results = await face.call("tasks.complete_many", [(await face.claimed(), b"r")])
    assert [one.ok for one in results] == [True]


@sample("tasks.fail")
async def _(face: Face, _: Cluster) -> None:
    await face.dead()


@sample("tasks.release")
async def _(face: Face, _: Cluster) -> None:
    assert (await face.call("tasks.release", await face.claimed())).ok


@sample("tasks.get")
async def _(face: Face, _: Cluster) -> None:
    _, task_id = await face.submitted()
    assert (await face.call("tasks.get", task_id)).spec.payload == b"in"


@sample("tasks.search")
async def _(face: Face, _: Cluster) -> None:
    queue, task_id = await face.submitted()
    assert [one.task_id for one in (await face.call("tasks.search", queue)).tasks] == [task_id]


@sample("tasks.list")
async def _(face: Face, _: Cluster) -> None:
    queue, task_id = await face.submitted()
    assert [one.task_id for one in await face.call("tasks.list", queue)] == [task_id]


@sample("tasks.wait")
async def _(face: Face, _: Cluster) -> None:
    task = await face.claimed()
    waiting = asyncio.create_task(face.call("tasks.wait", [task.task_id]))
    await asyncio.sleep(0)
    await face.call("tasks.complete", task, b"r")
    assert [one.result for one in await waiting] == [b"r"]


@sample("tasks.result")
async def _(face: Face, _: Cluster) -> None:
    task = await face.claimed()
    await face.call("tasks.complete", task, b"r")
    assert await face.call("tasks.result", task.task_id) == b"r"


@sample("tasks.set_priority")
async def _(face: Face, _: Cluster) -> None:
    _, task_id = await face.submitted()
    assert await face.call("tasks.set_priority", task_id, -1) is TaskState.READY


@sample("tasks.find")
async def _(face: Face, _: Cluster) -> None:
    queue, _ = await face.submitted()
    assert await face.call("tasks.find", queue, "order-7") is None
    task = await face.call("tasks.submit", queue, b"in", idempotency_key="order-7")
    assert await face.call("tasks.find", queue, "order-7") == task.task_id


@sample("tasks.pause")
async def _(face: Face, _: Cluster) -> None:
    _, task_id = await face.submitted()
    assert await face.call("tasks.pause", task_id) is TaskState.SUSPENDED


@sample("tasks.resume")
async def _(face: Face, _: Cluster) -> None:
    _, task_id = await face.submitted()
    await face.call("tasks.pause", task_id)
    assert await face.call("tasks.resume", task_id) is TaskState.READY


@sample("tasks.cancel")
async def _(face: Face, _: Cluster) -> None:
    _, task_id = await face.submitted()
    assert await face.call("tasks.cancel", task_id) is TaskState.CANCELLED


@sample("tasks.retry")
async def _(face: Face, _: Cluster) -> None:
    _, task_id = await face.dead()
    assert await face.call("tasks.retry", task_id) is TaskState.READY


@sample("tasks.preview_retry")
async def _(face: Face, _: Cluster) -> None:
    task = await face.claimed()
    await face.call("journal.record", task, "ask", b"1")
    await face.call("tasks.cancel", task.task_id)
    change = await face.call("tasks.preview_retry", task.task_id, 1)
    assert [one.key for one in change.discards] == ["ask"]
    assert await face.call("tasks.retry", task.task_id, from_entry=change) is TaskState.READY


@sample("tasks.preview_resolve")
@sample("tasks.resolve")
async def _(face: Face, _: Cluster) -> None:
    task = await face.claimed()
    note = b'{"reason": "r", "pairs": [], "later": [], "drop": [], "signals": [], "passes": []}'
    await face.call("journal.record", task, f"{PARKED_KEY}1", note)
    await face.call("tasks.release", task, reason=f"{CHANGED}r", rejected_by="code")
    change = await face.call("tasks.preview_resolve", task.task_id)
    assert (await face.call("tasks.resolve", change, rerun=True)).reason == "r"
    assert not (await face.call("tasks.get", task.task_id)).parked


@sample("tasks.fork")
async def _(face: Face, _: Cluster) -> None:
    _, task_id = await face.dead()
    fork = await face.call("tasks.fork", task_id, after=0)
    assert (await face.call("tasks.get", fork.task_id)).labels == {"forked_from": f"{task_id}:0"}


@sample("tasks.redrive")
async def _(face: Face, _: Cluster) -> None:
    queue, _task_id = await face.dead()
    assert await face.call("tasks.redrive", queue) == 1


@sample("tasks.explain")
async def _(face: Face, _: Cluster) -> None:
    _, task_id = await face.submitted()
    assert (await face.call("tasks.explain", task_id)).state is TaskState.READY


@sample("tasks.stream")
async def _(face: Face, _: Cluster) -> None:
    task = await face.claimed()
    await face.call("tasks.complete", task)
    events = await face.all_of("stream", task.task_id)
    assert isinstance(events[-1], OutputEnd)
    assert events[-1].state is TaskState.COMPLETED


@sample("stream_tree")
async def _(face: Face, _: Cluster) -> None:
    task = await face.claimed()
    await face.call("tasks.complete", task)
    stream = face.client.stream_tree(task.task_id)
    events = await asyncio.to_thread(list, stream) if face.blocking else [x async for x in stream]
    assert (events[-1].task_id, events[-1].event.state) == (task.task_id, TaskState.COMPLETED)


@sample("tasks.as_completed")
async def _(face: Face, _: Cluster) -> None:
    task = await face.claimed()
    await face.call("tasks.complete", task)
    assert [one.task_id for one in await face.all_of("as_completed", [task.task_id])] == [
        task.task_id
    ]


@sample("tasks.suspend")
async def _(face: Face, _: Cluster) -> None:
    assert await face.call("tasks.suspend", await face.claimed(), "wait", ["go"]) is None


@sample("tasks.signal")
async def _(face: Face, _: Cluster) -> None:
    task = await face.claimed()
    assert await face.call("tasks.signal", task.task_id, "go") is False
    entry = await face.call("tasks.suspend", task, "wait", ["go"])
    assert entry.signal == "go"


@sample("tasks.approvals")
@sample("tasks.wait_for_approval")
@sample("tasks.approval_content")
@sample("tasks.decide")
async def _(face: Face, cluster: Cluster) -> None:
    task = await face.claimed()
    call = JournalCall(task.task_id, task.fencing_token, "ask")
    async with Client([cluster.leader.config.listen]) as worker:
        await ApprovalCalls(worker).request(call, b"[1]", name="go")
    request = await face.call("tasks.wait_for_approval", task.task_id, "go")
    assert await face.call("tasks.approvals", task.task_id) == [request]
    assert await face.call("tasks.approval_content", request) == [1]
    assert await face.call("tasks.decide", task.task_id, "go", approve=True) == request.request_id


# ---- journals


@sample("journal.record")
@sample("journal.begin")
@sample("journal.end")
@sample("journal.withdraw")
@sample("journal.write")
@sample("journal.read")
async def _(face: Face, _: Cluster) -> None:
    task = await face.claimed()
    assert await face.call("journal.record", task, "step", b"one") is None
    assert (await face.call("journal.record", task, "step", b"two")).outcome == b"one"
    for _ in range(2):
        assert await face.call("journal.begin", task, "effect") is None
        await face.call("journal.withdraw", task, "effect")
    assert await face.call("journal.begin", task, "effect") is None
    await face.call("journal.end", task, "effect", b"done")
    items = [JournalWrite(JournalState.STEP, key, b"new") for key in ("step", "other")]
    known, new = await face.call("journal.write", task, items)
    assert (known.known.outcome, new) == (b"one", (None, None))
    entries = await face.call("journal.read", task.task_id)
    assert [entry.outcome for entry in entries] == [b"one", b"done", b"new"]


# ---- queues


@sample("queues.list")
async def _(face: Face, _: Cluster) -> None:
    queue, _task_id = await face.submitted()
    assert queue in [one.queue for one in await face.call("queues.list")]


@sample("queues.stats")
async def _(face: Face, _: Cluster) -> None:
    queue, _task_id = await face.submitted()
    found = await face.call("queues.stats", queue)
    assert (found.queue, found.ready, found.wanted_slots) == (queue, 1, 1)


@sample("queues.activity")
async def _(face: Face, _: Cluster) -> None:
    assert all(one.length_ms == 5_000 for one in await face.call("queues.activity"))


@sample("kv.history")
async def _(face: Face, _: Cluster) -> None:
    key = new("k/")
    revision = await face.call("kv.put", key, "v")
    assert [one.revision for one in await face.call("kv.history", key)] == [revision]


@sample("queues.get")
async def _(face: Face, _: Cluster) -> None:
    queue, _task_id = await face.submitted()
    assert (await face.call("queues.get", queue)).ready == 1


@sample("queues.pause")
@sample("queues.resume")
async def _(face: Face, _: Cluster) -> None:
    queue, _task_id = await face.submitted()
    await face.call("queues.pause", queue)
    assert (await face.call("queues.get", queue)).paused
    await face.call("queues.resume", queue)
    assert not (await face.call("queues.get", queue)).paused


@sample("queues.clear_cache")
async def _(face: Face, _: Cluster) -> None:
    queue, _task_id = await face.submitted()
    assert await face.call("queues.clear_cache", queue, type="kind", payload=b"p") == 0


@sample("queues.configure")
@sample("queues.delete")
async def _(face: Face, _: Cluster) -> None:
    queue, _task_id = await face.submitted()
    await face.call("queues.configure", queue, quota_tasks=5)
    assert (await face.call("queues.get", queue)).quota_tasks == 5
    assert await face.call("queues.delete", queue, force=True) == 1


# ---- limits and workers


@sample("limits.set")
@sample("limits.list")
@sample("limits.get")
@sample("limits.delete")
async def _(face: Face, _: Cluster) -> None:
    name = new("limit")
    await face.call("limits.set", name, slots=2, rate=Rate(10))
    assert (await face.call("limits.get", name)).slots == 2
    assert name in [one.name for one in await face.call("limits.list")]
    await face.call("limits.delete", name)
    with pytest.raises(NotFoundError, match="does not exist: create it"):
        await face.call("limits.delete", name)


@sample("limits.pause")
@sample("limits.resume")
async def _(face: Face, _: Cluster) -> None:
    name = new("limit")
    await face.call("limits.set", name, slots=2)
    await face.call("limits.pause", name, 60_000)
    assert (await face.call("limits.get", name)).paused_ms > 0
    await face.call("limits.resume", name)
    assert (await face.call("limits.get", name)).paused_ms == 0
    await face.call("limits.delete", name)


@sample("limits.keys")
@sample("limits.get_key")
async def _(face: Face, _: Cluster) -> None:
    name = new("limit")
    await face.call("limits.set", name, slots=1, by="user")
    await face.call("limits.pause", name, 60_000, key="ada")
    assert [one.key for one in await face.call("limits.keys", name)] == ["ada"]
    await face.call("limits.resume", name, key="ada")
    assert (await face.call("limits.get_key", name, "ada")).paused_ms == 0
    await face.call("limits.delete", name)


@sample("limits.set_key_budget")
async def _(face: Face, _: Cluster) -> None:
    name = new("limit")
    await face.call("limits.set", name, budget=Budget(5), by="user")
    await face.call("limits.set_key_budget", name, "ada", 7)
    assert (await face.call("limits.get_key", name, "ada")).budget == 7
    await face.call("limits.delete", name)


@sample("limits.take")
@sample("limits.give_back")
@sample("limits.charge")
async def _(face: Face, _: Cluster) -> None:
    name = new("limit")
    await face.call("limits.set", name, slots=1)
    task = await face.claimed()
    assert await face.call("limits.take", task, name)
    assert not await face.call("limits.take", task, name, use=1)
    await face.call("limits.give_back", task, name)
    assert await face.call("limits.charge", task, Charges({name: 1}, {})) == (name,)
    assert await face.call("limits.take", task, name, use=1)
    await face.call("tasks.complete", task)
    await face.call("limits.delete", name)


@sample("workers.offer")
async def _(face: Face, _: Cluster) -> None:
    await face.call("workers.offer", types=["t"], resources={"gpu": 1})
    await face.call("workers.offer")  # for what the other samples claim


@sample("workers.drain")
@sample("workers.resume")
@sample("workers.list")
@sample("workers.explain")
async def _(face: Face, cluster: Cluster) -> None:
    worker = cluster.worker
    await face.call("workers.drain", worker)
    found = {one.session_id: one for one in await face.call("workers.list")}
    assert found[worker].draining
    assert (await face.call("workers.explain", worker)).summary
    await face.call("workers.resume", worker)
    with pytest.raises(SessionExpiredError):
        await face.call("workers.drain", 1 << 40)


@sample("bulk.count")
@sample("bulk.run")
@sample("bulk.run_batches")
async def _(face: Face, cluster: Cluster) -> None:
    await face.call("tasks.submit", "bulk")
    plan = await face.call("bulk.count", "cancel", TaskFilter(queue="bulk"))
    assert (await face.call("bulk.run", plan)).changed == plan.count == 1
    plan = await face.call("bulk.count", "delete", TaskFilter(queue="bulk"))
    assert (await face.call("bulk.run_batches", plan))[-1].changed == 1


@sample("history.list")
@sample("history.get")
@sample("history.attempts")
@sample("history.cost")
@sample("history.model_calls")
@sample("history.status")
@sample("history.configure")
@sample("history.set_queue")
@sample("history.set_cost_label")
@sample("history.erase")
@sample("history.erase_queue")
async def _(face: Face, cluster: Cluster) -> None:
    await face.call("history.configure", enabled=True, retention_ms=3_600_000)
    await face.call("history.set_queue", "recorded", enabled=True)
    await face.call("history.set_cost_label", "team")
    assert (await face.call("history.status")).retention_ms == 3_600_000
    task_id = (await face.call("tasks.submit", "recorded", b"in")).task_id
    await face.call("tasks.cancel", task_id)
    assert [run.id for run in (await face.call("history.list", queue="recorded")).runs] == [task_id]
    assert (await face.call("history.get", task_id)).input == b"in"
    assert await face.call("history.attempts", task_id) == []
    assert await face.call("history.model_calls", task_id) == []
    assert (await face.call("history.cost", run_id=task_id)).total.calls == 0
    assert await face.call("history.erase", task_id)
    await face.call("history.erase_queue", "recorded")


@sample("schedules.put")
@sample("schedules.get")
@sample("schedules.list")
@sample("schedules.pause")
@sample("schedules.resume")
@sample("schedules.trigger")
@sample("schedules.backfill")
@sample("schedules.cancel_backfill")
@sample("schedules.delete")
async def _(face: Face, cluster: Cluster) -> None:
    assert await face.call("schedules.put", "s", "@yearly", task=TaskSpec("yearly")) == "created"
    await face.call("schedules.pause", "s")
    assert [one.state for one in await face.call("schedules.list")][:1] == ["paused"]
    await face.call("schedules.resume", "s")
    run_id = await face.call("schedules.trigger", "s")
    assert (await face.call("schedules.get", "s")).last_run_id == run_id
    assert await face.call("schedules.backfill", "s", 1, 2) == 0
    await face.call("schedules.cancel_backfill", "s")
    await face.call("schedules.delete", "s")


@sample("queues.task_types")
async def _(face: Face, cluster: Cluster) -> None:
    assert await face.call("queues.task_types", "undeclared") == []


@sample("deployments.list")
@sample("deployments.set")
@sample("deployments.unset")
@sample("deployments.move")
async def _(face: Face, cluster: Cluster) -> None:
    await face.call("tasks.submit_many", [TaskSpec("versioned", b"", type="t")], version="v1")
    await face.call("deployments.set", "v1")
    assert [(one.share, one.tasks) for one in await face.call("deployments.list")] == [(100, 1)]
    await face.call("deployments.unset", "v1")
    await face.call("deployments.move", "v1", "")
    assert [(one.share, one.tasks) for one in await face.call("deployments.list")] == [(0, 0)]


@sample("deployments.releases")
@sample("deployments.retire")
async def _(face: Face, cluster: Cluster) -> None:
    await face.call("deployments.retire", "0123456789abcdef")
    assert await face.call("deployments.releases") == []


@sample("backups.create")
async def _(face: Face, cluster: Cluster) -> None:
    revision = (await face.call("cluster.status")).revision
    with tempfile.TemporaryDirectory() as directory:
        info = await face.call("backups.create", directory)
    assert info.manifest.revision >= revision
    assert (await face.call("cluster.status")).backup.last_revision == info.manifest.revision


@sample("backups.confirm_move")
async def _(face: Face, cluster: Cluster) -> None:
    assert await face.call("backups.confirm_move") is None


# ---- mailboxes


@sample("mailboxes.send")
@sample("mailboxes.broadcast")
@sample("mailboxes.receive")
@sample("mailboxes.request")
@sample("mailboxes.reply")
@sample("mailboxes.join")
@sample("mailboxes.leave")
@sample("mailboxes.members")
@sample("mailboxes.list")
@sample("mailboxes.dead_letters")
@sample("mailboxes.redrive")
@sample("mailboxes.discard_dead_letters")
@sample("mailboxes.delete")
@sample("mailboxes.set_agent")
@sample("mailboxes.agents")
async def _(face: Face, cluster: Cluster) -> None:
    name = new("mailbox") + "."
    assert await face.call("mailboxes.join", name, name)
    assert await face.call("mailboxes.members", name) == [name]
    assert await face.call("mailboxes.broadcast", name, 1) == 1
    assert await face.call("mailboxes.leave", name, name)
    assert (await face.call("mailboxes.receive", name)).json() == 1
    asking = asyncio.ensure_future(face.call("mailboxes.request", name, 2))
    assert await face.call("mailboxes.reply", await face.call("mailboxes.receive", name), 3)
    assert (await asking).json() == 3
    await face.call("mailboxes.set_agent", name, TaskSpec(name, b""))
    assert name in [one.name for one in await face.call("mailboxes.agents")]
    await face.call("mailboxes.set_agent", name, None)
    assert await face.call("mailboxes.send", name, 4) == (3, False)
    assert [one.unread for one in await face.call("mailboxes.list", name)] == [1]
    assert await face.call("mailboxes.dead_letters", name) == []
    assert await face.call("mailboxes.redrive", name, [1]) == 0
    assert await face.call("mailboxes.discard_dead_letters", name) == 0
    assert await face.call("mailboxes.delete", name, force=True)


# ---- topics


@sample("topics.create")
@sample("topics.publish")
@sample("topics.publish_many")
@sample("topics.get")
@sample("topics.list")
@sample("topics.read")
@sample("topics.subscribe")
@sample("topics.fetch")
@sample("topics.ack")
@sample("topics.dispatch")
@sample("topics.nack")
@sample("topics.extend")
@sample("topics.reject")
@sample("topics.release")
@sample("topics.dead_letters")
@sample("topics.redrive")
@sample("topics.discard_dead_letters")
@sample("topics.unsubscribe")
@sample("topics.delete")
async def _(face: Face, cluster: Cluster) -> None:
    topic = new("topic") + "/"
    assert await face.call("topics.create", topic, max_messages=9)
    assert await face.call("topics.subscribe", topic, "s")
    assert await face.call("topics.publish", topic, b"a") == (1, False)
    await face.call("topics.publish_many", [NewMessage(topic, b"b")] * 4)
    assert len((await face.call("topics.read", topic, 2)).messages) == 4
    first, second, third, fourth, fifth = await face.call("topics.fetch", topic, "s", 5)
    await face.call("topics.extend", first)
    assert len(await face.call("topics.dispatch", [(first, TaskSpec(new("queue")))])) == 1
    await face.call("topics.ack", first)
    await face.call("topics.nack", second)
    await face.call("topics.release", third)
    await face.call("topics.reject", fourth)
    await face.call("topics.reject", fifth)
    assert len(await face.call("topics.dead_letters", topic, "s")) == 2
    assert await face.call("topics.redrive", topic, "s", [4]) == 1
    assert await face.call("topics.discard_dead_letters", topic, "s") == 1
    assert (await face.call("topics.get", topic)).subscriptions[0].lag == 3
    assert [one.name for one in await face.call("topics.list", topic)] == [topic]
    assert await face.call("topics.unsubscribe", topic, "s")
    assert await face.call("topics.delete", topic)


@sample("topics.follow")
@sample("topics.consume")
async def _(face: Face, cluster: Cluster) -> None:
    topic, topics = new("topic"), face.client.topics
    await face.call("topics.subscribe", topic, "s")
    await face.call("topics.publish", topic, b"a")
    for endless in (topics.follow(topic), topics.consume(topic, "s")):
        if face.blocking:
            assert (await asyncio.to_thread(next, endless)).value == b"a"
            await asyncio.to_thread(endless.close)
        else:
            assert (await anext(endless)).value == b"a"
            await endless.aclose()


# ---- boards


@sample("boards.named")
@sample("boards.of_workflow")
@sample("boards.list")
async def _(face: Face, _: Cluster) -> None:
    async def use(method: Any, *args: Any, **kwargs: Any) -> Any:
        if face.blocking:
            return await asyncio.to_thread(method, *args, **kwargs)
        return await method(*args, **kwargs)

    board = await face.call("boards.named", name := new("board") + "/")
    waiting = asyncio.create_task(use(board.watch, "k", until=lambda n: n == 3))
    assert await use(board.compare_and_set, "k", await use(board.set, "k", 1), 2)
    assert await use(board.update, "k", lambda n: n + 1) == await use(board.get, "k") == 3
    assert await use(board.list) == [await waiting] == [await use(board.entry, "k")]
    assert [one.keys for one in await face.call("boards.list", name)] == [1]
    assert (await use(board.delete, "k"), await use(board.clear)) == (True, False)
    with pytest.raises(NotFoundError):
        await use((await face.call("boards.of_workflow", name)).get, "k")


# ---- blobs


@sample("blobs.put")
@sample("blobs.get")
@sample("blobs.stream")
@sample("blobs.download")
@sample("blobs.list")
@sample("blobs.delete")
@sample("blobs.upload_value")
@sample("blobs.discard_value")
async def _(face: Face, cluster: Cluster) -> None:
    name, copy = new("blob") + "/", io.BytesIO()
    stored = await face.call("blobs.put", name, iter([b"a", b"b"]))
    assert await face.call("blobs.list", name) == [stored]
    assert await face.call("blobs.get", name) == b"ab"
    assert await face.call("blobs.stream", name) == [b"ab"]
    assert (await face.call("blobs.download", name, copy), copy.getvalue()) == (2, b"ab")
    assert await face.call("blobs.delete", name)
    assert await face.call("blobs.upload_value", b"small", queue="q") == b"small"
    assert not await face.call("blobs.discard_value", b"small")


# ---- locks


@sample("locks.acquire")
@sample("locks.refresh")
@sample("locks.release")
async def _(face: Face, _: Cluster) -> None:
    name = new("l")
    grant = await face.call("locks.acquire", name, ttl_ms=10_000)
    assert await face.call("locks.refresh", grant) == 10_000
    waiting = asyncio.create_task(face.call("locks.acquire", name, wait_ms=20_000))
    await asyncio.sleep(0.02)
    await face.call("locks.release", grant)
    assert (await waiting).fencing_token > grant.fencing_token


@sample("locks.release_by_token")
async def _(face: Face, _: Cluster) -> None:
    name = new("l")
    grant = await face.call("locks.acquire", name)
    await face.call("locks.release_by_token", name, grant.fencing_token)
    assert await face.call("locks.get", name) is None


@sample("locks.lock")
async def _(face: Face, _: Cluster) -> None:
    name = new("l")

    def block() -> None:
        with face.client.locks.lock(name) as grant:
            assert grant.fencing_token

    if face.blocking:
        await asyncio.to_thread(block)
    else:
        async with face.client.locks.lock(name) as grant:
            assert grant.fencing_token
    assert await face.call("locks.get", name) is None


@sample("locks.get")
@sample("locks.list")
async def _(face: Face, _: Cluster) -> None:
    name = new("l")
    grant = await face.call("locks.acquire", name, holder="me")
    assert (await face.call("locks.get", name)).fencing_token == grant.fencing_token
    assert [one.holder for one in await face.call("locks.list", name)] == ["me"]


@sample("locks.waiters")
async def _(face: Face, _: Cluster) -> None:
    name = new("l")
    grant = await face.call("locks.acquire", name)
    waiting = asyncio.create_task(face.call("locks.acquire", name, holder="w", wait_ms=20_000))
    found: list[str] = []
    while not found and not waiting.done():
        found = [one.holder for one in await face.call("locks.waiters", name)]
    await face.call("locks.release", grant)
    assert (found, (await waiting).holder) == (["w"], "w")


# ---- keys


@sample("kv.put")
@sample("kv.get")
@sample("kv.get_prefix")
@sample("kv.range")
async def _(face: Face, _: Cluster) -> None:
    key = new("k/")
    revision = await face.call("kv.put", key, "v")
    assert (await face.call("kv.get", key)).mod_revision == revision
    assert [one.value for one in await face.call("kv.get_prefix", key)] == [b"v"]
    assert (await face.call("kv.range", key, key + "z")).count == 1


@sample("kv.delete")
@sample("kv.delete_prefix")
@sample("kv.delete_range")
async def _(face: Face, _: Cluster) -> None:
    key = new("k/")
    await face.call("kv.put", key, "v")
    assert await face.call("kv.delete", key)
    await face.call("kv.put", key, "v")
    assert await face.call("kv.delete_prefix", key) == 1
    assert (await face.call("kv.delete_range", key)).deleted == 0


@sample("kv.txn")
@sample("kv.compare_and_set")
async def _(face: Face, _: Cluster) -> None:
    key = new("k/")
    done = await face.call("kv.txn", [Compare.missing(key)], [Put(key, "1"), Get(key)])
    assert done.succeeded
    assert not await face.call("kv.compare_and_set", key, 0, "2")


@sample("kv.watch")
async def _(face: Face, _: Cluster) -> None:
    key = new("k/")
    revision = await face.call("kv.put", key, "v")

    def block() -> Any:
        with face.client.kv.watch(key, revision=revision) as watch:
            return next(watch)

    if face.blocking:
        event = await asyncio.to_thread(block)
    else:
        async with face.client.kv.watch(key, revision=revision) as watch:
            event = await anext(watch)
    assert (event.type, event.value, event.revision) == ("put", b"v", revision)


@sample("leases.grant")
@sample("leases.keep_alive")
@sample("leases.get")
@sample("leases.list")
@sample("leases.revoke")
async def _(face: Face, _: Cluster) -> None:
    lease = await face.call("leases.grant", 60_000)
    assert await face.call("leases.keep_alive", lease.id) == 60_000
    assert (await face.call("leases.get", lease.id)).ttl_ms == 60_000
    assert lease.id in await face.call("leases.list")
    assert await face.call("leases.revoke", lease.id)


@sample("leases.hold")
async def _(face: Face, _: Cluster) -> None:
    def block() -> Any:
        with face.client.leases.hold(60_000) as held:
            assert not held.lost.is_set()
        return held

    if face.blocking:
        lease = await asyncio.to_thread(block)
    else:
        async with face.client.leases.hold(60_000) as lease:
            assert not lease.lost.is_set()
    assert await face.call("leases.get", lease.id) is None


@sample("kv.compact")
async def _(face: Face, _: Cluster) -> None:
    await face.call("kv.compact", await face.call("kv.put", new("k/"), "v"))


# ---- sessions, cluster, and the client itself


@sample("sessions.list")
@sample("open_session")
async def _(face: Face, _: Cluster) -> None:
    session_id = await face.call("open_session")
    assert session_id in [one.session_id for one in await face.call("sessions.list")]


@sample("sessions.keep_alive")
@sample("report_stuck")
async def _(face: Face, _: Cluster) -> None:
    session_id = await face.call("open_session")
    assert await face.call("sessions.keep_alive", session_id) > 0
    await face.call("report_stuck", ["t1"])


@sample("sessions.close")
@sample("on_session_lost")
async def _(face: Face, _: Cluster) -> None:
    lost: list[int] = []
    forget = face.client.on_session_lost(lost.append)
    session_id = await face.call("open_session")
    await face.call("sessions.close", session_id)
    await face.call("kv.put", "k", "v")  # under a new one
    assert lost == [session_id]
    forget()


@sample("cluster.status")
async def _(face: Face, cluster: Cluster) -> None:
    assert (await face.call("cluster.status")).leader == cluster.leader.config.node_id


@sample("cluster.node_status")
async def _(face: Face, cluster: Cluster) -> None:
    node = cluster.follower.config
    assert (await face.call("cluster.node_status", node.listen)).member.id == node.node_id


@sample("cluster.level")
@sample("cluster.raise_level")
async def _(face: Face, _: Cluster) -> None:
    level = await face.call("cluster.level")
    assert await face.call("cluster.raise_level") == level


@sample("cluster.quota")
@sample("cluster.set_quota")
@sample("cluster.set_disk_quota")
async def _(face: Face, _: Cluster) -> None:
    assert (await face.call("cluster.set_quota", 1 << 30)).limit_bytes == 1 << 30
    assert (await face.call("cluster.quota")).limit_bytes == 1 << 30
    assert (await face.call("cluster.set_disk_quota", 1 << 24)).usage[1].limit_bytes == 1 << 24


@sample("cluster.set_idle_queue_retention")
async def _(face: Face, _: Cluster) -> None:
    quota = await face.call("cluster.set_idle_queue_retention", 5_000)
    assert quota.idle_queue_retention_ms == 5_000


@sample("cluster.diagnose")
async def _(face: Face, _: Cluster) -> None:
    assert len(await face.call("cluster.diagnose")) == 3


@sample("cluster.resume")
async def _(face: Face, _: Cluster) -> None:
    assert await face.call("cluster.resume") is False


@sample("cluster.digests")
async def _(face: Face, _: Cluster) -> None:
    assert len(await face.call("cluster.digests")) == 3


@sample("cluster.members")
async def _(face: Face, _: Cluster) -> None:
    assert len(await face.call("cluster.members")) == 3


@sample("cluster.transfer_leader")
async def _(face: Face, cluster: Cluster) -> None:
    leader = cluster.leader.config.node_id
    assert (await face.call("cluster.transfer_leader", leader)).leader == leader


@sample("cluster.add_member")
@sample("cluster.remove_member")
@sample("cluster.promote_member")
async def _(face: Face, _: Cluster) -> None:
    with pytest.raises(NotFoundError):
        await face.call("cluster.promote_member", "n9")
    assert len(await face.call("cluster.add_member", "n9", "127.0.0.1:1", "127.0.0.1:2")) == 4
    assert len(await face.call("cluster.remove_member", "n9")) == 3


@sample("close")
async def _(face: Face, _: Cluster) -> None:
    """Every client here is closed in the end."""


# ---- reads that may be stale, with their arguments

READS: dict[str, tuple[Any, ...]] = {
    "tasks.get": ("TASK",),
    "tasks.list": ("stale",),
    "tasks.explain": ("TASK",),
    "tasks.approvals": (),
    "journal.read": ("TASK",),
    "queues.list": (),
    "queues.get": ("stale",),
    "queues.stats": ("stale",),
    "queues.activity": (),
    "kv.history": ("stale",),
    "mailboxes.list": (),
    "mailboxes.members": ("stale",),
    "mailboxes.agents": (),
    "limits.get": ("stale",),
    "limits.list": (),
    "limits.keys": ("stale",),
    "limits.get_key": ("stale", "ada"),
    "workers.list": (),
    "topics.get": ("stale",),
    "topics.list": (),
    "schedules.get": ("stale",),
    "schedules.list": (),
    "deployments.list": (),
    "deployments.releases": (),
    "queues.task_types": (),
    "history.list": (),
    "history.status": (),
    "history.cost": (),
    "history.model_calls": ("TASK",),
    "history.get": ("finished",),
    "history.attempts": ("TASK",),
    "workers.explain": ("WORKER",),
    "locks.get": ("stale",),
    "locks.waiters": ("stale",),
    "locks.list": (),
    **{
        f"{part}.{method}": ("stale",)
        for part in ("semaphores", "barriers", "elections", "groups")
        for method in ("get", "list")
    },
    "kv.get": ("stale",),
    "kv.get_prefix": ("stale",),
    "kv.range": ("stale", "stalf"),
    "sessions.list": (),
}
