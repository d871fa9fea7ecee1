"""A worker with many slots on a cluster that records steps more slowly than runs arrive."""

from __future__ import annotations

import asyncio
import random
from contextlib import asynccontextmanager

import pytest

from coord.client import Client, TaskSpec
from coord.node.rpc.streams import work as work_streams_module
from coord.node.runtime import errors
from coord.pb.journal_pb2 import WriteJournalRequest
from coord.pb.work_pb2 import WorkerMessage
from tests.support.rpc import local_node, work_streams
from tests.support.virtual_time import on_virtual_time
from tests.support.waiting import eventually
from tests.support.worker import Worker

pytestmark = on_virtual_time

SLOTS, STEPS, HOUR_MS = 2_000, 10, 3_600_000


class Fleet:
    """A node that takes `step_s` for each step and `write_s` for each write, and one worker."""

    def __init__(self, slots=SLOTS, outcome=b""):
        self._slots, self._outcome = slots, outcome
        self.step_s = self.write_s = 0.0
        self.started, self.finished = [], 0
        self.may_step = asyncio.Event()
        self.may_step.set()
        self._processor = asyncio.Lock()

    async def delay(self, path, call):
        if path.endswith("Journal/Write"):
            steps = len(WriteJournalRequest.FromString(call.raw).items)
            async with self._processor:
                await asyncio.sleep(self.write_s + steps * self.step_s)

    async def submit(self, runs):
        await self.client.tasks.submit_many([TaskSpec("q")] * runs)

    async def _run(self, work, task):
        for step in range(STEPS):
            await self.may_step.wait()
            await self.client.journal.record(task, str(step), self._outcome)
        await work.complete(task)
        self.finished += 1

    async def _serve(self, work):
        async with asyncio.TaskGroup() as runs:
            async for task in work:
                self.started.append(task.task_id)
                runs.create_task(self._run(work, task))

    @asynccontextmanager
    async def running(self):
        async with (
            local_node(wiring={"interceptors": [self.delay]}) as node,
            Client(node.address, timeout_ms=HOUR_MS) as self.client,
            self.client.tasks.work(["q"], slots=self._slots, lease_ttl_ms=HOUR_MS) as self.work,
            asyncio.TaskGroup() as group,
        ):
            serving = group.create_task(self._serve(self.work))
            yield self
            serving.cancel()


@pytest.mark.slow
async def test_runs_keep_finishing_and_all_slots_are_used_again_afterwards(caplog):
    async with Fleet().running() as fleet:
        fleet.step_s = 0.01  # 10 runs a second
        for second in range(60):
            if second == 30:
                fleet.finished = 0
            await fleet.submit(30)
            await asyncio.sleep(1)
        assert fleet.finished >= 0.8 * 10 * 30
        assert "this worker starts fewer tasks" in caplog.text

        fleet.step_s = 0
        fleet.may_step.clear()
        await asyncio.sleep(20)
        assert len(fleet.started) == len(set(fleet.started)) == 60 * 30


@pytest.mark.parametrize(("runs", "slow_for_s"), [(150, 1), (50, 60)], ids=["once", "small writes"])
async def test_a_failover_or_a_slow_disk_does_not_limit_a_worker(runs, slow_for_s):
    async with Fleet().running() as fleet:
        fleet.write_s = 2
        await fleet.submit(runs)
        asyncio.get_running_loop().call_later(slow_for_s, setattr, fleet, "write_s", 0.5)
        await asyncio.sleep(4.2)
        fleet.may_step.clear()
        await fleet.submit(200)
        await asyncio.sleep(0.1)
        assert len(fleet.started) == runs + 200


@pytest.mark.slow
async def test_large_outcomes_limit_a_worker_although_few_fit_into_a_write():
    async with Fleet(outcome=random.Random(0).randbytes(32_000)).running() as fleet:
        fleet.step_s = 0.03
        await fleet.submit(200)
        await asyncio.sleep(5)
        await fleet.submit(200)
        await asyncio.sleep(1)
        assert len(fleet.started) == 200


async def test_the_limit_does_not_grow_while_a_write_is_overdue():
    async with Fleet().running() as fleet:
        fleet.write_s = 1.5
        await fleet.submit(120)
        await eventually(lambda: fleet.work._slots.is_limited)
        fleet.write_s = 0.5
        await asyncio.sleep(1.6)  # a prompt write is in flight now
        fleet.write_s = 60
        await fleet.submit(500)
        await asyncio.sleep(30)
        assert len(fleet.started) < 200
        fleet.write_s = 0
        fleet.may_step.clear()
        await asyncio.sleep(60)
        assert len(fleet.started) == 620


async def test_a_worker_with_few_slots_reports_no_limit(caplog):
    async with Fleet(slots=10).running() as fleet:
        fleet.may_step.clear()
        await fleet.client.tasks.submit_many([TaskSpec("other")])
        (task,) = await fleet.client.tasks.claim(["other"], lease_ttl_ms=HOUR_MS)
        fleet.write_s = 2
        for turn in range(3):
            record = fleet.client.journal.record
            await asyncio.gather(*[record(task, f"{turn}.{step}") for step in range(100)])
        assert "starts fewer tasks" not in caplog.text


@pytest.mark.parametrize("claim", ["not started", "refused as busy"])
async def test_a_node_confirms_a_stop_whatever_its_claim_is_doing(claim):
    def refuse(path, call):
        if claim == "refused as busy" and path.endswith("Claim") and call.message.wait_ms:
            raise errors.busy(100)

    async with local_node(wiring={"interceptors": [refuse]}) as node:
        worker = await Worker(node, await node.stubs.open_session()).greet()
        (stream,) = work_streams(node.server).streams
        await stream.on_message(WorkerMessage(free_slots=1, claim_sequences=[1]))
        if claim != "not started":
            await asyncio.sleep(0.05)
        await stream.on_message(WorkerMessage(stop=True))
        await eventually(lambda: worker.messages[-1].stopped)
        await worker.end()


async def test_a_worker_replaces_a_stream_whose_node_never_confirms_the_stop(monkeypatch):
    """Nodes of release 0.4.0 and earlier can miss it."""
    async with Fleet().running() as fleet:
        fleet.may_step.clear()
        await fleet.work.connected()
        with monkeypatch.context() as patch:
            patch.setattr(work_streams_module._WorkerStream, "_say_stopped", lambda _: None)
            fleet.work._resize(10)
            await asyncio.sleep(1)
        await fleet.submit(20)
        await asyncio.sleep(15)
        assert len(fleet.started) == 10
