"""The checks that the awaited children of a dead task pause, and no others. They derive that from
the states of tasks and the log's commands. In the workloads, such children call no tasks."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from coord.core.state import State
from coord.core.tasks.commands.submit import RetryTask
from coord.core.tasks.covering import key_of
from coord.core.tasks.family import Link
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.states import DEAD, READY


class OrphanChecks:
    """The checks for one log. `resting` are the tasks that may have been orphans at rest during the
    last entry, which the other checks treat as dead."""

    def __init__(self) -> None:
        self.resting: set[int] = set()
        self._at_rest: set[int] = set()
        self._retried_at: dict[int, int] = {}  # the revision after a task's last retry
        self._paused: dict[int, int] = {}  # the parents of the tasks that must be paused by now
        self._revision = 0

    def check(self, state: State, commands: Sequence[Any], *, is_settled: bool) -> list[str]:
        """Return what is wrong after an entry. It `is_settled` if no job is left."""
        retried = {serial_of(one.task_id) for one in commands if isinstance(one, RetryTask)}
        self._retried_at |= dict.fromkeys(retried, state.revision)
        links = {at: one for at, one in state.task_tables.family.links.items() if one.awaited}
        at_rest = {one.serial for one in state.tasks.values() if one.is_at_rest}
        resumed = {at for at, one in links.items() if one.parent in retried}
        self.resting, self._at_rest = self._at_rest | at_rest | resumed, at_rest
        wrong = [f"t{at} is paused although nothing awaits it" for at in at_rest - links.keys()]
        before, self._paused = self._paused, {}
        for serial, link in links.items():
            if (task := state.tasks.get(serial)) is None:
                continue
            if serial in before and retried.isdisjoint((serial, link.parent)):
                if task.token > self._revision:
                    wrong.append(f"{task.task_id} was claimed although its parent is dead")
                if not task.finished:
                    self._paused[serial] = link.parent
            if is_settled and not task.finished:
                wrong += self._of_settled(state, task, link)
        self._revision = state.revision
        return wrong

    def _of_settled(self, state: State, task: Task, link: Link) -> Iterator[str]:
        parent, family = state.tasks.get(link.parent), state.task_tables.family
        if parent is None and task.serial in self._paused:
            yield f"{task.task_id} has outlived its dead parent"
        elif parent is not None and parent.state is DEAD:
            if self._retried_at.get(task.serial, 0) < parent.mod_revision:
                self._paused[task.serial] = link.parent
                if task.state is READY or not (task.lease or task.is_at_rest):
                    yield f"{task.task_id} is not paused although its parent is dead"
        elif task.is_at_rest:
            under_lock = any(family.links[one].blocks for one in family.children[link.parent])
            awaits_key = parent is not None and key_of(parent) and parent.lease is None
            if parent is None or parent.finished or not (under_lock or awaits_key):
                yield f"{task.task_id} is paused although its parent is not dead"
