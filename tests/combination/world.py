"""The orders that every program serves, and the model provider that observes it from outside."""

import asyncio
from dataclasses import dataclass, field
from typing import Any

import httpx

from agentnode import Context
from coord.client import Task, TaskState

WORK = ("work", "renamed")  # the type of the task under test, before and after a rename
QUEUE = "shop"
MAX_ATTEMPTS = 2

# The minute, tenant and item of each order. An order takes four minutes, so they overlap. Some
# repeat an order that is still running, and some repeat one that has finished.
TIMETABLE = (
    (1, "ann", "tea"),
    (2, "ann", "tea"),
    (3, "ann", "jam"),
    (4, "bob", "tea"),
    (55, "ann", "fig"),
    (56, "ann", "jam"),
)


@dataclass(frozen=True)
class Order:
    tenant: str
    item: str


@dataclass
class Answer:
    order: Order
    drafts: list[str] = field(default_factory=list)
    notes: dict[str, Any] = field(default_factory=dict)  # what the features add


@dataclass(eq=False)
class Call:
    """A call to the model. Times are Unix milliseconds."""

    task_id: str
    order: Order
    stage: str
    release: str
    text: str  # unique, so that a result can be traced to its call
    began: int
    ended: int = 0
    outcome: str = ""  # "answered", "failed", "HTTP 500" or "interrupted"


@dataclass(eq=False)
class Run:
    """One order, with all tasks that serve it."""

    ticket: str
    order: Order
    minute: int = 0
    root: str = ""  # the ID of the task or workflow that the user holds
    source: Run | None = None  # of a fork
    tasks: dict[str, Task] = field(default_factory=dict)
    answer: Answer | None = None
    cancelled_at: int = 0
    retried: bool = False

    def __repr__(self) -> str:
        return f"{self.ticket} ({self.order.item} for {self.order.tenant}, {self.root})"

    @property
    def work(self) -> list[Task]:
        """The tasks that have the features. Only a hedged run has two."""
        return [task for task in self.tasks.values() if task.spec.type in WORK]

    @property
    def executed(self) -> list[Task]:
        """Those of them that a worker has completed."""
        return [t for t in self.work if t.state is TaskState.COMPLETED and not t.cached_from]

    @property
    def lineage(self) -> list[Run]:
        return [self, *(self.source.lineage if self.source else ())]


class Model:
    """Answers only on the full minute, so that concurrent calls finish in a tie."""

    def __init__(self, now) -> None:
        self._now = now
        self.calls: list[Call] = []
        self.fails_for: set[str] = set()  # task IDs
        self.has_incident = False

    def begin(self, ctx: Context, order: Order, stage: str, release: str) -> Call:
        call = Call(ctx.task_id, order, stage, release, f"draft {len(self.calls)}", self._now())
        self.calls.append(call)
        return call

    async def respond(self, call: Call, minutes: int) -> str:
        try:
            await asyncio.sleep(max(0, minutes * 60 - call.began % 60_000 / 1_000))
            call.outcome = "failed" if call.task_id in self.fails_for else "answered"
        finally:
            call.ended, call.outcome = self._now(), call.outcome or "interrupted"
        if self.has_incident:
            call.outcome, body = "HTTP 500", {"model": "m", "messages": []}
            request = httpx.Request("POST", "http://127.0.0.1/v1/messages", json=body)
            httpx.Response(500, request=request).raise_for_status()
        if call.outcome == "failed":
            raise ConnectionError("the model is down")
        return call.text
