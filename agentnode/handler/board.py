"""`ctx.board`, for async and for synchronous handlers."""

from __future__ import annotations

import builtins
from collections.abc import Callable, Coroutine
from inspect import markcoroutinefunction
from typing import Any, TypeVar

from agentnode.base.durations import Duration
from agentnode.handler.board_calls import BoardCalls
from agentnode.handler.child_handles import blocking
from agentnode.replay.calls.events import duration_of
from coord.client import BoardEntry
from coord.client.boards.values import Condition, check_version

T = TypeVar("T")


class BlockingTaskBoard:
    """State that the tasks of a workflow share. Every method is a durable call: when the handler
    restarts, a read returns what it returned before, and a write is not repeated. Only the current
    holder of the task can write.

    Bytes are stored unchanged, and other values as JSON. `returns` is the type to decode a value
    to, such as bytes, a dataclass or a pydantic model; the default is plain JSON data. A value that
    does not fit raises ValueError. A value can have up to 64 MiB."""

    def __init__(self, calls: BoardCalls) -> None:
        self._calls = calls

    def named(self, name: str) -> BlockingTaskBoard:
        """Return the board with a name, such as that of a conversation. Any task can use it."""
        return BlockingTaskBoard(self._calls.other(name=name))

    def of_workflow(self, workflow_id: str) -> BlockingTaskBoard:
        """Return the board of another workflow, such as the parent of this one."""
        return BlockingTaskBoard(self._calls.other(workflow_id=workflow_id))

    def get(self, key: str, default: Any = None, *, returns: Any = Any) -> Any:
        """Return the value of a key, or `default` if it has none."""
        return blocking(self._calls.get(self._calls.origin(), key, default, returns))

    def entry(self, key: str, *, returns: Any = Any) -> BoardEntry:
        """Return the value of a key with its version and author. The version is 0 if it has no
        value."""
        return blocking(self._calls.entry(self._calls.origin(), key, returns))

    def list(
        self,
        prefix: str = "",
        *,
        returns: Any = Any,
        after: str = "",
        limit: int | None = None,
        omit_values: bool = False,
    ) -> builtins.list[BoardEntry]:
        """Return the entries whose keys have a prefix, sorted by key, starting after the key
        `after`. A listing is not a snapshot: it can include writes that happen while it is read."""
        origin = self._calls.origin()
        return blocking(self._calls.entries(origin, prefix, returns, after, limit, omit_values))

    def set(self, key: str, value: Any) -> int:
        """Set a key, whatever it held, and return its new version."""
        return blocking(self._calls.set(self._calls.origin(), key, value))

    def compare_and_set(self, key: str, version: int, value: Any) -> bool:
        """Set a key if it has this version, and return whether it did. Version 0 sets only a key
        that has no value."""
        check_version("version", version)
        return blocking(self._calls.compare_and_set(self._calls.origin(), key, version, value))

    def update(
        self, key: str, change: Callable[[Any], T], default: Any = None, *, returns: Any = Any
    ) -> T:
        """Replace the value of a key by `change(value)` atomically, and return the new value.
        `change` gets `default` if the key has no value. Without `returns`, the type is its return
        annotation, or else the class of `default`. It runs again if another writer comes first, so
        it must have no side effects."""
        return blocking(self._calls.update(self._calls.origin(), key, change, default, returns))

    def delete(self, key: str, *, version: int | None = None) -> bool:
        """Delete a key, and return whether that removed a value. With `version`, delete it only if
        it has this version."""
        expected = None if version is None else check_version("version", version)
        return blocking(self._calls.delete(self._calls.origin(), key, expected))

    def clear(self) -> bool:
        """Delete all keys atomically, and return whether there were any."""
        return blocking(self._calls.clear(self._calls.origin()))

    def watch(
        self,
        key: str,
        *,
        after: int = 0,
        until: Callable[[Any], object] | None = None,
        returns: Any = Any,
        timeout_ms: Duration | None = None,
    ) -> BoardEntry:
        """Return the entry of a key once its version differs from `after`; by default, once it has
        a value. With `until`, wait for a value for which that function returns true. A watch sees
        the latest value, so it can miss one that is replaced quickly.

        The task suspends while it waits, as in `ctx.wait`. Raises WaitTimeoutError after
        `timeout_ms`, and RuntimeError if called inside a step or side effect."""
        condition, origin = Condition(after, until, returns), self._calls.origin()
        return blocking(self._calls.watch(origin, key, condition, _duration(timeout_ms)))


