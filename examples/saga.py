"""Book a trip completely or not at all with a saga: `scripts/example saga`.

Each booking has a compensation. If a later task fails, the cluster undoes the bookings in reverse
order, including those of the child workflow. The handlers then report the outcome.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

from pydantic import BaseModel

from agentnode import Agent, Node, PermanentError, WorkflowEnd, WorkflowFailedError, minutes
from examples.playground import playground

agent = Agent(queue="saga")


class Trip(BaseModel):
    traveller: str
    card: str


# Real tasks call a provider here. They can run more than once, so they wrap the call in
# `ctx.once` and send `ctx.idempotency_key` with it.


@agent.task()
async def book_flight(trip: Trip) -> str:
    return f"flight for {trip.traveller}"


@agent.task()
async def book_room(trip: Trip) -> str:
    return f"room for {trip.traveller}"


@agent.task()
async def book_car(trip: Trip) -> str:
    return f"car for {trip.traveller}"


@agent.task()
async def cancel(booking: str) -> str:
    """A compensation receives the result of the task that it undoes."""
    return f"cancelled the {booking}"


@agent.task()
async def charge(trip: Trip) -> str:
    if trip.card == "expired":
        raise PermanentError("the card has expired")
    return f"{trip.traveller} has paid"


@agent.task()
async def apologize(end: WorkflowEnd[Trip]) -> str:
    return f"Sorry, {end.input.traveller}: {end.error}"


@agent.task()
async def close_case(end: WorkflowEnd[Trip]) -> str:
    return f"case {end.id} is closed as {end.state}"


@agent.workflow()
def stay(trip: Trip) -> Node[str]:
    room = book_room.node(trip).compensate(cancel)
    return book_car.node(trip).after(room).compensate(cancel)


@agent.workflow(deadline=minutes(10), on_failure=apologize, on_exit=close_case)
def book_trip(trip: Trip) -> Node[str]:
    flight = book_flight.node(trip).compensate(cancel)
    return charge.node(trip).after(stay.node(trip).after(flight))


async def main() -> None:
    async with agent.connect() as client:
        for trip in (Trip(traveller="Ann", card="valid"), Trip(traveller="Bob", card="expired")):
            handle = await book_trip.start(trip, id=f"trip-{trip.traveller.lower()}")
            with suppress(WorkflowFailedError):
                await handle.result()
            print(f"{handle.workflow_id} is {await handle.status()}")
            for node in (await handle.info()).nodes:
                print(f"  {node.name:<12} {node.state}")
            for handler in await handle.wait_for_handlers():
                task = await client.tasks.get(handler.task_ids[0])
                print(f"  {handler.name:<12} {task.result.decode()}")


if __name__ == "__main__":
    with playground("examples.saga"):
        asyncio.run(main())
