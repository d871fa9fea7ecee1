"""Sample calls of the client's methods about workflows; see `tests.support.client_samples`."""

from __future__ import annotations

import asyncio
from typing import Any

from coord.client import ClaimedTask, NodeState, WorkflowState
from coord.workflow.bundle import Bundle
from coord.workflow.files import read_text
from tests.support.client_samples import READS, Cluster, Face, new, sample

READS |= {
    "workflows.get": ("stale",),
    "workflows.list": (),
    "workflows.approvals": (),
    "workflows.results": ("stale", "step"),
    "workflows.each_result": ("stale", "step"),
    "workflows.history": ("stale",),
    "workflows.explain": ("stale",),
    "workflows.get_definition": ("stale",),
    "workflows.list_definitions": (),
}


def definition(name: str, queue: str = "q", more: str = "") -> Bundle:
    """A workflow with one task, about which somebody has to decide if it is dead."""
    task = f"{{queue: {queue}, max_attempts: 1, on_exhausted: ask}}"
    return read_text(f"name: {name}\nnodes:\n  step: {task}\n{more}")


async def started(face: Face, more: str = "") -> tuple[str, str]:
    """A new workflow, and the queue of its task. Both have the same name."""
    name = new("w")
    found = await face.call(
        "workflows.start", definition(name, name, more), b"in", workflow_id=name
    )
    assert found == (name, False)
    return name, name


async def claimed(face: Face, queue: str) -> ClaimedTask:
    (task,) = await face.call("tasks.claim", [queue], wait_ms=5_000)
    assert isinstance(task, ClaimedTask)
    return task


@sample("workflows.put")
@sample("workflows.get_definition")
@sample("workflows.list_definitions")
@sample("workflows.delete_definition")
async def _(face: Face, _: Cluster) -> None:
    name = new("w")
    stored = await face.call("workflows.put", definition(name))
    assert (await face.call("workflows.get_definition", name)).digest == stored.digest
    assert name in [one.name for one in await face.call("workflows.list_definitions")]
    await face.call("workflows.delete_definition", stored.digest)


@sample("workflows.start")
@sample("workflows.get")
@sample("workflows.list")
@sample("workflows.wait")
@sample("workflows.watch")
@sample("workflows.result")
@sample("workflows.results")
@sample("workflows.each_result")
@sample("workflows.history")
async def _(face: Face, _: Cluster) -> None:
    name, queue = await started(face)
    assert [one.workflow_id for one in await face.call("workflows.list", name)] == [name]
    waiting = asyncio.create_task(face.call("workflows.wait", name))
    await face.call("tasks.complete", await claimed(face, queue), b"out")
    assert (await waiting).state is WorkflowState.COMPLETED
    assert (await face.call("workflows.get", name)).node("step").state is NodeState.DONE
    assert await face.call("workflows.result", name) == b"out"
    assert await face.call("workflows.results", name) == [b"out"]
    assert await all_of(face, "each_result", name) == [b"out"]
    assert (await face.call("workflows.history", name))[-1].kind == "ENDED"
    assert [one.state for one in await all_of(face, "watch", name)] == [WorkflowState.COMPLETED]


async def all_of(face: Face, name: str, *args: Any) -> list[Any]:
    """What a method of the workflows yields."""
    method = getattr(face.client.workflows, name)
    if face.blocking:
        return await asyncio.to_thread(lambda: list(method(*args)))
    return [one async for one in method(*args)]


@sample("workflows.explain")
@sample("workflows.pause")
@sample("workflows.resume")
@sample("workflows.cancel")
@sample("workflows.signal")
async def _(face: Face, _: Cluster) -> None:
    name, _queue = await started(face)
    assert await face.call("workflows.pause", name) is WorkflowState.PAUSED
    assert (await face.call("workflows.explain", name)).state is WorkflowState.PAUSED
    assert await face.call("workflows.resume", name) is WorkflowState.RUNNING
    assert await face.call("workflows.signal", name, "go", signal_id="1")
    assert not await face.call("workflows.signal", name, "go", signal_id="1")
    await face.call("workflows.cancel", name)
    assert (await face.call("workflows.wait", name)).state is WorkflowState.CANCELLED


@sample("workflows.wait_for_approval")
@sample("workflows.decide")
@sample("workflows.skip")
@sample("workflows.complete")
@sample("workflows.upgrade")
@sample("workflows.upgrade_all")
async def _(face: Face, _: Cluster) -> None:
    name, _queue = await started(face, "  ok: {approve: {}}")
    last = "{queue: q, after: [ok], when: {fact: ok.approved, equals: true}}"
    more = f"  ok: {{approve: {{}}}}\n  last: {last}"
    await face.call("workflows.upgrade", name, definition(name, name, more))
    (same,) = await face.call("workflows.upgrade_all", definition(name, name, more))
    assert (same.workflow_id, same.error) == (name, "")
    assert await face.call("workflows.skip", name, "last") is NodeState.SKIPPED
    assert (await face.call("workflows.wait_for_approval", name, "ok")).state is NodeState.OPEN
    assert await face.call("workflows.decide", name, "ok", approve=True) is NodeState.DONE
    await face.call("workflows.complete", name, "step", b"by hand")
    assert (await face.call("workflows.wait", name)).state is WorkflowState.COMPLETED


@sample("workflows.retry")
@sample("workflows.redrive")
@sample("workflows.approvals")
@sample("workflows.fork")
async def _(face: Face, _: Cluster) -> None:
    name, queue = await started(face)
    await face.call("tasks.fail", await claimed(face, queue), "no")
    assert await face.call("workflows.retry", name, "step") is NodeState.OPEN
    await face.call("tasks.fail", await claimed(face, queue), "no")
    assert [one.node for one in await face.call("workflows.approvals", name)] == ["step"]
    assert await face.call("workflows.redrive", name) == 1
    await face.call("tasks.complete", await claimed(face, queue))
    fork = await face.call("workflows.fork", name, "step", new_id=f"{name}-fork")
    assert fork == (f"{name}-fork", False)
    await face.call("tasks.complete", await claimed(face, queue))
