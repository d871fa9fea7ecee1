"""A map works on the results of another one, whose queue is deleted before it has finished."""

import pytest

from agentnode import Agent
from coord.client import WorkflowFailedError

ORDERS = [1, 2, 3, 4, 5]


@pytest.fixture
def paid():
    return []


async def start(cluster, paid, *, deletes_at, queue="prices", **options):
    agent = Agent()

    @agent.task(queue="orders")
    async def orders() -> list[int]:
        return ORDERS

    @agent.task(queue="prices")
    async def price(order: int) -> int:
        return order

    @agent.task()
    async def pay(amount: int | list[int] | None = None) -> None:
        paid.append(amount)
        if len(paid) == deletes_at:
            await cluster.client.queues.delete(queue)

    @agent.workflow()
    def payouts():
        return pay.map(price.map(orders.node()), **options)

    cluster.work(agent, slots=1)
    return await payouts.start()


@pytest.mark.parametrize(
    ("options", "first"),
    [({"window": 1}, 1), ({}, 1), ({"batch": 2}, [1, 2])],
    ids=["tasks to be made", "tasks in the queue", "batches in the queue"],
)
async def test_the_map_fails_instead_of_skipping_items(cluster, paid, options, first):
    run = await start(cluster, paid, deletes_at=1, **options)
    with pytest.raises(WorkflowFailedError, match=r"price.*deleted with its queue"):
        await run.result()
    assert paid == [first]


@pytest.mark.parametrize(("queue", "deletes_at"), [("prices", len(ORDERS)), ("orders", 1)])
async def test_the_map_completes_if_it_no_longer_needs_the_queue(cluster, paid, queue, deletes_at):
    run = await start(cluster, paid, deletes_at=deletes_at, queue=queue, window=2)
    await run.result()
    assert paid == ORDERS
