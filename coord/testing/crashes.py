"""The points at which a worker can crash, and the choice among them.

Before and after each call with which a handler's work reaches the cluster, a worker may vanish:
before the call, all that was done since the last one is unknown to the cluster; after it, the
cluster knows, but nobody has heard of it.
"""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable
from typing import Any, Final

from coord.client import JournalState, JournalWrite
from coord.common.journal_keys import note_in, split_key

_WRITTEN: Final = {
    JournalState.STEP: "the outcome of step",
    JournalState.EFFECT_BEGUN: "the start of effect",
    JournalState.EFFECT_DONE: "the outcome of effect",
    JournalState.EFFECT_NOT_DONE: "the withdrawal of effect",
    JournalState.WAITED: "the wait",
    JournalState.TIMED_OUT: "the wait",
}


def _written(item: JournalWrite) -> str:
    key, hint = split_key(item.key)
    return f"the entry {key!r}" if note_in(hint) else f"{_WRITTEN[item.state]} {key!r}"


# What the cluster learns by a call, given the arguments of the call.
_TOLD: Final[dict[str, Callable[..., str]]] = {
    "write": lambda task, items: " and ".join(map(_written, items)),
    "suspend": lambda task, key, *_: f"the wait {split_key(key)[0]!r}" if key else "the waits",
    "_suspend_or_keep": lambda task: "the waits",
    "charge": lambda task, *_: f"the charges of {task.type or task.task_id}",
    "complete": lambda task, *_: f"the result of {task.type or task.task_id}",
    "restart": lambda task, *_: f"the restart of {task.type or task.task_id}",
    "dispatch": lambda pairs: f"the tasks for messages of {pairs[0][0].topic}",
    "fail": lambda task, *_: f"the failure of {task.type or task.task_id}",
}


class Crashes:
    """The choice. `at` is the number of the one point, from 0, at which a worker crashes; without
    it, each point is one in `permille` of 1,000 cases."""

    def __init__(self, seed: int, permille: int, at: int | None) -> None:
        self._random = random.Random(seed)
        self._permille = permille
        self._at = at
        self.points: list[str] = []
        self.happened: list[str] = []

    def strikes(self, where: str) -> bool:
        """Return whether a worker that has come to this point crashes there."""
        self.points.append(where)
        if self._at is None:
            chosen = self._random.randrange(1_000) < self._permille
        else:
            chosen = self._at == len(self.points) - 1
        if chosen:
            self.happened.append(where)
        return chosen


class Exposed:
    """A part of a worker's client whose calls are points. `pass_point` is awaited at each, and does
    not return if the worker crashes."""

    def __init__(self, part: Any, pass_point: Callable[[str], Awaitable[None]]) -> None:
        self._part, self._pass_point = part, pass_point

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._part, name)
        told = _TOLD.get("restart" if name == "release" else name)
        if told is None:
            return method

        async def call(*args: Any, **options: Any) -> Any:
            if name == "release" and "restart" not in options:
                return await method(*args, **options)
            what = told(*args)
            await self._pass_point(f"before the cluster recorded {what}")
            answer = await method(*args, **options)
            await self._pass_point(f"after the cluster recorded {what}")
            return answer

        return call


class ExposedWork(Exposed):
    """The same for a work stream, which is iterated over and entered."""

    def __aiter__(self) -> Any:
        return self._part.__aiter__()

    async def __aenter__(self) -> ExposedWork:
        await self._part.__aenter__()
        return self

    async def __aexit__(self, *error: Any) -> None:
        await self._part.__aexit__(*error)


class ExposedTasks:
    """The tasks of a worker's client."""

    def __init__(self, tasks: Any, pass_point: Callable[[str], Awaitable[None]]) -> None:
        self._tasks, self._pass_point = tasks, pass_point
        self.get, self.list, self.explain = tasks.get, tasks.list, tasks.explain

    def work(self, *args: Any, **options: Any) -> ExposedWork:
        """See `Tasks.work`."""
        return ExposedWork(self._tasks.work(*args, **options), self._pass_point)
