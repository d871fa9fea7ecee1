"""The branches of a strict run, and which of them may still make a call."""

from __future__ import annotations

import asyncio
import gc
import sys
import threading
import zlib
from collections.abc import Callable, Container, Iterator
from enum import IntEnum
from functools import lru_cache, partial
from types import AsyncGeneratorType, CoroutineType, FrameType
from typing import Any, Final

from agentnode.replay.execution import timeouts
from agentnode.replay.execution.blocking import is_joining, is_sleeping, suspended_frames
from agentnode.replay.execution.branches import THREAD, Branch, Branches
from agentnode.replay.execution.scope import current_step
from agentnode.replay.execution.tracers import is_tracer
from agentnode.replay.journal.marks import digest
from agentnode.replay.strict.tasks import Batch, as_completed_in, numbered_task

_POOL: Final = "concurrent.futures.thread"
_IDLE: Final = ("threading", "queue", "concurrent.futures", "selectors")
_ACQUIRING: Final = ("acquire", "__aenter__")
_GATE: Final = "TaskContext._on_loop"  # a thread blocks there for every durable call
_PRIMITIVES: Final = ("asyncio", "anyio", "contextlib")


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
        if (frame := as_completed_in(sys._getframe(2))) is None:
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
        job, queue = _job_in(sys._getframe())
        found: Branch | None = getattr(self._jobs, "branch", None)
        if found is None or found.work is not job:
            found = self._jobs.branch = Branch(THREAD, self.root, job)
            found.has_waited = True  # for its thread, at least
            found.function = _function_mark(job.f_code.co_qualname)
            # A queued job was started with the others that run its function in its pool.
            found.began_at = self._fan_outs.setdefault((queue, job.f_code), self.events)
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
        frames = list(_all_frames(branch.work)) if self.frameworks else []
        if not frames or not _awaits_tasks(frames[-1]):
            return False
        if branch.parent is not None:  # the task may consist of the wait alone
            frames[:0] = _all_frames(branch.parent.work)
        packages = (str(one.f_globals.get("__name__")).partition(".")[0] for one in frames[::-1])
        return next((one for one in packages if one not in _PRIMITIVES), "") in self.frameworks

    def _of_threads(self, in_calls: Container[object]) -> Iterator[Activity]:
        """A pool's threads are not known until they make a call, so those of all pools count."""
        older = {one.ident for one in self._older_threads}
        named = {one.ident: one.name for one in threading.enumerate()}
        for thread, top in sys._current_frames().items():
            frames = list(_frames_from(top))
            modules = [str(one.f_globals.get("__name__")) for one in frames]
            is_own = thread == self.thread or thread in self._threads
            is_new = thread not in older and not named.get(thread, "").startswith("task-")
            if not (is_own or is_new or _POOL in modules):
                continue
            if any(one.f_code.co_qualname == _GATE for one in frames):
                queue = _job_in(top)[1]
                branch = self.root if thread == self.thread else self._threads.get(thread)
                if branch is not None and branch not in in_calls:  # it waits for a limit, say
                    is_entering = any(one.f_code.co_name == "__enter__" for one in frames)
                    yield Activity.ACQUIRING if is_entering else Activity.BUSY
                elif is_own and queue is not None and not queue.empty():
                    yield Activity.ACQUIRING
            elif any(one.f_code.co_name == "acquire" for one in frames):
                yield Activity.ACQUIRING if is_own else Activity.BUSY
            elif not modules[0].startswith(_IDLE) or (is_own and top.f_locals.get("timeout")):
                yield Activity.SLEEPING if is_own else Activity.BUSY


@lru_cache(1_024)
def _function_mark(name: str) -> str:
    return f"-{digest(name, 4)}"


def _of_task(task: asyncio.Task[Any], branch: Branch) -> Activity:
    if task.done():
        return Activity.NONE
    if any(one.f_code.co_name.startswith(_ACQUIRING) for one in suspended_frames(branch)):
        return Activity.ACQUIRING
    if is_sleeping(branch) or timeouts.is_waiting_with_timeout(branch):
        return Activity.SLEEPING
    if is_joining(task, branch):
        return Activity.NONE
    borrows = any(one.f_code is asyncio.Queue.get.__code__ for one in suspended_frames(branch))
    return Activity.ACQUIRING if borrows else Activity.BUSY


def _awaits_tasks(frame: FrameType) -> bool:
    """Return whether a frame is that of `Event.wait`, or of `asyncio.wait` without a timeout."""
    is_join = frame.f_globals.get("__name__") == "asyncio.tasks" and frame.f_code.co_name == "_wait"
    return frame.f_code is asyncio.Event.wait.__code__ or (
        is_join and frame.f_locals.get("timeout") is None
    )


def _all_frames(work: Any) -> Iterator[FrameType]:
    """Yield the frames of a suspended coroutine, including those of async generators."""
    while work is not None:
        if type(work).__name__ in ("async_generator_asend", "async_generator_athrow"):
            work = gc.get_referents(work)[0]  # the only way to reach the generator
        if isinstance(work, AsyncGeneratorType) and work.ag_frame is not None:
            yield work.ag_frame
            work = work.ag_await
        elif isinstance(work, CoroutineType) and work.cr_frame is not None:
            yield work.cr_frame
            work = work.cr_await
        else:
            return


def _frames_from(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = frame.f_back


def _job_in(innermost: FrameType) -> tuple[FrameType, Any]:
    """Return the outermost frame of a thread's present job, and the queue of its pool, if any."""
    job = innermost
    for frame in _frames_from(innermost):
        module = frame.f_globals.get("__name__")
        if module == _POOL and frame.f_code.co_name == "_worker":
            return job, frame.f_locals.get("work_queue")
        if module not in (_POOL, "threading") and not is_tracer(frame):
            job = frame
    return job, None
