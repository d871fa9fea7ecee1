"""The checks that a lock waits for called children, and a concurrency key for cleanups. They follow
the log's commands, and do not read the tables with which the core decides."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from coord.core.locks.blocks import BlockId
from coord.core.locks.commands import ReleaseLock
from coord.core.run_locks.commands import EnterLock
from coord.core.state import State
from coord.core.tasks.commands.submit import RetryTask, SubmitTasks
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.states import DEAD

_LIMIT_MS: Final = 300_000
_Locks = Mapping[BlockId, str]


class _Call(NamedTuple):
    child: int
    parent: int
    lock: str
    at_ms: int


class WaitChecks:
    """The checks for one log. Each task of the workload has a type of its own."""

    def __init__(self) -> None:
        self._calls: list[_Call] = []
        self._told: _Locks = {}
        self._ended_ms: dict[int, int] = {}  # of the finished runs that have a key
        self._revision = 0

    def check(
        self, state: State, commands: Sequence[Any], held: _Locks, told: _Locks, resting: set[int]
    ) -> list[str]:
        """Return what is wrong after an entry. `told` are the `held` locks that tasks know of.
        No lock waits for the children that are `resting` because their parent is dead."""
        calls = [*self._calls, *self._new_calls(state, commands)]
        calls = [one for one in calls if one.child not in resting]
        self._calls = [one for one in calls if _is_awaited(state, commands, one)]
        holders = {(at[0], name) for at, name in held.items()}
        wrong = [
            f"lock {one.lock} passed on before child t{one.child} had ended"
            for one in self._calls
            if (one.parent, one.lock) not in holders
        ]
        wrong += self._early_starts(state)
        self._told, self._revision = told, state.revision
        return wrong

    def _new_calls(self, state: State, commands: Sequence[Any]) -> Iterator[_Call]:
        for one in commands:
            if isinstance(one, SubmitTasks) and one.parent is not None:
                parent = serial_of(one.parent.task_id)
                names = [self._told.get((parent, number)) for number in one.parent.lock_blocks]
                for child in descendants(state, parent):
                    if child.type == one.tasks[0].type:
                        yield from [
                            _Call(child.serial, parent, name, state.now_ms)
                            for name in names
                            if name
                        ]

    def _early_starts(self, state: State) -> Iterator[str]:
        keyed = [one for one in state.tasks.values() if one.needs and one.needs.concurrency_key]
        ended = [one for one in keyed if one.finished]
        self._ended_ms = {one.serial: self._ended_ms.get(one.serial, one.since_ms) for one in ended}
        is_cleanup = state.task_tables.family.is_cleanup
        for new in [one for one in keyed if one.token > self._revision]:
            for old in [
                one for one in ended if one.needs == new.needs and one.mod_revision < new.token
            ]:
                is_triggered = old.state is not DEAD or old.options.clean_up_after_ms
                own = state.task_tables.family.children.get(old.serial) or ()
                is_busy = any(is_cleanup(one) and not state.tasks[one].finished for one in own)
                if (
                    is_triggered
                    and is_busy
                    and state.now_ms < self._ended_ms[old.serial] + _LIMIT_MS
                ):
                    yield f"{new.task_id} got its key before the cleanups of {old.task_id} ended"


def descendants(state: State, serial: int) -> Iterator[Task]:
    for child in state.task_tables.family.children.get(serial) or ():
        if child in state.tasks:
            yield state.tasks[child]
            yield from descendants(state, child)


def _is_awaited(state: State, commands: Sequence[Any], call: _Call) -> bool:
    child = state.tasks.get(call.child)
    if child is None or child.finished or state.now_ms >= call.at_ms + _LIMIT_MS:
        return False
    return not any(
        (isinstance(one, ReleaseLock) and one.name == call.lock)
        or (isinstance(one, RetryTask) and one.task_id == child.task_id)  # so it had ended
        or (
            isinstance(one, EnterLock)
            and (one.name, one.call.task_id) == (call.lock, child.task_id)
        )
        for one in commands
    )
