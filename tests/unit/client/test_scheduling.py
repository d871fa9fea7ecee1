"""Limits and workers, as the client asks for them and shows them."""

from __future__ import annotations

from typing import Any

import grpc
import pytest

from coord.client import (
    Blocker,
    Breaker,
    Budget,
    Client,
    LimitInfo,
    NotFoundError,
    PermissionDeniedError,
    QueueForWorker,
    Rate,
    ResourceInfo,
    SessionExpiredError,
    TaskSpec,
    WorkerExplanation,
    WorkerInfo,
)
from coord.client.limits import DELETE_LIMIT, LIST_LIMITS, PAUSE_LIMIT, SET_LIMIT
from coord.client.offers import SET_WORKER
from coord.client.session import OPEN_SESSION
from coord.client.tasks.methods import COMPLETE, FAIL
from coord.client.tasks.queues import SET_QUEUE
from coord.client.tasks.tasks import SUBMIT
from coord.client.types import TaskHandle
from coord.client.workers import DRAIN_WORKER, EXPLAIN_WORKER, LIST_WORKERS
from coord.pb import scheduling_pb2 as pb
from coord.pb import task_pb2
from tests.support.client import Behaviour, fake_cluster, never_applied, refuse


def answer(reply: Any) -> Behaviour:
    async def behaviour(*_: Any) -> Any:
        return reply

    return behaviour


async def test_limits_are_changed() -> None:
    async with fake_cluster() as (node,), Client(node.address) as client:
        node.next_calls(SET_LIMIT, answer(pb.SetLimitResponse()), answer(pb.SetLimitResponse()))
        await client.limits.set("a", slots=4, rate=Rate(10), breaker=Breaker(500, 10, 1_000))
        await client.limits.set("b", budget=Budget(100, 86_400_000))
        first, second = node.calls[SET_LIMIT.path]
        assert (first.name, first.slots, first.HasField("budget")) == ("a", 4, False)
        assert first.rate == pb.Rate(count=10, period_ms=1_000)
        assert first.breaker.window_ms == 60_000
        assert second.budget == pb.Budget(amount=100, period_ms=86_400_000, checked=True)
        assert not second.HasField("slots")

        node.next_calls(PAUSE_LIMIT, *[answer(pb.PauseLimitResponse())] * 3)
        await client.limits.pause("a", 5_000)
        await client.limits.pause("a")
        await client.limits.resume("a")
        paused = [request.for_ms for request in node.calls[PAUSE_LIMIT.path]]
        assert paused == [5_000, 366 * 86_400_000, 0]
        with pytest.raises(ValueError, match="for_ms must be 1 or more"):
            await client.limits.pause("a", 0)

        node.next_calls(DELETE_LIMIT, refuse(grpc.StatusCode.NOT_FOUND, "LIMIT_NOT_FOUND"))
        with pytest.raises(NotFoundError) as error:
            await client.limits.delete("x")
        assert error.value.reason == "LIMIT_NOT_FOUND"


async def test_limits_are_read_in_pages() -> None:
    one = pb.LimitInfo(name="a", slots=4, in_use=1, rate=pb.Rate(count=9, period_ms=7, burst=1))
    two = pb.LimitInfo(name="b", budget=pb.Budget(amount=5), spent=3, paused_ms=1, opens_in_ms=2)
    pages = [pb.ListLimitsResponse(limits=[one], more=True), pb.ListLimitsResponse(limits=[two])]
    async with fake_cluster() as (node,), Client(node.address) as client:
        node.next_calls(LIST_LIMITS, *map(answer, pages))
        assert await client.limits.list() == [
            LimitInfo("a", 4, 1, Rate(9, 7, 1), None, 0, None, "", 0, 0),
            LimitInfo("b", None, 0, None, Budget(5, hard=False), 3, None, "", 1, 2),
        ]
        assert [request.after_name for request in node.calls[LIST_LIMITS.path]] == ["", "a"]
        node.next_calls(LIST_LIMITS, answer(pages[1]), answer(pb.ListLimitsResponse()))
        assert (await client.limits.get("b")).spent == 3
        with pytest.raises(NotFoundError, match="limit 'x' not found"):
            await client.limits.get("x")


