"""The asyncio tasks of one handler.

Replay has to know when the handler has reacted to an outcome, which branch makes a call, and which
timeouts enclose it. asyncio does not relate tasks to each other, so a task factory does it here."""

from __future__ import annotations

import asyncio
import sys
import threading
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any, Final, NamedTuple

from agentnode.replay.hints import (
    Code,
    Describer,
    Hints,
    branch_hint,
    call_site,
    code_of,
    outermost_code,
    stable_part,
)
from agentnode.replay.scope import Scope, current_step

HANDLER_THREAD: Final = "task-"
"""The start of the name of a handler's own thread."""

_POOL: Final = "ThreadPoolExecutor"
THREAD: Final = "thread"  # the hint of every thread but the handler's own
_CLIENT: Final = "coord."  # its tasks outlive the handler that happened to start them


class Branch:
    """A task of the handler. `hint` stands for its function and arguments and for those of its
    ancestors. `work` is its coroutine."""

    __slots__ = ("cleanup", "has_spawned", "hint", "knows_failures", "parent", "timeouts", "work")

    def __init__(self, hint: str, parent: Branch | None, work: Any) -> None:
        self.hint = hint
        self.parent = parent
        self.work = work
        self.has_spawned = False
        self.knows_failures = True  # of children: false if it was started before the first one
        # It was started while an exception was being handled.
        self.cleanup: bool = parent is not None and (parent.cleanup or sys.exception() is not None)
        self.timeouts: dict[str, Any] | None = None  # see `timeouts.around`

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
    callers: list[Code]
    branch: str
    scope: Scope | None
    cleanup: bool
    inside: str  # the part of the call's identity that names the enclosing step
    order: int  # counts the branch's calls of this function, or else those from this site
    failed_children: tuple[str, ...] = ()  # those whose failures the caller may be reacting to


