"""Paused runs, cleanups and pinned releases survive an upgrade, and its rollback.

Each stage starts runs that have a step running while nodes or workers are replaced. Each run then
rests until an operator acts on it, at the end of that stage or of a later one. So either release
continues what the other has begun. The ledger must show every event once, in order, and written by
the deploy that started the run."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import product
from pathlib import Path
from typing import NamedTuple
from unittest.mock import Mock

import pytest

from coord.client import Client, TaskState
from tests.compat.rolling import Start
from tests.compat.staged_upgrade import STAGES, Site, upgrade
from tests.support.faults import endpoints, equal_digests
from tests.support.old_build import Build


class Story(NamedTuple):
    then: str  # the argument of `experiment` in `pinned_app.py`
    before: list[str]  # the events before the operator acts
    action: str
    after: list[str]


WORKED = ["rent", "begin", "end"]
PAID = [*WORKED, "pay"]
COMPLETED = ["delete machine of completed run", "delete disk of completed run"]
CANCELLED = ["delete machine of cancelled run", "delete disk of cancelled run"]
STORIES = {
    "waiting": Story("wait", PAID, "signal", ["report", *COMPLETED]),
    "waiting-cancelled": Story("wait", PAID, "cancel", CANCELLED),
    "paused": Story("report", WORKED, "resume", ["pay", "report", *COMPLETED]),
    "paused-cancelled": Story("report", WORKED, "cancel", CANCELLED),
    "dead": Story("fail", PAID, "retry", ["report", *COMPLETED]),
    "dead-cancelled": Story("fail", PAID, "cancel", CANCELLED),
    "cleaning": Story("return", WORKED, "confirm", COMPLETED),
}


class Run(NamedTuple):
    task_id: str
    story: Story
    edition: str
    last_stage: int  # the operator acts at its end


class PinnedSite(Site):
    app, option = "pinned_app.py", "--pin-releases"

    def __init__(self, client: Client, folder: Path, stack: AsyncExitStack) -> None:
        super().__init__(client, folder, stack)
        self.stages_done = 0
        self.runs: dict[str, Run] = {}
        self.expected: dict[str, list[str]] = {}  # each run's events so far

    def missing_events(self) -> dict[str, list[str]]:
        """Return what the ledger still lacks. AssertionError if it has anything unexpected."""
        missing = {name: list(events) for name, events in self.expected.items()}
        for row in self.rows(*self.runs):
            assert missing[row.run][:1] == [row.event], self.rows(row.run)
            assert row.detail == self.runs[row.run].edition, row
            del missing[row.run][0]
        return {name: events for name, events in missing.items() if events}

    async def until_expected(self, condition: Callable[[set[TaskState]], bool]) -> None:
        """Wait for the expected events, and for a condition on the states of all tasks."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + 240
        while True:
            tasks = await self.client.tasks.list("upgraded")
            assert not [task.parked for task in tasks if task.parked]
            missing, states = self.missing_events(), {task.state for task in tasks}
            if not missing and condition(states):
                return
            assert loop.time() < deadline, (missing, states)
            await asyncio.sleep(0.5)

    async def until_idle(self) -> None:
        await self.until_expected(lambda states: not states & {TaskState.READY, TaskState.CLAIMED})

    async def act(self, name: str, run: Run) -> None:
        tasks = self.client.tasks
        match run.story.action:
            case "signal":
                await tasks.signal(run.task_id, "continue")
            case "cancel":
                await tasks.cancel(run.task_id)
            case "resume":
                await tasks.resume(run.task_id)
            case "retry":
                (self.folder / f"{name} repaired").touch()
                await tasks.retry(run.task_id)
            case "confirm":
                await self.client.boards.named("provider").set(name, True)
        self.expected[name] = run.story.before + run.story.after

    @asynccontextmanager
    async def stage(self, name: str) -> AsyncIterator[None]:
        started = {}
        for (kind, story), last in product(STORIES.items(), range(self.stages_done, STAGES)):
            label = f"{kind}-{self.stages_done}-{last}"
            task_id = await self.submit("experiment", run=label, gate=name, then=story.then)
            started[label] = Run(task_id, story, self.edition, last)
        self.runs |= started
        self.expected |= {label: ["rent", "begin"] for label in started}
        await self.until_expected(lambda states: TaskState.CLAIMED in states)
        for label, run in started.items():
            if label.startswith("paused"):
                await self.client.tasks.pause(run.task_id)
        yield
        assert not self.missing_events()
        (self.folder / name).touch()
        self.expected |= {label: run.story.before for label, run in started.items()}
        await self.until_drained()
        await self.until_idle()
        for label, run in self.runs.items():
            if run.last_stage == self.stages_done:
                await self.act(label, run)
        await self.until_idle()
        self.stages_done += 1


@pytest.mark.parametrize(
    ("event", "edition"),
    [("begin", "deploy-1"), ("pay", "deploy-1"), ("end", "deploy-2")],
    ids=["repeated step", "effect during a pause", "lost pin"],
)
def test_a_planted_event_is_caught(tmp_path: Path, event: str, edition: str) -> None:
    site = PinnedSite(Mock(Client), tmp_path, AsyncExitStack())
    site.runs["run"], site.expected["run"] = Run("t1", STORIES["paused"], "deploy-1", 0), WORKED

    def note(event: str, edition: str = "deploy-1") -> None:
        with (tmp_path / "ledger").open("a") as ledger:
            print(json.dumps(["run", event, "", edition]), file=ledger)

    note("rent")
    note("begin")
    assert site.missing_events() == {"run": ["end"]}
    note(event, edition)
    with pytest.raises(AssertionError):
        site.missing_events()


@pytest.mark.integration
@pytest.mark.long
@pytest.mark.timeout(1_200)
@pytest.mark.parametrize("ending", ["rollback", "raise"])
async def test_pinned_and_paused_runs_survive_a_rolling_upgrade(
    start: Start, old: Build, tmp_path: Path, ending: str
) -> None:
    nodes = start(old, True, 3)
    async with (
        Client(endpoints(nodes.cluster), timeout_ms=60_000) as client,
        AsyncExitStack() as stack,
    ):
        site = PinnedSite(client, tmp_path, stack)
        await upgrade(site, nodes, old, ending)
        await site.until_expected(lambda found: found == {TaskState.COMPLETED, TaskState.CANCELLED})
        assert not await client.locks.list()
    for name, run in site.runs.items():
        assert [row.event for row in site.rows(name)] == run.story.before + run.story.after
    await equal_digests(nodes.cluster)
