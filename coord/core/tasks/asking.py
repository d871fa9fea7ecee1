"""The terms of a task's requests for approval, and the index of those that are pending."""

from __future__ import annotations

import json
from collections.abc import Sequence

from coord.common.records import NamedTuple
from coord.core.base.context import Caller, Context
from coord.core.tasks.questions import Question
from coord.core.tasks.records import Task
from coord.core.tasks.states import SUSPENDED
from coord.core.tasks.tables import TaskTables


class Terms(NamedTuple):
    """The terms of a request. `ends_at_ms` is its deadline in cluster time, or 0. It is `withdrawn`
    while the handler has cancelled its call."""

    roles: Sequence[str]
    summary: str
    ends_at_ms: int
    withdrawn: bool = False

    def detail(self) -> str:
        return json.dumps(self._asdict())

    def admit(self, caller: Caller, namespace: str) -> bool:
        """Return whether the caller has one of the roles."""
        return any(caller.has_role(role, namespace) for role in self.roles)


def waits_elsewhere(ctx: Context, task: Task, signal: str) -> bool:
    """Return whether a later run of the handler has taken a path without the request that `signal`
    answers. A full list of signals may have been truncated, so it proves nothing."""
    if task.state is not SUSPENDED or task.parked or task.wait is None:
        return False
    names = task.wait.names
    return len(names) < ctx.limits.max_waited_signals and signal not in names


def index_request(
    ctx: Context, tables: TaskTables, task: Task, number: int, signal: str, detail: str
) -> None:
    """Update the index for an undecided request, whose entry has this signal and detail."""
    terms = Terms(**json.loads(detail))
    if terms.withdrawn:
        tables.questions.discard(task.serial, number)
    else:
        _index(ctx, tables, task, number, Question(task.queue, terms.ends_at_ms, signal))


def review_requests(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Update the index for a task with undecided requests that has entered another state."""
    for number, question in list(tables.questions.of_run[task.serial].items()):
        _index(ctx, tables, task, number, question)


def _index(ctx: Context, tables: TaskTables, task: Task, number: int, question: Question) -> None:
    if 0 < question.ends_at_ms <= ctx.now_ms:
        tables.questions.discard(task.serial, number)
    else:
        is_pending = not (task.finished or waits_elsewhere(ctx, task, question.signal))
        tables.questions.put(task.serial, number, question, is_pending=is_pending)
