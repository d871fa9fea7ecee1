"""Leases stay alive while handlers work, and handlers stop when a lease is gone."""

from __future__ import annotations

import asyncio
import threading

import pytest

from agentnode.base.held import HeldTask
from agentnode.base.ports import DefiniteError
from agentnode.errors import TaskCancelledError
from agentnode.handler.context import AsyncTaskContext, TaskContext
from agentnode.handler.registry import Registry
from agentnode.worker.heartbeat import Heartbeats
from coord.client import ClaimedTask, TaskState
from tests.support.agentnode import FakeClient, FakeWork, running_worker, unavailable
from tests.support.loop_clock import LoopClock
from tests.support.virtual_time import on_virtual_time
from tests.support.waiting import eventually

# Heartbeats are due every third of it. No machine is so slow that it ends by itself, and the clock
# of the loop jumps over the time between two heartbeats.
LEASE_S = 60.0
LEASE_MS = 60_000


@pytest.fixture
def registry() -> Registry:
    return Registry()


async def test_heartbeats_go_on_while_a_sync_handler_blocks_its_thread(registry: Registry) -> None:
    client = FakeClient()
    task = client.tasks.add()
    started, go = threading.Event(), threading.Event()

    @registry.task()
    def work(_: object) -> None:
        started.set()
        assert go.wait(60)

    async with running_worker(client, registry, lease_ttl_ms=LEASE_MS):
        await eventually(started.is_set)
        clock = LoopClock()
        for count in range(1, 7):  # twice the time of the lease
            clock.advance(LEASE_S / 3)
            await eventually(lambda count=count: task.heartbeats >= count)  # type: ignore[misc]
        go.set()
    assert task.state == "completed"


async def test_one_call_renews_everything(registry: Registry) -> None:
    client = FakeClient()
    tasks = [client.tasks.add() for _ in range(4)]
    started: list[int] = []
    go = asyncio.Event()

    @registry.task()
    async def work(_: object) -> None:
        started.append(1)
        await go.wait()

    async with running_worker(client, registry, slots=4, lease_ttl_ms=LEASE_MS):
        await eventually(lambda: len(started) == 4)
        clock = LoopClock()
        for count in range(1, 4):
            clock.advance(LEASE_S / 3)
            await eventually(lambda count=count: min(t.heartbeats for t in tasks) >= count)  # type: ignore[misc]
        go.set()
    beats = [items for name, items in client.tasks.calls if name == "heartbeat"]
    assert beats == [4, 4, 4]


@pytest.mark.parametrize("form", ["sync", "async"])
async def test_lost_lease_cancels_the_handler_and_nothing_is_committed(
    registry: Registry, form: str
) -> None:
    client = FakeClient()
    task = client.tasks.add()
    started = threading.Event()
    seen: list[str] = []

    def sync_handler(_: object, ctx: TaskContext) -> int:
        started.set()
        assert ctx.cancelled.wait(60)
        try:
            ctx.check_cancelled()
        except TaskCancelledError as error:
            seen.append(str(error))
        return 1

    async def async_handler(_: object) -> int:
        started.set()
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            seen.append("cancelled")
        return 1

    registry.task("work")(sync_handler if form == "sync" else async_handler)
    async with running_worker(client, registry, lease_ttl_ms=LEASE_MS) as worker:
        await eventually(started.is_set)
        client.tasks.take_away(task)
        LoopClock().advance(LEASE_S / 3)
        await eventually(lambda: worker.running == 0)
    expected = "lease lost: STALE_FENCING_TOKEN" if form == "sync" else "cancelled"
    assert seen == [expected]
    assert (task.results, task.errors, task.released) == ([], [], 0)
    assert not [name for name, _ in client.tasks.calls if name in {"complete", "fail"}]


