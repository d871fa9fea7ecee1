"""`ctx.now`, `ctx.uuid` and `ctx.random`. Each is an ordinary step without a key.

Threads run the same code, with calls that block and never yield."""

from __future__ import annotations

import secrets
import threading
from collections.abc import Callable, Coroutine
from datetime import UTC, datetime
from random import Random
from typing import Any, Final, TypeVar
from uuid import UUID, uuid4
from weakref import WeakValueDictionary

from agentnode.interpreter.stack import thread_arguments
from agentnode.replay.calls.coroutines import DurableCall
from agentnode.replay.calls.threads import BlockingCall, OnLoop
from agentnode.replay.execution.branches import ENTRY_POINTS, Origin
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.call import Call
from coord.common import clock

_T = TypeVar("_T")


# Two threads of a run must not make equal steps concurrently, so they take turns.
_turns: WeakValueDictionary[tuple[Run, str], threading.Lock] = WeakValueDictionary()
_turns_lock: Final = threading.Lock()


class RecordedValues:
    """The calls of one run. `on_loop` is given in threads."""

    def __init__(self, run: Run, on_loop: OnLoop | None = None) -> None:
        self._run, self._on_loop = run, on_loop

    def now(self) -> Coroutine[Any, Any, datetime]:
        return self._step("now", self._read_clock, datetime.fromisoformat)

    def uuid(self) -> Coroutine[Any, Any, UUID]:
        return self._step("uuid", lambda: str(uuid4()), UUID)

    def random(self) -> Coroutine[Any, Any, Random]:
        return self._step("random", lambda: secrets.token_hex(16), Random)

    def _read_clock(self) -> str:
        held = self._run.held
        if not (clock.is_virtual() and held.claim.claimed_unix_ms):
            return datetime.now(UTC).isoformat()
        # Under `coord.testing`, only the cluster's clock advances while a handler sleeps.
        unix_s = held.claim.claimed_unix_ms / 1_000 + clock.now_s() - held.arrived_s
        return datetime.fromtimestamp(unix_s, UTC).isoformat()

    def _step(
        self, name: str, read: Callable[[], str], convert: Callable[[str], _T]
    ) -> Coroutine[Any, Any, _T]:
        """Return the coroutine of a call. Its origin is taken now, while the caller is on the
        stack."""

        def function(*_: object) -> Any:
            return read()

        function.__name__ = f"ctx.{name}"  # no function of the user has this name
        origin = self._run.origin()
        call = self._run.rules.value_step_of(
            function, [*thread_arguments(ENTRY_POINTS)], origin.inside
        )
        work = self._perform(call, origin, convert)
        work.__name__ = name  # type: ignore[attr-defined]  # for the error if it is never awaited
        return work if self._on_loop else self._run.to_await(work, origin)

    async def _perform(self, call: Call, origin: Origin, convert: Callable[[str], _T]) -> _T:
        if self._on_loop is None:
            return convert(await DurableCall(self._run, call, origin).step())
        with _turns_lock:
            turn = _turns.setdefault((self._run, call.identity), threading.Lock())
        with turn:
            return convert(BlockingCall(self._run, call, origin, self._on_loop).step())


def thread_names() -> list[str | int]:
    """Return the strings and integers that tell the caller's thread from the handler's others."""
    return [one for one in thread_arguments(ENTRY_POINTS) if isinstance(one, str | int)]
