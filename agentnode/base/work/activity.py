"""What an attempt is still doing inside its locks and workspaces.

Cancelling a step stops neither its threads nor the commands that it has started. Killing those
would break servers that runs share, and a thread would take its command's death for a result. So
locks and workspaces wait for them. Only the commands of `ctx.exec`, which we start, are stopped."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import Awaitable, Callable, Collection, Iterator
from concurrent.futures import Executor
from contextvars import ContextVar
from typing import Final, Protocol

from agentnode.base.work.threads import LimitedExecutor
from agentnode.config import DEFAULT_STOP_TIMEOUT_MS
from coord.common import clock

STOP_GRACE_S: Final = 1.0  # between SIGTERM and SIGKILL
_KILL_S: Final = 60.0
_MAX_PAUSE_S: Final = 0.25
_REAL_PAUSE_S: Final = 0.01

current_activity: ContextVar[Activity | None] = ContextVar("activity", default=None)
current_work: ContextVar[Work | None] = ContextVar("work", default=None)


class Job(Protocol):
    """A call in a thread, or a subprocess."""

    @property
    def may_be_server(self) -> bool:
        """True if the caller has started it, and only a timeout could have ended a wait for it."""

    @property
    def has_escaped(self) -> bool:
        """True if it continues in a process that is no longer below the worker."""

    def is_running(self) -> bool: ...

    def is_abandoned(self) -> bool:
        """Return whether its caller has stopped waiting for it."""

    def interrupt(self) -> None:
        """Help it to end. The event loop calls this repeatedly once its step has ended."""


class Command(Protocol):
    def stop(self, grace_s: float) -> None: ...


class Work:
    """One try of a step, or the handler's own code, inside the `ctx.lock` blocks `locks`."""

    def __init__(
        self, name: object, locks: Collection[object], uses_files: Callable[[], bool] = bool
    ) -> None:
        self.name, self.locks, self.uses_files = name, locks, uses_files
        self.jobs: set[Job] = set()
        self.is_open = False  # the step's function is running
        self.has_failed = False
        self.command_key: Callable[[object], str | None] | None = None  # makes `ctx.exec` a step
        self.give_up_at_s = math.inf

    def has_jobs(self) -> bool:
        return any(one.is_running() for one in [*self.jobs])

    def is_busy(self) -> bool:
        """What a successful step has left in the background is meant to stay."""
        return self.is_open or any(
            (self.has_failed or one.is_abandoned()) and one.is_running() for one in [*self.jobs]
        )


