"""A run that replays its journal and executes nothing.

It matches calls and detects changes exactly as a worker's run does. A call without a recorded
outcome is held, as if it took forever, and the run stops once no branch can replay any further."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import cached_property
from typing import Any, Final, NamedTuple, NoReturn

from agentnode.base.held import HeldTask
from agentnode.base.ports import JournalEntry
from agentnode.base.services import ContextServices
from agentnode.errors import PermanentError, TaskSuspended
from agentnode.replay.execution.blocking import busy_branches, is_sleeping
from agentnode.replay.execution.branches import Origin
from agentnode.replay.execution.rules import Rules
from agentnode.replay.execution.run import Run, Send
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.inert import rebuilding
from agentnode.replay.journal.marks import scope_mark
from agentnode.replay.journal.slots import Slot
from agentnode.replay.strict.gate import Visit
from agentnode.replay.strict.records import Stored
from agentnode.replay.strict.rules.matching import StrictRules
from coord.client.runs.recordings import Recording
from coord.common.pointers import TOO_LARGE_TO_SHOW

_POLL_S: Final = 0.01
# How long other branches may go without a call. Polls are counted, because a debugger or other
# replays may keep the event loop busy for any time.
_PATIENCE_POLLS: Final = 100
_SLEEP_PATIENCE_POLLS: Final = 1_200


class Made(NamedTuple):
    """A call that the handler has made, with its input at that moment."""

    visit: Visit
    input: Any

    @property
    def call(self) -> Call:
        return self.visit.call

    @property
    def slot(self) -> Slot:
        """Its slot, which an operator's --keep may have replaced."""
        return self.visit.slot

    def __str__(self) -> str:
        return str(self.call)