async def test_a_cancelled_task_stops_its_handler_without_a_heartbeat(registry: Registry) -> None:
    client = FakeClient()
    task = client.tasks.add()
    seen: list[str] = []
    started: list[str] = []

    @registry.task()
    def work(_: object, ctx: TaskContext) -> int:
        started.append(ctx.task_id)
        assert ctx.cancelled.wait(5)
        try:
            ctx.check_cancelled()
        except TaskCancelledError as error:
            seen.append(str(error))
        return 1

    async with running_worker(client, registry, lease_ttl_ms=LEASE_MS) as worker:
        await eventually(lambda: started and worker.running == 1)
        client.tasks.tell_lost(task, TaskState.CANCELLED, "not wanted")
        await eventually(lambda: worker.running == 0)
    assert seen == ["lease lost: cancelled: not wanted"]
    assert {name for name, _ in client.tasks.calls} == {"slots"}, "no heartbeat, no outcome"


async def test_silent_cluster_means_lost_when_the_lease_must_be_over(registry: Registry) -> None:
    client = FakeClient()
    client.tasks.heartbeats_hang = True
    task = client.tasks.add()
    running: list[bool] = []

    @registry.task()
    async def work(_: object) -> None:
        running.append(True)
        try:
            await asyncio.Event().wait()
        finally:
            running.append(False)

    def beats() -> int:
        return sum(name == "heartbeat" for name, _ in client.tasks.calls)

    async with running_worker(client, registry, lease_ttl_ms=LEASE_MS) as worker:
        await eventually(lambda: running)
        clock = LoopClock()
        clock.advance(LEASE_S / 3)
        await eventually(lambda: beats() == 1)
        clock.advance(LEASE_S / 3)  # the first call is given up; there is time for another one
        await eventually(lambda: beats() == 2)
        assert running == [True]
        clock.advance(LEASE_S / 3 - LEASE_S / 60)  # a little before the cluster lets go
        await eventually(lambda: worker.running == 0)
    assert running == [True, False]
    assert task.heartbeats == 0
    assert not [name for name, _ in client.tasks.calls if name in {"complete", "fail", "release"}]


async def test_a_missed_heartbeat_is_made_up_for(registry: Registry) -> None:
    client = FakeClient()
    client.tasks.fail_next["heartbeat"] = [unavailable()]
    task = client.tasks.add()
    started, go = asyncio.Event(), asyncio.Event()

    @registry.task()
    async def work(_: object) -> int:
        started.set()
        await go.wait()
        return 1

    async with running_worker(client, registry, lease_ttl_ms=LEASE_MS):
        await eventually(started.is_set)
        clock = LoopClock()
        clock.advance(LEASE_S / 3)
        await eventually(lambda: task.heartbeats == 1)  # soon after the one that failed
        clock.advance(LEASE_S / 3)
        await eventually(lambda: task.heartbeats == 2)
        go.set()
    assert task.results == [b"1"]


async def test_lost_session_loses_every_lease(registry: Registry) -> None:
    client = FakeClient()
    client.tasks.add()
    client.tasks.add()

    @registry.task()
    async def work(_: object) -> None:
        await asyncio.Event().wait()

    async with running_worker(client, registry, lease_ttl_ms=LEASE_MS) as worker:
        await eventually(lambda: worker.running == 2)
        client.tasks.lose_session(1)
        await eventually(lambda: worker.running == 0)
    assert not [name for name, _ in client.tasks.calls if name in {"complete", "fail", "release"}]


async def test_a_loss_right_behind_its_claim_is_heard(
    registry: Registry, monkeypatch: pytest.MonkeyPatch
) -> None:
    client, begun = FakeClient(), []
    task, next_task = client.tasks.add(), FakeWork.__anext__

    async def claim_and_lose(stream: FakeWork) -> ClaimedTask:
        claim = await next_task(stream)
        asyncio.get_running_loop().call_soon(client.tasks.lose_session, 1)
        return claim

    @registry.task()
    async def work(_: object) -> None:
        begun.append(True)

    monkeypatch.setattr(FakeWork, "__anext__", claim_and_lose)
    async with running_worker(client, registry, lease_ttl_ms=60_000) as worker:
        await eventually(lambda: task.state != "ready" and worker.running == 0)
    assert (begun, task.results) == ([], [])


