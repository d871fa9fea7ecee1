"""Two laws about runs that should be idle, for every origin, feature and adapter:

- Once a paused run's steps and graph nodes have ended, the provider's ledger stays still.
- A run that waits for 30 days holds no worker, and its journal does not grow.

They need their own clock, so they are not among the laws that judge every case."""

import asyncio
import contextlib
from collections import Counter
from itertools import product

import pytest

from agentnode import current_context, days
from agentnode.handler.admission import Admission
from coord.client import Budget, TaskState
from tests.combination.cases import in_order
from tests.combination.catalog import FEATURES, ORIGINS
from tests.combination.parts import Feature
from tests.combination.trial import Trial
from tests.combination.world import QUEUE
from tests.support.deployments import check_state
from tests.support.extras import needs_extra

pytestmark = pytest.mark.slow

ADAPTERS = ("subgraph", "langgraph", "pydantic_ai", "openai_agents")
WAITS = ("budget", "pause", "signal", "sleep")
LONGEST_STEP_S = 300


@pytest.fixture(autouse=True)
def _rare_rechecks(monkeypatch):
    """The cluster looks at a blocked tenant each minute, which would take most of the test time."""
    monkeypatch.setattr("coord.core.scheduling.limits.keys._RECHECK_MS", days(1))


def trial_of(case: str, *more: type[Feature]) -> Trial:
    """Return a trial with a single order. Its case has no event, and may have an adapter."""
    names = case.split("+")
    trial = Trial("+".join(in_order({*names, "pause"} - {*ADAPTERS})))
    for name in set(names) & {*ADAPTERS}:
        needs_extra("langgraph", "openai-agents", "pydantic-ai")
        from tests.combination import adapters

        more = (adapters.ADAPTERS[name], *more)
    trial.features |= {one.name: one(trial) for one in more}
    minutes = (3, 4) if trial.has("hit") else (3,)  # the cache answers the first of these
    trial.timetable = [one for one in trial.timetable if one.minute in minutes]
    trial.runs = [*trial.timetable]
    trial.parts = [trial.origin, *trial.features.values()]
    return trial


async def unfinished(trial):
    return [one for one in await trial.client.tasks.list(QUEUE) if not one.finished]


class Pauses(Feature):
    """Pauses the runs again and again, so that a pause meets them inside every feature."""

    name = "pauses"

    async def prepare(self):
        self.violations, self.count = [], 0

    async def accompany(self):
        await self.trial.until(4.2)
        while roots := await self.pause():
            self.count, calls = self.count + 1, self.trial.model.calls
            await asyncio.sleep(0.1)
            before = len(calls)
            await asyncio.sleep(LONGEST_STEP_S)
            await self.trial.observe()
            tasks = [one for one in self.trial.tasks.values() if self.is_below(one, roots)]
            ids = {one.task_id for one in tasks}
            self.violations += [f"the ledger got {c}" for c in calls[before:] if c.task_id in ids]
            claimed = [one.task_id for one in tasks if one.state is TaskState.CLAIMED]
            self.violations += [f"{one} holds a worker" for one in claimed]
            for root in roots:
                await self.client.tasks.resume(root)
            await asyncio.sleep(17)
            if self.count == 30:
                return

    async def pause(self):
        await self.trial.observe()
        roots = [one.task_id for one in self.trial.work if not one.finished]
        for root in roots:
            await self.client.tasks.pause(root)
        return roots

    def is_below(self, task, roots) -> bool:
        return task.task_id in roots or task.paused_by in roots


def unanswered(trial) -> list[str]:
    ends = TaskState.COMPLETED, TaskState.CANCELLED  # some features replace runs
    stuck = [one for one in trial.work if one.state not in ends]
    found = [f"{t.task_id} is {t.state.name}: {t.parked or t.last_error}" for t in stuck]
    return found if any(run.answer for run in trial.runs) else [*found, "no run has an answer"]


async def a_pause_stops_the_spending(case: str) -> list[str]:
    trial = trial_of(case, Pauses)
    async with trial.finished():
        pauses = trial.features["pauses"]
        assert pauses.count
        calls = Counter(one.task_id for one in trial.model.calls if one.stage == "agent")
        repeated = [f"{task} repeated a call" for task, count in calls.items() if count > 3]
        return pauses.violations + repeated + unanswered(trial)


async def request() -> None:
    admission = Admission(current_context(), {"spent": 1})
    try:
        await admission.wait()
    finally:
        admission.release()


async def write(root) -> None:
    (root / "draft").write_text("x")