async def test_an_offer_is_declared_and_again_with_every_session() -> None:
    async with fake_cluster() as (node,), Client(node.address) as client:
        await client.workers.offer(types=["t"], labels={"zone": "eu"}, resources={"gpu": 2})
        first = client.session_id
        node.store.sessions.clear()
        node.next_calls(SET_WORKER, never_applied)  # and is repeated then
        await client.tasks.submit("q")  # notices it, and opens another session
        await client.tasks.claim(["q"])
        assert client.session_id != first
        offers = [request for path, request in node.store.applied if path == SET_WORKER.path]
        assert [one.header.session_id for one in offers] == [first, client.session_id]
        assert all((*one.types, *one.resources.items()) == ("t", ("gpu", 2)) for one in offers)
        paths = [path for path, _ in node.store.applied]
        opened = max(n for n, path in enumerate(paths) if path == OPEN_SESSION.path)
        assert paths[opened + 1] == SET_WORKER.path
        assert not offers[0].HasField("slots")


async def test_a_new_session_goes_without_an_offer_that_is_refused() -> None:
    denied = refuse(grpc.StatusCode.PERMISSION_DENIED, "PERMISSION_DENIED")
    async with fake_cluster() as (node,), Client(node.address) as client:
        node.next_calls(SET_WORKER, denied)
        with pytest.raises(PermissionDeniedError):
            await client.workers.offer(types=["t"])
        await client.workers.offer(types=["t"])
        node.store.sessions.clear()
        node.next_calls(SET_WORKER, denied)
        await client.tasks.submit("q")


async def test_workers_are_drained_listed_and_explained() -> None:
    info = pb.WorkerInfo(
        session_id=7,
        name="w",
        queues=["q"],
        types=["t"],
        labels={"a": "b"},
        resources=[pb.ResourceInfo(name="gpu", total=1, used=2)],
        slots=4,
        busy=2,
        stuck_task_ids=["t1"],
        draining=True,
    )
    held = pb.Blocker(kind="rate", name="openai", since_ms=5, unblocks_when="in 3 ms")
    why = pb.ExplainWorkerResponse(
        summary="It waits.", queues=[pb.QueueForWorker(queue="q", ready=3, blocked_by=[held])]
    )
    async with fake_cluster() as (node,), Client(node.address) as client:
        gone = refuse(grpc.StatusCode.NOT_FOUND, "SESSION_NOT_FOUND")
        node.next_calls(DRAIN_WORKER, *[answer(pb.DrainWorkerResponse())] * 2, gone)
        await client.workers.drain(7)
        await client.workers.resume(7)
        with pytest.raises(SessionExpiredError):
            await client.workers.drain(8)
        assert [one.draining for one in node.calls[DRAIN_WORKER.path]] == [True, False, True]

        node.next_calls(LIST_WORKERS, answer(pb.ListWorkersResponse(workers=[info])))
        resources = {"gpu": ResourceInfo(1, 2)}
        assert await client.workers.list() == [
            WorkerInfo(7, "w", ("q",), ("t",), {"a": "b"}, resources, 4, 2, ("t1",), True)
        ]
        node.next_calls(EXPLAIN_WORKER, answer(why))
        blocker = Blocker("rate", "openai", 5, "in 3 ms")
        assert await client.workers.explain(7) == WorkerExplanation(
            "It waits.", (QueueForWorker("q", 3, 0, (blocker,)),)
        )


async def test_only_strict_submits_travel_as_such() -> None:
    async with fake_cluster() as (node,), Client(node.address) as client:
        await client.tasks.submit("q")
        await client.tasks.submit("q", refuse_infeasible=True)
        await client.tasks.submit_many([TaskSpec("q")], refuse_infeasible=True)
        strict = [request.refuse_infeasible for request in node.calls[SUBMIT.path]]
        assert strict == [False, True, True]


async def test_charges_faults_and_weights_travel() -> None:
    task, done = TaskHandle("t1", 5), [task_pb2.ItemResult()]
    async with fake_cluster() as (node,), Client(node.address) as client:
        node.next_calls(COMPLETE, answer(task_pb2.CompleteResponse(results=done)))
        await client.tasks.complete(task, b"r", charges={"usd": 7})
        node.next_calls(FAIL, answer(task_pb2.FailResponse(results=done)))
        await client.tasks.fail(task, "down", charges={"usd": 1}, fault=True)
        (completed,) = node.calls[COMPLETE.path][0].items
        (failed,) = node.calls[FAIL.path][0].items
        assert (dict(completed.charges), dict(failed.charges)) == ({"usd": 7}, {"usd": 1})
        assert failed.fault
        node.next_calls(SET_QUEUE, answer(task_pb2.SetQueueResponse()))
        await client.queues.configure("q", weights={"acme": 3})
        assert dict(node.calls[SET_QUEUE.path][0].weights) == {"acme": 3}
