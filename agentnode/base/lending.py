"""Slots that waiting handlers lend to other tasks.

A parent that waits for its child must not occupy the slot that the child needs. So while a handler
waits without being suspended, the worker takes another task in its place. The handler resumes as
soon as its wait ends, even if the slot is still in use: waiting for it could deadlock. The worker
then takes no new task until it is back within its slots."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from typing import Final, Protocol

from agentnode.base.held import HeldTask
from agentnode.base.logs import get_logger

# A waiting handler still has a lease, and a thread or a process if it runs in one.
MAX_LENT: Final = 3_000
MAX_LENT_BY_PROCESSES: Final = 64


class LendSlot(Protocol):
    """The interface of `Lender.lent`."""

    def __call__(
        self, held: HeldTask, *, process: bool = False
    ) -> AbstractContextManager[None]: ...


def keep_slot(held: HeldTask, *, process: bool = False) -> AbstractContextManager[None]:
    """Lend nothing: a `LendSlot` for handlers that run without a worker."""
    return contextlib.nullcontext()


class Lender:
    """The slots of one worker. `change` is called on the event loop, with True when a task lends
    its slot and with False when it takes the slot back."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, change: Callable[[HeldTask, bool], object]
    ) -> None:
        self._loop = loop
        self._change = change
        self._waits: Counter[HeldTask] = Counter()  # several branches of a handler may wait
        self._lent: set[HeldTask] = set()
        self._lent_by_processes: set[HeldTask] = set()

    @contextlib.contextmanager
    def lent(self, held: HeldTask, *, process: bool = False) -> Iterator[None]:
        """Lend the slot of a task while the block runs. Any thread may use this, and blocks may
        overlap. `process`: the handler has a process of its own."""
        self._on_loop(self._begin, held, process)
        try:
            yield
        finally:
            self._on_loop(self._end, held, process)

    def _on_loop(
        self, act: Callable[[HeldTask, bool], None], held: HeldTask, process: bool
    ) -> None:
        with contextlib.suppress(RuntimeError):  # the worker is gone, and its loop is closed
            self._loop.call_soon_threadsafe(act, held, process)

    def _begin(self, held: HeldTask, process: bool) -> None:
        self._waits[held] += 1
        if self._waits[held] > 1:
            return
        lent = self._lent_by_processes if process else self._lent
        if len(lent) < (MAX_LENT_BY_PROCESSES if process else MAX_LENT):
            lent.add(held)
            self._change(held, True)
        else:
            get_logger("agentnode.worker").warning(
                "too many handlers are waiting, so this one keeps its slot: use ctx.call, which"
                " suspends the task",
                task_id=held.claim.task_id,
                waiting=len(lent),
            )

    def _end(self, held: HeldTask, process: bool) -> None:
        self._waits[held] -= 1
        if self._waits[held]:
            return
        del self._waits[held]
        lent = self._lent_by_processes if process else self._lent
        if held in lent:
            lent.remove(held)
            self._change(held, False)