class LongWait(Feature):
    """Each run waits inside the blocks of the case's features. For "person", its agent does."""

    name = "wait"
    kind = ""
    has_begun = has_ended = False

    async def prepare(self):
        await self.client.limits.set("spent", budget=Budget(10**6, hard=True), by="tenant")

    async def accompany(self):
        """This follows the origin's warm-up, whose runs must finish."""
        self.has_begun = True
        for tenant in self.trial.tenants:
            await self.client.limits.set_key_budget("spent", tenant, 0)

    async def between_calls(self, ctx, program, answer):
        if not self.has_begun:
            return
        async with contextlib.AsyncExitStack() as blocks:
            if self.trial.has("lock"):
                await blocks.enter_async_context(ctx.lock(f"wait/{answer.order.tenant}"))
            if self.trial.has("workspace"):
                await ctx.step(write, await blocks.enter_async_context(ctx.workspace()))
            if self.kind == "signal":
                await ctx.wait("go")
            elif self.kind == "sleep":
                await ctx.sleep(days(31))
            elif self.kind == "budget":
                await ctx.step(request)
            elif self.kind == "pause":
                if not self.has_ended:
                    await self.client.tasks.pause(ctx.task_id)
                for seconds in 1, 2:
                    await ctx.step(asyncio.sleep, seconds)

    async def end(self):
        self.has_ended, tasks = True, self.client.tasks
        for tenant in self.trial.tenants:
            await self.client.limits.set_key_budget("spent", tenant, 10**6)
        for task in await unfinished(self.trial):
            await tasks.signal(task.task_id, "go", True)
            await tasks.resume(task.task_id)
        for name in self.trial.features.keys() & ADAPTERS:
            await self.trial.features[name].approve()


async def waiting_is_free(case: str, kind: str) -> list[str]:
    trial = trial_of(case, LongWait)
    wait = trial.features["wait"]
    wait.kind = kind
    for name in trial.features.keys() & ADAPTERS:
        trial.features[name].asks = kind == "person"

    async def costs():
        """A task that has visited a worker has a new revision."""
        return {
            one.task_id: (one.mod_revision, len(await trial.client.journal.read(one.task_id)))
            for one in await unfinished(trial)
        }

    async with trial.finished():
        await trial.cluster.advance(hours=1)
        before = await costs()
        assert before
        for hours in 0.1, 30 * 24:  # a run that polls would make the long period slow
            await trial.cluster.advance(hours=hours)
            after, tasks = await costs(), await unfinished(trial)
            found = [f"{t.task_id} holds a worker" for t in tasks if t.state is TaskState.CLAIMED]
            found += [
                f"{t} grew: {before[t]} to {after.get(t)}"
                for t in before
                if after.get(t) != before[t]
            ]
            if found:
                return found
        check_state(trial.cluster)
        for _ in range(2):  # an agent asks twice
            await wait.end()
            await trial.cluster.advance(hours=13)
        finishing = {one.task_id for one in trial.model.calls if one.stage == "last"}
        return [] if finishing & before.keys() else ["no run has continued"]


def _rows(variants: tuple[str, ...]) -> list[tuple[str, str]]:
    """Pair each origin and each feature with each variant."""
    return list(product([*ORIGINS, *(f"submit+{one}" for one in FEATURES)], variants))


def _sampled(rows: list[tuple[str, ...]], *sample: tuple[str, ...]) -> list:
    others = [pytest.param(*row, marks=pytest.mark.long) for row in rows if row not in sample]
    return [*[pytest.param(*row) for row in sample], *others]


PAUSED = _sampled(
    [("+".join(row),) for row in _rows(ADAPTERS)],
    ("chat+langgraph",),
    ("mailbox+subgraph",),
    ("child+pydantic_ai",),
    ("submit+openai_agents",),
)
WAITING = _sampled(
    [(f"{a}+{b}", "person") for a, b in product(("submit", "chat"), ADAPTERS)]
    + [(f"submit+{one}", "budget") for one in ADAPTERS]
    + _rows(WAITS),
    ("submit+workspace", "budget"),
    ("mailbox", "pause"),
    ("submit+langgraph", "person"),
)


@pytest.mark.parametrize("case", PAUSED)
async def test_a_pause_stops_the_spending(case):
    assert await a_pause_stops_the_spending(case) == []


@pytest.mark.parametrize(("case", "kind"), WAITING)
async def test_waiting_is_free(case, kind):
    assert await waiting_is_free(case, kind) == []


async def test_a_graph_that_ignores_its_pause_is_caught(monkeypatch):
    needs_extra("langgraph")
    monkeypatch.setattr("coord.integrations.langgraph.pausing.PauseGate.applies", False)
    assert "the ledger got" in str(await a_pause_stops_the_spending("submit+langgraph"))


async def test_a_wait_that_stays_on_its_worker_is_caught(monkeypatch):
    monkeypatch.setattr("agentnode.replay.execution.waits.Waits._has_timeout", lambda self: True)
    monkeypatch.setattr("agentnode.replay.execution.waits._POLL_S", (60, 60))  # only for speed
    found = str(await waiting_is_free("submit", "budget"))
    assert "holds a worker" in found
    assert "grew" in found
