"""coord.v1.Scheduling and what came with it to coord.v1.Tasks, on one node over real gRPC."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator

import grpc
import pytest

from coord.core.base.levels import HIGHEST_LEVEL
from coord.pb import common_pb2, task_pb2
from coord.pb import scheduling_pb2 as pb
from tests.support.rpc import LocalNode, local_node, refused
from tests.support.waiting import eventually


@pytest.fixture
async def node() -> AsyncIterator[LocalNode]:
    async with local_node() as running:
        await eventually(lambda: running.server.state_machine.state.level == HIGHEST_LEVEL)
        yield running


async def worker(node: LocalNode, name: str, **offer: object) -> int:
    """The session of a worker of queue "q" that has declared an offer."""
    own = {"kind": "worker", "name": name, "queues": ["q"], "slots": 2, "labels": {"zone": "us"}}
    opened = await node.stubs.open_session(**own)
    header = common_pb2.RequestHeader(session_id=opened)
    await node.stubs.scheduling.SetWorker(pb.SetWorkerRequest(header=header, **offer))
    return opened


async def submit(node: LocalNode, needs: pb.Needs | None = None, **fields: object) -> str:
    spec = task_pb2.TaskSpec(queue="q", needs=needs)
    reply = await node.stubs.tasks.Submit(task_pb2.SubmitRequest(tasks=[spec], **fields))
    return str(reply.tasks[0].task_id)


async def claim(node: LocalNode, session_id: int) -> list[task_pb2.ClaimedTask]:
    header = common_pb2.RequestHeader(session_id=session_id)
    request = task_pb2.ClaimRequest(header=header, queues=["q"], max_tasks=9, lease_ttl_ms=9_000)
    return list((await node.stubs.tasks.Claim(request)).tasks)


async def test_limits_are_set_listed_paused_and_deleted(node: LocalNode) -> None:
    stub = node.stubs.scheduling
    rate = pb.Rate(count=5, period_ms=1_000, burst=2)
    breaker = pb.Breaker(failures_permille=500, min_calls=4, open_ms=900, window_ms=9_000)
    await stub.SetLimit(pb.SetLimitRequest(name="b", slots=3, rate=rate, breaker=breaker))
    await stub.SetLimit(pb.SetLimitRequest(name="a", budget=pb.Budget(amount=7, period_ms=5_000)))
    await submit(node, pb.Needs(limits={"a": 2, "b": 1}))
    assert len(await claim(node, await worker(node, "w"))) == 1
    found = await stub.ListLimits(pb.ListLimitsRequest(limit=1))
    assert found.more
    assert [(one.name, one.in_use, one.spent) for one in found.limits] == [("a", 2, 0)]
    assert found.limits[0].budget == pb.Budget(amount=7, period_ms=5_000)
    rest = await stub.ListLimits(pb.ListLimitsRequest(after_name="a"))
    (second,) = rest.limits
    assert (second.name, second.slots, second.in_use) == ("b", 3, 1)
    assert (second.rate, second.breaker, second.breaker_state) == (rate, breaker, "closed")
    await stub.PauseLimit(pb.PauseLimitRequest(name="b", for_ms=60_000))
    (paused,) = (await stub.ListLimits(pb.ListLimitsRequest(name="b"))).limits
    assert 0 < paused.paused_ms <= 60_000
    assert paused.opens_in_ms == paused.paused_ms
    await stub.DeleteLimit(pb.DeleteLimitRequest(name="b"))
    gone = await refused(stub.ListLimits(pb.ListLimitsRequest(name="b")))
    assert gone[:2] == (grpc.StatusCode.NOT_FOUND, "LIMIT_NOT_FOUND")


async def test_workers_are_listed_drained_and_explained(node: LocalNode) -> None:
    stub = node.stubs.scheduling
    await node.stubs.open_session(name="a client")
    first = await worker(node, "w1", types=["x"], labels={"zone": "eu"}, resources={"gpu": 2})
    second = await worker(node, "w2", slots=5)
    await submit(node, pb.Needs(resources={"gpu": 1}))
    spec = task_pb2.TaskSpec(queue="q", type="x", needs=pb.Needs(resources={"gpu": 2}))
    (task,) = (await node.stubs.tasks.Submit(task_pb2.SubmitRequest(tasks=[spec]))).tasks
    assert [one.task_id for one in await claim(node, first)] == [task.task_id]
    found = await stub.ListWorkers(pb.ListWorkersRequest())
    assert [one.session_id for one in found.workers] == [first, second]
    shown = found.workers[0]
    assert (shown.name, shown.types, shown.queues) == ("w1", ["x"], ["q"])
    assert (shown.labels, shown.slots, shown.busy) == ({"zone": "eu"}, 2, 1)
    assert list(shown.resources) == [pb.ResourceInfo(name="gpu", total=2, used=2)]
    assert found.workers[1].slots == 5
    why = await stub.ExplainWorker(pb.ExplainWorkerRequest(session_id=second))
    (queue,) = why.queues
    assert (queue.queue, queue.ready, queue.takeable) == ("q", 1, 0)
    assert [(one.kind, one.name) for one in queue.blocked_by] == [("placement", "gpu")]
    assert "does not have 1 gpu" in why.summary
    await stub.DrainWorker(pb.DrainWorkerRequest(session_id=second, draining=True))
    after = await stub.ListWorkers(pb.ListWorkersRequest(after_session_id=first))
    assert [one.draining for one in after.workers] == [True]
    unknown = refused(stub.ExplainWorker(pb.ExplainWorkerRequest(session_id=999)))
    assert (await unknown)[1] == "SESSION_NOT_FOUND"


async def test_a_queue_says_how_its_workers_keep_up(node: LocalNode) -> None:
    session_id = await worker(node, "w")
    for _ in range(3):
        await submit(node)
    assert len(await claim(node, session_id)) == 3
    await submit(node)
    found = await node.stubs.tasks.QueueStats(task_pb2.QueueStatsRequest(queue="q"))
    assert (found.ready, found.running, found.started) == (1, 3, 3)
    assert (found.workers, found.slots) == (1, 2)
    assert (found.wanted_slots, found.wanted_workers) == (4, 2)
    unknown = refused(node.stubs.tasks.QueueStats(task_pb2.QueueStatsRequest(queue="x")))
    assert (await unknown)[1] == "QUEUE_NOT_FOUND"


async def test_a_task_says_what_holds_it(node: LocalNode) -> None:
    await worker(node, "w")
    needs = pb.Needs(
        requirements=[pb.Requirement(label="zone", op=pb.LABEL_OP_EQUAL, values=["eu"])],
        concurrency_key="k",
        concurrency_limit=1,
    )
    task_id = await submit(node, needs)
    found = await node.stubs.tasks.Explain(task_pb2.ExplainTaskRequest(task_id=task_id))
    (blocker,) = found.blocked_by
    assert (blocker.kind, blocker.name) == ("placement", "zone")
    assert blocker.since_ms > 0
    assert "zone=eu" in blocker.unblocks_when
    shown = await node.stubs.tasks.Get(task_pb2.GetTaskRequest(task_id=task_id))
    assert shown.task.spec.needs == needs
    code, reason, metadata, _ = await refused(submit(node, needs, refuse_infeasible=True))
    assert (code, reason) == (grpc.StatusCode.FAILED_PRECONDITION, "INFEASIBLE")
    assert (metadata["name"], metadata["wanted"]) == ("zone", "zone=eu")


async def test_a_limit_is_waited_for_without_a_log_entry(node: LocalNode) -> None:
    stub = node.stubs.scheduling
    await stub.SetLimit(pb.SetLimitRequest(name="l", slots=1))
    for _ in range(9):
        await submit(node)
    first, *others = [
        {"task_id": one.task_id, "fencing_token": one.fencing_token}
        for one in await claim(node, await worker(node, "w"))
    ]
    request = pb.TakeLimitRequest(name="l", cost=1, **first)
    assert (await stub.TakeLimit(request)).taken
    now = pb.TakeLimitRequest(name="l", cost=1, **others[0])
    assert not (await stub.TakeLimit(now)).taken
    waits = [pb.TakeLimitRequest(name="l", cost=1, wait_ms=20_000, **one) for one in others]
    waiting = [asyncio.ensure_future(stub.TakeLimit(one)) for one in waits]
    before = node.log_index()
    late = pb.TakeLimitRequest(name="l", cost=1, use=2, wait_ms=300, **first)
    assert not (await stub.TakeLimit(late)).taken
    assert node.log_index() - before <= 1  # of time passing
    holder = first
    while waiting:
        await stub.ReturnLimit(pb.ReturnLimitRequest(name="l", **holder))
        done, _ = await asyncio.wait(waiting, timeout=5, return_when=asyncio.FIRST_COMPLETED)
        (got,) = done
        assert (await got).taken
        number = waiting.index(got)
        waiting.pop(number)
        holder = others.pop(number)
    unknown = pb.TakeLimitRequest(name="x", cost=1, **holder)
    code, reason, _, _ = await refused(stub.TakeLimit(unknown))
    assert (code, reason) == (grpc.StatusCode.NOT_FOUND, "LIMIT_NOT_FOUND")


async def test_a_rate_lets_waiting_uses_through_in_time(node: LocalNode) -> None:
    stub = node.stubs.scheduling
    rate = pb.Rate(count=1, period_ms=100, burst=1)
    await stub.SetLimit(pb.SetLimitRequest(name="l", rate=rate))
    await submit(node)
    (task,) = await claim(node, await worker(node, "w"))
    held = {"task_id": task.task_id, "fencing_token": task.fencing_token}
    began, before = time.monotonic(), node.log_index()
    uses = [
        stub.TakeLimit(pb.TakeLimitRequest(name="l", cost=1, use=use, wait_ms=9_000, **held))
        for use in range(5)
    ]
    assert all([(await one).taken for one in uses])
    assert time.monotonic() - began >= 0.4
    assert node.log_index() - before <= 10
