"""The check that locks and retries wait for the worker of an interrupted attempt, and no longer.

It follows each attempt as its worker sees it. The attempt may be working until the worker reports
its end, lets its lease expire, or loses its session."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from coord.core.auth.authorize import valid_grants
from coord.core.batch import Reply, Request
from coord.core.locks.blocks import BlockId
from coord.core.locks.commands import ReleaseLock
from coord.core.run_locks.commands import ExitLock
from coord.core.sessions.liveness import is_open
from coord.core.state import State
from coord.core.tasks.commands.reports import (
    CompleteTasks,
    FailTasks,
    HeartbeatTasks,
    ItemOutcomes,
    ReleaseTasks,
)
from coord.core.tasks.records import serial_of
from coord.core.tasks.states import CANCELLED, CLAIMED, READY
from coord.core.waits.commands import WaitTask

Executed = tuple[Request, Reply]
_REPORTS = (HeartbeatTasks, ReleaseTasks, CompleteTasks, FailTasks, WaitTask)
_Key = tuple[int, int]  # the serial of a task, and the token of an attempt
_Locks = Mapping[BlockId, str]


@dataclass(slots=True)
class _Attempt:
    session_id: int
    ttl_ms: int
    until_ms: int
    locks: _Locks  # its own, and those that its parent had requested before its claim
    is_interrupted: bool = False


class StopChecks:
    """The checks for one log."""

    def __init__(self) -> None:
        self._attempts: dict[_Key, _Attempt] = {}

    def check(
        self, state: State, executed: Sequence[Executed], held: _Locks, told: _Locks
    ) -> list[str]:
        """Return what is wrong after an entry. `told` are the `held` locks that tasks know of."""
        wrong = [
            one for key in [*self._attempts] for one in self._judge(state, executed, held, key)
        ]
        for task in state.tasks.values():
            if (lease := task.lease) is not None:
                link = state.task_tables.family.links.get(task.serial)
                parent = link.parent if link and link.called else 0
                locks = {
                    at: name
                    for at, name in told.items()
                    if at[0] == task.serial or (at[0] == parent and at[1] < task.token)
                }
                attempt = _Attempt(lease.session_id, lease.ttl_ms, lease.expires_at_ms, locks)
                self._attempts[task.serial, task.token] = attempt
        return wrong

    def _judge(
        self, state: State, executed: Sequence[Executed], held: _Locks, key: _Key
    ) -> Iterator[str]:
        attempt, task = self._attempts.pop(key), state.tasks.get(key[0])
        if task is not None and task.state is CLAIMED and task.token == key[1]:
            return
        sent = _sent_by(state, key, attempt.session_id, executed)
        commands = [request.command for request, _ in executed]
        is_alive = is_open(state.ctx, state.session_tables, attempt.session_id)
        if ReleaseTasks in sent or attempt.until_ms <= state.now_ms or not is_alive:
            row = state.lock_tables.blocks.stopping.get(key[0])
            if row is not None and row.token == key[1] and not state.ctx.behind:
                yield f"attempt {key} has stopped, but is still awaited"
            return
        if not attempt.is_interrupted:
            if sent - {HeartbeatTasks}:
                return
            attempt.locks = _without_earlier_ends(state, commands, key[0], attempt.locks)
        if HeartbeatTasks in sent:
            attempt.until_ms = state.now_ms + attempt.ttl_ms
        forced = {one.name for one in commands if isinstance(one, ReleaseLock)}
        attempt.locks = {at: name for at, name in attempt.locks.items() if name not in forced}
        attempt.is_interrupted, self._attempts[key] = True, attempt
        for at in sorted(attempt.locks.keys() - held.keys()):
            yield f"lock {attempt.locks[at]} passed on while attempt {key} may still be working"
        if attempt.locks and task is not None and task.state in (READY, CLAIMED):
            yield f"{task.task_id} was retried while attempt {key} may still be working"


def _sent_by(state: State, key: _Key, session_id: int, executed: Sequence[Executed]) -> set[type]:
    """Return the classes of the commands that renew or end an attempt.

    A refused report still shows what the worker does, but only if its caller owns the session."""
    session, sent = state.sessions.get(session_id), set[type]()
    for request, reply in executed:
        one = request.command
        if not isinstance(one, _REPORTS):
            continue
        for number, item in enumerate(getattr(one, "items", [one])):
            if (serial_of(item.task_id), item.fencing_token) != key:
                continue
            is_refused = isinstance(reply, ItemOutcomes) and reply.items[number].rejected
            caller = valid_grants(state, request.principal)
            if not is_refused or session is None or session.belongs_to(caller):
                sent.add(type(one))
    return sent


def _without_earlier_ends(
    state: State, commands: Sequence[Any], serial: int, locks: _Locks
) -> _Locks:
    """Leave out the blocks that may have ended in this entry before the interruption: by an exit,
    or by a restart or an end of the parent that does not cancel its children."""
    exits = {one.block for one in commands if isinstance(one, ExitLock)}
    releases = [item for one in commands if isinstance(one, ReleaseTasks) for item in one.items]
    ended = {serial_of(one.task_id) for one in releases if one.restart is not None}
    for owner, _ in locks:
        parent = state.tasks.get(owner)
        if owner != serial and (
            parent is None or (parent.finished and parent.state is not CANCELLED)
        ):
            ended.add(owner)
    return {at: name for at, name in locks.items() if at[1] not in exits and at[0] not in ended}
