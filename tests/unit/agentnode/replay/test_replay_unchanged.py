"""Code that is not edited: arguments that vary, keys, and data that branches share."""

import asyncio
import functools

import pytest

from agentnode import TaskFailedError
from tests.support.deploys import Deploys
from tests.support.edited_files import EditedApp


@pytest.fixture
async def app(cluster, tmp_path):
    return EditedApp(cluster, tmp_path)


@pytest.fixture
async def deploys(cluster):
    return Deploys(cluster)


def handler(*lines):
    return "@task\nasync def work(ctx: Context):\n" + "".join(f"    {one}\n" for one in lines)


# ---- arguments that vary


async def test_the_date_in_a_paid_prompt_parks_the_run_before_it_pays_again(app):
    app.outside["day"] = "Monday"
    await app.start(
        handler("return await ctx.approve('text', await ctx.step(ask, outside('day')))")
    )
    app.outside["day"] = "Tuesday"
    await app.decide("text")
    assert "argument 'prompt'" in (reason := await app.parked())
    assert "reads something outside a step that varies" in reason
    await app.resolve(keep=True)
    assert (await app.result(), app.ledger) == ("Monday 1", ["ask Monday"])


@pytest.mark.parametrize("start", ["", "order 500000000", "x" * 5_000])
async def test_a_loop_over_other_items_does_not_lose_a_message(app, start):
    app.outside["todo"] = [f"{start}1"]
    await app.start(
        handler(
            "for item in outside('todo'):",
            "    await ctx.send('shop', item)",
            "await ctx.wait('go')",
        )
    )
    app.outside["todo"] = [f"{start}2"]
    await app.signal()
    assert "step 'send' has other data" in await app.parked()


async def test_a_timeout_that_is_not_recorded_cannot_lead_to_the_other_effect(app):
    await app.start("""
        @task
        async def work(ctx: Context):
            try:
                async with asyncio.timeout(8.5):
                    while not await ctx.step(slow_check):
                        await asyncio.sleep(3)
            except TimeoutError:
                await ctx.once(act, "cancel", key="cancel")
            else:
                await ctx.once(act, "ship", key="ship")
            await ctx.wait("go")

        async def slow_check():
            await asyncio.sleep(0 if outside("paid") else 2)
            return outside("paid")
    """)
    app.outside["paid"] = True
    await app.signal()
    assert "'cancel'" in await app.parked()
    assert app.ledger == ["cancel"]


# ---- keys


class Order:
    def __init__(self, name):
        self.name = name


@pytest.mark.slow
@pytest.mark.parametrize(
    "call",
    [
        lambda ctx, app, one: ctx.once(app.pay, one, key="k"),
        lambda ctx, app, one: ctx.once(functools.partial(app.pay, one), key="k"),
        lambda ctx, app, one: ctx.once("k", lambda: app.pay(one)),
        lambda ctx, app, one: ctx.once(app.pay if one == "a" else app.log, "a", key="k"),
        lambda ctx, app, one: ctx.once(lambda order: app.pay(order.name), Order(one), key="k"),
    ],
)
async def test_a_used_key_ends_the_task_for_any_other_effect(deploys, call):
    async def body(ctx):
        for one in "aab":
            await call(ctx, deploys, one)

    await deploys.deploy(body)
    with pytest.raises(
        TaskFailedError, match=r"ReplayError: the key of effect 'k' already belongs"
    ):
        await deploys.result()
    assert deploys.calls == ["pay a"]


async def test_a_fallback_may_use_the_key_of_a_failed_step(deploys):
    async def body(ctx):
        try:
            return await ctx.step(divmod, 1, 0, key="divide")
        except ZeroDivisionError:
            return await ctx.step(divmod, 1, 1, key="divide")

    await deploys.deploy(body)
    assert await deploys.result() == [1, 0]


# ---- what a step is given


async def test_moving_a_step_into_a_thread_keeps_its_identity_and_its_type(app):
    model = "class Page(BaseModel):\n    text: str\n"
    model += "def render(text) -> Page:\n    return Page(text=act(text))\n"
    lines = "page = await ctx.step(render, 'a')", "await ctx.wait('go')", "return page.text"
    await app.start(model + handler(*lines))
    await app.deploy("step(render", "step(asyncio.to_thread, render")
    await app.signal()
    assert (await app.result(), app.ledger) == ("did a", ["a"])


@pytest.mark.parametrize("pause", [0, 3])
async def test_a_replay_does_not_overwrite_what_other_branches_have_changed(deploys, pause):
    async def work(seconds, totals, done):
        await asyncio.sleep(seconds)
        return 10

    async def body(ctx):
        totals, done = {"cents": 0}, []

        async def branch(number):
            cents = await ctx.step(work, number, totals, done, key=str(number))
            await asyncio.sleep(pause and pause - number)
            totals["cents"] += cents
            done.append(number)

        await asyncio.gather(*map(branch, range(4)))
        await ctx.sleep(1_000)
        return totals, sorted(done)

    await deploys.deploy(body)
    assert await deploys.result() == [{"cents": 40}, [0, 1, 2, 3]]
