"""The state that an agent of the last release has stored, after a deploy has renamed a field."""

import pytest

from coord.client import Client
from coord.core.tasks.parking import parked_reason
from tests.compat.test_check_keep import Site
from tests.support.old_build import NEW
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = pytest.mark.long

APP = """
from pydantic import BaseModel

from agentnode import Agent, Context

agent = Agent()


class Wallet(BaseModel):
    credit: int = 0


@agent.mailbox("wallet")
async def wallet(ctx: Context, state: Wallet = Wallet()) -> None:
    message = await ctx.receive_message(returns=int)
    state = Wallet(credit=state.credit + message.value)
    await ctx.reply(message, state.credit)
    ctx.restart(state)
"""


async def test_a_renamed_field_parks_the_agent_until_a_rollback(old, tmp_path):
    (tmp_path / "before.py").write_text(APP, "utf-8")
    (tmp_path / "after.py").write_text(APP.replace("credit", "balance"), "utf-8")
    async with local_node() as node, Client(node.address) as client:
        site, tasks = Site(node, client, tmp_path), node.server.backend.state.tasks
        async with site.working(old, "before.py"):
            await client.mailboxes.request("wallet/ann", 500, wait_ms=60_000)
            await eventually(lambda: all(one.wait for one in tasks.values()))
        await client.mailboxes.send("wallet/ann", 1)
        async with site.working(NEW, "after.py"):
            await eventually(lambda: any(map(parked_reason, tasks.values())))
        assert "would drop the field 'credit'" in (await client.tasks.list("default"))[0].parked
        async with site.working(old, "before.py"):
            assert (await client.mailboxes.request("wallet/ann", 20, wait_ms=60_000)).json() == 521