class Activity:
    """The work of one attempt. Steps and commands register in any thread."""

    limit_s = DEFAULT_STOP_TIMEOUT_MS / 1_000
    executor: Executor | None = None
    directory = ""  # the paths of its workspaces begin with this
    locks_around: Callable[[], Collection[object]] = tuple
    outer_locks: frozenset[object] = frozenset()  # they enclose the whole attempt
    is_cancelled = False
    is_abandoned = False
    is_closed = False  # no command may start
    # ---- for the worker, which a handler process notifies of changes
    has_locks = False  # or it has requested one
    is_stopping = False  # the handler has ended, and the attempt only waits for its work
    stop_error = ""  # until the cluster has it

    def __init__(self) -> None:
        self.commands: set[Command] = set()  # until their process trees have ended
        self._works: set[Work] = set()
        self._outside_steps: dict[frozenset[object], Work] = {}

    @contextlib.contextmanager
    def step(self, name: object, uses_files: Callable[[], bool]) -> Iterator[None]:
        """Enclose one try of a step."""
        self._works.add(work := Work(name, self._locks(), uses_files))
        work.is_open, token = True, current_work.set(work)
        try:
            yield
        except BaseException as error:
            work.has_failed = True
            if not _is_interruption(error):
                work.jobs -= {one for one in [*work.jobs] if one.may_be_server}
            raise
        finally:
            work.is_open = False
            if not work.has_jobs():
                self._works.discard(work)
            with contextlib.suppress(ValueError):  # an abandoned coroutine ends in another context
                current_work.reset(token)

    def guard_attempt(self) -> None:
        """Treat all further work as locked, because a caller's lock or a cleanup waits for it."""
        self.outer_locks, self.has_locks = frozenset({"the attempt"}), True

    def caller(self) -> Work | None:
        """Return the work to which a new job belongs, if anything may have to wait for it."""
        work = current_work.get()
        if work is None and (locks := self._locks()):
            work = self._outside_steps.setdefault(locks, Work("the handler", locks))
            work.has_failed = self.is_cancelled
        elif work is None or not (work.is_open or work.has_failed):
            return None
        return work

    def _locks(self) -> frozenset[object]:
        return self.outer_locks.union(self.locks_around())

    def add(self, work: Work, job: Job) -> None:
        if work.give_up_at_s < math.inf and not work.is_busy():
            work.give_up_at_s = math.inf  # the earlier wait has ended
        work.jobs.add(job)
        self._works.add(work)

    def cancel(self, grace_s: float) -> None:
        self.is_cancelled = True
        for work in self._outside_steps.values():
            work.has_failed = True
        self.stop_commands(grace_s)

    def stop_commands(self, grace_s: float) -> None:
        self.is_closed = True
        for command in [*self.commands]:
            command.stop(grace_s)

    def delays_end(self, work: Work) -> bool:
        """Return whether the attempt must wait for this work before it leaves the worker."""
        return bool(work.locks) or ((self.is_cancelled or not work.is_open) and work.uses_files())

    def delays_suspension(self) -> bool:
        """Return whether a lock or a workspace needs the lease to wait for a job."""
        busy = self.busy(lambda one: self.delays_end(one) and one.has_jobs())
        return any(clock.now_s() < one.give_up_at_s for one in busy)

    def unfinished(self) -> list[Work]:
        """Return the steps that are running, or whose interrupted jobs are."""
        return [one for one in [*self._works] if one.is_busy()]

    def has_escaped_jobs(self) -> bool:
        return any(job.has_escaped for one in self.busy(self.delays_end) for job in [*one.jobs])

    def must_stop(self) -> bool:
        """Return whether the worker must wait for a cancelled handler, however long it takes."""
        return self.has_locks or self.is_stopping or bool(self.busy(self.delays_end))

    def busy(self, matters: Callable[[Work], bool]) -> list[Work]:
        """Return the work for which the caller must wait. That starts the work's time limit."""
        found = []
        for work in [*self._works]:
            if not (work.is_open or work.has_jobs()):
                self._works.discard(work)
            elif work.is_busy() and matters(work):
                work.give_up_at_s = min(work.give_up_at_s, clock.now_s() + self.limit_s)
                found.append(work)
                for job in () if work.is_open else [*work.jobs]:
                    if work.has_failed or job.is_abandoned():
                        job.interrupt()
        return found

    async def wait(
        self, matters: Callable[[Work], bool], on_limit: Callable[[object], Awaitable[None]]
    ) -> None:
        """Return when such work has stopped, or after `on_limit` has received its name."""
        since_s = clock.now_s()
        while not self.is_abandoned and (busy := self.busy(matters)):
            if late := next((one for one in busy if one.give_up_at_s <= clock.now_s()), None):
                self._works.discard(late)
                await on_limit(late.name)
            else:
                await pause(since_s, is_real=any(one.jobs for one in busy))

    async def end_commands(self, grace_s: float) -> None:
        """Stop what `ctx.exec` has left in the background."""
        self.stop_commands(grace_s)
        since_s = clock.now_s()
        while self.commands and not self.is_abandoned and clock.now_s() - since_s < _KILL_S:
            await pause(since_s, is_real=True)

    def abandon(self) -> None:
        """End all waits, because the worker no longer holds anything back for them."""
        self.is_abandoned = True
        self.stop_commands(0)

    def close(self) -> None:
        """Free what refers to the run."""
        self.abandon()
        self.locks_around = tuple
        self._works.clear()
        self._outside_steps.clear()


def _is_interruption(error: BaseException) -> bool:
    causes = error, error.__context__
    return any(isinstance(one, asyncio.CancelledError | TimeoutError) for one in causes)


async def pause(since_s: float, *, is_real: bool) -> None:
    """Sleep between two polls. Under virtual time, threads and processes also need real time."""
    if is_real and clock.is_virtual():
        loop = asyncio.get_running_loop()
        await loop.run_in_executor(LimitedExecutor(1), time.sleep, _REAL_PAUSE_S)
    await asyncio.sleep(min(max((clock.now_s() - since_s) / 4, 0.001), _MAX_PAUSE_S))
