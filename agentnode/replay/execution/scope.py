"""The step or effect that encloses the running code."""

from __future__ import annotations

import threading
from collections.abc import Sequence
from contextvars import ContextVar, Token
from typing import Any, Protocol

from agentnode.base.held import HeldTask
from agentnode.base.limits import note_step
from agentnode.base.ports import JournalWrite
from agentnode.base.tracing import call_span
from agentnode.replay.journal.call import Call
from agentnode.replay.journal.idempotency import IdempotencyKeys
from agentnode.replay.journal.slots import Slot
from coord.common import clock


class Given(Protocol):
    """What a step or effect is given and could change, as it was at the start of the call."""

    def watched(self, work: Any) -> Any:
        """Return an awaitable of the call, in the form in which to await it."""

    def changes(self, slot: Slot) -> Sequence[JournalWrite]:
        """Return the items to write with the call's outcome, if it has changed anything."""


class _Output(Protocol):
    def enter(self, scope: Scope) -> None: ...

    def leave(self, scope: Scope) -> None: ...


class _Run(Protocol):
    held: HeldTask
    keys: IdempotencyKeys

    @property
    def output(self) -> _Output | None: ...


class Scope:
    """A step or effect whose function is running, as a context manager. Tasks that the function
    starts inherit it. `owner` tells the runs apart when one handler calls another directly."""

    __slots__ = (
        "_span",
        "_token",
        "call",
        "given",
        "has_emitted",
        "has_nested",
        "has_read_key",
        "is_discarded",
        "is_paid",
        "open_calls",
        "outer",
        "owner",
        "requests",
        "resumed_s",
        "running",
        "slot",
        "timed_from_s",
        "timed_out_ms",
        "timeline",
        "tries",
    )

    def __init__(self, owner: _Run, call: Call, slot: Slot, given: Given | None = None) -> None:
        self.owner = owner
        self.call = call
        self.slot = slot
        self.timeline = owner.keys.timeline
        self.outer = _current.get()
        self.given = given
        self.has_emitted = False
        self.has_nested = False  # it has made a durable call of its own
        self.has_read_key = False
        self.is_discarded = False  # another try of the step follows
        self.is_paid = False  # see `note_payment`
        self.requests = 0  # to models, except those that were rejected
        self.tries: Any = None  # of a step: see `agentnode.replay.calls.tries`
        self.running = False
        self.timed_out_ms: float = 0  # the timeout of this try, once it has expired
        self.timed_from_s = clock.now_s()  # its start, or the end of its last model call
        self.resumed_s = self.timed_from_s  # its start, or the end of its last durable call
        self.open_calls = 0  # its durable calls that have not ended

    def note_payment(self) -> None:
        """Note that this step, and those around it, have recorded a model call or a charge."""
        self.is_paid = self.slot.is_paid = True
        if self.outer is not None:
            self.outer.note_payment()

    def note_nested_call(self) -> None:
        """Note that the function makes a durable call. Raises TimeoutError if it is too late."""
        with _timing_out:
            self.check_timeout()
            self.has_nested, self.open_calls = True, self.open_calls + 1

    def end_nested_call(self) -> None:
        with _timing_out:
            self.resumed_s, self.open_calls = clock.now_s(), self.open_calls - 1

    def time_out_if_due(self, timeout_ms: float) -> float:
        """Mark this try as timed out and return 0, or else return the seconds until the next check.
        The time restarts after each durable call, because inner steps have their own timeouts."""
        with _timing_out:
            left_s = timeout_ms / 1_000 - (0 if self.open_calls else clock.now_s() - self.resumed_s)
            if self.has_nested and left_s > 0:
                return max(left_s, 0.001)
            self.timed_out_ms = timeout_ms
            return 0

    def check_timeout(self) -> None:
        """Raise TimeoutError if this try has timed out."""
        if self.timed_out_ms:
            raise TimeoutError(f"{self.call} timed out after {self.timed_out_ms} ms")

    def __enter__(self) -> Scope:
        self.running = True
        note_step(runs=True)
        if self.owner.output is not None:
            self.owner.output.enter(self)
        self._token: Token[Scope | None] = _current.set(self)
        held, call, span = self.owner.held, self.call, None
        if held.span is not None:  # a replayed call has no scope, and so no span
            name = "" if call.internal else call.span_name
            span = call_span(held, call.kind, name, call.identity if call.named else "")
        self._span = None if span is None else span.__enter__()
        return self

    def __exit__(self, kind: object, error: BaseException | None, _: object) -> None:
        self.running = False
        if self.owner.output is not None and kind is not GeneratorExit:
            self.owner.output.leave(self)
        if self._span is not None:
            self._span.__exit__(kind, error)
        if kind is not GeneratorExit:  # an abandoned coroutine is closed in another context
            _current.reset(self._token)


_timing_out = threading.Lock()
_current: ContextVar[Scope | None] = ContextVar("step", default=None)


def inherit_step(step: Scope) -> None:
    """Treat the current context as part of a step that runs in another one."""
    _current.set(step)


def current_step() -> Scope | None:
    """Return the step or effect that encloses the caller, if there is one."""
    return _current.get()
