"""The other branches of a handler, which replay before a new call is judged.

A record that looks unreached may only be late: its branch has yet to get its turn, or awaits
something other than a durable call."""

from __future__ import annotations

import asyncio
import bisect
from collections.abc import Callable
from typing import Final

from agentnode.replay.default.branches import HintedBranches
from agentnode.replay.default.changes.comparison import Visit
from agentnode.replay.default.changes.facts import Fact
from agentnode.replay.default.changes.past import Past
from agentnode.replay.default.changes.verifier import Role
from agentnode.replay.default.hints import stable_part
from agentnode.replay.execution.blocking import busy_branches, is_sleeping
from agentnode.replay.execution.branches import THREAD
from agentnode.replay.execution.order import Turn
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.history import Aside
from agentnode.replay.journal.marks import ATOMIC
from coord.common import clock

# How long branches that await something other than durable calls may go without making one. They
# may be waiting for a semaphore that the new call holds, so the wait cannot be unlimited.
_PATIENCE_S: Final = 10.0
_SLEEP_PATIENCE_S: Final = 120.0
_POLL_S: Final = 0.05
_NEVER: Final = float("inf")


class Others:
    """`active` has the handler's own open calls, except waits."""

    def __init__(self, run: Run, branches: HintedBranches, past: Past) -> None:
        self._run, self._branches, self._past = run, branches, past
        self.active: set[Visit] = set()
        self.progress_s = clock.now_s()  # when a call last took a recorded outcome
        self._doubting: set[Visit] = set()  # the calls that wait in `certain`
        cancelled = (slot.failure for slot in run.history.failures.values() if slot.cancelled)
        self._cancellations = sorted(one.position for one in cancelled if one is not None)

    async def catch_up(
        self, visit: Visit, first: Fact | None, has_found: Callable[[float], object]
    ) -> float:
        """Let other branches replay the outcomes from `first` on, and return the position reached.
        A recorded cancellation may wait for this very call, so `has_found` can stop before one."""
        end = min(visit.recorded_at, self._run.journal.inherited + 1)
        if first is None or first.position > end or self._run.order.is_free:
            return _NEVER
        for position in self._cancellations[bisect.bisect(self._cancellations, first.position) :]:
            if position >= end:
                break
            await self.turn(position - 0.5)
            if has_found(position):
                return position
        await self.turn(end - 0.5)
        return _NEVER

    async def turn(self, position: float) -> None:
        """Return when the outcomes before a position have been replayed."""
        turn = Turn()
        self._run.order.add(turn, position)
        try:
            await turn.wait()
        finally:
            turn.finish()
        self._run.check()

    async def take_turn_of(self, candidates: Callable[[], list[Fact]]) -> Fact | None:
        """Wait for the turn of the first candidate, and return it if it is then the only one. The
        caller takes the record's place in the order of outcomes."""
        while found := candidates():
            await self.turn(found[0].position - 0.5)
            if found[0].is_open:
                return found[0] if candidates() == found[:1] else None
        return None

    async def certain(
        self,
        visit: Visit,
        missing: Callable[[], list[Fact]],
        is_settled: Callable[[list[Fact]], bool] = lambda _: False,
        awaits_calls: Callable[[list[Fact]], bool] = lambda _: True,
    ) -> list[Fact]:
        """Return the records that are still missing once no other branch can take them. That may
        be known early (`is_settled`), or only after the running calls have ended."""
        began_s = clock.now_s()
        try:
            while found := missing():
                delayed = self.active - {visit} if awaits_calls(found) else set()
                if not (delayed or self.is_busy(visit)) or is_settled(found):
                    break
                busy = busy_branches(self._branches)
                will_continue = delayed - self._doubting or any(map(is_sleeping, busy))
                idle_s = clock.now_s() - max(began_s, self.progress_s)
                if idle_s >= (_SLEEP_PATIENCE_S if will_continue else _PATIENCE_S):
                    break
                self._doubting.add(visit)
                await asyncio.sleep(max(_POLL_S, idle_s / 4))
                self._run.check()
                await self.catch_up(visit, found[0], lambda _: True)
        finally:
            self._doubting.discard(visit)
        return found

    def is_busy(self, visit: Visit) -> bool:
        """Return whether another branch may make a call without any durable call ending first."""
        return visit.origin.branch == THREAD or any(busy_branches(self._branches))

    def concerning(self, branch: str) -> Callable[[Fact], bool]:
        """Return a test for the commitments that a call in a branch has to answer for. It leaves
        out most of a cancelled branch, and those that a running branch will answer for itself."""
        branches = self._branches
        lineage = branches.lineage_of(branch)
        running = {one.hint for one in branches}.difference(lineage)
        alike = set(map(stable_part, running))

        def concerns(fact: Fact) -> bool:
            hint = fact.hints.branch
            if hint == THREAD:  # threads cannot be told apart
                return fact.is_edited or not (branch == THREAD or branches.has_threads)
            is_known = branches.has_started(hint)
            if (
                hint not in lineage
                and (hint if is_known else stable_part(hint)) in branches.cancelled
            ):
                return self._may_have_committed(fact)
            if fact.is_edited and fact.role is Role.DECISION:
                return True
            if hint in running if is_known else stable_part(hint) in alike:
                return False
            sleeping = (one.hint for one in busy_branches(branches) if is_sleeping(one))
            return fact.is_edited or branches.is_sequential or hint not in sleeping

        return concerns

    def _may_have_committed(self, fact: Fact) -> bool:
        """The handler concludes from a cancellation that an atomic step has had no effect."""
        history = self._run.history
        if ATOMIC not in fact.marks.flags and Aside.ENCLOSES.key(fact.slot) not in history.asides:
            return False
        failed = (one.scope for one in history.failures.values())
        return fact.slot.scope not in failed
