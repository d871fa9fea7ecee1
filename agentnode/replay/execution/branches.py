"""The branches of one handler: its asyncio tasks, or the jobs that other threads run for it.

Replay has to know when the handler has reacted to an outcome, which branch makes a call, and which
timeouts enclose it. asyncio does not relate tasks to each other, so a task factory does it here."""

from __future__ import annotations

import asyncio
import sys
import threading
import zlib
from collections.abc import Callable, Container, Iterator
from contextvars import Context, ContextVar, copy_context
from enum import IntEnum
from functools import lru_cache, partial
from inspect import CORO_CREATED, getcoroutinestate
from types import FrameType
from typing import Any, Final, NamedTuple

from agentnode.interpreter import coroutines
from agentnode.interpreter.stack import module_of
from agentnode.interpreter.tasks import calling_as_completed
from agentnode.interpreter.threads import current_job, thread_states
from agentnode.interpreter.timers import is_waiting_with_timeout, timers_of
from agentnode.replay.execution.scope import Scope, current_step
from agentnode.replay.execution.tasks import Batch, DigestOf, numbered_task
from agentnode.replay.journal.marks import digest

HANDLER_THREAD: Final = "task-"
"""The start of the name of a handler's own thread."""

# A call site ends where the handler, a branch, a thread or the enclosing step was entered.
ENTRY_POINTS: Final = (
    "agentnode.runners.in_process.",
    "agentnode.replay.journal.call.",
    "agentnode.replay.calls.coroutines.",
    "agentnode.replay.calls.threads.",
    "asyncio.base_events.",
    "asyncio.events.",
    "asyncio.runners.",
    "concurrent.futures.",
    "threading.",
)
_POOL: Final = "ThreadPoolExecutor"
THREAD: Final = "thread"  # the hint of every thread but the handler's own
_CLIENT: Final = "coord."  # its tasks outlive the handler that happened to start them
_GATE: Final = "TaskContext._on_loop"  # a thread blocks there for every durable call


class Activity(IntEnum):
    """What the branches outside durable calls are doing. The highest one counts."""

    NONE = 0
    BUSY = 1
    SLEEPING = 2
    ACQUIRING = 3  # a permit, an item of a queue, or a thread of a pool


class Branch:
    """A task of the handler. `hint` is what the journal knows it by, and `work` is its
    coroutine."""

    __slots__ = (
        *("began_at", "cleanup", "function", "has_waited", "hint", "parent", "timeouts", "work"),
        *("is_optional", "is_request", "module"),
    )

    def __init__(self, hint: str, parent: Branch | None, work: Any) -> None:
        self.hint = hint
        self.parent = parent
        self.work = work
        self.began_at = 0  # see `Branches.events`
        self.function = ""  # see `agentnode.replay.strict.records`
        self.module = ""  # of its coroutine, if the handler has started it
        self.has_waited = False  # see `agentnode.replay.strict.sharing`
        # It was started while an exception was being handled.
        self.cleanup: bool = parent is not None and (parent.cleanup or sys.exception() is not None)
        self.timeouts: dict[str, Any] | None = None  # see `timeouts.around`
        self.is_request = False  # of a command: see `agentnode.runners.command_protocol`
        self.is_optional = False  # a replay need not make its calls

    def lineage(self) -> Iterator[Branch]:
        """Yield this branch and its ancestors."""
        one: Branch | None = self
        while one is not None:
            yield one
            one = one.parent


class Origin(NamedTuple):
    """Where a call was made. It is taken before the call is awaited, because `gather` awaits it in
    a task that has none of the user's frames."""

    site: str
    scope: Scope | None
    inside: str  # the part of the call's identity that names the enclosing step
    branch: str = ""
    cleanup: bool = False
    handling: BaseException | None = None  # the caller is in an `except` or `finally` block for it
    thread: Branch | None = None  # the caller, in a plain handler


