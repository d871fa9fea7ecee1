"""A mailbox with messages or state is deleted only by force."""

import pytest

from agentnode import Agent, Context, PermanentError
from coord.client import FailedPreconditionError
from tests.support.deployments import checked_cluster

agent = Agent()


@agent.mailbox("wallet")
async def wallet(ctx: Context, balance: int = 0) -> None:
    amount = await ctx.receive(returns=int)
    if amount < 0:
        raise PermanentError("no debts")
    if amount:
        ctx.restart(balance + amount)


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        running.work(agent)
        await running.settle()
        yield running


@pytest.mark.parametrize("idle_s", [1, 86_400])
@pytest.mark.parametrize(
    ("name", "amount"),
    [("inbox", 1), ("wallet/ann", 100), ("wallet/ann", -1)],
    ids=["unread", "state", "dead letter"],
)
async def test_what_would_be_lost_needs_force(cluster, name, amount, idle_s):
    client = cluster.client
    await client.mailboxes.send(name, amount)
    await cluster.advance(idle_s)
    for delete in client.mailboxes.delete(name), client.topics.delete(f"mailbox/{name}"):
        with pytest.raises(FailedPreconditionError, match="force the deletion"):
            await delete
    assert await client.mailboxes.delete(name, force=True)
    assert not await client.mailboxes.delete(name)


async def test_an_empty_mailbox_needs_no_force(cluster):
    mailboxes = cluster.client.mailboxes
    await mailboxes.send("inbox", 1)
    await mailboxes.receive("inbox")
    for amount in 100, 0:  # the agent returns, and so has no state any more
        await mailboxes.send("wallet/ann", amount)
    await cluster.advance(1)
    assert [await mailboxes.delete(one) for one in ("inbox", "wallet/ann")] == [True, True]
