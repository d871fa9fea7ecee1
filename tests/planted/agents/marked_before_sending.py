"""A plain handler marks a reminder as sent before it sends it, so a crash between them loses it."""

from agentnode import Agent, TaskContext
from tests.planted.services import Service

mistaken, corrected = Agent(), Agent()
mail = Service()
reminded: set[str] = set()  # a column in the application's database


def mark(customer: str) -> None:
    reminded.add(customer)


@mistaken.task()
def remind(ctx: TaskContext, customer: str) -> None:
    def send() -> None:
        mail.record(customer, ctx.idempotency_key)

    if customer not in reminded:
        ctx.step(mark, customer)
        ctx.once(send, key="mail", repeatable=True)


@corrected.task(name="remind")
def remind_corrected(ctx: TaskContext, customer: str) -> None:
    def was_reminded() -> bool:
        return customer in reminded

    def send() -> None:
        mail.record(customer, ctx.idempotency_key)

    if not ctx.step(was_reminded):
        ctx.once(send, key="mail", repeatable=True)
        ctx.step(mark, customer)


async def scenario(cluster, agent):
    mail.clear()
    reminded.clear()
    cluster.work(agent)
    for _ in range(2):
        await (await remind.submit("ann")).result()
    assert mail.ledger == ["ann"]