class Branches:
    """The branches that one run of a handler has started and that have not ended. They are numbered
    in the order in which they start."""

    def __init__(self, task_id: str, digest_of: DigestOf) -> None:
        self.root = Branch("", None, None)
        self.on_activity: Callable[[], None] = lambda: None
        self.context_for_task: Callable[[], Context] | None = None  # in place of a plain copy
        self.reporter: _Factory | None = None  # while it creates a task
        self._root_task: asyncio.Task[Any] | None = None
        self.thread = 0  # the handler's own, if it runs in one
        self.has_other_threads = False  # they have made a call
        self.events = 0  # counts the outcomes and cancellations that the handler has seen
        self.finished = 0  # counts the branches outside steps that have ended uncancelled
        self.finished_checksum = 0  # of their hints, in any order
        self._older_threads: list[threading.Thread] = []
        self._others: dict[asyncio.Task[Any], Branch] = {}
        self.frameworks: set[str] = set()  # packages whose tasks signal each other with events
        self._started = 0
        self._salt = zlib.crc32(task_id.encode()) << 28  # asyncio has one set of all tasks
        self._batch: Batch | None = None
        self._jobs = threading.local()
        self._fan_outs: dict[tuple[object, object], int] = {}
        self._threads: dict[int, Branch] = {}
        self._digest_of = digest_of

    def watch(self, work: Any) -> None:
        """Make the current task the root, which awaits `work`, and follow what it starts."""
        loop = asyncio.get_running_loop()
        factory = loop.get_task_factory()
        if not isinstance(factory, _Factory):
            loop.set_task_factory(_Factory(factory))
        self._root_task, self.root.work = asyncio.current_task(), work
        current_branches.set(self)

    def watch_thread(self) -> None:
        """Make the current thread the root."""
        self.thread = threading.get_ident()
        self._older_threads = threading.enumerate()

    @property
    def has_threads(self) -> bool:
        """True if another thread may work for the handler: one of a pool, or a new one."""
        older = set(self._older_threads)
        return any(
            one.name.startswith(_POOL) or not (one.name.startswith(HANDLER_THREAD) or one in older)
            for one in threading.enumerate()
        )

    def close(self) -> None:
        """Stop following tasks, and free what they refer to."""
        self._root_task = self.root.work = self.context_for_task = None
        self._others.clear()
        self.on_activity = lambda: None

    @property
    def alone(self) -> bool:
        """True if the handler consists of its root task only."""
        return not self._others and self._root_task is not None

    @property
    def is_sequential(self) -> bool:
        """True if no other task is running, and no other thread has made a call."""
        return not self._others and not self.has_other_threads

    def tasks(self) -> Iterator[tuple[asyncio.Task[Any], Branch]]:
        """Yield all branches with their tasks, including the root."""
        if self._root_task is not None:
            yield self._root_task, self.root
        yield from self._others.items()

    def __iter__(self) -> Iterator[Branch]:
        return iter(self._others.values())

    @property
    def count(self) -> int:
        """The number of branches besides the root."""
        return len(self._others)

    def of(self, task: asyncio.Task[Any] | None) -> Branch:
        """Return the branch of a task."""
        if task is self._root_task or task is None:
            return self.root
        return self._others.get(task) or self._add(task, Branch("", self.root, task.get_coro()))

    def running(self) -> Branch:
        """Return the branch of the current task."""
        try:
            task = asyncio.current_task()
        except RuntimeError:  # another thread prepares a call for the event loop
            task = None
        return self.root if task is None else self._others.get(task, self.root)

    def adopted(self, work: Any) -> Any:
        """Return the coroutine to run for a task that the handler starts."""
        if (step := current_step()) is not None:
            return work if step.given is None else step.given.watched(work)
        if (frame := calling_as_completed()) is None:
            return work
        if self._batch is None or self._batch.frame is not frame:
            self._batch = Batch(frame, self._digest_of)
        return self._batch.add(work)

    def task_maker(self) -> Callable[..., asyncio.Task[Any]] | None:
        """Return what must create the handler's next task, or None if any task will do."""
        if current_step() is not None:
            return None
        return partial(numbered_task, self._salt + self._started)

    def spawned(self, task: asyncio.Task[Any], work: Any) -> None:
        """Follow a task that the handler has started."""
        frame = coroutines.frame_of(work)
        if self._root_task is None or frame is None:
            return
        if (module := module_of(frame)).startswith(_CLIENT):
            return
        parent = self.running()
        parent.timeouts = None
        self._add(task, Branch(self._hint_of(parent, frame), parent, work)).module = module

    def _hint_of(self, parent: Branch, frame: FrameType) -> str:
        """Return the hint of a new branch, whose coroutine has this frame."""
        if current_step() is not None:
            return THREAD  # a replayed step starts no tasks, so these must not count
        self._started += 1
        return str(self._started)

    def _add(self, task: asyncio.Task[Any], branch: Branch) -> Branch:
        inherited = "" if branch.parent is None else branch.parent.function
        branch.function = inherited or _function_mark(getattr(branch.work, "__qualname__", ""))
        self._others[task] = branch
        branch.began_at = self.events
        task.add_done_callback(self._ended)
        self.on_activity()
        return branch

    def _ended(self, task: asyncio.Task[Any]) -> None:
        branch = self._others.pop(task, None)
        if branch is not None and branch.hint != THREAD and not task.cancelled():
            self.finished += 1
            self.finished_checksum += zlib.crc32(branch.hint.encode())
        self.on_activity()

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
        is_own = branch.module.partition(".")[0] in self.frameworks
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


