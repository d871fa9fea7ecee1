"""The TakeLimit calls that are waiting, for `explain`. Only the leader's memory has them: after a
leader change, the workers repeat their calls to the new leader."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from coord.core.tasks.commands.limits import TakeLimit

_REPEAT_S: Final = 1.0  # the time that a worker has to repeat a long poll that has timed out


class OpenTakes:
    """The latest call for each use of a limit."""

    def __init__(self) -> None:
        self._by_task: dict[str, dict[tuple[int, str, int], TakeLimit]] = {}

    def of(self, task_id: str) -> list[TakeLimit]:
        """Return the calls of a task."""
        return list(self._by_task.get(task_id, {}).values())

    @contextmanager
    def during(self, take: TakeLimit) -> Iterator[None]:
        """Keep a call while the block runs."""
        self._add(take)
        try:
            yield
        finally:
            self._remove(take)

    def expect_repeat(self, take: TakeLimit) -> None:
        """Keep a call that has timed out a little longer, so that no gap separates two polls."""
        self._add(take)
        asyncio.get_running_loop().call_later(_REPEAT_S, self._remove, take)

    def _add(self, take: TakeLimit) -> None:
        self._by_task.setdefault(take.task_id, {})[_use_of(take)] = take

    def _remove(self, take: TakeLimit) -> None:
        """Forget a call, unless a repeat has replaced it."""
        calls = self._by_task.get(take.task_id, {})
        if calls.get(_use_of(take)) is take:
            del calls[_use_of(take)]
            if not calls:
                del self._by_task[take.task_id]


def _use_of(take: TakeLimit) -> tuple[int, str, int]:
    return take.fencing_token, take.name, take.use