class DryRun(Run):
    """With `previews`, the run stops as soon as it is certain that a worker would not park it."""

    rules: StrictRules

    def __init__(
        self,
        held: HeldTask,
        services: ContextServices,
        new_rules: Callable[[Run], Rules],
        recording: Recording,
        previews: bool,
    ) -> None:
        super().__init__(held, replace(services, hold=self._hold_unrecorded), new_rules)
        self.describe: Callable[[Call], Any] = lambda _: None  # returns a call's input
        self.made: list[Made] = []
        self.unrecorded: list[Made] = []
        self.workspaces: list[str] = []  # the name of each open block
        self.next_workspaces: tuple[str, ...] | None = None  # those of the next new step
        self.seen: set[int] = set()  # the positions of the outcomes that were replayed
        self.may_park = False  # what follows the unrecorded calls may still park the run
        self.doubts: list[Callable[[], str]] = []  # see `agentnode.handler.adapters`
        self.read_keys: set[str] = set()  # likewise
        self.damage: Exception | None = None  # from reading a journal that no worker has written
        self.is_from_file = recording.is_from_file
        self.omitted: JournalEntry | None = None  # the run stopped here, for lack of the value
        self._previews, self._recording = previews, recording
        self._by_slot: dict[Slot, Made] = {}
        self._holding = 0
        self._stopped = asyncio.Event()
        self._is_loaded = False

    async def load(self, **options: Any) -> None:
        """Read the journal, unless that was done."""
        if not self._is_loaded:
            self._is_loaded = True
            await super().load(**options)

    async def send(self, key: str, send: Send) -> None:
        """Skip a command that is not a call of the handler, such as returning a message."""

    def entry_of(self, slot: Slot) -> JournalEntry | None:
        """Return what earlier runs have recorded as the end of a call."""
        found = slot.failure or self.history.outcome(slot)
        return found.entry if found and found.position <= self.journal.inherited else None

    @cached_property
    def _positions(self) -> set[int]:
        history = self.history
        found = [*history.outcomes.values(), *[one.failure for one in history.failures.values()]]
        return {one.position for one in found if one is not None}

    @cached_property
    def _without_value(self) -> dict[int, JournalEntry]:
        found = self.history.outcomes.values()
        return {at: entry for at, entry in found if entry.outcome == TOO_LARGE_TO_SHOW}

    @cached_property
    def _last_position(self) -> int:
        return max(self._positions, default=0)

    # ---- calls

    def enter(self, slot: Slot) -> Visit:
        visit = self.rules.visit_of(slot)
        self._by_slot[slot] = made = Made(visit, self.describe(visit.call))
        self.made.append(made)
        return visit

    def replayed(self, position: int) -> None:
        super().replayed(position)
        self.seen.add(position)
        if position in self._without_value:
            self.omitted = self.omitted or self._without_value[position]
            self._stop_here()

    def replayed_failure(self, call: Call, slot: Slot) -> BaseException:
        try:
            with rebuilding(inert=self.is_from_file):
                return super().replayed_failure(call, slot)
        except Exception as error:
            self.damage = error
            self.break_with(error)

    def end(self, call: Call, origin: Origin, visit: Visit | None) -> None:
        """A preview stops after the last outcome, since no worker may have run what follows it."""
        super().end(call, origin, visit)
        is_last = self._previews and self.replayed_to == self._last_position
        if not is_last or self._recording.state == "suspended" or not self.is_recording:
            return
        error = sys.exception()
        if isinstance(error, PermanentError) and error not in self.raised:
            return  # the outcome no longer fits its annotation
        if not self._may_park() and (self.branches.is_sequential or not self._has_more()):
            self._stop_here()

    def _note_next_step(self) -> None:
        if self.next_workspaces is None:
            self.next_workspaces = tuple(self.workspaces)

    def _stop_here(self) -> NoReturn:
        self._note_next_step()
        self._suspended_for = "a worker"
        self.services.loop.call_soon_threadsafe(self.halt)
        raise self.suspension()

    async def _hold_unrecorded(self, slot: Slot) -> NoReturn:
        if not self.unrecorded:
            self.journal.keep(self._halt_when_stuck())
        self.unrecorded.append(
            self._by_slot.get(slot) or next(one for one in self.made if one.slot is slot)
        )
        call = self.unrecorded[-1].call
        if call.kind is not Kind.WAIT and not (call.internal or call.perform):
            self._note_next_step()
        self._holding += 1
        try:
            await self._stopped.wait()
        finally:
            self._holding -= 1
        raise self.suspension()

    # ---- the end

    async def _halt_when_stuck(self) -> None:
        polls, progress = 0, -1
        while True:
            with contextlib.suppress(Exception, TaskSuspended):  # the handler gets it too
                await self.drained()
            if self.has_ended or self.is_suspended:
                return
            busy = list(busy_branches(self.branches))
            is_active = self.calls.count > self._holding or any(map(is_sleeping, busy))
            has_threads = self.in_threads and self.branches.has_other_threads
            is_stuck = not (is_active or busy or has_threads)
            if is_stuck or not (self._has_more() or self.calls.count > self._holding):
                break
            polls, progress = polls + 1 if progress == len(self.seen) else 0, len(self.seen)
            if polls > (_SLEEP_PATIENCE_POLLS if is_active else _PATIENCE_POLLS):
                self.may_park = self.rules.parking.has_records and self._has_more()
                break
            await asyncio.sleep(_POLL_S)
        self.may_park |= self._may_park()
        self.halt()

    def _has_more(self) -> bool:
        """Return whether outcomes remain that are worth waiting for."""
        if not self._previews:
            return not self._positions <= self.seen
        return self.rules.is_behind()

    def _may_park(self) -> bool:
        """Return whether the run could still be parked once its open calls have ended."""
        return self.rules.is_behind() or any(map(self._encloses_records, self.unrecorded))

    def _encloses_records(self, made: Made) -> bool:
        """Return whether an unfinished step has made calls that it must repeat."""
        inner = self.rules.gate.past.records.get(scope_mark(made.slot.scope))
        return bool(inner) and not made.call.named and self.entry_of(made.slot) is None

    def halt(self) -> None:
        """Unwind the handler as a suspension does."""
        if not self.has_ended:
            self._suspended_for = self._suspended_for or "a worker"
            self.unwind()
            self._stop(self.suspension)

    def _stop(self, error: Callable[[], BaseException]) -> None:
        super()._stop(error)
        self._stopped.set()

    # ---- the result

    @property
    def has_records(self) -> bool:
        history = self.history
        return bool(history.outcomes or history.failures) or self.rules.parking.has_records

    def _unreached(self) -> Iterator[Stored]:
        """Yield the handler's records that no call has taken."""
        judge = self.rules.gate.judge_of("")
        return (one for one in judge.unreached() if isinstance(one, Stored)) if judge else iter(())

    def not_replayed(self) -> list[JournalEntry]:
        """Return the outcomes that a call should have taken."""
        numbers = {one.number for one in self._unreached() if one.has_outcome}
        return [one for one in self._recording.journal if one.number in numbers]

    def parked_at(self) -> tuple[int, object]:
        """Return the number of the entry that has parked the run, and the visit in its place."""
        if (change := self.rules.parking.change) is None or change.first is None:
            return 0, None
        return change.first.number, change.difference and change.difference.call

    def why_undecided(self) -> str:
        """Return why only a worker can tell whether the run continues."""
        if (one := next(filter(self._encloses_records, self.unrecorded), None)) is not None:
            return f"{one} has not finished, and only running it shows whether it repeats its calls"
        return (
            f"{next(self._unreached(), 'a record')} is unreached while an unrecorded call is open"
        )
