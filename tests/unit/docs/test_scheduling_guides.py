"""The snippets of the scheduling guides run."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest

from agentnode import Agent, Context, Overloaded, gather, key
from coord.client import Budget
from coord.testing import LocalCluster
from tests.support.page_reader import Reader
from tests.support.pages import Page

ROUTING = Page(
    "guides/scheduling.md",
    "",
    "Require labels and resources",
    "Affinity",
    "Balance the load",
    "Start tasks together",
)
FAIRNESS = Page("guides/scheduling.md", "Priority and fairness")


@pytest.fixture
def reader(cluster: LocalCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Reader:
    monkeypatch.chdir(tmp_path)
    return Reader(cluster)


async def test_routing(reader: Reader) -> None:
    printed = await reader.follow(ROUTING)
    assert "intro.png" in printed
    assert "outro.png" in await reader.shell.run(
        """coord task submit --queue media --type render --payload '"outro"' """
        "--require 'version>=2.1' --refuse-infeasible --wait"
    )
    task = await reader.modules["media.py"].thumbnail.submit("ada", "cat")
    assert await task.result() == "ada/cat"
    assert (await task.info()).spec.affinity_key == "ada"


async def test_limits(cluster: LocalCluster, reader: Reader) -> None:
    assert "HELLO" in await reader.follow(Page("guides/rate-limits.md"))
    guide, client = reader.modules["llm.py"], cluster.client
    assert await (await guide.summarize.submit("text")).result() == "TEXT"
    assert (await client.limits.get("tokens")).spent == 1_200
    assert await (await guide.research.submit(["a", "b"])).result() == ["A", "B"]

    await client.limits.pause("per-user", key="ada")
    translate = guide.translate.options(limits={"per-user": 1}, labels={"user": key("text")})
    ada, bob = await translate.submit("ada"), await translate.submit("bob")
    assert await bob.result() == "BOB"
    assert [one.kind for one in (await client.tasks.explain(ada.task_id)).blocked_by] == ["pause"]


async def test_overloads_waive_the_estimate(cluster: LocalCluster) -> None:
    agent = Agent()

    def call_provider(overloads: list[Overloaded]) -> None:
        if overloads:
            raise overloads.pop()

    of_task, of_block = [Overloaded()] * 3, [Overloaded()] * 3

    @agent.task(limits={"tokens": 100})
    async def whole_task() -> None:
        call_provider(of_task)

    @agent.task()
    async def one_block(ctx: Context) -> None:
        async with ctx.limit("tokens", cost=10):
            call_provider(of_block)

    await cluster.client.limits.set("tokens", budget=Budget(1_000))
    cluster.work(agent)
    await gather(await whole_task.submit(), await one_block.submit())
    assert (await cluster.client.limits.get("tokens")).spent == 100 + 10


async def test_a_backlog_does_not_starve_others(
    cluster: LocalCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    guide = FAIRNESS.module()
    tasks = await guide.export.map(["acme"] * 10 + ["globex"])
    tasks.append(await guide.export.options(priority=5).submit("urgent"))
    cluster.work(guide.agent, slots=1)
    await gather(*tasks)
    served = re.findall(r"exported for (\w+)", capsys.readouterr().out)
    assert served[:3] == ["urgent", "acme", "globex"]


async def test_the_queue_settings(cluster: LocalCluster, reader: Reader) -> None:
    task_id = (await reader.follow(FAIRNESS)).split()[-1]
    guide: Any = FAIRNESS.module()
    cluster.work(guide.agent)
    assert await guide.export.handle(task_id).result() is None


async def test_explaining_a_wait(reader: Reader) -> None:
    printed = await reader.shell.run(
        "coord limit set renderer --slots 2\ncoord limit pause renderer --for 1min\n"
        "task=$(coord task submit --queue media --type render --limit renderer)\n"
        "coord task explain $task -o json"
    )
    assert '"kind": "pause"' in printed
    assert "wanted_workers" in await reader.shell.run("coord queue stats media -o json")
