"""When an approval times out, the handler logs that and continues to the payment."""

from contextlib import suppress

from agentnode import Agent, ApprovalRejectedError, Context, WaitTimeoutError, hours
from coord.client import FailedPreconditionError
from tests.planted.services import Service, post_once

mistaken, corrected = Agent(), Agent()
bank = Service()


@mistaken.task()
async def reimburse(ctx: Context, expense: str) -> None:
    try:
        await ctx.approve("expense", expense, timeout_ms=hours(4))
    except ApprovalRejectedError:
        return
    except WaitTimeoutError:
        ctx.logger.info("the manager did not answer")
    await post_once(ctx, bank, expense, key="pay")


@corrected.task(name="reimburse")
async def reimburse_corrected(ctx: Context, expense: str) -> None:
    try:
        await ctx.approve("expense", expense, timeout_ms=hours(4))
    except ApprovalRejectedError, WaitTimeoutError:
        return
    await post_once(ctx, bank, expense, key="pay")


async def scenario(cluster, agent):
    bank.clear()
    cluster.work(agent)
    handle = await reimburse.submit("a yacht")
    with suppress(FailedPreconditionError):  # the request has expired
        await handle.wait_for_approval("expense")
        await handle.decide("expense", approve=False)
    await handle.result()
    assert bank.ledger == []
