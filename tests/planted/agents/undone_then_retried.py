"""A handler undoes a booking after any error, and its retry replays that booking as done."""

from agentnode import Agent, Context, PermanentError
from tests.planted.services import Service, post_once

mistaken, corrected = Agent(), Agent()
agency = Service()


@mistaken.task()
async def book_trip(ctx: Context) -> None:
    await post_once(ctx, agency, "book flight", key="flight")
    try:
        await post_once(ctx, agency, "book hotel", key="hotel")
    except Exception:
        await post_once(ctx, agency, "cancel flight", key="undo")
        raise


@corrected.task(name="book_trip")
async def book_trip_corrected(ctx: Context) -> None:
    await post_once(ctx, agency, "book flight", key="flight")
    try:
        await post_once(ctx, agency, "book hotel", key="hotel")
    except PermanentError:
        await post_once(ctx, agency, "cancel flight", key="undo")
        raise


async def scenario(cluster, agent):
    agency.clear()
    cluster.work(agent)
    await (await book_trip.submit()).result()
    assert agency.ledger == ["book flight", "book hotel"]
