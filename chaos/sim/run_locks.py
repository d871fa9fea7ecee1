"""The checks of `ctx.lock`, made after every log entry. A *block* is one `ctx.lock` of one task.

They judge the holders and queues of locks by the log's commands and the tasks' journals:

- An exclusive holder is alone, and the tokens of a lock increase, also with each claim of a run.
- A block loses its lock only through its exit, an operator, a restore, or the end or restart of its
  run. It never gets it back after a holder that it would have excluded.
- A lock and a retry wait for the worker of an interrupted attempt: see `chaos.sim.stopping`.
- A lock waits for the children that were called in its block: see `chaos.sim.waiting`.
- A task that is paused because its parent is dead counts as dead: see `chaos.sim.orphans`.
- No waiter is forgotten: a suspended run is in the queues that it waits for, the head of a queue
  does not wait for a free lock, and no deadlock remains."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from chaos.sim.controls import ControlChecks
from chaos.sim.orphans import OrphanChecks
from chaos.sim.stopping import Executed, StopChecks
from chaos.sim.waiting import WaitChecks, descendants
from coord.core.base.journal_blocks import LOCK_SIGNAL, number_in
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.base.values import Ref
from coord.core.batch import Applied, Batch
from coord.core.journal.queries import journal_of
from coord.core.journal.state import EntryState
from coord.core.locks.blocks import BlockId, Stage, block_in
from coord.core.locks.commands import ReleaseLock
from coord.core.locks.state import PLAIN, Lock, Waiter, kind_of
from coord.core.machine import Machine
from coord.core.run_locks.commands import ExitLock
from coord.core.state import State
from coord.core.tasks.commands.reports import ReleaseTasks
from coord.core.tasks.commands.submit import RetryTask
from coord.core.tasks.family import TASK_SIGNAL, child_in_signal
from coord.core.tasks.records import serial_of
from coord.core.tasks.states import CLAIMED, SUSPENDED

GRANTED: Final = "fencing_token"
REFUSED: Final = "refused"


@dataclass(slots=True)
class OpenBlock:
    """A request in a journal that has no release yet. `answer` is empty while it waits."""

    name: str
    answer: dict[str, Any]


def open_blocks(state: State, serial: int) -> dict[int, OpenBlock]:
    """Return what the journal of a task says about its blocks, by their numbers."""
    blocks: dict[int, OpenBlock] = {}
    for entry in journal_of(state).entries.of(serial):
        number = number_in(entry.signal)
        answer = _answer(entry.outcome) if number and entry.outcome else {}
        if entry.state == EntryState.STEP and number:
            blocks[number] = OpenBlock(json.loads(entry.detail)["lock"], answer)
        elif answer and number in blocks:
            blocks[number].answer = answer
        elif entry.detail.startswith('{"unlock"'):
            blocks.pop(json.loads(entry.detail)["unlock"], None)
    return blocks


def _answer(outcome: bytes | Ref) -> dict[str, Any]:
    """Sealing a journal moves long outcomes to the value store. With the simulator's short lock
    names, only the description of a deadlock is that long."""
    if isinstance(outcome, Ref):
        return {REFUSED: "deadlock", "message": "deadlock"}
    return dict(json.loads(outcome))


@dataclass(frozen=True, slots=True)
class _Grant:
    name: Name
    block: BlockId | None  # None for a session
    shared: bool


class LockChecks:
    """The checks for one log."""

    def __init__(self) -> None:
        self._grants: dict[int, _Grant] = {}  # by token
        self._highest: dict[Name, int] = {}
        self._lost: set[_Grant] = set()  # by blocks whose tasks may have read under them
        self._overtaken: set[_Grant] = set()
        self._left: set[_Grant] = set()  # whose blocks have ended, but that may wait for a worker
        self._seen: set[tuple[int, int]] = set()  # sessions and sequence numbers
        self._stops = StopChecks()
        self._waits = WaitChecks()
        self._controls = ControlChecks()
        self._orphans = OrphanChecks()
        self._has_controls = False

    def check(
        self, machine: Machine, batch: Batch, applied: Applied, *, restores: bool = False
    ) -> str:
        """Return what is wrong after an entry, or ""."""
        state = machine.state
        self._has_controls |= state.task_tables.family.controls.in_use
        if not (self._highest or state.lock_tables.blocks.rows.size or self._has_controls):
            return ""
        executed = [*self._executed(batch, applied)]
        commands = [request.command for request, _ in executed]
        wrong = self._orphans.check(state, commands, is_settled=not machine.has_chores)
        wrong += [*self._changes(state, commands, restores), *self._holders(state)]
        held = {one.block: one.name[1] for one in self._grants.values() if one.block}
        told = {at: name for at, name in held.items() if _was_told(state, at)}
        wrong += self._stops.check(state, executed, held, told)
        wrong += self._waits.check(state, commands, held, told, self._orphans.resting)
        if self._has_controls:
            wrong += self._controls.check(state, commands, is_settled=not machine.has_chores)
        if not machine.has_chores and not state.ctx.restoring:
            wrong += [*self._of_ended_tasks(state), *_forgotten(state, self._left)]
        return wrong[0] if wrong else ""

    def _executed(self, batch: Batch, applied: Applied) -> Iterator[Executed]:
        """Yield the requests that were neither refused nor repeats, with their replies."""
        for request, reply in zip(batch.requests, applied.replies, strict=True):
            at = request.request_id
            key = (at.session_id, at.sequence) if at is not None and at.sequence else None
            if not isinstance(reply, Rejected) and key not in self._seen:
                self._seen.update([key] if key else [])
                yield request, reply

    def _changes(self, state: State, commands: Sequence[Any], restores: bool) -> Iterator[str]:
        before = self._grants
        now = self._grants = {one.token: _grant(one) for one in _held(state)}
        self._left |= {one for one in now.values() if one.block and _has_left(state, one.block)}
        for grant in [one for one in before.values() if one not in now.values()]:
            if grant.block is None:
                continue
            has_ended = restores or grant in self._left or grant.block[0] in self._orphans.resting
            if not has_ended and not _may_end(state, grant, commands):
                yield f"block {grant.block} lost lock {grant.name[1]} before its end"
            if _was_told(state, grant.block):
                self._lost.add(grant)
        self._left &= {*now.values()}
        if restores:
            self._overtaken |= self._lost
            rows = state.lock_tables.blocks.rows  # a restore ends blocks without a journal entry
            self._left |= {
                one for one in now.values() if one.block and rows[one.block].stage == Stage.ENDED
            }
        for token in sorted(now.keys() - before.keys()):
            grant = now[token]
            if token <= self._highest.get(grant.name, 0):
                yield f"the tokens of lock {grant.name[1]} fall to {token}"
            if grant in self._overtaken:
                yield f"block {grant.block} got lock {grant.name[1]} back after another holder"
            self._highest[grant.name] = token
            self._lost.discard(grant)
            self._overtaken |= {one for one in self._lost if _excludes(one, grant)}
        self._lost -= self._overtaken

    def _holders(self, state: State) -> Iterator[str]:
        for token, grant in self._grants.items():
            if any(at != token and _excludes(grant, one) for at, one in self._grants.items()):
                yield f"lock {grant.name[1]} has holders that exclude each other"
            task = None if grant.block is None else state.tasks.get(grant.block[0])
            if task is not None and task.state is CLAIMED and token < task.token:
                yield f"the claim of {task.task_id} did not renew its token of {grant.name[1]}"

    def _of_ended_tasks(self, state: State) -> Iterator[str]:
        for grant in self._grants.values():
            if grant.block is None or state.lock_tables.blocks.awaited_by(grant.block[0]):
                continue
            has_called = state.lock_tables.blocks.rows[grant.block].waits
            if has_called and _has_work_below(state, grant.block[0]):
                continue
            if grant in self._left or not state.tasks[grant.block[0]].keeps_locks:
                yield f"block {grant.block} holds lock {grant.name[1]} after the end of its task"


def _has_work_below(state: State, serial: int) -> bool:
    stopping = state.lock_tables.blocks.stopping
    if serial not in state.tasks and stopping.size:  # its descendants may have been purged too
        return True
    return any(one.keeps_locks or one.serial in stopping for one in descendants(state, serial))


def _held(state: State) -> list[Lock]:
    tables = state.lock_tables
    found = [*tables.locks.values(), *tables.shares.values()]
    return [one for one in found if kind_of(one.name) == PLAIN]


def _grant(one: Lock | Waiter) -> _Grant:
    name = one.name if isinstance(one, Lock) else one.lock
    return _Grant(name, None if one.session_id else block_in(one.holder), one.permits > 0)


def _excludes(one: _Grant, other: _Grant) -> bool:
    return one.name == other.name and not (one.shared and other.shared)


def _was_told(state: State, at: BlockId) -> bool:
    block = open_blocks(state, at[0]).get(at[1]) if at[0] in state.tasks else None
    return block is not None and GRANTED in block.answer


def _has_left(state: State, at: BlockId) -> bool:
    return at[0] not in state.tasks or at[1] not in open_blocks(state, at[0])


def _may_end(state: State, grant: _Grant, commands: Sequence[Any]) -> bool:
    """A task that was retried in this entry had ended before."""
    assert grant.block is not None
    serial, number = grant.block
    task = state.tasks.get(serial)
    return (
        task is None
        or task.finished
        or any(
            (isinstance(one, ExitLock) and one.block == number)
            or (isinstance(one, ReleaseLock) and one.name == grant.name[1])
            or (isinstance(one, RetryTask) and serial_of(one.task_id) == serial)
            or (isinstance(one, ReleaseTasks) and _restarts(one, task.task_id))
            for one in commands
        )
    )


def _restarts(command: ReleaseTasks, task_id: str) -> bool:
    return any(one.task_id == task_id and one.restart is not None for one in command.items)


def _forgotten(state: State, left: set[_Grant]) -> Iterator[str]:
    holders = [_grant(one) for one in _held(state)]
    queue = [one for one in state.lock_tables.waiters.values() if kind_of(one.lock) == PLAIN]
    heads = {one.lock: _grant(one) for one in reversed(queue)}
    for name, head in heads.items():
        if not any(_excludes(head, one) for one in holders):
            yield f"the first waiter of lock {name[1]} waits although it could have it"
    # For each wait for a lock, the tasks that it depends on. One with a time limit has none.
    blockers: dict[BlockId | None, set[int]] = {}
    for waiter in queue:
        grant = _grant(waiter)
        ahead = [one for one in holders if _excludes(one, grant) and one not in left]
        blockers[grant.block] = set()
        if not waiter.leaves_at_ms:
            blockers[grant.block] = {one.block[0] for one in ahead if one.block}
            holders.append(grant)
    waits: dict[int, list[set[int]]] = {}
    for task in state.tasks.values():
        if task.state is not SUSPENDED or task.wait is None or task.wait.ends_at_ms:
            continue
        if task.is_at_rest or task.parked:  # it returns to its queues at its next claim
            continue
        waits[task.serial] = []
        for signal in task.wait.names:
            at = task.serial, number_in(signal)
            if signal.startswith(LOCK_SIGNAL) and at not in blockers:
                yield f"{task.task_id} waits for {signal}, but is in no queue"
            child = {serial_of(child_in_signal(signal))} if signal.startswith(TASK_SIGNAL) else None
            waits[task.serial].append(child or blockers.get(at, set()))
    if stuck := _deadlocked(waits):
        yield f"the deadlock of the tasks {stuck} was not broken"


def _deadlocked(waits: dict[int, list[set[int]]]) -> list[int]:
    """Return the largest set of tasks in which every wait depends on a task of the set."""
    stuck = set(waits)
    while free := {one for one in stuck if not all(wait & stuck for wait in waits[one])}:
        stuck -= free
    return sorted(stuck)
