"""The form that starts a run of a declared task type."""

from __future__ import annotations

import asyncio
import json
from typing import Annotated, Literal

import pytest
from pydantic import Field

from agentnode import Agent, Context, key
from tests.support.dashboard import Page, dashboard

agent = Agent(queue="bank")


@agent.task(labels={"account": key("account")})
async def transfer(
    account: str, cents: Annotated[int, Field(ge=1)], speed: Literal["slow", "fast"] = "slow"
) -> list[object]:
    """Send <b>money</b>."""
    return [account, cents, speed]


@agent.task()
async def shout(text: str) -> str:
    return text.upper()


@agent.task()
async def ping() -> str:
    return "pong"


@agent.task()
async def measure(data: bytes) -> int:
    return len(data)


@agent.mailbox("teller")
async def teller(ctx: Context) -> None:
    await ctx.receive()


def filled(page: Page, **values: str) -> dict[str, str]:
    """Return the fields of a form by the first word of their labels."""
    names = {
        label.text.split()[0].lower(): str(one.attrs["name"])
        for label in page.all("main label")
        for one in label.walk()
        if "name" in one.attrs
    }
    return {names[label]: value for label, value in values.items()}


@pytest.mark.slow
async def test_a_form_validates_and_starts_one_run_with_the_declared_options() -> None:
    async with dashboard() as d:
        tasks = d.cluster.client.tasks
        d.cluster.work(agent)
        await d.cluster.settle()
        url = (await d.get("task-types", search="transfer")).link("Start…")
        page = await d.get(url)
        assert "Send <b>money</b>." in page.text
        for cents, why in (("", "enter a value"), ("x", "enter a number"), ("0", "minimum of 1")):
            refused = await d.press(page, "Start run", status=400, **filled(page, cents=cents))
            assert why in refused["message"]

        fields = filled(page, account="ann", cents="5")
        both = await asyncio.gather(*(d.press(page, "Start run", **fields) for _ in range(2)))
        await d.cluster.settle()
        (task,) = await tasks.list()
        assert {one["goto"] for one in both} == {f"/task?id={task.task_id}"}
        assert (json.loads(task.result), task.labels) == (["ann", 5, "slow"], {"account": "ann"})
        await d.press(await d.get(url), "Start run", **fields)
        assert len(await tasks.list()) == 2

        for name, values, result in (
            ("shout", {"input": 'a "b"'}, 'A "B"'),
            ("ping", {}, "pong"),
            ("measure", {"input": "a\r\nb"}, 3),
        ):
            page = await d.get("start", queue="bank", type=name)
            await d.press(page, "Start run", **filled(page, **values))
            await d.cluster.settle()
            assert json.loads((await tasks.list())[-1].result) == result


async def test_a_form_from_before_a_deploy_is_refused() -> None:
    newer = Agent(queue="bank")

    @newer.task()
    async def shout(volume: int, text: str) -> None: ...

    async with dashboard() as d:
        d.cluster.work(agent)
        await d.cluster.settle()
        page = await d.get("start", queue="bank", type="shout")
        await d.get("start", queue="bank", type="whisper", status=404)
        d.cluster.work(newer)
        await d.cluster.settle()
        refused = await d.press(page, "Start run", status=409, **filled(page, input="3"))
        assert "Reload" in refused["message"]
        assert await d.cluster.client.tasks.list() == []


async def test_a_mailbox_agent_is_started_by_a_message() -> None:
    async with dashboard() as d:
        d.cluster.work(agent)
        await d.cluster.settle()
        page = await d.get("start", queue="bank", type="teller")
        done = await d.press(page, "Send", name="teller/ann", value='"hi"')
        await d.cluster.settle()
        assert (await d.get(done["goto"])).texts(".turn .badge") == ["completed"]