async def test_lost_session_leaves_the_leases_of_the_next_one_alone(registry: Registry) -> None:
    client = FakeClient()
    old = client.tasks.add()
    go = asyncio.Event()

    @registry.task()
    async def work(_: object) -> None:
        await go.wait()

    async with running_worker(client, registry, lease_ttl_ms=LEASE_MS) as worker:
        await eventually(lambda: worker.running == 1)
        client.tasks.session_id = 2
        new = client.tasks.add()
        await eventually(lambda: worker.running == 2)
        client.tasks.lose_session(1)
        await eventually(lambda: worker.running == 1)
        go.set()
        await eventually(lambda: new.state == "completed")
    assert old.results == []


async def test_checkpoint_goes_out_soon_and_the_next_attempt_starts_from_it(
    registry: Registry,
) -> None:
    client = FakeClient()
    task = client.tasks.add()
    starts: list[object] = []
    stored = threading.Event()

    @registry.task()
    def work(_: object, ctx: TaskContext) -> int:
        done = ctx.checkpoint_json(default=0)
        starts.append(done)
        if not task.errors:
            ctx.save_checkpoint(7)
            assert stored.wait(5)
            raise OSError("lost connection")
        return done + 1

    async with running_worker(client, registry, lease_ttl_ms=LEASE_MS):
        await eventually(lambda: task.checkpoint == b"7")
        stored.set()
        await eventually(lambda: task.state == "completed")
    assert starts == [0, 7]
    assert task.results == [b"8"]


async def test_unsent_checkpoint_is_stored_before_the_failure(registry: Registry) -> None:
    client = FakeClient()
    task = client.tasks.add()

    @registry.task()
    async def work(_: object, ctx: AsyncTaskContext) -> bytes:
        if not task.errors:
            ctx.save_checkpoint(b"half-way")
            raise OSError
        return ctx.checkpoint

    async with running_worker(client, registry, lease_ttl_ms=LEASE_MS, checkpoint_delay_ms=60_000):
        await eventually(lambda: task.state == "completed")
    assert task.results == [b"half-way"]


@pytest.mark.parametrize("form", ["sync", "async"])
async def test_flush_returns_when_the_checkpoint_is_durable(registry: Registry, form: str) -> None:
    client = FakeClient()
    client.tasks.fail_next["heartbeat"] = [unavailable()]
    task = client.tasks.add()
    seen: list[bytes] = []

    def sync_handler(_: object, ctx: TaskContext) -> None:
        ctx.save_checkpoint(b"1")
        ctx.flush()
        seen.append(task.checkpoint)

    async def async_handler(_: object, ctx: AsyncTaskContext) -> None:
        ctx.save_checkpoint(b"1")
        await ctx.flush()
        seen.append(task.checkpoint)

    registry.task("work")(sync_handler if form == "sync" else async_handler)
    async with running_worker(client, registry, lease_ttl_ms=LEASE_MS, checkpoint_delay_ms=60_000):
        await eventually(lambda: task.state == "completed")
    assert seen == [b"1"]


async def test_flush_after_the_lease_is_lost_raises(registry: Registry) -> None:
    client = FakeClient()
    task = client.tasks.add()
    seen: list[str] = []

    @registry.task()
    def work(_: object, ctx: TaskContext) -> None:
        client.tasks.take_away(task)
        ctx.save_checkpoint(b"1")
        try:
            ctx.flush()
        except TaskCancelledError:
            seen.append("refused")
            raise

    async with running_worker(client, registry, lease_ttl_ms=LEASE_MS) as worker:
        await eventually(lambda: seen)
        await eventually(lambda: worker.running == 0)
    assert task.checkpoint == b""


async def test_progress_is_reported_in_permille(registry: Registry) -> None:
    client = FakeClient()
    task = client.tasks.add(progress_timeout_ms=90)
    go = asyncio.Event()

    @registry.task()
    async def work(_: object, ctx: AsyncTaskContext) -> None:
        ctx.report_progress(0.25)
        await go.wait()
        ctx.report_progress(1)
        await ctx.flush()

    async with running_worker(client, registry, lease_ttl_ms=LEASE_MS):
        await eventually(lambda: task.progress == [250])
        go.set()
        await eventually(lambda: task.state == "completed")
    assert task.progress == [250, 1000]


