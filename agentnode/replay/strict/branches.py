"""The branches of a strict run, and which of them may still make a call."""

from __future__ import annotations

import asyncio
import threading
import zlib
from collections.abc import Callable, Container, Iterator
from enum import IntEnum
from functools import lru_cache, partial
from types import FrameType
from typing import Any, Final

from agentnode.interpreter import coroutines
from agentnode.interpreter.tasks import calling_as_completed
from agentnode.interpreter.threads import current_job, thread_states
from agentnode.interpreter.timers import is_waiting_with_timeout, timers_of
from agentnode.replay.execution.branches import THREAD, Branch, Branches
from agentnode.replay.execution.scope import current_step
from agentnode.replay.journal.marks import digest
from agentnode.replay.strict.tasks import Batch, numbered_task

_GATE: Final = "TaskContext._on_loop"  # a thread blocks there for every durable call


class Activity(IntEnum):
    """What the branches outside durable calls are doing. The highest one counts."""

    NONE = 0
    BUSY = 1
    SLEEPING = 2
    ACQUIRING = 3  # a permit, an item of a queue, or a thread of a pool


class NumberedBranches(Branches):
    """Numbers the branches in the order in which they start. A job that another thread runs for a
    plain handler is a branch too."""

    def __init__(self, task_id: str) -> None:
        super().__init__()
        self.frameworks: set[str] = set()  # packages whose tasks signal each other with events
        self._started = 0
        self._salt = zlib.crc32(task_id.encode()) << 28  # asyncio has one set of all tasks
        self._batch: Batch | None = None
        self._jobs = threading.local()
        self._fan_outs: dict[tuple[object, object], int] = {}
        self._threads: dict[int, Branch] = {}

    def adopted(self, work: Any) -> Any:
        if (step := current_step()) is not None:
            return work if step.given is None else step.given.watched(work)
        if (frame := calling_as_completed()) is None:
            return work
        if self._batch is None or self._batch.frame is not frame:
            self._batch = Batch(frame)
        return self._batch.add(work)

    def task_maker(self) -> Callable[..., asyncio.Task[Any]] | None:
        if current_step() is not None:
            return None
        return partial(numbered_task, self._salt + self._started)

    def _hint_of(self, parent: Branch, frame: FrameType) -> str:
        if current_step() is not None:
            return THREAD  # a replayed step starts no tasks, so these must not count
        self._started += 1
        return str(self._started)

    def _add(self, task: asyncio.Task[Any], branch: Branch) -> Branch:
        inherited = "" if branch.parent is None else branch.parent.function
        branch.function = inherited or _function_mark(getattr(branch.work, "__qualname__", ""))
        return super()._add(task, branch)

    def calling(self) -> Branch:
        """Return the branch of the current task or thread."""
        if not self.thread:
            return self.of(asyncio.current_task()) if self._others else self.root
        if threading.get_ident() == self.thread:
            return self.root
        self.has_other_threads = True
        job = current_job()
        found: Branch | None = getattr(self._jobs, "branch", None)
        if found is None or found.work is not job.frame:
            found = self._jobs.branch = Branch(THREAD, self.root, job.frame)
            found.has_waited = True  # for its thread, at least
            found.function = _function_mark(job.name)
            # A queued job was started with the others that run its function in its pool.
            found.began_at = self._fan_outs.setdefault((job.queue, job.code), self.events)
        self._threads[threading.get_ident()] = found
        return found

    def activity(self, in_calls: Container[object]) -> Activity:
        """Return what the branches do, except for the tasks or branches that are `in_calls`."""
        if self.thread:
            return max(self._of_threads(in_calls), default=Activity.NONE)
        others = ((task, one) for task, one in self.tasks() if task not in in_calls)
        active = (pair for pair in others if not self._awaits_framework(pair[1]))
        return max((_of_task(task, one) for task, one in active), default=Activity.NONE)

    def note_waiting(self, in_calls: Container[object]) -> None:
        """Mark the tasks that sleep or wait for a permit, except for those that are `in_calls`."""
        for task, one in self._others.items():
            if not (one.has_waited or task in in_calls):
                one.has_waited = _of_task(task, one) >= Activity.SLEEPING

    def _awaits_framework(self, branch: Branch) -> bool:
        """Return whether a framework waits in this branch for another one of its tasks."""
        parent = branch.parent and branch.parent.work
        if not self.frameworks:
            return False
        if coroutines.package_awaiting_tasks(branch.work, parent) not in self.frameworks:
            return False
        # A timeout in one of the framework's own tasks can end the wait without another task.
        is_own = coroutines.package_of(branch.work) in self.frameworks
        return not is_own or next(timers_of(branch.work), None) is None

    def _of_threads(self, in_calls: Container[object]) -> Iterator[Activity]:
        """A pool's threads are not known until they make a call, so those of all pools count."""
        older = {one.ident for one in self._older_threads}
        named = {one.ident: one.name for one in threading.enumerate()}
        for thread, state in thread_states():
            is_own = thread == self.thread or thread in self._threads
            # `threading` lists no ID for a thread that is starting, or that a library made itself.
            is_new = thread not in older and (thread in named or None in named)
            is_new = is_new and not named.get(thread, "").startswith("task-")
            if not (is_own or is_new or state.is_of_pool()):
                continue
            if state.is_inside(_GATE):
                queue = state.job().queue
                branch = self.root if thread == self.thread else self._threads.get(thread)
                if branch is not None and branch not in in_calls:  # it waits for a limit, say
                    yield Activity.ACQUIRING if state.is_inside("__enter__") else Activity.BUSY
                elif is_own and queue is not None and not queue.empty():
                    yield Activity.ACQUIRING
            elif state.is_inside("acquire"):
                yield Activity.ACQUIRING if is_own else Activity.BUSY
            elif not state.is_waiting() or ((is_own or state.is_of_pool()) and state.has_timeout()):
                yield Activity.SLEEPING if is_own else Activity.BUSY


@lru_cache(1_024)
def _function_mark(name: str) -> str:
    return f"-{digest(name, 4)}"


def _of_task(task: asyncio.Task[Any], branch: Branch) -> Activity:
    if task.done():
        return Activity.NONE
    if coroutines.is_acquiring(branch.work):
        return Activity.ACQUIRING
    if coroutines.is_inside(branch.work, asyncio.sleep) or is_waiting_with_timeout(branch.work):
        return Activity.SLEEPING
    if coroutines.is_joining(task, branch.work):
        return Activity.NONE
    borrows = coroutines.is_inside(branch.work, asyncio.Queue.get)
    return Activity.ACQUIRING if borrows else Activity.BUSY
