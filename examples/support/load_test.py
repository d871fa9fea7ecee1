"""Simulates the customers and the refund approver, and measures the service that they get.

Every few seconds, it kills either the leader or a worker with SIGKILL."""

from __future__ import annotations

import asyncio
import itertools
import socket
import time
from collections.abc import Iterator
from dataclasses import dataclass, field

from starlette.applications import Starlette
from starlette.routing import Mount

from coord.client import CoordError, WorkflowFailedError
from examples.playground import Playground
from examples.support import scripted_model, shop, web
from examples.support.desk import Ticket, agent, support
from examples.support.shop import is_lost

AT_A_TIME = 5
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


async def run(place: Playground, listener: socket.socket, customers: int) -> bool:
    """Run the customers while processes are killed, and return whether the targets were met.
    The scripted model answers on `listener`."""
    report = Report()
    model = web.server(Starlette(routes=[Mount("/v1", scripted_model.create_app(0.01))]))
    serving = asyncio.create_task(model.serve([listener]))
    async with agent.connect() as client:
        killing = asyncio.create_task(_kill_in_turn(place, report))
        orders = iter(range(customers))
        await asyncio.gather(*[_line(orders, report) for _ in range(AT_A_TIME)])
        killing.cancel()
        await asyncio.gather(killing, return_exceptions=True)
        report.refunds = len(await client.kv.get_prefix(shop.REFUNDS))
    model.should_exit = True
    await serving
    return report.verdict(customers)


async def _line(orders: Iterator[int], report: Report) -> None:
    """Run customers one at a time until no orders are left."""
    for order in orders:
        try:
            async with asyncio.timeout(GIVES_UP_S):
                await _customer(order, report)
        except (CoordError, WorkflowFailedError, TimeoutError) as error:
            report.errors.append(f"customer {order}: {str(error) or 'gave up'}")


async def _customer(order: int, report: Report) -> None:
    """Complain, and then answer the question for the order number. A refund is approved as soon as
    it is requested."""
    outcome = "refunded" if is_lost(order) else "on its way"
    exchanges = [
        ("My parcel has not arrived!", "What is the number of your order?"),
        (f"It is order {order}.", f"Order {order} is {outcome}."),
    ]
    for text, expected in exchanges:
        sent = time.monotonic()
        handle = await support.start(Ticket(customer=f"customer-{order}", text=text))
        if expected.endswith("refunded."):
            await handle.wait_for_approval("refund")
            await handle.decide("refund", by="manager")
        if (answer := await handle.result()).endswith(expected):
            report.latencies_s.append(time.monotonic() - sent)
        else:
            report.errors.append(f"customer {order}: wrong answer {answer!r}")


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
