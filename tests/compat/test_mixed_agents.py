"""Agents of every release take turns at the same tasks, and no effect or step runs twice."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest

from coord.client import Client, TaskState
from coord.core.base.levels import HIGHEST_LEVEL, JOURNALS_LEVEL
from tests.support.any_agent import AnyAgent, agent_of, lines_of, submit_order
from tests.support.old_build import NEW, OLD_COMMITS, Build
from tests.support.rpc import local_node

pytestmark = pytest.mark.slow

VERSIONS = (
    "0.1.0",
    "0.2.0",
    "0.3.0",
)  # that introduced a journal format; this build keeps the last


@pytest.fixture(scope="module")
def agents(releases: dict[str, Build]) -> Iterator[list[AnyAgent]]:
    builds = [*(releases[commit] for commit in OLD_COMMITS), NEW]
    with ExitStack() as stack:
        yield [stack.enter_context(agent_of(build)) for build in builds]


@dataclass
class Order:
    """`needs` is the oldest agent that can read what the earlier ones have recorded."""

    task_id: str
    file: Path
    has_step: bool
    needs: int = 0


async def outcome(client: Client, order: Order, worker: str) -> str:
    """Return "ran" once the worker has run the task, or the explanation why it may not."""
    async with asyncio.timeout(60):
        while True:
            found = await client.tasks.explain(order.task_id)
            if found.state is TaskState.DEAD:
                assert "a later step fails" in found.summary
                return "ran"
            if f"worker {worker} released it" in found.summary:
                return found.summary
            await asyncio.sleep(0.1)


async def take_turn(client: Client, orders: list[Order], age: int, name: str, level: int) -> None:
    for order in orders:
        found = await outcome(client, order, name)
        if age < order.needs:
            assert f"waits for a worker of {VERSIONS[order.needs]} or later" in found
            continue
        assert found == "ran"
        if level >= JOURNALS_LEVEL and not order.needs:  # the first agent with a journal sets it
            order.needs = min(age, len(VERSIONS) - 1 if order.has_step else 1)
        steps = ["priced"] if order.has_step and order.needs else []
        assert sorted(lines_of(order.file)) == ["paid", *steps]


def raised_at(*levels: int, long: bool = True) -> object:
    marks = [pytest.mark.long] if long else []
    return pytest.param(levels, marks=marks, id="-".join(map(str, dict.fromkeys(levels))))


@pytest.mark.parametrize(
    "levels",
    [
        raised_at(0, 0, 7, 8, 9, 10, 11, 12, 13, 13, *[HIGHEST_LEVEL] * 8, long=False),
        *(raised_at(*[level] * 19) for level in range(HIGHEST_LEVEL + 1)),
    ],
)
async def test_agents_take_turns(
    agents: list[AnyAgent], levels: tuple[int, ...], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each turn has a feature level, adds new tasks, and retries all earlier ones."""
    monkeypatch.setattr("coord.node.runtime.level_keeper.LevelKeeper.lead", lambda _: None)
    orders: list[Order] = []
    async with local_node() as node, Client(node.address) as client:
        for turn, level in enumerate(levels):
            if level:
                await client.cluster.raise_level(level)
            for order in orders:
                if (await client.tasks.get(order.task_id)).state is TaskState.DEAD:
                    await client.tasks.retry(order.task_id)
            for step in {False, level >= JOURNALS_LEVEL}:
                file = tmp_path / f"{turn}-{step}"
                orders.append(Order(await submit_order(client, file, step=step), file, step))
            age, name = turn % len(agents), f"turn-{turn}"
            async with agents[age].working(node.address, name):
                await take_turn(client, orders, age, name, level)
