"""A saga that reserves first and commits last: `scripts/example try_confirm_cancel`.

In a plain saga, others can see a booking that is cancelled a moment later. Here each provider only
places a hold (try). If all holds succeed, they are confirmed; otherwise they are cancelled.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

from agentnode import Agent, Node, PermanentError, WorkflowFailedError
from examples.playground import playground

SOLD_OUT = {("room", "Venice")}

agent = Agent(queue="holds")


@agent.task()
async def try_hold(city: str, what: str) -> str:
    """Place a hold. A real provider lets it expire in case the cancellation never arrives."""
    if (what, city) in SOLD_OUT:
        raise PermanentError(f"there is no {what} left in {city}")
    return f"{what} in {city}"


@agent.task(max_attempts=20, on_exhausted="ask")
async def confirm(hold: str) -> str:
    """Confirm a hold. A failure waits for an operator, because others may be confirmed."""
    return f"confirmed {hold}"


@agent.task()
async def cancel_hold(hold: str) -> str:
    return f"released {hold}"


@agent.task()
async def itinerary(confirmed: list[str]) -> str:
    return ", ".join(confirmed)


@agent.workflow()
def reserve_trip(city: str) -> Node[str]:
    flight = try_hold.node(city, "flight").named("hold_flight").compensate(cancel_hold)
    room = try_hold.node(city, "room").named("hold_room").after(flight).compensate(cancel_hold)
    confirmed = [
        confirm.node(flight).named("confirm_flight").after(room),
        confirm.node(room).named("confirm_room"),
    ]
    return itinerary.node(confirmed)


async def main() -> None:
    async with agent.connect():
        for city in ("Lisbon", "Venice"):
            handle = await reserve_trip.start(city, id=city.lower())
            with suppress(WorkflowFailedError):
                await handle.result()
            end = await handle.info()
            print(f"{end.workflow_id} is {end.state}: {end.error or end.result.decode()}")
            for node in end.nodes:
                print(f"  {node.name:<15} {node.state}")


if __name__ == "__main__":
    with playground("examples.try_confirm_cancel"):
        asyncio.run(main())