async def test_bad_checkpoint_and_progress_are_the_handlers_error(registry: Registry) -> None:
    client = FakeClient()
    task = client.tasks.add()
    problems: list[str] = []

    @registry.task()
    def work(_: object, ctx: TaskContext) -> None:
        for call in (
            lambda: ctx.save_checkpoint(b"x" * (1_048_576 + 1)),
            lambda: ctx.save_checkpoint({1, 2}),
            lambda: ctx.report_progress(1.01),
        ):
            try:
                call()
            except (ValueError, TypeError) as error:
                problems.append(str(error))

    async with running_worker(client, registry):
        await eventually(lambda: task.state == "completed")
    assert len(problems) == 3
    assert "at most 1048576 bytes" in problems[0]


async def test_refused_report_is_not_repeated_and_keeps_the_lease() -> None:
    client = FakeClient()
    task = client.tasks.add()
    claim = await client.tasks.next_task(60_000)
    held = HeldTask(claim, lease_start=asyncio.get_running_loop().time())
    heartbeats = Heartbeats(client.tasks)
    heartbeats.add(held)
    held.report(checkpoint=b"odd")
    client.tasks.refuse_checkpoints = DefiniteError("too large", "TOO_LARGE")
    await heartbeats.confirm(held)
    assert not held.lost
    assert not held.has_checkpoint
    assert await heartbeats.confirm(held)
    assert task.heartbeats == 1
    heartbeats.remove(held)


async def test_checkpoints_that_do_not_fit_one_call_go_with_the_next() -> None:
    client = FakeClient()
    tasks = [client.tasks.add() for _ in range(5)]
    claims = [await client.tasks.next_task(60_000) for _ in range(5)]
    heartbeats = Heartbeats(client.tasks, checkpoint_delay_ms=0)
    now = asyncio.get_running_loop().time()
    for claim in claims:
        held = HeldTask(claim, lease_start=now)
        held.report(checkpoint=b"x" * 900_000)
        heartbeats.add(held)
    running = asyncio.create_task(heartbeats.run())
    await eventually(lambda: all(task.checkpoint for task in tasks))
    running.cancel()
    await asyncio.wait({running})
    sizes = client.tasks.checkpoint_bytes
    assert max(sizes) <= 2 * 1024 * 1024
    assert sum(sizes) == 5 * 900_000


async def test_claim_that_took_most_of_its_lease_is_asked_about_first(registry: Registry) -> None:
    client = FakeClient()
    client.tasks.claim_age_s = LEASE_S * 0.8
    client.tasks.steal_after_claim = True
    task = client.tasks.add()
    started: list[int] = []

    @registry.task()
    async def work(_: object) -> None:
        started.append(1)

    async with running_worker(client, registry, lease_ttl_ms=LEASE_MS) as worker:
        await eventually(lambda: ("heartbeat", 1) in client.tasks.calls)
        await eventually(lambda: worker.running == 0)
    assert started == []
    assert task.results == []


@on_virtual_time
@pytest.mark.parametrize("reports", [0, 1])
@pytest.mark.parametrize("more_tasks_arrive", [False, True])
async def test_only_reports_are_sent_while_the_keeper_renews(reports, more_tasks_arrive) -> None:
    client, now = FakeClient(), asyncio.get_running_loop().time
    heartbeats, held = Heartbeats(client.tasks), []

    async def take():
        task = client.tasks.add()
        held.append(HeldTask(await client.tasks.next_task(LEASE_MS), lease_start=now()))
        heartbeats.add(held[-1])
        return task

    first = await take()
    running = asyncio.create_task(heartbeats.run())
    if reports:
        held[0].report(progress=500)
        heartbeats.reported(held[0])
    for _ in range(6):
        await asyncio.sleep(LEASE_S / 4)
        heartbeats.renewed([one.key for one in held], now())
        if more_tasks_arrive:
            await take()
    assert first.heartbeats == reports
    assert not held[0].has_progress
    await asyncio.sleep(LEASE_S / 2)  # the keeper has stopped
    assert first.heartbeats == reports + 1
    running.cancel()
    await asyncio.wait({running})
