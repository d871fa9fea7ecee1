"""Random deploys, rollbacks and changes of a setting, under every kind of run. From one restart to
the next, a run must be parked or use one edition alone, as the application's own ledger shows.

The same story runs on `agentnode run`, and for many more seeds on an in-memory cluster."""

import asyncio
import json
import os
import random
import shutil
from collections import defaultdict
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from coord.client import Client, TaskState
from tests.support.agent_processes import agent
from tests.support.releases import KEY, Site
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]

APP = (Path(__file__).parents[1] / "support/edition_app.py").read_text()
KINDS = "single", "parent", "flow", "restarting", "scheduled", "desk"
ACTIVE = TaskState.READY, TaskState.SCHEDULED, TaskState.CLAIMED


def load(edition):
    variables = {"__name__": "app"}
    exec(APP.replace("EDITION", edition), variables)
    return variables


class Processes:
    """Each edition has its own folder, which exists only while that edition is deployed."""

    def __init__(self, client, base, *, pins):
        self.client, self.base, self.running = client, base, AsyncExitStack()
        self.options = [] if pins else ["--no-pin-releases"]

    async def deploy(self, edition):
        await self.running.aclose()
        (folder := self.base / edition).mkdir()
        self.running.callback(shutil.rmtree, folder)
        (folder / "app.py").write_text(APP.replace("EDITION", edition))
        own = {"COORD_ENDPOINTS": ",".join(self.client.endpoints), "COORD_RELEASE_KEY": KEY}
        started = agent(folder, "run", "app.py", *self.options, env=os.environ | own)
        worker = await self.running.enter_async_context(started)
        await eventually(lambda: "worker started" in worker.log, timeout_s=120)


class InMemory:
    """`Site` runs an earlier release's agent as it was loaded, so each deploy loads them all."""

    def __init__(self, site, *, pins):
        self.site, self.client, self.pins, self.editions = site, site.client, pins, {}

    async def deploy(self, edition):
        site = self.site
        if site.workers is not None:
            await site.workers.stop()
        site.keeper.agents = {name: load(one)["agent"] for name, one in self.editions.items()}
        if self.pins:
            self.editions[await site.deploy(load(edition)["agent"], label=edition)] = edition
        else:
            site.workers = site.cluster.work(load(edition)["agent"])
            await site.wait()


