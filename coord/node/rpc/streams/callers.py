"""The callers of the open streams of a node.

A stream is authenticated when it opens. It ends soon after its caller has lost the right to be
here: the token was revoked or has expired, the user was disabled, or the lease is over that a token
was bound to. Equal callers are looked at once, however many streams they have."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

from coord.node.rpc.call import STRANGER, Caller
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError
from coord.node.runtime.scheduler import Timer, Timers
from coord.node.runtime.shares import Shares
from coord.node.runtime.sliced_calls import SlicedCalls

MAX_STREAMS: Final = 65_536  # at one node
_LOOK_S: Final = 0.5
_RETRY_AFTER_MS: Final = 1_000


class Held(Protocol):
    """An open stream: see `coord.node.rpc.streams.protocol.StreamHandle`."""

    caller: Caller
    owner: str

    def fail(self, error: CallError) -> None: ...


class StreamCallers:
    """See the module. `problem` returns why a caller may not be here any more."""

    def __init__(self, problem: Callable[[Caller], CallError | None], timers: Timers) -> None:
        self.idle_s = _LOOK_S  # between two looks; to raise it, call `look_soon` after each entry
        self._due = 0.0
        self._problem = problem
        self._timers = timers
        self._streams: dict[Caller, set[Held]] = {}
        self._shares = Shares(MAX_STREAMS)
        self._timer: Timer | None = None
        self._ending: SlicedCalls[tuple[Held, CallError]] = SlicedCalls(timers.call_soon, _end)

    def add(self, stream: Held) -> None:
        """Count a stream that opens. Raises CallError BUSY if its owner has too many."""
        if not self._shares.try_take(stream.owner, 1):
            raise errors.busy(_RETRY_AFTER_MS)
        if stream.caller is STRANGER:
            return
        self._streams.setdefault(stream.caller, set()).add(stream)
        if self._timer is None:
            self._look_later()

    def remove(self, stream: Held) -> None:
        """Forget a stream that was added and is over."""
        self._shares.give_back(stream.owner, 1)
        streams = self._streams.get(stream.caller)
        if streams is not None:
            streams.discard(stream)
            if not streams:
                del self._streams[stream.caller]

    def look_soon(self) -> None:
        """Look within the usual interval, even if `idle_s` is longer."""
        if self._timer is not None and self._due > self._timers.time() + _LOOK_S:
            self._timer.cancel()
            self._look_later()

    def _look_later(self, delay_s: float = _LOOK_S) -> None:
        self._due = self._timers.time() + delay_s
        self._timer = self._timers.call_at(self._due, self._on_time)

    def _on_time(self) -> None:
        self._timer = None
        if self._streams:
            self.look_now()
            self._look_later(self.idle_s)

    def look_now(self) -> None:
        """End the streams whose callers are no longer valid."""
        for caller, streams in self._streams.items():
            error = self._problem(caller)
            if error is not None:
                for stream in streams:
                    self._ending.add((stream, error))


def _end(one: tuple[Held, CallError]) -> None:
    stream, error = one
    stream.fail(error)
