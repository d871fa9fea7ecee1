"""Simulates the customers and the refund approver, and measures the service that they get.

Every few seconds, it kills either the leader or a worker with SIGKILL."""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Iterator
from contextlib import aclosing
from dataclasses import dataclass, field

from agentnode import WorkflowHandle
from coord.client import (
    Client,
    CoordError,
    NodeState,
    OutputChunk,
    OutputEvent,
    OutputGap,
    WorkflowFailedError,
)
from examples.playground import Playground
from examples.support.agents import agent, is_lost, support

AT_A_TIME = 10
PATIENCE_S = 15  # a slower answer counts as unavailable
GIVES_UP_S = 60
FIRST_KILL_S = 1.5
BETWEEN_KILLS_S = 5
MEAN_LATENCY_S = 2.0
AVAILABLE_PERMILLE = 999


@dataclass
class Report:
    """The latencies and errors that the customers observed."""

    latencies_s: list[float] = field(default_factory=list)
    refunds: int = 0
    killed: list[str] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)

    def verdict(self, customers: int) -> bool:
        """Print the figures, and return whether they meet the targets."""
        served = [one for one in self.latencies_s if one <= PATIENCE_S]
        available = len(served) * 1000 / (2 * customers)
        mean_s = sum(self.latencies_s) / max(1, len(self.latencies_s))
        due = sum(is_lost(order) for order in range(customers))
        print(f"killed          {', '.join(self.killed) or 'nothing'}")
        print(f"answers         {len(served)} of {2 * customers} within {PATIENCE_S} s")
        print(f"availability    {available / 10:.2f} % (at least {AVAILABLE_PERMILLE / 10} %)")
        print(f"mean latency    {mean_s:.2f} s (less than {MEAN_LATENCY_S:.0f} s)")
        print(f"longest         {max(self.latencies_s, default=0):.2f} s")
        print(f"refunds         {self.refunds} of {due}, each approved and paid once")
        for error in self.errors[:5]:
            print(f"error           {error}")
        is_fast = bool(served) and mean_s < MEAN_LATENCY_S
        is_good = is_fast and available >= AVAILABLE_PERMILLE and self.refunds == due
        print("verdict: the customers were served" if is_good else "verdict: they were NOT served")
        return is_good


async def serve(place: Playground, customers: int) -> bool:
    """Run the customers while processes are killed, and return whether the targets were met."""
    report = Report()
    async with agent.connect() as client:
        killing = asyncio.create_task(_kill_in_turn(place, report))
        orders = iter(range(customers))
        await asyncio.gather(*[_line(client, orders, report) for _ in range(AT_A_TIME)])
        killing.cancel()
        await asyncio.gather(killing, return_exceptions=True)
    return report.verdict(customers)


async def _line(client: Client, orders: Iterator[int], report: Report) -> None:
    """Run customers one at a time until no orders are left."""
    for order in orders:
        await _customer(client, order, report)


async def _customer(client: Client, order: int, report: Report) -> None:
    """Complain, answer the follow-up question, and wait for the refund if there is one."""
    try:
        async with asyncio.timeout(GIVES_UP_S):
            handle = await _talk(client, order, report)
            if is_lost(order):
                was_paid = await _agree(handle)
                report.refunds += was_paid
            else:
                await handle.result()
    except (CoordError, WorkflowFailedError, TimeoutError) as error:
        report.errors.append(f"customer {order}: {str(error) or 'gave up'}")


async def _talk(client: Client, order: int, report: Report) -> WorkflowHandle[int]:
    """Hold the conversation. An answer counts once it has arrived in full."""
    sent, answers = time.monotonic(), 0
    handle = await support.start("My parcel has not arrived!", id=f"customer-{order}")
    async with aclosing(handle.stream("converse")) as events:
        async for event in events:
            if not await _has_answer(client, handle, event, answers + 1):
                continue
            answers += 1
            report.latencies_s.append(time.monotonic() - sent)
            if answers == 1:
                task_id = await _task_of(handle)
                sent = time.monotonic()
                await client.tasks.signal(task_id, "message", str(order))
    return handle


async def _has_answer(
    client: Client, handle: WorkflowHandle[int], event: OutputEvent, number: int
) -> bool:
    """Return whether the answer is complete. If its output was lost with the leader, the journal
    still has it."""
    if isinstance(event, OutputGap):
        steps = await client.journal.read(await _task_of(handle))
        return any(step.key == f"answer {number}" for step in steps)
    if isinstance(event, OutputChunk) and isinstance(event.value, dict):
        return bool(event.value["number"] == number)  # a replay emits earlier answers again
    return False  # a word, or the start of a new attempt


async def _task_of(handle: WorkflowHandle[int]) -> str:
    return (await handle.info()).node("converse").task_ids[-1]


async def _agree(handle: WorkflowHandle[int]) -> bool:
    """Approve the refund when it is requested, and return whether it was paid."""
    async with aclosing(handle.watch()) as changes:
        async for workflow in changes:
            if workflow.node("refund").state is NodeState.OPEN:
                await handle.decide("refund", by="ann")
    await handle.result()
    return workflow.node("pay_back").state is NodeState.DONE


async def _kill_in_turn(place: Playground, report: Report) -> None:
    """Alternate between killing the leader and a worker, and replace each victim."""
    for number in itertools.count(1):
        await asyncio.sleep(FIRST_KILL_S if number == 1 else BETWEEN_KILLS_S)
        if number % 2:
            victim = await asyncio.to_thread(place.cluster.leader)
            if victim is not None:
                await asyncio.to_thread(place.cluster.kill, victim)
                report.killed.append(f"leader {victim}")
                await asyncio.to_thread(place.cluster.start, victim)
        else:
            victim = place.fleet.running[0]
            place.fleet.kill(victim)
            report.killed.append(f"agent {victim}")
            place.fleet.start(f"b{number}")
