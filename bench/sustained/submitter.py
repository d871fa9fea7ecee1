"""The submitter of tasks at a steady rate, which also reads the outcome of each task.

The cluster only keeps finished tasks for a while, so the submitter reads their outcomes
continuously. It collects tasks for a moment and then asks for all of them in one call.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from bench.harness.load import arrivals, paced
from bench.sustained.book import Book
from coord.client.transport.errors import CoordError, DefiniteError, NotFoundError

LOOK_EVERY_S = 0.5
LOOK_AT_ONCE = 16
LOOK_TASKS = 256
LOOK_MS = 20_000
PAYLOAD_BYTES = 100

# the number and the id of a task
Accepted = tuple[int, str]


class SubmitApi(Protocol):
    """The part of `coord.client.Tasks` that the submitter uses."""

    async def submit(self, queue: str, payload: bytes = ...) -> Any: ...
    async def wait(
        self, task_ids: Sequence[str], *, omit_payload: bool = ..., timeout_ms: int | None = ...
    ) -> Sequence[Any]: ...


@dataclass(frozen=True, slots=True)
class Plan:
    """The plan of a submitter. `drain_s` is the time after the last submit within which tasks have
    to end."""

    queue: str
    rate: float
    duration_s: float
    drain_s: float
    seed: int = 1


class Submitter:
    """A submitter for a single `run`."""

    def __init__(self, tasks: SubmitApi, book: Book, plan: Plan) -> None:
        self._tasks = tasks
        self._book = book
        self._plan = plan
        self._unseen: deque[Accepted] = deque()
        self._looks: set[asyncio.Task[None]] = set()
        self._all_handed_over = False
        # Computed before the clock starts, because there may be millions.
        self._moments = arrivals(plan.rate, plan.duration_s, plan.seed)

    async def run(self) -> None:
        """Submit all tasks. Return when every accepted task was seen to end, or when `drain_s` is
        over.

        A task that has no end in the book then has not ended.
        """
        plan = self._plan
        looking = asyncio.create_task(self._look_again_and_again())
        zero = time.monotonic()

        async def submit(number: int, due_s: float) -> None:
            await self._submit(number, zero + due_s)

        try:
            await paced(self._moments, submit, plan.drain_s)
            self._all_handed_over = True
            await asyncio.wait({looking}, timeout=plan.drain_s)
        finally:
            for task in (looking, *self._looks):
                task.cancel()
            await asyncio.gather(looking, *self._looks, return_exceptions=True)
        if not looking.cancelled():
            looking.result()

    async def _submit(self, number: int, due: float) -> None:
        payload = str(number).encode().ljust(PAYLOAD_BYTES)
        try:
            task = await self._tasks.submit(self._plan.queue, payload)
        except DefiniteError:
            self._book.refused(number)
        except CoordError:
            self._book.unsure(number)
        else:
            self._book.submitted(number, due, time.monotonic())
            self._unseen.append((number, task.task_id))

    async def _look_again_and_again(self) -> None:
        while self._unseen or self._looks or not self._all_handed_over:
            await asyncio.sleep(LOOK_EVERY_S)
            while self._unseen and len(self._looks) < LOOK_AT_ONCE:
                some = [self._unseen.popleft() for _ in range(min(LOOK_TASKS, len(self._unseen)))]
                task = asyncio.create_task(self._look(some))
                self._looks.add(task)
                task.add_done_callback(self._looked)

    def _looked(self, task: asyncio.Task[None]) -> None:
        self._looks.discard(task)
        if not task.cancelled():
            task.result()

    async def _look(self, some: Sequence[Accepted]) -> None:
        """Record the ends of some tasks. Tasks that have not ended, or could not be read, are tried
        again."""
        ids = [task_id for _, task_id in some]
        try:
            found = await self._tasks.wait(ids, omit_payload=True, timeout_ms=LOOK_MS)
        except NotFoundError:
            if len(some) == 1:
                self._book.gone(some[0][0])
                return
            half = len(some) // 2
            await self._look(some[:half])
            await self._look(some[half:])
            return
        except CoordError:
            self._unseen.extend(some)
            return
        for accepted, task in zip(some, found, strict=True):
            if task.finished:
                number, token = read_result(task.result)
                # The result of another task gets no valid token.
                own = token if number == accepted[0] else -1
                self._book.ended(accepted[0], task.state.name, own)
            else:
                self._unseen.append(accepted)


def make_result(number: int, token: int) -> bytes:
    """Return the result that a worker commits: the number of the task, and the token of its
    lease."""
    return f"{number}:{token}".encode().ljust(PAYLOAD_BYTES)


def read_result(result: bytes) -> tuple[int, int]:
    """Return the number and token of a result, or (-1, -1) if no worker of this benchmark produced
    it."""
    number, _, token = result.decode("ascii", errors="replace").strip().partition(":")
    if not (number.isdigit() and token.isdigit()):
        return -1, -1
    return int(number), int(token)
