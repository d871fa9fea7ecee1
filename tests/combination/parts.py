"""The base classes of origins, features and events. Each case gets new instances."""

import contextlib
import json
import weakref

from agentnode import Context, days, key
from coord.client import Task, TaskState
from tests.combination.world import MAX_ATTEMPTS, Answer, Call, Order, Run


def left_out(observer):
    """Return a reference through which a step may use and change an object of the trial. To a
    run, it is a library's object, like a client, and so no part of the step's data."""
    return weakref.ref(observer)


class Part:
    name = ""
    impossible: dict[str, str] = {}  # the parts that it cannot be combined with, and why
    disabled_by: dict[str, str] = {}  # the parts that deliberately turn it off, and why

    def __init__(self, trial) -> None:
        self.trial = trial

    @property
    def client(self):
        return self.trial.cluster.client

    async def prepare(self) -> None:
        """Set up the cluster, before the workers start."""

    async def accompany(self) -> None:
        """Act as an operator while the orders are served."""

    async def inspect(self, task: Task) -> None:
        """Read what the laws need from a finished task, before it can be purged."""

    async def took_effect(self) -> bool:
        """Return whether the trial really exercised this part."""
        raise NotImplementedError


class Feature(Part):
    options: dict = {}  # for the task's decorator
    limits: dict[str, int] = {}
    orders: tuple = ()  # additional rows of the timetable

    def agent_options(self, program) -> dict:
        """Return arguments for `Agent`."""
        return {}

    def declare(self, program) -> None:
        """Add handlers to `program.agent`."""

    def around_call(self, ctx: Context, order: Order):
        """Return an async context manager that encloses the call to the model, inside its step."""
        return contextlib.nullcontext()

    def in_call(self, ctx: Context, call: Call) -> None:
        """Act inside the step that calls the model."""

    async def between_calls(self, ctx: Context, program, answer: Answer) -> None:
        """Make durable calls in the handler."""

    def commit(self, ctx: Context) -> dict:
        """Return arguments for the handler's `Result`."""
        return {}


class Event(Part):
    max_attempts = MAX_ATTEMPTS  # of each task; 0 declares no retry policy

    async def accompany(self) -> None:
        self.run, self.call = await self.trial.run_in_its_last_call()
        self.trial.note(f"{self.name} hits {self.run}")
        await self.strike()
        await self.trial.observe()

    async def strike(self) -> None:
        """Happen to `self.run`, which is waiting for `self.call`."""
        raise NotImplementedError


class Origin(Part):
    """A way to start the task `work`. The default methods are those of a plain submit."""

    brings: tuple[str, ...] = ()  # the features that it always has
    holders = 1  # how many tasks of a tenant its keys and slots must admit
    labels = {"tenant": key("order.tenant")}

    def declare(self, program) -> None:
        """Set `program.work` to a task that has `program.options` and calls `program.serve`."""
        program.work = program.agent.task(labels=self.labels, **program.options)(program.handler())

    async def warm_up(self) -> None:
        """Run what must precede the first order."""

    async def start(self, run: Run) -> None:
        """Start a run and set its `root`, unless `starts` recognizes it later."""
        run.root = (await self.trial.program.work.submit(run.order)).task_id

    def starts(self, run: Run, task: Task) -> bool:
        """Return whether a task that the cluster has created is the root of a run."""
        return False

    async def between_calls(self, ctx: Context, program, answer: Answer) -> None:
        """See `Feature.between_calls`."""

    async def result(self, run: Run) -> dict | None:
        task = run.tasks.get(run.root)
        return json.loads(task.result) if task and task.state is TaskState.COMPLETED else None

    async def wait(self, run: Run) -> None:
        await self.client.tasks.wait([run.root], timeout_ms=days(1))

    async def cancel(self, run: Run, reason: str) -> None:
        await self.client.tasks.cancel(run.root, reason)

    async def retry(self, run: Run) -> None:
        for task in reversed(list(run.tasks.values())):  # children first
            if task.state is TaskState.DEAD:
                await self.client.tasks.retry(task.task_id)

    async def redrive(self, run: Run) -> None:
        await self.client.tasks.redrive(run.work[0].spec.queue)

    async def fork_points(self, run: Run) -> list:
        return list(range(len(await self.client.journal.read(run.root)) + 1))

    async def fork(self, run: Run, point, order: Order) -> str:
        payload = {} if order == run.order else {"payload": self.payload(order)}
        return (await self.client.tasks.fork(run.root, after=point, **payload)).task_id

    def payload(self, order: Order) -> bytes | None:
        """Return the payload with which a fork serves another order, if there is one."""
        return self.trial.program.work.spec(order).payload
