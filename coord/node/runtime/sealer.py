"""The leader's search for idle journals, which it seals (`coord.core.journal.sealing`).

A pass walks the unsealed journals in slices, with a few commands in flight, so that it keeps up
even while commits are slow. It is spread over time, because all nodes apply its commands together,
and a burst of them would delay every write.

Nothing about it is replicated: a new leader starts its own pass. An idle cluster with nothing to
seal sets no timer.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final

from coord.core.base.levels import LOWEST_LEVEL
from coord.core.base.request import Event
from coord.core.domains import cost_us
from coord.core.journal.queries import journal_of
from coord.core.journal.sealing import (
    ENTRIES_AT_ONCE,
    SealJournals,
    next_unsealed,
    sealable_entries,
    unsealed_entries,
)
from coord.core.state import State
from coord.node.codec.tasks.journal import JournalKind
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.errors import CallError
from coord.node.runtime.parts import Leadership, Part
from coord.node.runtime.proposer import Proposer
from coord.node.runtime.scheduler import Outcome, Timer, Timers
from coord.pb.journal_pb2 import SealJournalsRequest
from coord.replication.port import ReplicationError

SEAL_AFTER_MS: Final = 60_000
_PASSES_PER_DELAY: Final = 4
_PASS_SHARE: Final = 0.5  # of the delay: the time in which a pass can seal all unsealed entries
_MIN_SLICE_ENTRIES: Final = 64
_MIN_PAUSE_S, _MAX_PAUSE_S = 0.01, 0.05  # between slices
_MAX_IN_FLIGHT: Final = 8  # commands


def _pace(entries_per_s: float) -> tuple[int, float]:
    """Return the entries of a slice and the pause after it, for at least this rate if possible."""
    entries = max(_MIN_SLICE_ENTRIES, round(entries_per_s * _MAX_PAUSE_S))
    if entries <= ENTRIES_AT_ONCE:
        return entries, _MAX_PAUSE_S
    return ENTRIES_AT_ONCE, max(_MIN_PAUSE_S, ENTRIES_AT_ONCE / entries_per_s)


class Sealer(Part):
    """Seals the journals of unclaimed tasks whose state has not changed for `after_ms`, as long as
    the disks have space. An `after_ms` of 0 disables it."""

    def __init__(
        self,
        state: Callable[[], State],
        clock: ClusterClock,
        proposer: Proposer[Any],
        timers: Timers,
        after_ms: int,
        has_space: Callable[[], bool],
    ) -> None:
        self._state = state
        self._clock = clock
        self._proposer = proposer
        self._timers = timers
        self._after_ms = after_ms
        self._has_space = has_space
        self._is_active = False
        self._wants_pass = False
        self._slice_entries, self._pause_s = _pace(0)
        self._timer: Timer | None = None  # stays set until the end of its pass
        self._in_flight: list[Outcome[Any]] = []
        self._paused_after: int | None = None  # where the pass continues once a command has ended

    def on_applied(self, events: Iterable[Event]) -> None:
        self._wants_pass = True
        if self._is_active and self._timer is None:
            self._plan_pass()

    def on_leader_change(self, leadership: Leadership) -> None:
        self._stop()
        self._is_active = leadership.is_leader and self._after_ms > 0
        self.on_applied(())

    def end_waits(self, error: Exception) -> None:
        self._stop()

    def _stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._is_active, self._timer = False, None
        self._in_flight, self._paused_after = [], None

    def _plan_pass(self) -> None:
        self._timer = None
        if self._wants_pass:
            self._schedule(self._after_ms / 1000 / _PASSES_PER_DELAY, 0)

    def _schedule(self, delay_s: float, after: int) -> None:
        due_s = self._timers.time() + delay_s
        self._timer = self._timers.call_at(due_s, partial(self._run_slice, after))

    def _run_slice(self, after: int) -> None:
        state = self._state()
        if not after:
            self._wants_pass = False
            pass_s = self._after_ms / 1000 * _PASS_SHARE
            self._slice_entries, self._pause_s = _pace(unsealed_entries(journal_of(state)) / pass_s)
        if state.level < LOWEST_LEVEL or state.ctx.on_hold:
            self._continue(0)
            return
        serials, after = self._find_idle(state, after)
        if not serials:
            self._continue(after)
        elif self._has_space():
            self._propose(SealJournals(tuple(serials)), after)
        else:
            self._continue(0)

    def _find_idle(self, state: State, serial: int) -> tuple[list[int], int]:
        """Return the next idle journals, and the last serial examined, which is 0 at the end."""
        tables, idle_since_ms = journal_of(state), self._clock.now_ms() - self._after_ms
        found, left = [], self._slice_entries
        while left > 0 and (serial := next_unsealed(tables, serial)):
            length = sealable_entries(tables, serial, state.level)
            left -= 1
            if not length or (task := state.tasks[serial]).lease is not None:
                continue
            if task.since_ms > idle_since_ms:
                self._wants_pass = True
            else:
                found.append(serial)
                left -= length
        return found, serial

    def _propose(self, command: SealJournals, after: int) -> None:
        self._wants_pass = True  # in case the command fails
        raw = SealJournalsRequest(serials=command.serials).SerializeToString()
        cost = cost_us(self._state(), command, len(raw))
        try:
            outcome = self._proposer.submit(JournalKind.SEAL_JOURNALS, raw, command, cost_us=cost)
        except CallError, ReplicationError:
            self._continue(0)
        else:
            self._in_flight.append(outcome)
            self._continue(after)
            outcome.add_done_callback(self._ended)

    def _ended(self, outcome: Outcome[Any]) -> None:
        has_failed = outcome.cancelled() or outcome.exception() is not None
        if outcome not in self._in_flight:  # the leadership has changed
            return
        self._in_flight.remove(outcome)
        if (after := self._paused_after) is not None:
            self._paused_after = None
            self._continue(0 if has_failed else after)

    def _continue(self, after: int) -> None:
        """Schedule the slice after a serial, or end the pass if that is 0."""
        if len(self._in_flight) >= (_MAX_IN_FLIGHT if after else 1):
            self._paused_after = after
        elif after:
            self._schedule(self._pause_s, after)
        else:
            self._plan_pass()
