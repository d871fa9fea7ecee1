"""The blocks of `ctx.lock` in one execution of a handler.

A worker continues a task by running its handler again from the top. Each such *execution* first
*replays* the calls whose outcomes are in the task's journal, and then makes *new* calls. A lock
belongs to the task, so it outlasts an execution, and this module works out which locks the code
holds at each point. Its terms:

- A *block* is one `async with ctx.lock(...)`. It is *open* from its request until the handler
  leaves it, and *entered* once it is granted. The cluster knows it by its `number`.
- A *branch* is an asyncio task or a thread of the handler. The blocks *around* a call are those
  that its branch is in, or was started in. A pool's threads also count as inside the blocks of the
  handler's thread, and all code as inside a block that was passed on.
- A block is *passed on* if the asyncio task that entered it has ended while it is still open.
- A block is *lost* if it was entered, the journal has no release for it, and the claim of this
  execution has no fencing token for it: the lock may have had another holder.
- An *obstacle* is a block that is lost, or that an earlier execution has already released.
- To *park* a run is to stop it until an operator decides. A *rerun* is one such decision.
- A *dry run* is a local replay, which sends nothing to the cluster.

Three rules follow:

1. **No new call runs inside a block that does not hold its lock**, or anywhere while a lost block
   is open. `obstacle` finds such a block, and `before_call` parks the run. This rule is needed
   because only the request for a lock is a durable call. Replay does not compare releases with the
   journal, or put them in order.
2. A block must not reuse an outcome from before its grant, because another holder may have changed
   the data since. `outdated` checks that.
3. A release is *deferred* if the task may still need the lock: after an exception, because a retry
   would repeat the block, and during a replay that may yet park. It is sent before the next new
   call, when another branch waits for that lock, or when the run suspends. Every release also waits
   until the threads and commands of its block have stopped: see `agentnode.base.work.activity`.

An exclusive concurrency key can be lost like a lock, but has no block: see the function `outdated`.

docs/internals/replay.md#locks follows a retried step through a block."""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
import re
import threading
from collections.abc import Container, Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from agentnode.base.ports import CoordError, JournalEntry
from agentnode.base.services import exposed
from agentnode.errors import PermanentError, TaskCancelledError
from agentnode.replay.execution.branches import Origin
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.call import CHILD, Call, Kind
from agentnode.replay.journal.slots import Recorded, Slot
from agentnode.replay.journal.store import insist
from coord.client.journal_types import JournalCall, LostKeyHandover
from coord.client.primitives.run_locks import exit_lock
from coord.common import clock
from coord.common.advice import cited
from coord.common.causes import ReturnCause
from coord.common.journal_keys import HINT_MARK, RESOLVED_KEY, UNLOCKED_HINT
from coord.common.released_messages import LOST_LOCK

_REPLAY_S: Final = 5.0  # the time for the handler's thread to replay the rest of a block
_BUSY_S: Final = (
    10.0  # how long a block that awaits no durable call delays a suspension for a signal
)
_FINALIZER_ITERATIONS: Final = 32  # asyncio needs two for each nested generator that it closes
_UNKNOWN: Final = "a removed block"
_LOST: Final = (
    LOST_LOCK + " {name!r} of entry {entry}, and another holder may have changed"
    " what it read under it, so it cannot continue inside that block. Check what the block has done"
    " so far. "
)
_RELEASED: Final = (
    LOST_LOCK + " {name!r} of entry {entry}, because it has already left that block, and now makes"
    " a new call inside it. If the code has changed, roll back. If the block is in a generator,"
    " close that with contextlib.aclosing. Otherwise check what the block has done. "
)
_RERUN: Final = (
    "Then take the lock again with {rerun}, which repeats the steps of all branches since the block"
    " began, or cancel the task. --keep does not help"
)
_SURVIVED: Final = (
    "{call} was not repeated by the rerun, so its outcome in entry {entry} is from before the block"
    " took lock {name!r} again. If the block bases no write on that outcome, --keep continues with"
    " it. Otherwise cancel the task, and submit it again"
)
_LOST_KEY: Final = (
    "another task has taken its concurrency key in the meantime (at revision {revision}), and may"
    " have changed what it had read. Check what the run has done so far. If a write still depends"
    " on such a read, repeat its steps, including their writes, with {rerun}"
)
_COLLECTING: Final = re.compile(r"child \S+ (wait|outcome) \d+")  # see `ChildCall._key`
_RERAN: Final = b'"rerun"'
_FORK: Final = "Then start before the block with {fork}"


def _current_task() -> asyncio.Task[Any] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:  # a thread without an event loop
        return None


def _may_be_read(call: Call, entry: JournalEntry) -> bool:
    """Return whether an outcome can tell the handler about the data that a lock protects."""
    if call.internal:
        return not call.named and call.identity.startswith(CHILD)
    if entry.detail:
        return call.identity.startswith(("board.update", "board.compare_and_set"))
    return entry.outcome != b"null"