class Branches:
    """The tasks that one run of a handler has started and that have not ended."""

    def __init__(self, describer: Describer) -> None:
        self.root = Branch("", None, None)
        self.on_activity: Callable[[], None] = lambda: None
        # By hint, the position of the last commitment replayed. A new branch inherits it.
        self.passed: dict[str, float] = {}
        self._describer = describer
        self._root_task: asyncio.Task[Any] | None = None
        self.thread = 0  # the handler's own, if it runs in one
        self.has_failed_child = False
        self.has_been_busy = False  # see `asides.Given`
        self.cancelled: set[str] = set()  # hints and their stable parts
        self._older_threads: list[threading.Thread] = []
        self._others: dict[asyncio.Task[Any], Branch] = {}
        self._seen: set[tuple[str, str]] = set()
        self._parents: dict[str, str] = {}  # by hints and their stable parts
        self._shared: set[str] = set()  # the hints that several branches have had
        self._orders: dict[tuple[str, str, str], int] = {}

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
        self._root_task = self.root.work = None
        self._others.clear()
        self.on_activity = lambda: None

    @property
    def alone(self) -> bool:
        """True if the handler consists of its root task only."""
        return not self._others and self._root_task is not None

    @property
    def is_sequential(self) -> bool:
        """True if no other task is running, and no other thread has made a call."""
        return not self._others and THREAD not in self._parents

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

    def origin(self, scope: Scope | None, function: str = "") -> Origin:
        """Return where the current task or thread makes a call."""
        site, callers = call_site()
        cleanup = sys.exception() is not None
        inside = "" if scope is None else scope.slot.scope
        if self.thread:
            hint = "" if threading.get_ident() == self.thread else THREAD
            if hint:
                self._parents[THREAD] = ""
        else:
            branch = self.running() if self._others else self.root
            self._note(branch.hint, outermost_code(site))
            hint, cleanup = branch.hint, cleanup or branch.cleanup
        counted = inside, hint, function or site
        order = self._orders[counted] = self._orders.get(counted, 0) + 1
        return Origin(site, callers, hint, scope, cleanup, inside, order)

    def running(self) -> Branch:
        """Return the branch of the current task."""
        try:
            task = asyncio.current_task()
        except RuntimeError:  # another thread prepares a call for the event loop
            task = None
        return self.root if task is None else self._others.get(task, self.root)

    def is_another(self, recorded: Hints, branch: str) -> bool:
        """Return whether recorded hints belong to a branch of this run other than `branch`."""
        if recorded.branch == branch:
            return False
        # The objects of a branch may have changed since, so its plain arguments count too.
        stable, code = stable_part(recorded.branch), outermost_code(recorded.site)
        hint = recorded.branch if stable == stable_part(branch) else stable
        return recorded.branch == THREAD or (hint, code) in self._seen

    def is_unrelated(self, recorded: str, branch: str) -> bool:
        """Return whether a recorded hint is that of a branch of this run which is neither `branch`
        nor one of its ancestors. Unlike `is_another`, this holds across edits of the code."""
        if recorded == THREAD:
            return branch != THREAD
        lineage = self.lineage_of(branch)
        if recorded in self._parents:
            return recorded not in lineage
        stable = stable_part(recorded)
        return stable in self._parents and stable not in map(stable_part, lineage)

    def lineage_of(self, branch: str) -> list[str]:
        """Return the hints of a branch and its ancestors."""
        lineage = [branch]
        while lineage[-1] and (parent := self._parents.get(lineage[-1], "")) not in lineage:
            lineage.append(parent)
        return lineage

    def has_started(self, branch: str) -> bool:
        """Return whether this run has started a branch with this hint."""
        return branch in self._parents

    def is_unique(self, branch: str) -> bool:
        """Return whether only one branch has this hint, so that its calls have a fixed order."""
        return branch != THREAD and branch not in self._shared

    def _note(self, hint: str, code: str) -> None:
        if (hint, code) not in self._seen:
            self._seen.update(((hint, code), (stable_part(hint), code)))

    def spawned(self, task: asyncio.Task[Any], work: Any) -> None:
        """Follow a task that the handler has started."""
        frame = getattr(work, "cr_frame", None)
        if self._root_task is None or frame is None:
            return
        code = code_of(frame.f_code, frame.f_globals)
        if code.module.startswith(_CLIENT):
            return
        parent = self.running()
        parent.timeouts, hint = None, parent.hint
        if not parent.has_spawned and current_step() is None:
            parent.has_spawned = True
            self.origin(None)  # the parent exists, even if it makes no call itself
        if not code.is_library:
            shared = frame.f_code.co_freevars  # objects among these are those of all branches
            given, describe = frame.f_locals, self._describer.values
            scalars = describe(one for one in given.values() if isinstance(one, str | int))
            objects = describe(one for name, one in given.items() if name not in shared)
            hint = branch_hint(hint, f"{frame.f_code.co_name}{scalars}", objects)
            self._note(hint, code.layout)
            if hint in self._parents:
                self._shared.add(hint)
            self._parents[hint] = self._parents[stable_part(hint)] = parent.hint
            if self.passed.get(parent.hint, 0) > self.passed.get(hint, 0):
                self.passed[hint] = self.passed[parent.hint]
        self._add(task, Branch(hint, parent, work))

    def _add(self, task: asyncio.Task[Any], branch: Branch) -> Branch:
        self._others[task], branch.knows_failures = branch, self.has_failed_child
        task.add_done_callback(self._ended)
        self.on_activity()
        return branch

    def _ended(self, task: asyncio.Task[Any]) -> None:
        branch = self._others.pop(task, None)
        if task.cancelled() and branch and branch.parent and branch.hint != branch.parent.hint:
            self.cancelled.update((branch.hint, stable_part(branch.hint)))
        self.on_activity()


current_branches: ContextVar[Branches | None] = ContextVar("branches", default=None)


class _Factory:
    """A task factory that reports new tasks to the handler in whose context they start."""

    def __init__(self, inner: Callable[..., Any] | None) -> None:
        self._inner = inner

    def __call__(
        self, loop: asyncio.AbstractEventLoop, work: Any, /, **options: Any
    ) -> asyncio.Task[Any]:
        task: asyncio.Task[Any]
        if self._inner is None:
            task = asyncio.Task(work, loop=loop, **options)
        else:
            task = self._inner(loop, work, **options)
        context = options.get("context")
        branches = current_branches.get() if context is None else context.get(current_branches)
        if branches is not None:
            branches.spawned(task, work)
        return task