class Story:
    def __init__(self, workers, seed, ledger, monkeypatch):
        self.workers, self.client, self.random = workers, workers.client, random.Random(seed)
        self.ledger, self.monkeypatch = ledger, monkeypatch
        self.editions, self.edition, self.tone = [], "", "tone 0"
        self.runs = set()
        self.began = {}  # the edition, for the runs that start immediately
        ledger.touch()
        monkeypatch.setenv("LEDGER", str(ledger))

    async def play(self, deploys):
        changes = ["rollback", "setting", "edit"] * deploys
        changes = self.random.sample(changes[: deploys - 2], deploys - 2)
        for change in "edit", "edit", *changes:
            await self.deploy(change)
            await self.start_all()
            await self.wake(await self.waiting(share=0.6))
            await self.settle()
            active = await self.waiting(share=0.3)
            await self.start_all()  # these wait through the next deploy
            await self.wake(active)  # and these may be running during it
        await self.settle()
        while waiting := await self.waiting(share=1):
            await self.wake(waiting)
            await self.settle()

    async def deploy(self, change):
        if change == "edit":
            self.editions.append(f"edition-{len(self.editions)}")
            self.edition = self.editions[-1]
        elif change == "rollback":
            self.edition = self.random.choice([one for one in self.editions if one != self.edition])
        else:
            self.tone = "tone 1" if self.tone == "tone 0" else "tone 0"
        self.monkeypatch.setenv("TONE", self.tone)
        self.app = load(self.edition)
        await self.workers.deploy(self.edition)
        async with asyncio.timeout(60):
            while not await self.client.schedules.list():  # noqa: ASYNC110
                await asyncio.sleep(0.05)

    async def start_all(self):
        async with self.app["agent"].connect(self.client):
            for kind in self.random.sample(KINDS, len(KINDS)):
                await self.start(kind)
        await self.settle()

    async def start(self, kind):
        is_tuned = kind in ("single", "parent", "flow") and self.random.random() < 0.4
        run = f"{'tuned ' * is_tuned}{kind} {len(self.runs)}"
        if kind == "scheduled":
            run = f"scheduled {await self.client.schedules.trigger('leap-day')}"
        elif kind == "desk":
            await self.client.mailboxes.send(f"desk/{self.random.randrange(3)}", run)
        else:
            await (self.app[kind].start if kind == "flow" else self.app[kind].submit)(run)
        self.runs |= {run, f"{run} again"} if kind == "restarting" else {run}
        if kind != "desk":  # a message may wait for an earlier turn
            self.began[run] = self.edition

    async def tasks(self, *states):
        return await self.client.tasks.list("default", states, limit=1_000)

    async def waiting(self, share):
        found = [one for one in await self.tasks(TaskState.SUSPENDED) if "go" in one.waits_for]
        return [one for one in found if self.random.random() < share]

    async def wake(self, tasks):
        for one in tasks:
            await self.client.tasks.signal(one.task_id, "go")

    async def settle(self):
        async with asyncio.timeout(120):
            while not all(one.parked for one in await self.tasks(*ACTIVE)):  # noqa: ASYNC110
                await asyncio.sleep(0.1)

    async def problems(self):
        editions, ended = defaultdict(list), set()
        for run, event, edition in map(json.loads, self.ledger.read_text().splitlines()):
            editions[run].append(edition)
            ended.update([run] * (event == "end"))
        found = [f"{run} has mixed {used}" for run, used in editions.items() if len({*used}) > 1]
        for run, edition in self.began.items():
            if editions[run][:1] != [edition]:
                found.append(f"{run} did not begin on {edition}")
        blocked = self.runs - ended
        untuned = sorted(run for run in blocked if not run.startswith("tuned"))
        found += [f"{run} has not finished, although it reads no setting" for run in untuned]
        parked = [one for one in await self.tasks(*ACTIVE) if one.parked]
        if len(parked) != len(blocked):
            found.append(f"{len(blocked)} runs have not finished, but {len(parked)} are parked")
        return found


@pytest.fixture
def problems_of(tmp_path, monkeypatch):
    async def play(workers, seed, deploys):
        story = Story(workers, seed, tmp_path / "ledger", monkeypatch)
        await story.play(deploys)
        return await story.problems()

    return play


@pytest.fixture
def site(cluster):
    found = Site(cluster)
    with found.keeper.patch:
        yield found


def long(*values):
    return pytest.param(*values, marks=[pytest.mark.long, pytest.mark.timeout(900)])


@pytest.mark.parametrize(("seed", "deploys"), [(0, 5), *[long(seed, 20) for seed in range(1, 21)]])
async def test_no_run_mixes_editions(site, problems_of, seed, deploys):
    assert await problems_of(InMemory(site, pins=True), seed, deploys) == []


async def test_workers_that_do_not_pin_are_caught_in_every_kind_of_run(site, problems_of):
    found = await problems_of(InMemory(site, pins=False), 0, 2)
    mixed = {one.removeprefix("tuned ").split()[0] for one in found if "has mixed" in one}
    assert mixed == set(KINDS)


@pytest.mark.parametrize(
    ("seed", "deploys", "pins"),
    [(0, 2, True), long(0, 2, False), *[long(seed, 11, True) for seed in range(1, 4)]],
)
async def test_real_workers_mix_editions_only_without_pinning(
    tmp_path, problems_of, seed, deploys, pins
):
    async with local_node() as node, Client(node.address) as client:
        workers = Processes(client, tmp_path, pins=pins)
        async with workers.running:
            found = await problems_of(workers, seed, deploys)
    if pins:
        assert found == []
    else:
        assert any("has mixed" in one for one in found)