def outdated(
    run: Run, call: Call, recorded: Recorded
) -> tuple[str, JournalEntry | None, ReturnCause] | None:
    """Return why a call may not replay its outcome, because the run's exclusive concurrency key or
    a lock has had another holder since. Any step counts, because `None` can be out of date too."""
    left, entry = run.held.claim.handover, recorded.entry
    if isinstance(left, LostKeyHandover) and entry.fencing_token < left.key_lost_at:
        is_step = call.kind is Kind.STEP and not (call.internal or entry.detail)
        may_be_old = is_step or (call.kind is not Kind.WAIT and _may_be_read(call, entry))
        rerun = cited("coord task resolve", run.held.claim.task_id, ("--rerun", True))
        reason = _LOST_KEY.format(revision=left.key_lost_at, rerun=rerun)
        if may_be_old and not (run.is_kept(reason) or run.held.claim.is_spared):
            return reason, entry, ReturnCause.STALE_OUTCOME
    return None if run.locks is None else run.locks.outdated(call, recorded)


@dataclass(slots=True, eq=False)
class Block:
    """One `ctx.lock`, from its request until it has ended."""

    name: str
    thread: int = field(default_factory=threading.get_ident)
    task: asyncio.Task[Any] | None = field(default_factory=_current_task)  # it enters the block
    is_left_by_task: bool = False  # rather than by another, as for an abandoned generator
    request: JournalEntry | None = None  # once the cluster has recorded it
    number: int = 0  # what the cluster knows it by
    is_entered: bool = False
    is_released: bool = False
    calls: set[object] = field(default_factory=set)  # see `Locks.calling`
    granted_at: int = 0  # the position of its grant in the journal
    has_ended: threading.Event = field(default_factory=threading.Event)
    failures: list[Slot] = field(default_factory=list)  # of the calls inside it

    @property
    def is_passed_on(self) -> bool:
        """True if a helper task has entered it for another, as with an `AsyncExitStack`."""
        return self.task is not None and self.task.done()


_around: ContextVar[tuple[Block, ...]] = ContextVar("locks", default=())
_creating: Final = threading.Lock()


