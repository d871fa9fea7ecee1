"""The blocking version of a board. The functions of updates and watches run in the caller's
thread."""

from __future__ import annotations

import asyncio
import builtins
from collections.abc import Callable
from typing import Any, TypeVar

from coord.client.boards import boards as _async
from coord.client.boards.requests import Write
from coord.client.boards.types import BoardEntry
from coord.client.boards.values import Condition, Update, decoded
from coord.client.durations import Duration
from coord.client.sync.loop import BlockingLoop

__all__ = ["Board"]

T = TypeVar("T")


class Board:
    """One board. See `coord.client.Board`."""

    def __init__(self, loop: BlockingLoop, inner: _async.Board) -> None:
        self.inner = inner
        self._run = loop.run

    def get(self, key: str, default: Any = None, *, returns: Any = Any) -> Any:
        return self._run(self.inner.get(key, default, returns=returns))

    def entry(self, key: str, *, returns: Any = Any) -> BoardEntry:
        return self._run(self.inner.entry(key, returns=returns))

    def list(
        self,
        prefix: str = "",
        *,
        returns: Any = Any,
        after: str = "",
        limit: int | None = None,
        omit_values: bool = False,
    ) -> builtins.list[BoardEntry]:
        return self._run(
            self.inner.list(
                prefix, returns=returns, after=after, limit=limit, omit_values=omit_values
            )
        )

    def set(self, key: str, value: Any) -> int:
        return self._run(self.inner.set(key, value))

    def compare_and_set(self, key: str, version: int, value: Any) -> bool:
        return self._run(self.inner.compare_and_set(key, version, value))

    def update(
        self, key: str, change: Callable[[Any], T], default: Any = None, *, returns: Any = Any
    ) -> T:
        update, requests = Update(key, change, default, returns), self.inner.requests
        while True:
            self._run(asyncio.sleep(update.pause_s()))
            old = self._run(requests.read(key))
            data = update.apply(old)
            if self._run(requests.write(Write(key, data, old.version))).applied:
                value: T = update.result(data)
                return value

    def delete(self, key: str, *, version: int | None = None) -> bool:
        return self._run(self.inner.delete(key, version=version))

    def clear(self) -> bool:
        return self._run(self.inner.clear())

    def watch(
        self,
        key: str,
        *,
        after: int = 0,
        until: Callable[[Any], object] | None = None,
        returns: Any = Any,
        timeout_ms: Duration | None = None,
    ) -> BoardEntry:
        condition, ends_s = Condition(after, until, returns), _async.end_of_watch(timeout_ms)
        entry = self._run(self.inner.requests.read(key))
        while not condition.is_met(entry):
            entry = self._run(_async.next_entry(self.inner.requests, entry, ends_s))
        return decoded(entry, returns)
