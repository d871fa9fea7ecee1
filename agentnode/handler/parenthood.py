"""The running handler as the parent of the tasks and workflows that it submits.

Handlers need no context argument for that: the attempt is in a context variable. asyncio tasks,
`asyncio.run` and `asyncio.to_thread` inherit it. A plain `threading.Thread` does not."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from contextlib import AbstractContextManager, nullcontext
from contextvars import ContextVar
from functools import partial
from typing import Final, Protocol, TypeVar

from agentnode.base.held import HeldTask
from agentnode.base.prerequisites import is_outdated
from agentnode.base.quota import when_room
from agentnode.errors import PermanentError, TaskRestarting
from agentnode.handler.unkeyed import check_unkeyed
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import current_step
from coord.client import CoordError, Parent
from coord.common.records import dataclass
from coord.workflow.sparing import register_sparing

_LEASE_REFUSED: Final = frozenset({"STALE_FENCING_TOKEN", "TASK_NOT_CLAIMED"})
_PARENT_REFUSED: Final = _LEASE_REFUSED | {"TASK_FINISHED", "TASK_NOT_FOUND"}
_UNKEYED: Final = (
    "the handler submits work outside a step, without an idempotency key or workflow ID, so every"
    " replay would submit it again. Use ctx.start or ctx.call, or pass a key or an ID"
)

_T = TypeVar("_T")
_T_co = TypeVar("_T_co", covariant=True)


class _Submit(Protocol[_T_co]):
    def __call__(self, *, parent: Parent | None) -> Awaitable[_T_co]: ...


@dataclass(slots=True, eq=False)
class _Attempt:
    run: Run
    ended: bool = False
    has_unkeyed_submit: bool = False

    @property
    def held(self) -> HeldTask:
        return self.run.held

    # Not `@contextmanager`, which fails on an exception that is a frozen dataclass.
    def __enter__(self) -> None:
        current_parent.set(self)
        _in_process[self] = self.run

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self.ended = True  # for the background tasks that it leaves behind
        del _in_process[self]
        runs_again = kind is not None and not issubclass(kind, TaskRestarting | PermanentError)
        if self.has_unkeyed_submit and runs_again:
            self.warn_of_duplicates()

    def note_unkeyed_submit(self) -> None:
        """A run with a legacy journal gets a warning, and only once the handler is interrupted."""
        if not self.run.has_legacy_journal:
            self.run.doubt("submit", _UNKEYED)
        self.has_unkeyed_submit = True
        if self.held.claim.lost_leases:  # a worker that crashed could not warn
            self.warn_of_duplicates()

    def warn_of_duplicates(self) -> None:
        self.run.services.warnings.warn(
            self.held,
            "submit",
            "an interrupted handler submits work without an idempotency key or workflow ID. If two"
            " of its runs reach that line, the work runs twice: pass one, or use ctx.start",
        )

    async def has_lease(self) -> bool:
        if self.held.lost:
            return False
        services = self.run.services
        confirm = services.leases.confirm(self.held)
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(confirm, services.loop))


current_parent: ContextVar[_Attempt | None] = ContextVar("attempt", default=None)
_in_process: Final[dict[_Attempt, Run]] = {}


def as_parent(run: Run) -> AbstractContextManager[None]:
    """Run a handler in the block. Call this in the asyncio task or the thread of that handler."""
    return _Attempt(run)


def _running() -> _Attempt | None:
    attempt = current_parent.get()
    return None if attempt is None or attempt.ended else attempt


def in_handler() -> bool:
    """Return whether the caller is a part of a running handler."""
    return _running() is not None


def running_handlers() -> list[Run]:
    """Return the runs whose handlers are running in this process. Any thread may call this."""
    return list(_in_process.values())


def held_by_handler() -> HeldTask | None:
    """Return the task of the calling handler, if there is one."""
    attempt = _running()
    return None if attempt is None else attempt.held


def is_caller_spared() -> bool:
    """Return whether the caller is a part of a handler that `Run.is_spared`, or else of a stored
    release."""
    attempt = _running()
    return is_outdated() if attempt is None else attempt.run.is_spared


register_sparing(is_caller_spared)


def check_id(name: str, given: str) -> None:
    """Call this before a handle's write that only the `given` ID keeps from being repeated."""
    if not given and (attempt := _running()) is not None:
        check_unkeyed(attempt.run, name)


def slot_lent() -> AbstractContextManager[None]:
    """Lend the slot of the calling handler while the block runs. Elsewhere, do nothing."""
    attempt = _running()
    return nullcontext() if attempt is None else attempt.run.services.lend_slot(attempt.held)


async def submit_as_child(submit: _Submit[_T], *, keyed: bool) -> _T:
    """Make one request that names the calling handler as the parent, if there is one.

    If the cluster refuses the parent, the request is repeated without it: a cancelled handler may
    submit cleanup work, and a handler may be connected to another cluster or namespace. The one
    exception is a request with an idempotency key (`keyed`) after the lease was lost. The next
    holder submits that child, and must be the one that creates it."""
    attempt = _running()
    if attempt is not None and not keyed and current_step() is None:
        attempt.note_unkeyed_submit()
    if attempt is None:
        return await submit(parent=None)
    try:
        return await when_room(attempt.held, partial(submit, parent=Parent(*attempt.held.key)))
    except CoordError as error:
        if error.reason not in _PARENT_REFUSED:
            raise
        fenced = keyed and error.reason in _LEASE_REFUSED and not attempt.ended
        if fenced and not await attempt.has_lease():
            raise
    return await submit(parent=None)
