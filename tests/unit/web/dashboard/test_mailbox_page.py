"""The page of a mailbox agent."""

from __future__ import annotations

from agentnode import Agent, Context, PermanentError
from coord.integrations.usage import charge_usage, set_price
from tests.support.dashboard import Page, dashboard
from tests.support.showcase import HOSTILE

set_price("cart-model", input=10, output=0)
agent = Agent()


@agent.task()
async def reserve(ctx: Context, item: str) -> None:
    charge_usage(ctx, None, {"input_tokens": 1_000, "output_tokens": 0}, model="cart-model")


@agent.mailbox("cart")
async def cart(ctx: Context, said: tuple[dict[str, str], ...] = ()) -> None:
    item = await ctx.receive(returns=str)
    if item == "jam":
        raise PermanentError("jam is sold out")
    await ctx.call(reserve, item)
    charge_usage(
        ctx, None, {"input_tokens": len(said) + 10, "output_tokens": 0}, model="cart-model"
    )
    if item == "gold":
        await ctx.approve("price", item)
    ctx.restart((*said, {"role": "user", "content": item}))


async def test_the_state_turns_and_dead_letters_of_an_agent() -> None:
    async with dashboard() as d:
        d.cluster.work(agent)

        async def after(*items: str) -> Page:
            for item in items:
                await d.cluster.client.mailboxes.send("cart/ann", item)
                await d.cluster.advance(5)
            return await d.get("mailbox", name="cart/ann")

        page = await after("tea", HOSTILE, "jam")
        assert page.texts(".message p") == ["tea", HOSTILE]
        assert page.texts(".turn .badge") == ["dead", "completed", "completed"]
        assert "jam is sold out" in page.texts("tbody tr")[0]
        await d.press(page, "Discard")

        page = await after("milk")
        assert page.texts(".heading .badge") == ["idle"]
        assert page.texts(".message p") == ["tea", HOSTILE, "milk"]
        assert [row.texts("a").count("reserve") for row in page.all(".turn")] == [1, 0, 1, 1]
        assert [one.split(" · ")[1] for one in page.texts(".turn p")] == ["12 in", "11 in", "10 in"]
        assert "$0.0303" in page.texts(".stat strong")
        assert "$0.0303" in (await d.get(page.link("Model cost"))).texts(".stat strong")
        assert '"milk"' in (await d.get(page.link("reserve"))).texts("pre")

        page = await after("gold", "salt")
        assert page.texts(".card header h2")[:2] == ["Current turn", "Unread messages"]
        turn = await d.get(str(page.all(".subtitle a.mono")[0].attrs["href"]))
        assert turn.texts(".tree a") == ["receive cart/ann", "reserve", "price"]
        await d.get("mailbox", name="cart/an", status=404)
