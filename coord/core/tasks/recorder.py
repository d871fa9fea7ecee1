"""The interfaces through which the run history sees what the state is about to drop."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from coord.core.base.context import Context
from coord.core.base.values import Value
from coord.core.tasks.attempts.model_calls import ReportedCall
from coord.core.tasks.records import Lease, Task

AddToTotals = Callable[[Context, Task, ReportedCall, int, int], None]
"""The hook of `coord.core.costs`. It takes a task and the fields of one of its bookings."""


class Recorder(Protocol):
    """An observer of tasks. It is called in the middle of transitions, so it must neither change
    the state nor raise. The state is the same with and without one."""

    def task_completing(self, task: Task, lease: Lease) -> None:
        """A task has its result. `lease_ended` and `task_finished` follow."""
        ...

    def lease_ended(self, task: Task, lease: Lease) -> None:
        """A task is about to leave the state CLAIMED."""
        ...

    def task_suspended(self) -> None:
        """The lease that has just ended did so because its handler waits."""
        ...

    def task_restarting(self, task: Task, state: Value) -> None:
        """A task is about to replace its journal with this state. `lease_ended` follows."""
        ...

    def models_called(self, task: Task, token: int, calls: list[ReportedCall]) -> None:
        """These bookings have taken the current revision: see `attempts.booking`."""
        ...

    def task_finished(self, task: Task) -> None:
        """A task has entered a final state, and still has its payload."""
        ...


class History(Protocol):
    """The replicated part of the run history, which `coord.core.history` registers."""

    def queue_deleted(self, ctx: Context, queue: str) -> None:
        """Order the erasure of a queue's recorded runs."""
        ...
