"""The guard, which asks the verifier about each call of a replay and parks the run if it objects.

It gives the verifier the facts that only the running handler can supply, after the other branches
have had their turn. It also writes the notes that keep the journal's path up to date."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import math
from collections import deque
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any, Final

from agentnode.base.outcome import Unhandled, bounded
from agentnode.base.ports import JournalEntry, JournalState, JournalWrite
from agentnode.errors import PermanentError
from agentnode.replay.default.changes import parking
from agentnode.replay.default.changes.comparison import Comparison, Visit
from agentnode.replay.default.changes.facts import Fact
from agentnode.replay.default.changes.keeping import Keeps
from agentnode.replay.default.changes.others import Others
from agentnode.replay.default.changes.outlook import Outlook
from agentnode.replay.default.changes.parking import Change
from agentnode.replay.default.changes.past import Past
from agentnode.replay.default.changes.readings import Readings
from agentnode.replay.default.changes.rounds import REPLAYS_AGAIN, Rounds
from agentnode.replay.default.changes.verifier import Role, Verdict, Verifier
from agentnode.replay.default.marking import Marker
from agentnode.replay.execution.blocking import busy_branches
from agentnode.replay.execution.branches import Origin
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.call import Call, Kind, is_decision
from agentnode.replay.journal.history import PATH_KEY, Aside
from agentnode.replay.journal.marks import checkpoint_mark
from agentnode.replay.journal.slots import Slot
from coord.common import clock
from coord.common.journal_keys import PARKED_KEY

_ANSWERED: Final = (
    "the retry repeats {call}, although the handler has answered its failure with {effect}. If that"
    " effect was a refund or a fallback, both now take place. With Agent(strict=True), an answered"
    " failure is final"
)


class Guard:
    """Compares one run with its past. The plain methods need the run's lock, and the coroutines
    belong to the event loop. Once the run is parked, they raise its suspension."""

    def __init__(self, run: Run, marker: Marker, entries: Sequence[JournalEntry]) -> None:
        self._run, self._marker, self._branches = run, marker, marker.branches
        self.past = past = Past(entries, run.history, run.held.claim, marker.deploy, marker.program)
        behaviors = () if marker.program is None else marker.program.fixed.behaviors
        self._comparison = Comparison(past, run.history, self._branches, behaviors)
        self._keeps = Keeps(past, self._comparison, marker.source)
        own = (one for one in past.facts.values() if not one.marks.scope)
        self._verifier = Verifier[Fact, Visit](own)
        self._others = Others(run, marker.branches, past)
        self.rounds = Rounds(past)
        self.readings = Readings(
            past, self._comparison, self.rounds, run.history, marker.program, run.held.claim.attempt
        )
        self.change: Change | None = None
        self._skipping: list[Visit] = []  # the new steps that have skipped records
        self._loops: dict[object, Visit] = {}  # the first of them in each loop
        self._after_skip: dict[str, Visit] = {}  # by site, the first new call after a checkpoint
        self._volatile: set[str] = set()  # sites whose arguments vary without changing the outcome
        self._trying: dict[Visit, None] = {}  # changed steps whose outcomes are still unknown
        self._held: dict[Visit, float] = {}  # new calls, and how far the others have replayed
        self._new_waits: deque[Visit] = deque()
        self._joining: dict[str, Visit] = {}  # the next commitment puts them on the path
        self._replaced: list[str] = []  # and takes these off it
        # These steps have failed, but may have reached the provider with their idempotency keys.
        read = (past.facts[one] for one in past.key_reads if one in past.facts)
        self._unsettled = [one for one in read if one.is_edited and not one.has_outcome]
        self._admitted: set[tuple[str, str]] = set()  # new steps, so a loop is judged only once
        self._unsaved: bytes | None = None  # see `check_checkpoint`
        self._notes = itertools.count(1)

    async def start(self) -> None:
        """Record what the claim shows of the past, if the next claim will not."""
        if self.past.unnoted_wait:
            await self._note(waited=self.past.unnoted_wait)

    # ---- the start of a call

    def enter(self, call: Call, slot: Slot, origin: Origin, commits: bool) -> Visit:
        """Note that a call has got its slot."""
        visit = self._comparison.begin(call, slot, origin, commits, self._marker.checkpoint)
        fact = self.past.facts.get(slot.scope)
        visit.is_allowed = self._keeps.allows(visit)
        if fact is not None:
            fact.is_reached = True
            if others := self.readings.took(visit, fact):
                self._note_skipped(visit, others)
        is_repeated = visit.recorded_at == math.inf and slot.scope in self._run.history.failed_under
        if is_repeated and (effect := self.past.answer_to(slot.scope)):
            self._run.warn_once("answered failure", _ANSWERED.format(call=call, effect=effect))
        if self._unsaved is not None and not self._is_behind():
            self._run.held.report(checkpoint=self._unsaved)
            self._unsaved = None
        if call.kind is not Kind.WAIT and origin.scope is None:
            self._others.active.add(visit)
        if visit.recorded_at < math.inf:
            self._others.progress_s = clock.now_s()
        elif commits and call.kind is Kind.WAIT:
            self._new_waits.append(visit)
        is_optional = fact.is_optional if fact is not None else origin.cleanup and visit.function
        if (is_optional and not call.named and visit.function) or slot.scope in self.past.off_path:
            self._joining[slot.scope] = visit
        return visit

    def must_admit(self, visit: Visit) -> bool:
        """Return whether a call needs `admit`."""
        if self.change is not None or self._verifier.added or self._keeps.takers or self.past.kept:
            return True
        if visit.recorded_at == math.inf and (visit.commits or self.rounds.doubt):
            return True
        if visit.call.perform and visit.call.named:
            return True
        is_early = visit.passed < math.inf or any(one.is_open for one in self._unsettled)
        return visit.is_new and (is_early or any(self._verifier.unreached()))

    async def admit(self, visit: Visit) -> None:
        """Return when a call may run or be replayed. This may give it another slot."""
        if self.change is not None and visit.origin.scope is None:
            await self._park(visit, self.change)
        if self._verifier.added and visit.slot.cancelled:  # what cancelled it may never happen now
            await self._others.turn(visit.recorded_at - 0.5)
            await self._check_basis(visit, visit.recorded_at)
        if visit.call.kind is Kind.WAIT:
            return  # see `admit_waits`
        own = self.past.facts.get(visit.slot.scope)
        if own is not None and (taker := self._keeps.takers.get(own)) is not None:
            reason = f"{taker} was given entry {own.position}, which {visit} still needs"
            await self._park(visit, Change(reason, own, []))
        if own is not None and visit.call.perform and self._has_other_arguments(visit, own):
            await self._park(visit, parking.reused_key(visit, own))
        outlook = self._outlook(visit)
        if visit.is_new:
            self.readings.excuse_earlier_attempts(visit)
            await self._look_for_record(visit, outlook)
        if visit.is_new and (doubt := self.rounds.doubt):
            await self._park(visit, doubt)
        if visit.is_new and visit.passed < math.inf:
            await self._compare(visit, outlook)
        elif visit.is_new and not visit.commits:
            await self._check_step(visit, outlook, math.inf)
        if visit.commits and visit.recorded_at == math.inf:
            first = next(self.past.open_facts(visit.scope), None)
            await self._others.catch_up(visit, first, lambda _: False)
            if visit.is_new:
                await self._check_commitment(visit, outlook)
            await self._commit(visit)

    def _has_other_arguments(self, visit: Visit, fact: Fact) -> bool:
        """Invariant 3, for an atomic step whose key may have committed with other arguments."""
        history, slot = self._run.history, visit.slot
        if not visit.call.named or visit.is_allowed or slot.failure is not None:
            return False
        recorded = fact.marks.values
        if not fact.has_outcome and (token := history.failed_under.get(slot.scope)) is not None:
            if (retried := history.asides.get(Aside.RETRIED.key(slot, token))) is None:
                return False  # its last try has failed
            recorded = json.loads(retried.outcome)
        return recorded != visit.call.target

    async def admit_waits(self) -> bool:
        """Do the same for the waits that have begun, and return whether there were any. Holding
        back a single wait could let another one win a race."""
        found = bool(self._new_waits)
        while self._new_waits:
            visit = self._new_waits.popleft()
            if visit.is_new and is_decision(visit.call.args):
                if doubt := self.rounds.doubt:
                    await self._park(visit, doubt)
                # A wait does nothing to the world, so it need not wait for the other branches.
                if not (self._others.active or self._others.is_busy(visit)):
                    await self._check_commitment(visit, Outlook(None, self._branches, visit))
            await self._commit(visit)
            if visit.is_new and any(self._comparison.missed(visit)):
                await self._insert(visit)
        return found

    def _outlook(self, visit: Visit) -> Outlook:
        return Outlook(self._marker.program, self._branches, visit)

    async def _look_for_record(self, visit: Visit, outlook: Outlook) -> None:
        """Give a new call a record, if an operator or the rules for unchanged code allow that."""
        keeps, comparison = self._keeps, self._comparison

        def is_reusable(fact: Fact) -> bool:
            return self.readings.verdict(visit, fact, outlook) is Verdict.REUSE

        def repeated() -> list[Fact]:
            found = self.readings.rivals(visit, math.inf, outlook)
            return comparison.counterparts(visit, found) if found and is_reusable(found[0]) else []

        if (kept := keeps.noted(visit)) is None and keeps.positions:
            kept = await self._others.take_turn_of(partial(keeps.candidates, visit))
            if kept is not None and keeps.covers(visit, kept):
                keeps.unnoted[visit.slot.scope] = kept.slot.scope
            else:
                kept = None
        if kept is None and visit.role in (Role.SEND, Role.WRITE):
            kept = await self._others.take_turn_of(repeated)
            kept = kept if kept and is_reusable(kept) and comparison.is_own(kept, visit) else None
        if kept is not None:
            self._joining.pop(visit.slot.scope, None)
            keeps.give(visit, kept)

    async def _compare(self, visit: Visit, outlook: Outlook) -> None:
        """Judge a new call that comes before the horizon."""
        comparison, readings = self._comparison, self.readings

        def rivals(until: float) -> list[Fact]:
            found = readings.rivals(visit, until, outlook)
            if found and not comparison.counterparts(visit, found):  # it had not finished
                kept, is_same = self._keeps.positions, comparison.is_same_code
                return [one for one in found if not (one.position in kept or is_same(one, visit))]
            return found

        def has_rivals(until: float) -> bool:
            self._held[visit] = until
            return bool(rivals(until))

        self._held[visit] = 0
        try:
            first = next(self.past.open_facts(visit.scope, self.past.horizon), None)
            until = await self._others.catch_up(visit, first, has_rivals)
            if visit.origin.site in self._volatile:
                found = rivals(until)
            else:
                found = await self._others.certain(
                    visit, lambda: rivals(until), partial(self._is_settled, visit), lambda _: False
                )
            if not found and not visit.commits:
                await self._check_step(visit, outlook, until)
        except asyncio.CancelledError:  # the handler may see this in place of a recorded outcome
            self._verifier.ran(visit, rivals(math.inf))
            self._skipping.append(visit)
            raise
        del self._held[visit]
        if found:
            await self._check_basis(visit, found[0].position)  # that would be the cause
            await self._apply_verdict(visit, found, outlook)
        elif taken := readings.taken_by_equal(visit):
            await self._park(visit, parking.ambiguous(visit, taken))
        is_early = any(comparison.missed(visit, until))
        if is_early and not (visit.commits or visit.call.internal or visit.rivals):
            self._note_skipped(visit, comparison.missed(visit, until), until)
        if is_early or (visit.commits and any(self._verifier.unreached())):
            await self._insert(visit)
        if self.past.skipped and visit.function and not (visit.rivals or visit.call.named):
            await self._compare_with_skipped(visit)

    async def _apply_verdict(self, visit: Visit, rivals: list[Fact], outlook: Outlook) -> None:
        likely = self._comparison.counterparts(visit, rivals)
        verdicts = {self.readings.verdict(visit, one, outlook) for one in likely}
        has_run = visit.recorded_at < math.inf and not visit.commits  # so comparing costs nothing
        if likely and (has_run or Verdict.COMPARE in verdicts):
            visit.rivals = likely
            self._trying[visit] = None
        elif Verdict.REPLACE in verdicts:
            visit.replaces = likely[0].is_excused = True
            self._replaced.append(likely[0].slot.scope)
            await self._insert(visit)
        else:
            await self._park(visit, parking.other_arguments(visit, rivals[0], likely))

    async def _check_step(self, visit: Visit, outlook: Outlook, until: float) -> None:
        """Invariant 4. Adapters check their own steps."""
        is_exempt = visit.is_allowed or self._is_accepted(visit) or visit.recorded_at < math.inf
        if visit.call.internal or is_exempt or (visit.call.named and not visit.function):
            return
        if (visit.place, visit.origin.branch) in self._admitted:
            return

        def gone() -> list[Fact]:
            decisions = [one for one in self._verifier.unreached() if one.role is Role.DECISION]
            missed = self._comparison.missed(visit, until)
            facts = [one for one in missed if one.is_edited or one.is_basis or one.is_paid]
            facts += [
                one for one in self._unsettled if one.is_open and one.marks.scope == visit.scope
            ]
            facts = sorted({*decisions, *facts}, key=lambda one: one.position)
            concerns = self._others.concerning(visit.origin.branch) if facts else None
            return self._verifier.before_step(filter(concerns, facts), outlook.is_gone)

        if found := await self._others.certain(visit, gone, awaits_calls=lambda _: False):
            await self._check_basis(visit, found[0].position)
            await self._park(visit, self.readings.describe(visit, found, outlook))
        self._admitted.add((visit.place, visit.origin.branch))

    async def _compare_with_skipped(self, visit: Visit) -> None:
        """A new call after a checkpoint is usually the next piece of work. It is a change only if
        the run then replays a commitment, which `_check_skipped` detects."""
        if visit.origin.site in self._after_skip or self._is_accepted(visit):
            return
        self._after_skip[visit.origin.site] = visit
        if self._comparison.before_checkpoint(visit, self.past.horizon):
            await self._insert(visit)

    async def _check_skipped(self, commitment: Visit) -> None:
        position = self.past.commitments.get(commitment.slot.scope, 0)
        for visit in self._after_skip.values():
            if self._branches.is_unrelated(commitment.origin.branch, visit.origin.branch):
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

    def _is_accepted(self, visit: Visit) -> bool:
        return visit.slot.scope in self._keeps.accepted

    def _note_skipped(self, visit: Visit, missed: Iterable[Fact], until: float = math.inf) -> None:
        """Tell the verifier that a step runs. The calls of a loop share one list."""
        origin = visit.origin
        loop = origin.inside, origin.branch, visit.place, visit.checkpoint, until, visit.is_new
        first = self._loops.setdefault(loop if visit.function else (*loop[:2], until), visit)
        if first is visit and not self._is_accepted(visit):
            self._verifier.ran(visit, missed)
        visit.skipped = first.skipped
        self._skipping.append(visit)

    async def _insert(self, visit: Visit) -> None:
        """Keep a new call off the path until the run commits to it, so that it cannot hinder a
        rollback or pass for a part of the past."""
        call = visit.slot.scope
        self._joining[call] = visit
        if call not in self.past.off_path:
            self.past.off_path.add(call)
            await self._note(inserted=[call])

    # ---- the end of a call

    def leave(self, visit: Visit) -> None:
        """Note that the handler observes the end of a call."""
        self._others.active.discard(visit)
        self._comparison.end(visit)
        call = visit.slot.scope
        if not visit.commits or visit.is_new or call in self.past.inserted or self.change:
            return
        branches, branch = self._branches, visit.origin.branch

        def is_behind(fact: Fact) -> bool:
            if branches.is_sequential:
                return True
            is_own = fact.hints.branch == branch and branches.is_unique(branch)
            return is_own and not any(one.origin.branch == branch for one in self._others.active)

        self._verifier.pass_over(self.past.commitments.get(call, 0), is_behind)

    def must_confirm(self, visit: Visit) -> bool:
        """Return whether a call needs `confirm`."""
        if visit.is_new:
            return not visit.commits
        return bool(visit.commits and (self._verifier.added or self._after_skip))

    async def confirm(
        self, visit: Visit, outcome: bytes | None, *, has_failed: bool = False
    ) -> None:
        """Return if the handler may see an outcome. None is an exception or a cancellation."""
        if not visit.is_new:
            await self._check_skipped(visit)
            await self._check_basis(visit, self.past.commitments.get(visit.slot.scope, 0))
        elif outcome is not None and not visit.rivals:
            self.readings.ran(visit, outcome)
            if change := self.rounds.ran(visit, outcome):
                await self._park(visit, change)
        if not visit.rivals:
            return
        rivals, visit.rivals = visit.rivals, []
        del self._trying[visit]
        if has_failed:  # a retry may succeed, and any commitment before then parks the run
            self._verifier.ran(visit, rivals)
            self._skipping.append(visit)
            return
        for fact in rivals:
            if not fact.is_excused and fact.entry.outcome == outcome:
                fact.is_excused = True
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
            missed = comparison.missed(visit, max(until, self._run.replayed_to))
            overdue = [one for one in missed if one.is_basis and comparison.is_own(one, visit)]
            if not overdue or visit.call.internal:
                continue
            if not self._branches.is_unique(visit.origin.branch):
                continue
            rivals = [fact for fact in overdue if fact.function == visit.function]
            if likely := comparison.counterparts(visit, rivals):
                return parking.changed_call(visit, rivals[0], likely, "has other arguments")
            if not (rivals or visit.commits):
                return parking.replaced_steps([visit], overdue)
        return None

    # ---- commitments

    def _blocking(self, visit: Visit | None, outlook: Outlook | None) -> list[Fact]:
        """Invariant 1. No call stands for the result."""
        if not (facts := list(self._verifier.unreached())):
            return []
        concerns = self._others.concerning("" if visit is None else visit.origin.branch)
        is_gone = (lambda _: True) if outlook is None else outlook.is_gone
        return self._verifier.before_commitment(visit, list(filter(concerns, facts)), is_gone)

    async def _check_commitment(self, visit: Visit, outlook: Outlook) -> None:
        if (first := next(self._verifier.unreached(), None)) is None:
            return
        await self._others.catch_up(visit, first, lambda _: False)
        if found := await self._others.certain(visit, lambda: self._blocking(visit, outlook)):
            await self._check_basis(visit, math.inf)
            await self._park(visit, self.readings.describe(visit, found, outlook))

    def check_key_read(self, slot: Slot) -> bool:
        """Return whether a running step may read its idempotency key, which makes it an action.
        This cannot wait for other branches, so it judges only a run that has none."""
        visit = next((one for one in self._others.active if one.slot is slot), None)
        if visit is not None and visit.is_new and self._branches.is_sequential:
            visit.commits = True
            outlook = self._outlook(visit)
            if self.change is None and (found := self._blocking(visit, outlook)):
                self.change = self.readings.describe(visit, found, outlook)
            visit.commits = False  # it is one only from the next replay on
        return self.change is None or visit is None or not visit.is_new

    def check_round(self, visit: Visit, is_stale: bool) -> bool:
        """Note a call after a checkpoint, which `is_stale` if its entry has another one. Return
        False if that cannot be judged: a sleep, or an entry of an earlier release."""
        fact = self.past.facts.get(visit.slot.scope)
        if fact is None or not fact.code:
            return False
        if not is_stale:
            self.rounds.replay_current(visit, fact)
        elif not visit.is_allowed and self._outlook(visit).is_in_saving_loop:
            self.rounds.replay_earlier(visit, fact)
        return True

    def check_checkpoint(self, data: bytes) -> bool:
        """Return whether to store a checkpoint now. It would excuse the commitments before it, so
        it waits until the run has reached them. This may also find a `change`."""
        mark = checkpoint_mark(data)
        self.change = self.change or self.rounds.save(mark)
        if mark == self.past.checkpoint and self.past.has_skipped:
            self.past.repeat_round()
            self._verifier.refresh()
        self._unsaved = data if self._is_behind() else None
        return self._unsaved is None

    def _is_behind(self) -> bool:
        unreached = self._verifier.unreached()
        return any(one.is_edited or one.role is Role.DECISION for one in unreached)

    async def _commit(self, visit: Visit) -> None:
        """Check the basis of a new commitment, and note the path that it commits to."""
        await self._check_basis(visit, math.inf)
        past, comparison = self.past, self._comparison
        first = 0 if visit.passed == math.inf else past.horizon
        steps = (fact for fact in past.open_facts(visit.scope) if fact.role is Role.STEP)
        # Unchanged code gets the outcome of a key whenever it asks again.
        steps = (fact for fact in steps if fact.is_edited or not fact.has_key)
        stale = [fact for fact in steps if fact.position > first]
        if stale and self._others.is_busy(visit):
            stale = [fact for fact in stale if not comparison.is_foreign(fact, visit)]
        off, self._replaced = [*self._replaced, *[fact.slot.scope for fact in stale]], []
        on = [call for call, one in list(self._joining.items()) if self._may_join(one, visit)]
        for call in on:
            del self._joining[call]
        past.take_off_path(off)
        past.off_path.difference_update(on)
        kept, self._keeps.unnoted = self._keeps.unnoted, {}
        if off or on or kept:
            await self._note(off=off, on=on, kept=kept)

    def _may_join(self, visit: Visit, commitment: Visit) -> bool:
        if visit.rivals or visit.has_skipped():
            return False
        if not visit.origin.cleanup:
            return True
        # The exception that is being handled may still end the attempt.
        is_handled = not commitment.origin.cleanup or commitment.call.kind is Kind.WAIT
        is_apart = self._branches.is_unrelated(commitment.origin.branch, visit.origin.branch)
        return is_handled and not is_apart

    async def _check_basis(self, visit: Visit, before: float) -> None:
        """Invariant 2, for a commitment at this position."""
        if not self._verifier.added:
            return
        branches, before = self._branches, min(before, self._last_binding())

        def skipped() -> list[Fact]:
            running = {one.hint for one in branches}
            others = running.difference(branches.lineage_of(visit.origin.branch))
            return self._verifier.skipped(before, lambda one: one.origin.branch not in others)

        def is_foreign(found: list[Fact]) -> bool:
            # An edit may have changed the hints of the branches that its new steps are delaying.
            return not any(self._comparison.is_own(fact, visit) for fact in found)

        is_settled = partial(self._is_settled, visit)
        if found := await self._others.certain(visit, skipped, is_settled, is_foreign):
            await self._park(visit, self._replaced_steps(found))

    def _last_binding(self) -> float:
        """Return a position after the last commitment that the run has reached or must reach."""
        facts, calls = self.past.facts, reversed(self.past.commitments_in_order)
        for call, position in calls:
            if call not in facts or facts[call].is_reached or facts[call].must_be_reached:
                return position + 1
        return 0

    def _is_settled(self, visit: Visit, found: list[Fact]) -> bool:
        """Return whether no other branch will take these records, although some are busy."""
        branches, comparison = self._branches, self._comparison
        is_root = not visit.origin.branch and branches.root not in busy_branches(branches)
        own = [fact for fact in found if comparison.is_own(fact, visit)]
        return any(is_root or comparison.is_edited(fact, visit) for fact in own)

    def _replaced_steps(self, skipped: Sequence[Fact]) -> Change:
        loops = {id(one.skipped) for one in self._verifier.added}
        calls = [one for one in self._skipping if id(one.skipped) in loops]
        return parking.replaced_steps(calls, skipped)

    async def finish(self, has_result: bool) -> Unhandled | None:
        """Return how a run ends that parks or replays again. A result is a commitment too."""
        if self.change is None and has_result:
            if found := self._verifier.skipped(self._last_binding(), lambda _: True):
                self.change = self._replaced_steps(found)
            elif found := self._blocking(None, None):
                self.change = parking.unreached(None, found)
            self.change = self.change or self._overtaken() or self.rounds.doubt
        if self.change is None:
            return None
        run = self._run
        if self.change.per_round:
            with contextlib.suppress(Exception):  # without the note, it would only stop here again
                await self._write(self._next_path_key(), {"per_round": self.change.per_round})
                return Unhandled(REPLAYS_AGAIN, delay_ms=1)
        note = parking.note_of(self.change, self.past, run, self._marker.source)
        if self.past.parked is None or json.loads(self.past.parked.outcome) != note:
            with contextlib.suppress(Exception):  # the run is parked even if its journal is full
                await self._write(f"{PARKED_KEY}{run.held.claim.fencing_token}", note)
        return Unhandled(bounded(self.change.reason), cause=self.change.cause)

    async def _park(self, visit: Visit, change: Change) -> None:
        self._run.check()
        self.change = self.change or change
        await self._run.park(visit.origin)

    async def _note(self, **changes: Any) -> None:
        key = self._next_path_key()
        with contextlib.suppress(PermanentError):  # the call reports a full journal itself
            await self._write(key, {name: one for name, one in changes.items() if one})
        self._run.check()

    def _next_path_key(self) -> str:
        return f"{PATH_KEY}{self._run.held.claim.fencing_token};{next(self._notes)}"

    async def _write(self, key: str, content: dict[str, Any]) -> None:
        item = JournalWrite(JournalState.STEP, key, json.dumps(content).encode())
        await self._run.journal.write_in_order(item)

    # ---- offline replay

    def may_park_after(self, visits: Sequence[Visit]) -> bool:
        """Return whether the run could still be parked once these open calls have ended."""
        if self._trying or self._held or any(one.has_skipped() for one in self._verifier.added):
            return True
        is_past_horizon = self._comparison.is_past_horizon_after(visits)
        return not is_past_horizon or bool(self.rounds.doubt or self._blocking(None, None))
