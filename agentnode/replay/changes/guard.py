"""The guard that parks a run whose replay leaves its recorded past.

Up to the horizon (`agentnode.replay.changes.past`), it looks for two changes:

- A new call of a function whose recorded outcome no call has taken: its arguments have changed.
- A new step, and a skipped one before a commitment: the one may have replaced the other.

A new call first lets the other branches replay, because they may still take those outcomes."""

from __future__ import annotations

import asyncio
import bisect
import contextlib
import itertools
import json
import math
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, Final, Protocol

from agentnode.base.held import HeldTask
from agentnode.base.ports import JournalEntry, JournalState, JournalWrite
from agentnode.errors import PermanentError
from agentnode.replay.branches import THREAD, Branches, Origin
from agentnode.replay.calls import Call, Kind
from agentnode.replay.changes import parking
from agentnode.replay.changes.blocking import busy_branches, is_sleeping
from agentnode.replay.changes.comparison import Comparison, Visit
from agentnode.replay.changes.parking import Change
from agentnode.replay.changes.past import APPROVAL, CHILD, Fact, Past
from agentnode.replay.history import PATH_KEY, History
from agentnode.replay.journal import Journal
from agentnode.replay.order import Order, Turn
from agentnode.replay.slots import Slot
from coord.client.journal_types import PARKED_KEY
from coord.common import clock

# How long branches that await something other than durable calls may go without making one. They
# may be waiting for a semaphore that the new call holds, so the wait cannot be unlimited.
_PATIENCE_S: Final = 10.0
_SLEEP_PATIENCE_S: Final = 120.0
_POLL_S: Final = 0.05


class _Run(Protocol):
    held: HeldTask
    history: History
    journal: Journal
    branches: Branches
    order: Order
    source: str
    checkpoint: str
    replayed_to: int

    def check(self) -> None: ...

    def warn_once(self, subject: str, text: str) -> None: ...

    async def park(self, origin: Origin) -> None: ...


