"""One case on an in-memory cluster: serve the timetable, and record what a user can observe."""

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import AsyncIterator
from itertools import pairwise

from agentnode import minutes
from coord.client import FailedPreconditionError, Task
from coord.core.invariants import check_state
from coord.testing import LocalCluster
from tests.combination.catalog import EVENTS, FEATURES, ORIGINS
from tests.combination.program import Program
from tests.combination.world import QUEUE, TIMETABLE, WORK, Answer, Call, Model, Order, Run

_CLOSING_MINUTE = 600


class Trial:
    """`copies` repeats the timetable for more tenants, who all order concurrently."""

    def __init__(self, case: str, copies: int = 1) -> None:
        origin, *features, event = case.split("+")
        self.case, self.copies = case, copies
        self.origin, self.event = ORIGINS[origin](self), EVENTS[event](self)
        self.features = {name: FEATURES[name](self) for name in (*self.origin.brings, *features)}
        self.parts = [self.origin, *self.features.values(), self.event]
        self.cluster = LocalCluster(roles=["worker", "submitter"] if self.has("access") else [])
        self.model = Model(self.now)
        self.notes: list[tuple[int, str]] = []
        self.tasks: dict[str, Task] = {}  # as last seen, including purged ones
        self.run_of: dict[str, Run] = {}  # by task ID
        self.runs: list[Run] = []
        extra = [order for feature in self.features.values() for order in feature.orders]
        self.timetable = [
            self.add_run(Order(f"{tenant}{copy or ''}", item), minute=minute)
            for minute, tenant, item in sorted([*TIMETABLE, *extra])
            for copy in range(copies)
        ]
        self.tenants = sorted({run.order.tenant for run in self.runs})
        self.stuck = False

    def has(self, *names: str) -> bool:
        """Return whether the case has any of these parts."""
        return any(part.name in names for part in self.parts)

    @property
    def machine(self):
        """The only private access, for the core's invariants and for restores."""
        return self.cluster._server.state_machine

    def now(self) -> int:
        return round(self.cluster.now.timestamp() * 1_000)

    def note(self, text: str) -> None:
        self.notes.append((self.now(), text))

    def add_run(self, order: Order, **fields) -> Run:
        self.runs.append(Run(f"run-{len(self.runs)}", order, **fields))
        return self.runs[-1]

    def start_workers(self, program: Program):
        capacity = {"workers": 1 + self.copies // 25, "slots": 250}
        return self.cluster.work(
            program.agent, name=program.release, lease_ttl_ms=minutes(10), **capacity
        )

    async def until(self, minute: float) -> None:
        """Wait for a minute of the timetable, which begins at 01:00."""
        await asyncio.sleep(max(0, minute * 60 - (self.now() - self.opening) / 1_000))

    @contextlib.asynccontextmanager
    async def finished(self) -> AsyncIterator[None]:
        """Run the case. The cluster stays open for the block."""
        async with self.cluster, contextlib.AsyncExitStack() as self.cleanup:
            self.client, self.opening = self.cluster.client, self.now() + minutes(60)
            for part in self.parts:
                await part.prepare()
            self.program = Program(self, "first")
            self.workers = self.start_workers(self.program)
            await self.cluster.advance(1)
            if self.has("versions"):
                await self.client.deployments.set("first")
            try:
                async with asyncio.timeout(_CLOSING_MINUTE * 60), asyncio.TaskGroup() as group:
                    await self.origin.warm_up()
                    for part in self.parts:
                        group.create_task(part.accompany())
                    for run in self.timetable:
                        await self.until(run.minute)
                        await self.origin.start(run)
            except TimeoutError:
                self.stuck = True
            await self.cluster.advance(hours=1)
            await self.observe()
            yield

    async def run_in_its_last_call(self) -> tuple[Run, Call]:
        """Wait until the first orders are placed, and one of them is about to finish."""
        await self.until(4.2)
        while True:
            for call in self.model.calls:
                if call.stage == "last" and not call.ended and self.now() - call.began > 5_000:
                    await self.observe()
                    return self.run_of[call.task_id], call
            await asyncio.sleep(60)

    async def insist(self, action):
        """Repeat a request that a schedule's overlap policy refuses, as an operator would."""
        while True:
            try:
                return await action()
            except FailedPreconditionError as error:
                if error.reason != "SCHEDULE_BUSY":
                    raise
            await asyncio.sleep(60)

    async def observe(self) -> None:
        """Read all tasks, assign them to their runs, and collect the results."""
        check_state(self.machine.state)
        roots = {run.root: run for run in self.runs if run.root}
        for task in await self.client.tasks.list(QUEUE, limit=100_000):
            before, self.tasks[task.task_id] = self.tasks.get(task.task_id), task
            run = self.run_of.get(task.task_id) or roots.get(task.workflow_id or task.task_id)
            if run := run or await self._find_run(task):
                self.run_of[task.task_id], run.tasks[task.task_id] = run, task
            if task.finished_unix_ms and task != before:
                for part in self.parts:
                    await part.inspect(task)
        for run in self.runs:
            if run.answer is None and (found := await self.origin.result(run)):
                run.answer = Answer(Order(**found.pop("order")), **found)

    async def _find_run(self, task: Task) -> Run | None:
        if parent := (await self.client.tasks.get(task.task_id)).relatives.parent_task_id:
            return self.run_of.get(parent)
        for run in self.runs:
            if not run.root and self.origin.starts(run, task):
                run.root = task.task_id
                return run
        return None

    @property
    def work(self) -> list[Task]:
        """The tasks that have the features, oldest first."""
        return [t for t in self.tasks.values() if t.spec.type in WORK and t.task_id in self.run_of]

    def work_by_tenant(self) -> list[list[Task]]:
        groups = defaultdict(list)
        for task in self.work:
            groups[self.run_of[task.task_id].order.tenant].append(task)
        return list(groups.values())

    def calls_by(self, group) -> dict[object, list[Call]]:
        """Group the model calls of `work` by a function of the call."""
        groups = defaultdict(list)
        for call in self.model.calls:
            if call.stage != "child":
                groups[group(call)].append(call)
        return groups

    def had_contention(self) -> bool:
        """Return whether a tenant's task was submitted while an older one was unfinished."""
        return any(
            newer.submitted_unix_ms <= older.finished_unix_ms
            for tasks in self.work_by_tenant()
            for older, newer in pairwise(tasks)
        )