class Locks:
    """`begin`, `end`, `outdated`, `obstacle`, `acting`, `calling` and `note_failure` work in the
    thread of a block. The rest belongs to the event loop."""

    def __init__(self, run: Run) -> None:
        self._run = run
        left = run.held.claim.handover
        self.tokens = {} if left is None else dict(left.locks)  # by block; 0 while it waits
        self._unvisited = set(self.tokens)
        self._open: dict[Block, None] = {}
        self._acting: set[object] = set()
        self._deferred: list[Block] = []
        self._unwound: list[Block] = []  # those that were open when the run stopped
        self._ending: set[Block] = set()  # between `end` and `release`
        self._busy_since_s = math.inf  # the first try to suspend since a call began
        self._releasing: set[asyncio.Task[None]] = set()
        run.held.activity.locks_around = self._held_around

    @classmethod
    def of(cls, run: Run) -> Locks:
        """Return the locks of a run, which has none until it needs them."""
        with _creating:
            if not isinstance(run.locks, Locks):
                run.locks = cls(run)
            return run.locks

    # ---- blocks

    def begin(self, name: str) -> Block:
        block = Block(name)
        self._open[block] = None
        _around.set((*_around.get(), block))
        return block

    def report(self, *, has_locks: bool) -> None:
        """Tell the worker whether the cluster may count this attempt as the holder of a lock."""
        activity = self._run.held.activity
        activity.has_locks = has_locks or bool(activity.outer_locks)
        self._run.services.leases.reported(self._run.held)

    def requested(self, block: Block, request: JournalEntry, *, is_new: bool) -> None:
        """Note the entry of a block's request."""
        block.request, block.number = request, json.loads(request.detail)["block"]
        self._unvisited.discard(block.number)
        if is_new:
            self.tokens.setdefault(block.number, 0)

    def granted(self, block: Block, token: int, position: int) -> int:
        """Note that the handler enters a block, and return its token. A claim may have renewed the
        one that the journal has."""
        block.is_entered, block.granted_at = True, position
        if block.number in self.tokens:
            token = self.tokens[block.number] = max(token, self.tokens[block.number])
        return token

    def end(self, block: Block) -> None:
        """Note that the handler has left a block. `release` must follow."""
        block.has_ended.set()
        block.is_left_by_task = block.task is _current_task()
        self._ending.add(block)
        if self._run.is_suspended:
            self._unwound.append(block)
        self._open.pop(block, None)
        _around.set(tuple(one for one in _around.get() if one is not block))

    def note_failure(self, slot: Slot) -> None:
        for block in self._around():
            block.failures.append(slot)

    def _around(self) -> list[Block]:
        """The threads of a pool do not inherit context variables, so they count as inside the
        blocks of the handler's own thread. All code counts as inside a block that was passed on."""
        own, handler = _around.get(), self._run.branches.thread
        return [
            one for one in [*self._open] if one in own or one.thread == handler or one.is_passed_on
        ]

    def _held_around(self) -> set[Block]:
        """A branch that was started in a block stays inside it until the lock is released."""
        blocks = {*self._around(), *_around.get()}
        return {one for one in blocks if one.is_entered and not one.is_released}

    def numbers_around(self) -> tuple[int, ...]:
        """Return the blocks that wait for a child which is called here, in any thread."""
        return tuple(sorted(one.number for one in self._held_around()))

    def outdated(
        self, call: Call, recorded: Recorded
    ) -> tuple[str, JournalEntry | None, ReturnCause] | None:
        """Return why a call may not replay an outcome from before the caller's grant, in the
        form that `Run.refuse` takes. Only a rerun can bring that about, because a replay keeps the
        recorded order."""
        run, (position, entry) = self._run, recorded
        block = next((one for one in self._around() if one.granted_at > position), None)
        if block is None or call.kind is Kind.WAIT:
            return None
        values = {"call": call, "entry": entry.number or position, "name": block.name}
        notes = (one for one in run.history.notes if one.number > position)
        decisions = [one for one in notes if one.stored_key.startswith(RESOLVED_KEY)]
        if any(one.outcome == _RERAN and one.number < block.granted_at for one in decisions):
            reason = _SURVIVED.format(**values)
            is_open = _may_be_read(call, entry) and not run.is_kept(reason)
            return (reason, None, ReturnCause.STALE_OUTCOME) if is_open else None
        return None

    # ---- new calls

    def obstacle(self, *, may_block: bool = False, call: Call | None = None) -> Block | None:
        """Return a block without its lock, because of which the caller may make no new call. A
        pool's thread waits to see whether the handler's thread is only replaying such a block.
        A branch that a block has left behind, as in a failed `gather`, may collect its child."""
        released = self._run.history.unlocked
        for block in [*self._open]:
            if self._is_lost(block):
                return block
        for block in self._around():
            is_own = block in _around.get() or block.thread == threading.get_ident()
            if block.number not in released or not (is_own or may_block):
                continue
            is_branch = block.task is not _current_task()
            if is_branch and call is not None and _COLLECTING.fullmatch(call.identity):
                continue
            if is_own or not block.has_ended.wait(_REPLAY_S):
                return block
        return None

    def _is_lost(self, block: Block) -> bool:
        is_held = block.number in self.tokens or not block.is_entered
        return not is_held and block.number not in self._run.history.unlocked

    def lost_before(self, position: int) -> tuple[str, JournalEntry] | None:
        """Return the reason and the request of the first block in which the run has stopped without
        its lock, if it began before a position. A dry run cannot tell, because the next claim may
        get the lock back."""
        blocks = filter(self._is_lost, [*self._unwound, *self._open])
        for block in sorted(blocks, key=lambda one: one.number):
            request = block.request
            if request and request.number < position and self._run.services.hold is None:
                return self._reason(block, request), request
        return None

    def _reason(self, block: Block, request: JournalEntry) -> str:
        cause = _LOST if self._is_lost(block) else _RELEASED
        task_id = self._run.held.claim.task_id
        return (cause + (_RERUN if self._run.rules.parking.has_records else _FORK)).format(
            name=block.name,
            entry=request.number,
            fork=cited("coord task fork", task_id, ("--after", request.number - 1)),
            rerun=cited("coord task resolve", task_id, ("--rerun", True)),
        )

    @contextlib.contextmanager
    def acting(self) -> Iterator[None]:
        """Enclose a new step or effect. A branch that has outlived the handler may begin none in a
        block, because the end of the task releases the lock."""
        if not self._around():
            yield
            return
        self._acting.add(call := object())
        try:
            if self._run.has_ended:
                raise self._run.left_behind()
            yield
        finally:
            self._acting.discard(call)

    async def outlast_calls(self) -> None:
        """Return when such branches have finished the calls that they were making in blocks."""
        activity, waited_s = self._run.held.activity, 0.0
        activity.busy(activity.delays_end)  # so that this wait counts toward the same limit
        while self._acting and not self._run.held.is_cancelled and waited_s < activity.limit_s:
            await asyncio.sleep(pause_s := min(max(waited_s / 4, 0.001), 1))
            waited_s += pause_s

    async def before_call(self, origin: Origin, obstacle: Block | None) -> None:
        """Park the run, or release the locks that have waited for its next call. A branch that was
        started inside such a block still needs its lock."""
        for _ in range(_FINALIZER_ITERATIONS):  # a replay can outrun an abandoned generator's end
            if obstacle is None or obstacle.is_left_by_task or obstacle.is_passed_on:
                break
            if obstacle.has_ended.is_set():
                obstacle = self.obstacle()
            else:
                await asyncio.sleep(0)
        if obstacle is not None and (request := obstacle.request) is not None:
            await self._run.refuse(
                origin, self._reason(obstacle, request), request, ReturnCause.LOST_LOCK
            )
        if self._run.error is None:
            self.release_deferred([one for one in _around.get() if one.is_left_by_task])
        await self.released()

    @contextlib.contextmanager
    def calling(self) -> Iterator[None]:
        """Enclose a new call."""
        blocks, call, self._busy_since_s = self._around(), object(), math.inf
        for block in blocks:
            block.calls.add(call)
        try:
            yield
        finally:
            for block in blocks:
                block.calls.remove(call)

    @property
    def has_releases(self) -> bool:
        return bool(self._deferred or self._releasing)

    # ---- releases

    def release(self, block: Block, *, has_failed: bool) -> None:
        """Release the lock of a block that has ended. After an exception that waits, because the
        attempt may fail and its retry needs the lock. So it does in a replay that may yet park."""
        run = self._run
        self._ending.discard(block)
        if block.number in run.history.unlocked:
            block.is_released = True
            run.rules.failures.make_final(block.failures)
        elif has_failed or not run.is_recording or run.rules.is_behind():
            self._deferred.append(block)
        else:
            self._release(block)

    def release_deferred(self, kept: Container[Block] = ()) -> None:
        blocks, self._deferred = self._deferred, [one for one in self._deferred if one in kept]
        for block in blocks:
            if block not in kept:
                self._release(block)

    async def before_waiting(self, *, suspends: bool) -> bool:
        """Release what would hold up another branch, or stay locked during a suspension. That
        includes blocks which the code no longer has. Return whether to look at the waits again."""
        run = self._run
        if not run.is_recording or run.error is not None:
            return False
        if suspends or (self._deferred and not run.waits.cancelling and self._holds_up_branch()):
            self.release_deferred()
        is_settled = not run.in_threads or not run.branches.has_threads
        if suspends and self._unvisited and is_settled and not run.rules.is_behind():
            while self._unvisited:
                self._send(Block(_UNKNOWN, number=self._unvisited.pop()))
        return await self.released()

    def _holds_up_branch(self) -> bool:
        wanted = {one.name for one in [*self._open] if not one.is_entered}
        return any(one.name in wanted for one in self._deferred)

    def delays_suspension(self) -> bool:
        """Return whether a branch in a block awaits something other than a durable call, where a
        suspension would stop it. While another block waits, the run would also look deadlocked."""
        blocks, now_s = [*self._open], clock.now_s()
        is_on_its_way = bool(self._unvisited) and self._run.rules.is_behind()
        is_busy = bool(self._ending) or any(not one.calls for one in blocks)
        if is_busy and any(one.calls and not one.is_entered for one in blocks):
            return True
        self._busy_since_s = min(self._busy_since_s, now_s)
        return (is_busy or is_on_its_way) and now_s - self._busy_since_s < _BUSY_S

    async def released(self) -> bool:
        """Return when the cluster has answered all releases, and whether there were any."""
        if not self._releasing:
            return False
        await asyncio.wait(self._releasing)
        return True

    def _release(self, block: Block) -> None:
        self._run.rules.failures.make_final(block.failures)
        self._send(block)

    def _send(self, block: Block) -> None:
        if self._run.services.hold is None:  # otherwise this is a dry run
            task = self._run.journal.keep(self._exit(block))
            self._releasing.add(task)
            task.add_done_callback(self._releasing.discard)

    async def _exit(self, block: Block) -> None:
        """The number is read in the order of writes, because a block may have been cancelled while
        its request was under way."""
        run, name = self._run, block.name

        async def request() -> JournalEntry | None:
            if not (number := block.number):
                return None
            self.tokens.pop(number, None)
            call = JournalCall(*run.held.key, f"unlock {name}{HINT_MARK}{UNLOCKED_HINT}{number}")
            send = partial(exit_lock, run.services.client()._core, call, number)
            what = f"the release of lock {name!r}"
            entry = await insist(run.held, partial(exposed, run.services, what, send))
            self.report(has_locks=bool(self.tokens))
            return entry

        await run.wait_for_work(lambda one: block in one.locks)
        block.is_released = True
        if run.held.activity.busy(lambda one: block in one.locks):
            return  # the worker has abandoned the attempt
        try:
            await run.journal.in_order(request)
        except TaskCancelledError, PermanentError:
            pass  # the next holder releases it; a full journal refuses only a block without a lock
        except CoordError as error:
            run.mistakes.append(error)
