"""The recorder of a history: it writes down the calls of clients and their outcomes as they
happen."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, TextIO, TypeVar

from chaos.histories.history import NEMESIS, EventType, HistoryEvent
from coord.client.transport.errors import CoordError

T = TypeVar("T")
HANG_GRACE_S = 3.0  # beyond the deadline, because this process shares the machine with the cluster


class RefusedError(Exception):
    """A definite answer that the operation did not happen, such as a failed compare."""


@dataclass(frozen=True, slots=True)
class HungCall:
    """A call that was still open well after its deadline."""

    process: int
    workload: str
    f: str
    key: str | None
    started_ns: int


class Recorder:
    """A history while it is recorded.

    `t` counts nanoseconds from the creation of the recorder. If `out` is given, every event is also
    written there at once.
    """

    def __init__(
        self, out: TextIO | None = None, clock_ns: Callable[[], int] = time.monotonic_ns
    ) -> None:
        self.events: list[HistoryEvent] = []
        self.hung: list[HungCall] = []
        self.fault_listeners: list[Callable[[EventType, str, Any], None]] = []
        self._out, self._clock_ns = out, clock_ns
        self._started_ns = clock_ns()
        self._processes = 0

    def now_ns(self) -> int:
        return self._clock_ns() - self._started_ns

    def new_process(self) -> int:
        """Return a number that no process had before."""
        self._processes += 1
        return self._processes - 1

    def record(
        self,
        process: int | str,
        kind: EventType,
        f: str,
        key: str | None,
        value: Any,
        workload: str = "",
        error: str = "",
    ) -> None:
        event = HistoryEvent(
            len(self.events), process, kind, f, key, value, self.now_ns(), workload, error
        )
        self.events.append(event)
        if self._out is not None:
            self._out.write(event.to_json() + "\n")

    def fault(self, kind: EventType, f: str, value: Any) -> None:
        """Record that a fault begins (invoke) or is over (ok)."""
        self.record(NEMESIS, kind, f, None, value)
        for listener in self.fault_listeners:
            listener(kind, f, value)


class Process:
    """One logical client. It makes one call at a time and gets a new number after an unknown
    outcome."""

    def __init__(self, recorder: Recorder, workload: str, timeout_ms: int) -> None:
        self._recorder, self._workload = recorder, workload
        self._limit_s = timeout_ms / 1_000 + HANG_GRACE_S
        self._deadline: asyncio.Timeout | None = None  # of the latest call
        self.number = recorder.new_process()

    async def call(
        self,
        f: str,
        key: str | None,
        value: Any,
        action: Callable[[], Awaitable[T]],
        *,
        shown: Callable[[T], Any] = lambda result: result,
        read_only: bool = False,
        allowance_s: float = 0.0,
    ) -> T | None:
        """Make the call and record its outcome. Return the result, or None unless the outcome is
        ok.

        `shown` maps a result to the value that is recorded. `read_only` means that the call changes
        nothing, so every outcome but ok counts as a definite failure. `allowance_s` extends the
        time-out for a call that waits on purpose.
        """
        recorder, number = self._recorder, self.number
        started_ns = recorder.now_ns()
        recorder.record(number, "invoke", f, key, value, self._workload)
        try:
            async with asyncio.timeout(self._limit_s + allowance_s) as self._deadline:
                result = await action()
        except RefusedError as error:
            self._end("fail", f, key, value, str(error))
        except TimeoutError:
            recorder.hung.append(HungCall(number, self._workload, f, key, started_ns))
            self._end("fail" if read_only else "info", f, key, value, "hung")
        except CoordError as error:
            definite = read_only or error.definite
            self._end("fail" if definite else "info", f, key, value, error.reason or str(error))
        except asyncio.CancelledError:
            self._end("fail" if read_only else "info", f, key, value, "cancelled")
            raise
        else:
            self._end("ok", f, key, shown(result))
            return result
        return None

    def restart_deadline(self) -> None:
        """Call this between two requests of one call, because each has a timeout of its own."""
        assert self._deadline is not None
        self._deadline.reschedule(asyncio.get_running_loop().time() + self._limit_s)

    def _end(self, kind: EventType, f: str, key: str | None, value: Any, error: str = "") -> None:
        self._recorder.record(self.number, kind, f, key, value, self._workload, error)
        if kind == "info":
            self.number = self._recorder.new_process()