class Guard:
    """Compares one run with its past. `enter` and `leave` need the run's lock, and the coroutines
    belong to the event loop. Once the run is parked, they raise its suspension."""

    def __init__(self, run: _Run, entries: Sequence[JournalEntry]) -> None:
        self._run = run
        self.past = Past(entries, run.history, run.held.claim)
        self._comparison = Comparison(self.past, run.history, run.branches, run.source)
        self.change: Change | None = None
        self._added: list[Visit] = []  # new calls that have skipped outcomes, one for each loop
        self._skipping: list[Visit] = []  # all of them
        self._active: set[Visit] = set()  # the handler's own open calls, except waits
        self._doubting: set[Visit] = set()  # the calls that wait in `_certain`
        self._after_skip: dict[str, Visit] = {}  # by site, the first new call after a checkpoint
        self._loops: dict[object, Visit] = {}
        self._volatile: set[str] = set()  # sites whose arguments vary without changing the outcome
        self._trying: dict[Visit, None] = {}  # changed steps whose outcomes are still unknown
        self._held: dict[Visit, float] = {}  # new calls, and how far the others have replayed
        self._new_waits: deque[Visit] = deque()
        self._joining: dict[str, Visit] = {}  # the next commitment puts them on the path
        self._notes = itertools.count(1)
        self._progress_s = clock.now_s()
        cancelled = (slot.failure for slot in run.history.failures.values() if slot.cancelled)
        self._cancellations = sorted(one.position for one in cancelled if one is not None)
        # ---- what an operator has allowed this code to keep
        notes = [one for one in self.past.keeps if one.get("source") == run.source]
        self._renamed = {new: old for one in notes for new, old in one["renamed"].items()}
        self._accepted = {call for one in notes for call in one["added"]}
        self._keepable = {at for one in notes for at in one["later"]}
        self._keepable.update(pair["recorded"] for one in notes for pair in one["pairs"])
        self._kept: dict[Fact, Visit] = {}
        self._newly_kept: dict[str, str] = {}

    async def start(self) -> None:
        """Record what the claim shows of the past, if the next claim will not."""
        if self.past.unnoted_wait:
            await self._note(waited=self.past.unnoted_wait)

    # ---- the start of a call

    def enter(self, call: Call, slot: Slot, origin: Origin, commits: bool) -> Visit:
        """Note that a call has got its slot."""
        visit = self._comparison.begin(call, slot, origin, commits, self._run.checkpoint)
        fact = self.past.facts.get(slot.scope)
        if call.kind is not Kind.WAIT and origin.scope is None:
            self._active.add(visit)
        if visit.recorded_at < math.inf:
            self._progress_s = clock.now_s()
        elif commits and call.kind is Kind.WAIT:
            self._new_waits.append(visit)
        is_optional = fact.is_optional if fact is not None else origin.cleanup and visit.function
        if is_optional or slot.scope in self.past.off_path:
            self._joining[slot.scope] = visit
        return visit

    def must_admit(self, visit: Visit) -> bool:
        """Return whether a call needs `admit`."""
        if self.change is not None or self._added or self._kept or self.past.kept:
            return True
        is_commitment = visit.commits and visit.recorded_at == math.inf
        return is_commitment or (visit.is_new and visit.passed < math.inf)

    async def admit(self, visit: Visit) -> None:
        """Return when a call may run or be replayed. This may give it another slot."""
        if self.change is not None and visit.origin.scope is None:
            await self._park(visit, self.change)
        if self._added and visit.slot.cancelled:  # what cancelled it may never happen now
            await self._turn(visit.recorded_at - 0.5)
            await self._check_replaced(visit, visit.recorded_at)
        if visit.call.kind is Kind.WAIT:
            return  # see `admit_waits`
        own = self.past.facts.get(visit.slot.scope)
        if own is not None and own in self._kept:
            reason = f"{self._kept[own]} was given entry {own.position}, which {visit} still needs"
            await self._park(visit, Change(reason, own, []))
        kept = self.past.facts.get(self.past.kept.get(visit.slot.scope, ""))
        if visit.is_new and kept is not None and kept.is_open:
            self._keep(visit, kept)
        if visit.is_new and self._keepable:
            await self._look_for_kept(visit)
        if visit.is_new and visit.passed < math.inf:
            await self._compare(visit)
        if visit.commits and visit.recorded_at == math.inf:
            await self._catch_up(visit, math.inf, lambda _: False)
            await self._commit(visit)

    async def admit_waits(self) -> bool:
        """Do the same for the waits that have begun, and return whether there were any. Holding
        back a single wait could let another one win a race."""
        found = bool(self._new_waits)
        while self._new_waits:
            visit = self._new_waits.popleft()
            await self._commit(visit)
            if visit.is_new and any(self._comparison.missed(visit)):
                await self._insert(visit)
        return found

    async def _compare(self, visit: Visit) -> None:
        comparison = self._comparison

        def rivals(until: float) -> list[Fact]:
            found = comparison.rivals(visit, until, visit.function)
            if found and not comparison.counterparts(visit, found):  # it had not finished
                return [fact for fact in found if not self._is_excused(fact, visit)]
            return found

        def has_rivals(until: float) -> bool:
            self._held[visit] = until
            return bool(rivals(until))

        self._held[visit] = 0
        try:
            until = await self._catch_up(visit, self.past.horizon, has_rivals)
            if visit.origin.site in self._volatile:
                found = rivals(until)
            else:
                found = await self._certain(visit, lambda: rivals(until))
        except asyncio.CancelledError:  # the handler may see this in place of a recorded outcome
            visit.skipped = rivals(math.inf)[::-1]
            self._skipping.append(visit)
            self._added.append(visit)
            raise
        del self._held[visit]
        if found:
            likely = comparison.counterparts(visit, found)
            await self._check_replaced(visit, found[0].position)  # that would be the cause
            if not self._may_try(visit, likely):
                what = "content" if visit.function.startswith(APPROVAL) else "arguments"
                change = parking.changed_call(visit, found[0], likely, f"has other {what}")
                await self._park(visit, change)
            visit.rivals = likely
            self._trying[visit] = None
        if any(comparison.missed(visit, until)):
            if not visit.rivals and visit.slot.scope not in self._accepted:
                self._note_skipped(visit, until)
            await self._insert(visit)
        if self.past.skipped and visit.function and not visit.rivals:
            await self._compare_with_skipped(visit)

    async def _compare_with_skipped(self, visit: Visit) -> None:
        """A new call after a checkpoint is usually the next piece of work. It is a change only if
        the run then replays a commitment, which `_check_skipped` detects."""
        if visit.origin.site in self._after_skip or visit.slot.scope in self._accepted:
            return
        self._after_skip[visit.origin.site] = visit
        found = self._comparison.before_checkpoint(visit, self.past.horizon)
        if any(self._comparison.is_redeployed(fact, visit) for fact in found):
            await self._insert(visit)

    async def _check_skipped(self, commitment: Visit) -> None:
        position = self.past.commitments.get(commitment.slot.scope, 0)
        for visit in self._after_skip.values():
            if self._run.branches.is_unrelated(commitment.origin.branch, visit.origin.branch):
                continue
            facts = self._comparison.before_checkpoint(visit, position)
            if found := [one for one in facts if self._comparison.is_redeployed(one, visit)]:
                likely = self._comparison.counterparts(visit, found)
                change = parking.changed_call(visit, found[0], likely, "has other arguments")
                if found[0].function != visit.function:
                    change = parking.replaced_steps([visit], found)
                await self._park(commitment, change)
            elif any(self._comparison.is_same_code(one, visit) for one in facts):
                # This may also be the next round of a loop, which must not be parked.
                self._run.warn_once(
                    "round",
                    f"{visit} ran with other arguments than before the checkpoint, but"
                    f" {commitment.call} replays its earlier outcome. Read settings in a step, and"
                    " give the calls of a loop a key that includes the round",
                )

    def _note_skipped(self, visit: Visit, until: float) -> None:
        origin = visit.origin
        loop = origin.inside, origin.branch, origin.site, visit.function, visit.checkpoint, until
        first = self._loops.setdefault((loop, visit.commits, visit.call.internal), visit)
        if first is visit:
            missed = self._comparison.missed(visit, until)
            visit.skipped = [fact for fact in missed if _may_replace(visit, fact)][::-1]
            self._added += [visit] if visit.skipped else []
        visit.skipped = first.skipped
        self._skipping.append(visit)

    def _replaced(self, added: Sequence[Visit], skipped: Sequence[Fact]) -> Change:
        loops = {id(one.skipped) for one in added}
        calls = [one for one in self._skipping if id(one.skipped) in loops]
        return parking.replaced_steps(calls, skipped)

    def _is_excused(self, fact: Fact, visit: Visit) -> bool:
        return fact.position in self._keepable or self._comparison.is_same_code(fact, visit)

    def _may_try(self, visit: Visit, facts: list[Fact]) -> bool:
        """Unchanged code may pass a step the time or a setting, and still get the same outcome."""
        if visit.commits or not facts:
            return False
        is_same_code = any(self._comparison.is_same_code(fact, visit) for fact in facts)
        return is_same_code or visit.recorded_at < math.inf

    async def _insert(self, visit: Visit) -> None:
        """Keep a new call off the path until the run commits to it, so that it cannot hinder a
        rollback or pass for a part of the past."""
        call = visit.slot.scope
        self._joining[call] = visit
        if call not in self.past.off_path:
            self.past.off_path.add(call)
            await self._note(inserted=[call])

    # ---- an operator's --keep

    async def _look_for_kept(self, visit: Visit) -> None:
        name = self._renamed.get(visit.function or visit.slot.scope, visit.function)

        def counterparts() -> list[Fact]:
            facts = list(self._comparison.missed(visit, function=name)) if name else []
            renamed = [one for one in facts if visit.has_arguments_of(one)]
            return renamed if len(renamed) == 1 else self._comparison.counterparts(visit, facts)

        while found := counterparts():
            await self._turn(found[0].position - 0.5)  # it takes the outcome's place in the order
            if found[0].is_open:
                if counterparts() == found[:1] and found[0].position in self._keepable:
                    self._newly_kept[visit.slot.scope] = found[0].slot.scope
                    self._keep(visit, found[0])
                return

    def _keep(self, visit: Visit, fact: Fact) -> None:
        self._joining.pop(visit.slot.scope, None)
        self._kept[fact], fact.is_replaced = visit, True
        visit.slot, visit.recorded_at, visit.is_new = fact.slot, fact.position, False

    # ---- the end of a call

    def leave(self, visit: Visit) -> None:
        """Note that the handler observes the end of a call."""
        self._active.discard(visit)
        self._comparison.end(visit)

    def must_confirm(self, visit: Visit) -> bool:
        """Return whether a call needs `confirm`."""
        has_new_calls = self._added or self._after_skip
        return bool(visit.rivals or (has_new_calls and visit.commits and not visit.is_new))

    async def confirm(self, visit: Visit, outcome: bytes | None) -> None:
        """Return if the handler may see an outcome. None stands for an exception."""
        if not visit.rivals:
            await self._check_skipped(visit)
            await self._check_replaced(visit, self.past.commitments.get(visit.slot.scope, 0))
            return
        rivals, visit.rivals = visit.rivals, []
        del self._trying[visit]
        for fact in rivals:
            if not fact.is_replaced and fact.entry.outcome == outcome:
                fact.is_replaced = True
                self._volatile.add(visit.origin.site)
                self._joining.pop(visit.slot.scope, None)
                return
        first = next((fact for fact in rivals if fact.is_open), None)
        if first is not None:
            missed = self._comparison.missed(visit, function=first.function)
            how = "has other arguments and another outcome"
            await self._park(visit, parking.changed_call(visit, next(missed, first), rivals, how))

    async def check_race(self, origin: Origin) -> None:
        """Park the run if a race or timeout ends differently because a new step has kept its branch
        from a recorded one. Recording the new end would spoil the journal for a rollback."""
        self.change = self.change or self._overtaken()
        if self.change is not None:
            await self._run.park(origin)

    def _overtaken(self) -> Change | None:
        """Return a change whose call has not ended."""
        for visit in self._trying:
            return parking.changed_call(visit, visit.rivals[0], visit.rivals, "has other arguments")
        comparison = self._comparison
        for visit, until in self._held.items():
            overdue = [
                fact
                for fact in comparison.missed(visit, max(until, self._run.replayed_to))
                if _may_replace(visit, fact) and comparison.is_own(fact, visit)
            ]
            if not overdue or not self._run.branches.is_unique(visit.origin.branch):
                continue
            rivals = [fact for fact in overdue if fact.function == visit.function]
            if likely := comparison.counterparts(visit, rivals):
                return parking.changed_call(visit, rivals[0], likely, "has other arguments")
            if not rivals:
                return parking.replaced_steps([visit], overdue)
        return None

    # ---- commitments

    async def _commit(self, visit: Visit) -> None:
        """Check that the run may make a new commitment, and note the path that it commits to."""
        await self._check_replaced(visit, math.inf)
        past, comparison = self.past, self._comparison
        first = 0 if visit.passed == math.inf else past.horizon
        stale = [fact for fact in past.open_facts(visit.scope) if fact.position > first]
        if stale and self._is_busy(visit):
            stale = [fact for fact in stale if not comparison.is_foreign(fact, visit)]
        off = [fact.slot.scope for fact in stale]
        on = [call for call, one in list(self._joining.items()) if self._may_join(one, visit)]
        for call in on:
            del self._joining[call]
        past.take_off_path(off)
        past.off_path.difference_update(on)
        kept, self._newly_kept = self._newly_kept, {}
        if off or on or kept:
            await self._note(off=off, on=on, kept=kept)

    def _may_join(self, visit: Visit, commitment: Visit) -> bool:
        if visit.rivals or visit.has_skipped():
            return False
        if not visit.origin.cleanup:
            return True
        # The exception that is being handled may still end the attempt.
        is_handled = not commitment.origin.cleanup or commitment.call.kind is Kind.WAIT
        is_apart = self._run.branches.is_unrelated(commitment.origin.branch, visit.origin.branch)
        return is_handled and not is_apart

    async def _check_replaced(self, visit: Visit, before: float) -> None:
        """Park the run if a new step has run, and one before this position was skipped."""
        self._added = [one for one in self._added if one.has_skipped()]
        # A new child waits for its own result before the code can reach the recorded children.
        added = [one for one in self._added if before < math.inf or not one.commits]

        def skipped() -> list[Fact]:
            # Another branch that is still running may yet take its own.
            branches, own = self._run.branches, visit.origin.branch
            overdue = [one for one in added if one.has_skipped(before)]
            running = {one.hint for one in branches} if overdue else set()
            others = running.difference(branches.lineage_of(own))
            return _skipped_by([one for one in overdue if one.origin.branch not in others], before)

        if added and (found := await self._certain(visit, skipped, after_added=True)):
            await self._park(visit, self._replaced(added, found))

    async def finish(self, has_result: bool) -> str:
        """Return why the run is parked, or "". A result is a commitment too."""
        if self.change is None and has_result:
            found = _skipped_by(self._added, math.inf)
            self.change = self._replaced(self._added, found) if found else self._overtaken()
        if self.change is None:
            return ""
        run = self._run
        note = parking.note_of(self.change, self.past, run.history, run.source)
        if self.past.parked is None or json.loads(self.past.parked.outcome) != note:
            with contextlib.suppress(Exception):  # the run is parked even if its journal is full
                await self._write(f"{PARKED_KEY}{run.held.claim.fencing_token}", note)
        return self.change.reason

    async def _park(self, visit: Visit, change: Change) -> None:
        self._run.check()
        self.change = self.change or change
        await self._run.park(visit.origin)

    async def _note(self, **changes: Any) -> None:
        key = f"{PATH_KEY}{self._run.held.claim.fencing_token};{next(self._notes)}"
        with contextlib.suppress(PermanentError):  # the call reports a full journal itself
            await self._write(key, {name: one for name, one in changes.items() if one})
        self._run.check()

    async def _write(self, key: str, content: dict[str, Any]) -> None:
        item = JournalWrite(JournalState.STEP, key, json.dumps(content).encode())
        await self._run.journal.write_in_order(item)

    # ---- offline replay

    def may_park_after(self, visits: Sequence[Visit]) -> bool:
        """Return whether the run could still be parked once these open calls have ended."""
        if self._trying or self._held or any(one.has_skipped() for one in self._added):
            return True
        return not self._comparison.is_past_horizon_after(visits)

    # ---- other branches

    async def _catch_up(
        self, visit: Visit, last: float, has_found: Callable[[float], object]
    ) -> float:
        """Let other branches replay the outcomes up to `last`, and return the position reached. A
        recorded cancellation may wait for this very call, so `has_found` can stop before one."""
        end = min(visit.recorded_at, self._run.journal.inherited + 1)
        first = next(self.past.open_facts(visit.scope, min(last, end)), None)
        if first is None or self._run.order.is_free:
            return math.inf
        for position in self._cancellations[bisect.bisect(self._cancellations, first.position) :]:
            if position >= end:
                break
            await self._turn(position - 0.5)
            if has_found(position):
                return position
        await self._turn(end - 0.5)
        return math.inf

    async def _turn(self, position: float) -> None:
        turn = Turn()
        self._run.order.add(turn, position)
        try:
            await turn.wait()
        finally:
            turn.finish()
        self._run.check()

    async def _certain(
        self, visit: Visit, missing: Callable[[], list[Fact]], *, after_added: bool = False
    ) -> list[Fact]:
        """Return the outcomes that are still missing once no other branch can take them."""
        branches, began_s = self._run.branches, clock.now_s()
        while found := missing():
            own = [fact for fact in found if self._comparison.is_own(fact, visit)]
            # An edit may have changed the hints of the branches that its new steps are delaying.
            delayed = self._active - {visit} if after_added and not own else set()
            if not delayed and not self._is_busy(visit):
                break
            busy = list(busy_branches(branches))
            is_root = not visit.origin.branch and branches.root not in busy
            if any(is_root or self._comparison.is_edited(fact, visit) for fact in own):
                break
            will_continue = delayed - self._doubting or any(map(is_sleeping, busy))
            patience_s = _SLEEP_PATIENCE_S if will_continue else _PATIENCE_S
            idle_s = clock.now_s() - max(began_s, self._progress_s)
            if idle_s >= patience_s:
                break
            self._doubting.add(visit)
            await asyncio.sleep(max(_POLL_S, idle_s / 4))
            self._run.check()
            await self._catch_up(visit, self.past.horizon, lambda _: True)
        self._doubting.discard(visit)
        return found

    def _is_busy(self, visit: Visit) -> bool:
        return visit.origin.branch == THREAD or any(busy_branches(self._run.branches))


def _may_replace(visit: Visit, fact: Fact) -> bool:
    """Return whether a new call may produce the value that a recorded one has produced."""
    if fact.is_commitment and not fact.function.startswith(CHILD):
        return False
    if visit.commits:
        return visit.function.startswith(CHILD)
    return not visit.call.internal


def _skipped_by(added: Sequence[Visit], before: float) -> list[Fact]:
    found = {fact for one in added for fact in one.skipped if fact.position < before}
    return sorted((fact for fact in found if fact.is_open), key=lambda fact: fact.position)
