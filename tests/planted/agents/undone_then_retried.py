"""A handler undoes a booking after any error, which makes a transient failure final."""

from agentnode import Agent, Context, PermanentError, hours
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
    await cluster.client.tasks.wait([(await book_trip.submit()).task_id], timeout_ms=hours(1))
    assert agency.ledger == ["book flight", "book hotel"]
