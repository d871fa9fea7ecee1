"""Notices a session's lock, semaphore or election that a handler holds around a durable call.

Such a grant ends with the attempt. A replay acquires it again, and then reuses the outcomes from
the earlier grant, although other holders may have come in between."""

from __future__ import annotations

import asyncio
import contextlib
import json
import threading
from contextvars import ContextVar
from typing import Any, Final, NamedTuple, Protocol

from agentnode.base.ports import JournalWrite
from agentnode.errors import ReplayError
from agentnode.replay.execution.branches import Branches, Origin
from agentnode.replay.execution.scope import Scope, current_step
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.history import Aside
from coord.client.lost import LostEvent
from coord.client.primitives.observers import Acquired

_SUBJECT: Final = "session grant"
_REMEDIES: Final = {
    "lock": "Use ctx.lock, which belongs to the run",
    "semaphore": "Use ctx.lock, which belongs to the run, or a limit on the task",
    "election": "Use ctx.lock, which belongs to the run, or run the worker under the election",
}
_AROUND: Final = (
    "the handler holds {kind} {name!r} around {call}{site}. That grant belongs to a client's"
    " session, so it ends with the attempt, and a replay reuses outcomes from before another holder"
    " had it"
)
_KEPT: Final = (
    "{call} returns while it holds {kind} {name!r}. A replay does not run it, and would continue"
    " without that grant"
)


class _Run(Protocol):
    branches: Branches
    has_legacy_journal: bool
    has_ended: bool
    source: str

    def doubt(self, subject: str, text: str) -> None: ...

    def is_in_step(self) -> bool: ...


class _Grant(NamedTuple):
    """A grant, with the step and the asyncio task that acquired it. `is_confined` means that a
    thread other than the handler's own holds it for a block or a step."""

    acquired: Acquired
    step: Scope | None
    task: asyncio.Task[Any] | None
    is_confined: bool

    def is_passed_on(self) -> bool:
        """Return whether the grant may have outlived the task or the function that acquired it."""
        return not self.is_confined if self.task is None else self.task.done()


_inherited: ContextVar[tuple[LostEvent, ...]] = ContextVar("session_grants", default=())
"""The `lost` events of the caller's grants, and of those that its parent held at its start."""


class SessionGrants:
    """The grants that one run has acquired. `held` may include some that have ended."""

    def __init__(self) -> None:
        self.held: tuple[_Grant, ...] = ()
        self._rejected: list[Acquired] = []
        self._lock = threading.Lock()

    def add(self, run: _Run, acquired: Acquired) -> None:
        """Note a grant, in the task or thread that has acquired it."""
        if acquired.kind not in _REMEDIES or run.has_ended:
            return
        step, task = current_step(), None
        with contextlib.suppress(RuntimeError):  # a thread without an event loop
            task = asyncio.current_task()
        is_helper = threading.get_ident() != run.branches.thread
        may_be_in_step = step is None and run.is_in_step()
        grant = _Grant(acquired, step, task, is_helper and (acquired.in_block or may_be_in_step))
        _inherited.set((*(one for one in _inherited.get() if not one.has_ended()), acquired.lost))
        with self._lock:
            self.held = (*_live(self.held), grant)

    def check_call(self, run: _Run, call: Call, origin: Origin) -> None:
        """Report a grant that the caller holds around a durable call."""
        for grant in self._of_caller(origin.scope):
            site = f" (at {origin.site})" if origin.site and not run.has_legacy_journal else ""
            self._report(run, grant, _AROUND, call, site)

    def check_return(self, run: _Run, step: Scope) -> list[JournalWrite]:
        """Report a grant that a step has acquired and still holds when it returns. That keeps the
        run from recording the step, so a retry meets the same error. An effect has happened,
        so this returns the items that record the mistake with its outcome."""
        for grant in self._of_caller(step):
            try:
                if grant.step is step:
                    self._report(run, grant, _KEPT, step.call)
            except ReplayError as error:
                if step.call.kind is not Kind.EFFECT:
                    raise
                reason = f"{step.call} kept a session's grant. --keep continues without that grant"
                content = json.dumps([str(error), run.source, reason]).encode()
                return [Aside.CHANGES.item(step.slot, content)]
        return []

    def close(self) -> None:
        """Release the grants that stopped the run, which the worker's session would keep."""
        for acquired in self._rejected:
            acquired.lost.set_soon()
        self.held = ()

    def _of_caller(self, scope: Scope | None) -> list[_Grant]:
        """Return the grants of a caller in this step. That leaves out those of concurrent steps and
        branches, but not those that a helper has acquired and passed on."""
        with self._lock:
            self.held = held = _live(self.held)
        inherited = _inherited.get()
        return [
            one
            for one in held
            if one.step is None or not one.step.running or _is_inside(scope, one.step)
            if one.acquired.lost in inherited or one.is_passed_on()
        ]

    def _report(self, run: _Run, grant: _Grant, problem: str, call: Call, site: str = "") -> None:
        kind, name = grant.acquired.kind, grant.acquired.name
        if not run.has_legacy_journal:
            self._rejected += [one.acquired for one in self._of_caller(current_step())]
        text = problem.format(kind=kind, name=name, call=call, site=site)
        run.doubt(_SUBJECT, f"{text}. {_REMEDIES[kind]}, or acquire and release it inside one step")


def _live(grants: tuple[_Grant, ...]) -> tuple[_Grant, ...]:
    return tuple(one for one in grants if not one.acquired.lost.has_ended())


def _is_inside(scope: Scope | None, step: Scope) -> bool:
    while scope is not None and scope is not step:
        scope = scope.outer
    return scope is not None