current_branches: ContextVar[Branches | None] = ContextVar("branches", default=None)


def _branches_for(options: dict[str, Any]) -> Branches | None:
    context: Context | None = options.get("context")
    return current_branches.get() if context is None else context.get(current_branches)


class TaskCreator:
    """A task factory that combines `Branches.task_maker` with the loop's earlier factory.

    Both want to create the task. So the earlier factory gets a *companion*: a task that starts just
    before the handler's, shares its context, and ends or fails with it. What that factory sets up
    around a coroutine, such as a span or an error report, thereby applies to the handler's task."""

    def __init__(self, earlier: Callable[..., asyncio.Task[Any]] | None) -> None:
        self._earlier = earlier
        self._delegates = False  # the earlier factory leads to another TaskCreator

    def __call__(
        self, loop: asyncio.AbstractEventLoop, work: Any, /, **options: Any
    ) -> asyncio.Task[Any]:
        branches = None if self._delegates else _branches_for(options)
        make = None if branches is None else branches.task_maker()
        if self._earlier is None:
            return (make or asyncio.Task)(work, loop=loop, **options)
        if make is None or not asyncio.iscoroutine(work):
            return self._earlier(loop, work, **options)
        if options.get("context") is None:
            options["context"] = copy_context()
        ended: asyncio.Queue[Exception | None] = asyncio.Queue()
        waiting: Any = _accompany(ended)
        running: Any = _run_accompanied(work, ended)
        waiting.__qualname__ = running.__qualname__ = getattr(work, "__qualname__", "task")
        companion = self._earlier(loop, waiting, context=options["context"])
        companion.add_done_callback(lambda _: companion.cancelled() or companion.exception())
        self._delegates = type(companion).__module__.startswith("agentnode.")
        if self._delegates:
            running.close()
            task = self(loop, work, **options)
        else:
            # An eager factory has started the companion. `as_completed` must first sort its work.
            if getcoroutinestate(waiting) != CORO_CREATED and calling_as_completed() is None:
                options["eager_start"] = options.get("eager_start") is not False
            task = make(running, companion=companion, loop=loop, **options)
            task.add_done_callback(lambda _: work.close())  # it may be cancelled before it starts
        task.add_done_callback(lambda _: ended.put_nowait(None))
        return task


async def _accompany(ended: asyncio.Queue[Exception | None]) -> None:
    if (error := await ended.get()) is not None:
        raise error


async def _run_accompanied(work: Any, ended: asyncio.Queue[Exception | None]) -> Any:
    """Pass an exception to the companion. Asking the task for it would mark it as retrieved."""
    try:
        return await work
    except Exception as error:
        ended.put_nowait(error)
        raise


class _Factory:
    """A task factory that reports new tasks to the handler in whose context they start."""

    def __init__(self, inner: Callable[..., Any] | None) -> None:
        self._inner = TaskCreator(inner)

    def __call__(
        self, loop: asyncio.AbstractEventLoop, work: Any, /, **options: Any
    ) -> asyncio.Task[Any]:
        branches = _branches_for(options)
        if branches is None or (outer := branches.reporter) not in (None, self):
            return self._inner(loop, work, **options)
        work = branches.adopted(work)
        if branches.context_for_task and options.get("context") is None:
            options["context"] = branches.context_for_task()
        branches.reporter = self  # if a library has wrapped an earlier one, `_inner` leads to that
        try:
            task = self._inner(loop, work, **options)
        finally:
            branches.reporter = outer
        branches.spawned(task, coroutines.unwrapped(work))
        return task
