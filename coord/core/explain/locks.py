"""The locks that a run holds, waits for or has lost.

The holders and the queue of a lock are shown only to a caller who may read the lock, and what a
holding run does only to one who may read its queue."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from coord.common.advice import Quoted, command_line
from coord.core.auth.grants import Grants
from coord.core.base.access import Thing, Verb
from coord.core.base.journal_blocks import LOCK_SIGNAL, number_in
from coord.core.base.names import Name
from coord.core.base.sentences import counted, duration_text
from coord.core.boards.queries import WAITING_FOR
from coord.core.explain.blockers import sees
from coord.core.locks.blocks import Block, BlockId, Stage, block_in
from coord.core.locks.of_runs import held_by_block, is_held_back, waiter_of
from coord.core.locks.state import Waiter, share_count, shares_of, waiter_count
from coord.core.scheduling.blockers import Blocker
from coord.core.state import State
from coord.core.tasks.records import Task

_MAX_SHOWN: Final = 5


def awaited_lock(state: State, task: Task, signal: str) -> Blocker | None:
    """Return the lock that a task waits for with a signal, or None if that is not of a block."""
    block = state.lock_tables.blocks.rows.get((task.serial, number_in(signal)))
    if block is None:
        return None
    name = block.name[1]
    when = f"it gets the lock: {command_line('coord lock explain', Quoted(name))}"
    return Blocker("lock", name, "WAITING", WAITING_FOR + _named(block), when)


class LockReport:
    """Describes locks to one caller. `activity_of` says what a task does, as in "is running"."""

    def __init__(
        self, state: State, now_ms: int, caller: Grants | None, activity_of: Callable[[Task], str]
    ) -> None:
        self._state, self._locks = state, state.lock_tables
        self._now_ms, self._caller, self._activity_of = now_ms, caller, activity_of
        self._detailed = 0

    def awaited(self, task: Task, signal: str) -> Blocker | None:
        """Do the same as `awaited_lock`, and add the position and the holder for the first few."""
        at, found = (task.serial, number_in(signal)), awaited_lock(self._state, task, signal)
        if found is None or self._detailed >= _MAX_SHOWN:
            return found
        self._detailed += 1
        waiter = waiter_of(self._locks, at, self._locks.blocks.rows[at])
        details = [] if waiter is None else self._details(waiter)
        return found._replace(why=f"{found.why} ({'; '.join(details)})") if details else found

    def of(self, task: Task, described: tuple[str, ...]) -> list[tuple[str, str]]:
        """Return the reasons and sentences for the blocks of a task, except for those whose signals
        are `described`."""
        blocks, found = self._locks.blocks, list[tuple[str, str]]()
        is_taken = False
        for at in blocks.of(task.serial):
            block, signal = blocks.rows[at], f"{LOCK_SIGNAL}{at[1]}"
            if held_by_block(self._locks, at, block) is not None:
                count = waiter_count(self._locks, block.name) if self._may_read(block.name) else 0
                waiters = f" ({counted(count, 'waiter')})" if count else ""
                said = f"it holds {_named(block)}"
                if is_held_back(self._locks, at) and not self._is_stopping(task):
                    said = f"it {self._child_wait(at)}"
                found.append(("HOLDS_LOCK", said + waiters))
            elif block.stage == Stage.ENTERED:
                found.append(("LOCK_LOST", self._lost(task, block)))
                is_taken |= not blocks.is_intact(block)
            elif task.keeps_locks and block.stage != Stage.ENDED and signal not in described:
                blocker = self.awaited(task, signal)
                assert blocker is not None
                found.append(("WAITING", blocker.why))
        more = [(reason, "") for reason, _ in found[_MAX_SHOWN:]]
        if more:
            more[0] = more[0][0], f"it uses {counted(len(more), 'more lock')}"
        return found[:_MAX_SHOWN] + more + [("LOCK_TAKEN", "")] * is_taken

    def stopping(self, task: Task) -> list[tuple[str, str]]:
        """Return what to say if the retry or the locks of a task wait for work to stop."""
        blocks = self._locks.blocks
        if not self._is_stopping(task):  # `of` describes a lock that waits for a child
            waits = any(is_held_back(self._locks, at) for at in blocks.of(task.serial))
            return [("STOPPING", "")] if waits else []
        is_retry = task.serial in blocks.stopping and not task.finished
        return [("STOPPING", f"{'its retry' if is_retry else 'it'} {self._stop_wait(task.serial)}")]

    def _is_stopping(self, task: Task) -> bool:
        blocks = self._locks.blocks
        return task.serial in blocks.stopping or bool(blocks.awaited_by(task.serial))

    def _child_wait(self, at: BlockId) -> str:
        blocks = self._locks.blocks
        number, until_ms = blocks.open_waits(at)[-1]
        child = self._state.tasks.get(blocks.working_under((at[0], number)))
        who = (
            f"its descendant {child.task_id}"
            if child and sees(self._caller, child.queue)
            else "a called child"
        )
        left = duration_text(max(0, until_ms - max(self._now_ms, self._state.now_ms)))
        return f"keeps {_named(blocks.rows[at])} until {who} has ended, for at most {left}"

    def _stop_wait(self, owner: int) -> str:
        blocks = self._locks.blocks
        serial = owner if owner in blocks.stopping else blocks.awaited_by(owner)
        row, task = blocks.stopping[serial], self._state.tasks.get(serial)
        who, what = "a worker", "an interrupted attempt"
        if task is not None and sees(self._caller, task.queue):
            who = f"worker {row.worker}" if row.worker else f"session {row.session_id}"
            what += "" if serial == owner else f" of its descendant {task.task_id}"
            what += row.work and f" ({row.work} is still running)"
        left = duration_text(max(0, row.until_ms - max(self._now_ms, self._state.now_ms)))
        return f"is waiting for {who} to stop {what}, whose lease expires in {left} unless renewed"

    def _lost(self, task: Task, block: Block) -> str:
        said, who = f"it no longer holds {_named(block)}", "a retry" if task.finished else "it"
        if self._locks.blocks.is_intact(block):
            return f"{said}: {who} gets it back unless another holder takes it first"
        return f"{said}, which another holder has had since: {who} cannot continue in that block"

    def _details(self, waiter: Waiter) -> list[str]:
        name, found = waiter.lock, list[str]()
        if self._may_read(name):
            rank = self._locks.waiters.rank
            position = rank((name, waiter.ticket)) - rank((name, 0)) + 1
            found += [f"position {position} of {waiter_count(self._locks, name)}"]
            found += self._holder(name)
        if waiter.leaves_at_ms:
            now_ms = max(self._now_ms, self._state.now_ms) + self._state.ctx.held_ms
            found.append(f"times out in {duration_text(max(0, waiter.leaves_at_ms - now_ms))}")
        return found

    def _holder(self, name: Name) -> list[str]:
        lock = self._locks.locks.get(name) or next(shares_of(self._locks, name), None)
        if lock is None:
            return []
        shares = share_count(self._locks, name)
        held = f"shared by {shares} holders, the oldest being" if shares > 1 else "held by"
        if lock.session_id:
            return [f"{held} {lock.holder!r} of session {lock.session_id}"]
        at = block_in(lock.holder)
        task = self._state.tasks.get(at[0])
        wait = ""
        if is_held_back(self._locks, at):
            is_stopping = self._locks.blocks.awaited_by(at[0])
            wait = self._stop_wait(at[0]) if is_stopping else self._child_wait(at)
        if task is None or not sees(self._caller, task.queue):
            return [f"{held} another task" + (f", which {wait}" if wait else "")]
        return [f"{held} task {task.task_id}, which {wait or self._activity_of(task)}"]

    def _may_read(self, name: Name) -> bool:
        return self._caller is None or self._caller.may(Verb.READ, Thing.LOCK, name)


def _named(block: Block) -> str:
    return f"{'shared ' if block.shared else ''}lock {block.name[1]!r}"
