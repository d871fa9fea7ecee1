"""The gate holds each call of a replay until its judge lets it proceed, and notices when no branch
can continue. It supplies what only the running handler knows, and decides nothing about records."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final, Protocol, TypeGuard

from agentnode.base.ports import JournalWrite
from agentnode.errors import TaskSuspended
from agentnode.interpreter.coroutines import is_inside
from agentnode.replay.execution.branches import THREAD, Activity, Branch, Branches, Origin
from agentnode.replay.execution.order import Turn
from agentnode.replay.execution.run import Run
from agentnode.replay.journal import call as calls
from agentnode.replay.journal.slots import Slot
from agentnode.replay.journal.store import Written
from agentnode.replay.strict.judge import Call, Difference, Judge, Keep, Record, Standing
from agentnode.replay.strict.legacy import Iterables
from agentnode.replay.strict.records import Past, Remark, Stored

_POLL_S: Final = (0.01, 1.0)  # a quarter of the time without progress, within these bounds
_SETTLING_S: Final = 1.0  # a thread looks idle until it has woken up
_THREAD_PAUSE_S: Final = 0.005  # threads need real time, even if the clock is virtual
# How long a replay waits for a branch that awaits something other than a durable call. This doubles
# with each stall, so a slow branch gets through in the end.
_PATIENCE_S: Final = {Activity.BUSY: 10.0, Activity.ACQUIRING: 10.0, Activity.SLEEPING: 60.0}


@dataclass(slots=True, eq=False)
class Visit(Call):
    """One call, from its start until the handler has its outcome."""

    call: calls.Call
    slot: Slot
    origin: Origin
    caller: Branch
    task: asyncio.Task[Any] | None
    scope: str  # the mark of the enclosing step
    began_after: Slot | None  # see `StrictFailures.describe_cancellation`
    unstable: str | None = None  # see `Sharing.unstable_value`; None if nothing may be shared
    id: str = field(default="", kw_only=True)  # the fields of `Call` are set only for a judge
    name: str = field(default="", kw_only=True)
    has_value: bool = False
    was_held: bool = False  # other branches may have changed its data meanwhile
    judge: Judge | None = None
    turn: Turn | None = None  # while it waits at the gate, or for its cancellation

    def __str__(self) -> str:
        return str(self.call)


class _Parking(Protocol):
    def differs(self, difference: Difference) -> None:
        """Park the run."""

    def stalls(self, record: Record) -> None:
        """Unwind the handler, so that it is replayed later. That frees what its branches hold."""


class Gate:
    """`enter`, `is_open_for` and `leave` need the run's `lock`, and work in any thread. The rest
    belongs to the event loop."""

    def __init__(self, run: Run, branches: Branches, past: Past, parking: _Parking) -> None:
        self._run, self.past, self._lock = run, past, run.lock
        self._branches, self._parking = branches, parking
        self._judges: dict[str, Judge] = {}
        self._visits: dict[Visit, None] = {}
        self._waiting: set[Visit] = set()
        self._progress = self._pauses = 0
        self._watcher: asyncio.Task[None] | None = None
        self._ending: Turn | None = None  # while the handler's result waits
        self._remarks = itertools.count(1)
        self.has_continued = False  # it has deferred records, so repeated calls may have run
        self.unbound: set[str] = set()  # see `Judge` for these scopes
        self.iterables: Iterables | None = None  # in a replay

    def judge_of(self, scope: str) -> Judge | None:
        """Return the judge for the calls inside a step, unless none of them is recorded."""
        if scope not in self._judges and (records := self.past.records.get(scope)):
            is_binding = scope not in self.unbound
            self._judges[scope] = Judge(records, self.past.notes, is_binding=is_binding)
        return self._judges.get(scope)

    def note_iterable(self, items: object) -> None:
        """Remember a list that was read for an `Iterable`, unless the replay has caught up."""
        judges = [*self._judges.values()]
        if self.iterables and (not judges or any(one.is_behind for one in judges)):
            self.iterables.lists[id(items)] = items

    def remark(self, remark: Remark, content: object) -> JournalWrite:
        """Return the item that writes a remark."""
        return remark.item(content, next(self._remarks), self._run.held.claim.fencing_token)

    # ---- calls

    def enter(self, visit: Visit, *other_ids: str) -> None:
        """Give a call its record, if it has one."""
        if (judge := self.judge_of(visit.scope)) is not None:
            judge.make(visit, *other_ids)
            _take_slot(visit)
            visit.judge = judge
            self._visits[visit] = None
            self._changed()

    def leave(self, visit: Visit) -> None:
        """Note that the handler has observed the end of a call."""
        if visit.judge is not None:
            visit.judge.end(visit)
            del self._visits[visit]
            self._changed()

    def cancel(self, visit: Visit) -> None:
        """See `Judge.cancel`."""
        assert visit.judge is not None
        visit.judge.cancel(visit)
        self._changed()

    def read(self, judge: Judge, record: Record) -> None:
        """Let a record count as reached and observed."""
        call = Call(id=record.id, name=record.name)
        judge.make(call)
        judge.end(call)
        self._changed()

    def wait_for_branch(self, pause_s: float, then: Callable[[], None]) -> bool:
        """Return whether a branch awaits something other than a durable call. If so, call `then`
        after a pause, during which the replay does not count as stuck."""

        def resume() -> None:
            self._pauses -= 1
            self._progress += 1
            then()

        if not self._branches.activity({one.task for one in self._visits}):
            return False
        self._pauses += 1
        asyncio.get_running_loop().call_later(pause_s, self._run.order.when_quiet, resume)
        return True

    def is_open_for(self, visit: Visit) -> bool:
        """Return whether a call needs no `hold`."""
        return visit.judge is None or (visit.judge.may_proceed(visit) and not visit.must_move)

    async def hold(self, visit: Visit) -> None:
        """Return when a call may proceed. Raises the run's suspension if it parks instead."""
        assert visit.judge is not None
        visit.was_held = True
        with self._lock:
            if visit.judge.may_proceed(visit):
                visit.turn = Turn()
                self._let_in(visit)
            else:
                visit.judge.hold(visit)
                if self._branches.alone and not self._branches.thread:
                    asyncio.get_running_loop().call_soon(self._pair_at_once, visit)
        await self.wait(visit)

    def _pair_at_once(self, visit: Visit) -> None:
        """No other branch can reach the awaited record, and on a busy loop the timeout around this
        call would fire before the first poll."""
        with self._lock:
            if visit in self._waiting and visit.judge and (record := visit.judge.awaited()):
                self._pair_in_order(visit.judge, record, [visit])

    async def wait(self, visit: Visit) -> None:
        """Wait for a call's turn. For a call that the judge does not hold, that never comes, and
        only a cancellation ends the wait."""
        turn = visit.turn = visit.turn or Turn()
        self._waiting.add(visit)
        self._watch()
        try:
            await turn.wait()
        finally:
            turn.finish()
            visit.turn = None
            self._waiting.discard(visit)

    async def finish(self) -> None:
        """Return when every record is reached, so that the handler's result may count."""
        judge = self.judge_of("")
        if judge is not None and any(judge.unreached()):
            self._ending = Turn()
            self._watch()
            await self._ending.wait()

    def close(self, error: Callable[[], BaseException] | None) -> None:
        """End all waiting, with an error or by letting the calls proceed."""
        for turn in [*[one.turn for one in self._waiting], self._ending]:
            if turn is not None:
                turn.finish(None if error is None else error())

    def _changed(self) -> None:
        self._progress += 1
        if self.past.stalled_in is not None:
            self._note_recovery()
        if self._branches.has_other_threads:
            with contextlib.suppress(RuntimeError):  # the worker has ended
                self._run.services.loop.call_soon_threadsafe(self._release_with_lock)
        elif self._waiting or self._ending:
            self._release()

    def _note_recovery(self) -> None:
        """`explain` reports a stall until the journal has a later entry."""
        judge = self.judge_of(self.past.stalled_in or "")
        if judge is not None and judge.is_behind:
            return
        item, self.past.stalled_in = self.remark(Remark.RECOVERED, None), None
        with contextlib.suppress(RuntimeError):  # the worker has ended
            self._run.services.loop.call_soon_threadsafe(
                self._run.journal.submit, [item], lambda _: None
            )

    def _release_with_lock(self) -> None:
        with self._lock:
            self._release()

    def _release(self) -> None:
        for judge in self._judges.values():
            for visit in judge.release():
                assert isinstance(visit, Visit)
                self._let_in(visit)
        if self._ending is not None and not any(self._judges[""].unreached()):
            self._ending.finish()

    def _let_in(self, visit: Visit) -> None:
        """A call that is not replayed first lets the handler react to the last outcome, which may
        cancel it."""
        turn, order, journal = visit.turn, self._run.order, self._run.journal
        if turn is None:
            return
        if visit.must_move and visit.record is not None:

            def moved(result: Written | Exception) -> None:
                if isinstance(result, Exception):
                    turn.finish(result)
                else:
                    order.add(turn, result.recorded.position)

            journal.submit([self.remark(Remark.MOVED, visit.record.id)], moved)
        elif visit.is_replayed:
            turn.finish()
        else:
            order.add(turn, journal.inherited + 0.5)

    # ---- when no branch can continue

    def _watch(self) -> None:
        if self._watcher is None:
            self._watcher = self._run.journal.start(self._poll())

    async def _poll(self) -> None:
        """Polls are added up, because a debugger or other replays may delay them for any time."""
        idle_s, progress = 0.0, -1
        try:
            while self._waiting or (self._ending and not self._ending.done):
                await asyncio.sleep(pause_s := min(max(idle_s / 4, _POLL_S[0]), _POLL_S[1]))
                if self._branches.has_other_threads and idle_s < _SETTLING_S:
                    await asyncio.to_thread(time.sleep, min(pause_s, _THREAD_PAUSE_S))
                await self._run.order.drained()
                self._run.check()
                idle_s = (
                    idle_s + pause_s if progress == self._progress and not self._pauses else 0.0
                )
                progress = self._progress
                with self._lock:
                    for scope in list(self._judges) if idle_s else ():
                        self._examine(scope, idle_s)
        except (Exception, TaskSuspended) as error:
            self.close(lambda error=error: error)  # type: ignore[misc]
        finally:
            self._watcher = None

    def _examine(self, scope: str, idle_s: float) -> None:
        judge, ending = self._judges[scope], self._ending if not scope else None
        visits = [one for one in self._visits if one.scope == scope]
        waiting = [one for one in visits if one in self._waiting]
        if (record := judge.awaited()) is None or not (waiting or ending):
            return
        if len(waiting) < len(visits) and not ending:
            self._progress += 1  # a call is running, after which its branch may reach the record
            return
        if record.is_follow_up and judge.overtaken_by(record):
            self._defer(judge, only_follow_ups=True)
            return
        activity = self._activity(record, visits, ending is not None)
        is_settled = idle_s >= _SETTLING_S
        is_blocked = is_settled and activity is Activity.ACQUIRING
        is_idle = activity is Activity.NONE and (is_settled or not self._branches.thread)
        if is_blocked and judge.can_defer(record):
            self._defer(judge, only_follow_ups=False)
        elif (
            activity is None
            or is_idle
            or (is_settled and self._stays_stuck(judge, record, waiting))
        ):
            if not self._pair_in_order(judge, record, waiting):
                self._resolve(judge, record, waiting)
        elif activity and idle_s >= _PATIENCE_S[activity] * 2 ** self.past.stalls[record.id]:
            self._parking.stalls(record)

    def _stays_stuck(self, judge: Judge, record: Record, waiting: list[Visit]) -> bool:
        """After one stall, further replays are pointless if the record's own branch makes another
        call in its place, or if a repeated call is in its way and may not go first. A command
        always looks busy, so it would otherwise occupy a slot through every stall."""
        if not self.past.stalls[record.id]:
            return False
        if any(one.caller.is_request for one in waiting):
            return True
        own = (one for one in waiting if one.branch == record.branch != THREAD)
        is_replaced = any(one.record is None and one.name == record.name for one in own)
        return is_replaced or (bool(judge.overtaken_by(record)) and not judge.can_defer(record))

    def _activity(self, record: Record, visits: list[Visit], is_ending: bool) -> Activity | None:
        """Return None if the record belongs to the handler's own task, which cannot make it now."""
        branches = self._branches
        is_root_held = is_ending or any(one.caller is branches.root for one in visits)
        if is_root_held and not record.branch and record.call is None:
            return None
        if branches.thread:
            return branches.activity({one.caller for one in self._visits})
        waits = [one for one in self._visits if one.call.kind is calls.Kind.WAIT]
        tasks = {one.task for one in (*visits, *waits)}
        if is_ending:
            tasks.update(task for task, one in branches.tasks() if one is branches.root)
        return branches.activity(tasks)

    def _defer(self, judge: Judge, *, only_follow_ups: bool) -> None:
        self.has_continued = True
        ids = [one.id for one in judge.defer(only_follow_ups=only_follow_ups)]
        self._run.journal.submit([self.remark(Remark.DEFERRED, ids)], lambda _: None)
        self._progress += 1
        self._release()

    def _pair_in_order(self, judge: Judge, awaited: Record, waiting: list[Visit]) -> bool:
        """Give the calls that wait inside `asyncio.wait_for` and equal a record the earliest free
        records of such calls. Return whether that has changed anything. Each has taken a record of
        its own branch, but Python 3.11 recorded it under a branch that no longer exists."""

        def is_equal(one: Record | None) -> TypeGuard[Stored]:
            if not (isinstance(one, Stored) and one.standing is Standing.REQUIRED):
                return False
            is_same = one.id.rpartition("#")[0] == awaited.id.rpartition("#")[0]
            return is_same and not one.slot.address.named

        progress = self._progress
        for visit in filter(judge.holds, waiting):
            if not (
                is_equal(own := visit.record) and is_inside(visit.caller.work, asyncio.wait_for)
            ):
                continue
            free = [one for one in judge.unreached() if is_equal(one)]
            first = min([own, *free], key=lambda one: one.slot.address.counts[-1])
            if first is not own:
                own.slot.taken = False
                judge.exchange(visit, first)
                _take_slot(visit)
                self._progress += 1
        self._release()
        return self._progress != progress

    def _resolve(self, judge: Judge, record: Record, waiting: list[Visit]) -> None:
        _, visit, keep = difference = judge.difference(record)
        new = waiting if self.iterables and keep in (Keep.PAIR, Keep.AMBIGUOUS) else ()
        same = [one for one in new if one.record is None and self._is_legacy(one, record)]
        if len(same) == 1:
            judge.keep(visit := same[0], record)
        elif not (isinstance(visit, Visit) and judge.follow(difference)):
            self._parking.differs(difference)
            return
        kept = [visit.id, self.past.notes.kept[visit.id]]
        self._run.journal.submit([self.remark(Remark.KEPT, kept)], lambda _: None)
        _take_slot(visit)
        self._progress += 1
        if judge.release_early(visit):
            self._let_in(visit)

    def _is_legacy(self, visit: Visit, record: Record) -> bool:
        """That digest also fits a call with None in place of the list, so it is the last resort."""
        if not self.iterables or (visit.name, visit.branch) != (record.name, record.branch):
            return False
        return self.iterables.digest_without(visit.call, visit.origin.inside) == record.data


def _take_slot(visit: Visit) -> None:
    """Use the slot of a record that an operator has given to another call."""
    record = visit.record
    if isinstance(record, Stored) and record.slot.key != visit.slot.key:
        visit.slot = record.slot
        visit.slot.taken = True