class TaskBoard:
    """The board of an async handler, whose methods are awaited. See `BlockingTaskBoard`."""

    def __init__(self, calls: BoardCalls) -> None:
        self._calls = calls

    def named(self, name: str) -> TaskBoard:
        """Return the board with a name, such as that of a conversation. Any task can use it."""
        return TaskBoard(self._calls.other(name=name))

    def of_workflow(self, workflow_id: str) -> TaskBoard:
        """Return the board of another workflow, such as the parent of this one."""
        return TaskBoard(self._calls.other(workflow_id=workflow_id))

    # These are plain functions that return coroutines, so that they see where they are called.

    @markcoroutinefunction
    def get(self, key: str, default: Any = None, *, returns: Any = Any) -> Coroutine[Any, Any, Any]:
        """Return the value of a key, or `default` if it has none."""
        return self._calls.get(self._calls.origin(), key, default, returns)

    @markcoroutinefunction
    def entry(self, key: str, *, returns: Any = Any) -> Coroutine[Any, Any, BoardEntry]:
        """Return the value of a key with its version and author."""
        return self._calls.entry(self._calls.origin(), key, returns)

    @markcoroutinefunction
    def list(
        self,
        prefix: str = "",
        *,
        returns: Any = Any,
        after: str = "",
        limit: int | None = None,
        omit_values: bool = False,
    ) -> Coroutine[Any, Any, builtins.list[BoardEntry]]:
        """Return the entries whose keys have a prefix, sorted by key."""
        return self._calls.entries(self._calls.origin(), prefix, returns, after, limit, omit_values)

    @markcoroutinefunction
    def set(self, key: str, value: Any) -> Coroutine[Any, Any, int]:
        """Set a key, whatever it held, and return its new version."""
        return self._calls.watched(self._calls.set(self._calls.origin(), key, value))

    @markcoroutinefunction
    def compare_and_set(self, key: str, version: int, value: Any) -> Coroutine[Any, Any, bool]:
        """Set a key if it has this version, and return whether it did."""
        check_version("version", version)
        return self._calls.watched(
            self._calls.compare_and_set(self._calls.origin(), key, version, value)
        )

    @markcoroutinefunction
    def update(
        self, key: str, change: Callable[[Any], T], default: Any = None, *, returns: Any = Any
    ) -> Coroutine[Any, Any, T]:
        """Replace the value of a key by `change(value)` atomically, and return the new value."""
        return self._calls.watched(
            self._calls.update(self._calls.origin(), key, change, default, returns)
        )

    @markcoroutinefunction
    def delete(self, key: str, *, version: int | None = None) -> Coroutine[Any, Any, bool]:
        """Delete a key, and return whether that removed a value."""
        expected = None if version is None else check_version("version", version)
        return self._calls.watched(self._calls.delete(self._calls.origin(), key, expected))

    @markcoroutinefunction
    def clear(self) -> Coroutine[Any, Any, bool]:
        """Delete all keys atomically, and return whether there were any."""
        return self._calls.watched(self._calls.clear(self._calls.origin()))

    @markcoroutinefunction
    def watch(
        self,
        key: str,
        *,
        after: int = 0,
        until: Callable[[Any], object] | None = None,
        returns: Any = Any,
        timeout_ms: Duration | None = None,
    ) -> Coroutine[Any, Any, BoardEntry]:
        """Return the entry of a key once its version differs from `after`, and its value satisfies
        `until`. The task suspends while it waits."""
        condition, origin = Condition(after, until, returns), self._calls.origin()
        return self._calls.watch(origin, key, condition, _duration(timeout_ms))


def _duration(timeout_ms: Duration | None) -> int | None:
    return duration_of(("board",), {"timeout_ms": timeout_ms})
