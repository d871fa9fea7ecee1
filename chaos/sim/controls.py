"""The checks of pauses and cleanups. They keep their own record of pauses, families and attempts,
and do not read the tables with which the core decides."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from coord.core.children.controls import PauseTask
from coord.core.sessions.liveness import is_open
from coord.core.state import State
from coord.core.tasks.commands.submit import RetryTask
from coord.core.tasks.family import Link
from coord.core.tasks.labels import EXIT_LABEL
from coord.core.tasks.records import Lease, Task, serial_of
from coord.core.tasks.states import CANCELLED, COMPLETED, SUSPENDED


class ControlChecks:
    """The checks for one log."""

    def __init__(self) -> None:
        self._links: dict[int, Link] = {}
        self._paused: set[int] = set()
        self._completed: set[int] = set()
        self._started: set[int] = set()  # cleanups
        self._attempts: dict[tuple[int, int], Lease] = {}  # that may be working, by task and token
        self._revision = 0

    def check(self, state: State, commands: Sequence[Any], *, is_settled: bool) -> list[str]:
        """Return what is wrong after an entry. It `is_settled` if no job is left."""
        self._links.update(state.task_tables.family.links.items())
        before = self._follow_pauses(state, commands)
        self._follow_attempts(state, commands)
        retried = {serial_of(one.task_id) for one in commands if isinstance(one, RetryTask)}
        wrong = []
        for task in state.tasks.values():
            line, link = {*self._pausers(state, task.serial)}, self._links.get(task.serial)
            if task.token > self._revision and line & before & self._paused:
                wrong.append(f"{task.task_id} was claimed during a pause")
            if link is not None and link.cleanup and task.serial not in self._started:
                wrong += self._of_cleanup(state, task, link.parent, retried, is_settled)
            elif is_settled and self._lacks_pause(task):
                wrong.append(f"{task.task_id} is held without a pause")
            elif link is not None and link.cleanup and not _has_exited(state, link.parent):
                wrong.append(f"t{link.parent} was retried after its cleanup")
        self._revision = state.revision
        return wrong

    def _lacks_pause(self, task: Task) -> bool:
        """`chaos.sim.orphans` judges the tasks that a dead parent has paused."""
        is_held = _is_held(task) and not task.is_at_rest
        return is_held and self._paused.isdisjoint(self._line(task.serial))

    def _follow_pauses(self, state: State, commands: Sequence[Any]) -> set[int]:
        """Update the paused runs, and return the earlier ones that this entry has not resumed."""
        before = set(self._paused)
        for one in [one for one in commands if isinstance(one, PauseTask)]:
            serial = serial_of(one.task_id)
            if serial not in state.tasks:
                continue
            if one.resume:
                run = next((at for at in self._pausers(state, serial) if at in self._paused), 0)
                self._paused.discard(serial if run in state.tasks else run)
            elif serial not in self._completed:
                self._paused.add(serial)
            before &= self._paused
        self._completed |= {at for at, task in state.tasks.items() if task.state is COMPLETED}
        self._paused -= {at for at in self._paused - self._completed if _has_exited(state, at)}
        return before

    def _pausers(self, state: State, serial: int) -> Iterator[int]:
        """Yield the runs whose pause applies to a task."""
        yield serial
        while serial in state.tasks and (link := self._links.get(serial)):
            serial = link.parent
            if not link.cleanup:
                yield serial

    def _line(self, serial: int) -> Iterator[int]:
        yield serial
        while link := self._links.get(serial):
            yield (serial := link.parent)

    def _follow_attempts(self, state: State, commands: Sequence[Any]) -> None:
        """An attempt counts until its lease or session ends, or its worker next mentions it."""
        for item in [item for one in commands for item in getattr(one, "items", [one])]:
            if hasattr(item, "task_id") and hasattr(item, "fencing_token"):
                self._attempts.pop((serial_of(item.task_id), item.fencing_token), None)
        for key, lease in [*self._attempts.items()]:
            is_alive = is_open(state.ctx, state.session_tables, lease.session_id)
            if lease.expires_at_ms <= state.now_ms or not is_alive:
                del self._attempts[key]
        for task in state.tasks.values():
            if task.lease is not None:
                self._attempts[task.serial, task.token] = replace(task.lease)

    def _of_cleanup(
        self, state: State, task: Task, run: int, retried: set[int], is_settled: bool
    ) -> Iterator[str]:
        busy = [
            one.serial
            for one in state.tasks.values()
            if not one.finished and one is not task and run in self._line(one.serial)
            if not self._is_dormant(one) and not one.is_at_rest
        ]
        if not self._is_dormant(task):
            self._started.add(task.serial)
            busy += [at for at, token in self._attempts if at == run and token > task.serial]
            if (busy and not retried) or not _has_exited(state, run):
                yield f"cleanup {task.task_id} started before t{run} had stopped: {busy}"
            return
        may_wait = busy or task.finished or state.lock_tables.blocks.stopping.size
        if is_settled and not may_wait and _has_exited(state, run):
            yield f"cleanup {task.task_id} has not started"

    def _is_dormant(self, task: Task) -> bool:
        link = self._links.get(task.serial)
        is_unlabelled = dict(task.labels).get(EXIT_LABEL, "") == ""
        is_idle = _is_held(task) or task.finished
        return link is not None and link.cleanup and is_unlabelled and is_idle


def _is_held(task: Task) -> bool:
    return task.parked and task.state is SUSPENDED and task.flow is None


def _has_exited(state: State, serial: int) -> bool:
    task = state.tasks.get(serial)
    if task is None or task.state in (COMPLETED, CANCELLED):
        return True
    family, after_ms = state.task_tables.family, task.options.clean_up_after_ms
    is_due = after_ms == 1 or 0 < after_ms <= state.now_ms - task.since_ms  # 1 is immediately
    return (
        task.finished and is_due and any(map(family.is_cleanup, family.children.get(serial) or ()))
    )
