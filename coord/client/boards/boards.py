"""Boards, as clients outside a task use them."""

from __future__ import annotations

import asyncio
import builtins
from collections.abc import Callable
from typing import Any, TypeVar

from coord.client.boards.requests import LIST_BOARDS, BoardRequests, Write
from coord.client.boards.types import BoardEntry, BoardInfo
from coord.client.boards.values import Condition, Update, check_version, decoded, encode, type_like
from coord.client.context import ClientContext
from coord.client.durations import Duration, to_ms
from coord.client.paging import Pager
from coord.client.transport.errors import DeadlineError
from coord.common import clock
from coord.pb import board_pb2 as pb

T = TypeVar("T")


class Board:
    """One board. It has the methods of `ctx.board`, but its calls are not recorded or fenced.

    Bytes are stored unchanged, and other values as JSON. `returns` is the type to decode a value
    to, such as bytes, a dataclass or a pydantic model; the default is plain JSON data. A value that
    does not fit raises ValueError. A value can have up to 64 MiB."""

    def __init__(self, requests: BoardRequests) -> None:
        self.requests = requests

    async def get(self, key: str, default: Any = None, *, returns: Any = Any) -> Any:
        """Return the value of a key, or `default` if it has none."""
        entry = await self.entry(key, returns=type_like(default, returns))
        return entry.value if entry.version else default

    async def entry(self, key: str, *, returns: Any = Any) -> BoardEntry:
        """Return the value of a key with its version and author. The version is 0 if it has no
        value."""
        return decoded(await self.requests.read(key), returns)

    async def list(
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
        found = await self.requests.list(prefix, after, limit, omit_values=omit_values)
        return [decoded(one, returns) for one in found]

    async def set(self, key: str, value: Any) -> int:
        """Set a key, whatever it held, and return its new version."""
        return (await self.requests.write(Write(key, encode(key, value)))).version

    async def compare_and_set(self, key: str, version: int, value: Any) -> bool:
        """Set a key if it has this version, and return whether it did. Version 0 sets only a key
        that has no value."""
        write = Write(key, encode(key, value), check_version("version", version))
        return (await self.requests.write(write)).applied

    async def update(
        self, key: str, change: Callable[[Any], T], default: Any = None, *, returns: Any = Any
    ) -> T:
        """Replace the value of a key by `change(value)` atomically, and return the new value.
        `change` gets `default` if the key has no value. Without `returns`, the type is its return
        annotation, or else the class of `default`. It runs again if another writer comes first, so
        it must have no side effects."""
        update = Update(key, change, default, returns)
        while True:
            await asyncio.sleep(update.pause_s())
            old = await self.requests.read(key)
            data = update.apply(old)
            if (await self.requests.write(Write(key, data, old.version))).applied:
                value: T = update.result(data)
                return value

    async def delete(self, key: str, *, version: int | None = None) -> bool:
        """Delete a key, and return whether that removed a value. With `version`, delete it only if
        it has this version."""
        expected = None if version is None else check_version("version", version)
        written = await self.requests.write(Write(key, expected_version=expected, delete=True))
        return written.applied and written.existed

    async def clear(self) -> bool:
        """Delete all keys atomically, and return whether there were any."""
        return (await self.requests.write(Write("", clear=True))).existed

    async def watch(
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

        Raises DeadlineError after `timeout_ms`, which is unlimited by default."""
        condition, ends_s = Condition(after, until, returns), end_of_watch(timeout_ms)
        entry = await self.requests.read(key)
        while not condition.is_met(entry):
            entry = await next_entry(self.requests, entry, ends_s)
        return decoded(entry, returns)


def end_of_watch(timeout_ms: Duration | None) -> float | None:
    """Return the time at which a watch that starts now gives up."""
    return None if timeout_ms is None else clock.now_s() + to_ms(timeout_ms) / 1_000


async def next_entry(requests: BoardRequests, seen: BoardEntry, ends_s: float | None) -> BoardEntry:
    """Wait until a key has changed, and return its stored entry. Raises DeadlineError."""
    while True:
        wait_ms = clock.poll_ms()
        if ends_s is not None:
            wait_ms = min(wait_ms, round((ends_s - clock.now_s()) * 1_000))
        if wait_ms <= 0:
            message = f"timed out waiting for board key {seen.key!r}"
            raise DeadlineError(message, "DEADLINE_EXCEEDED", retryable=True)
        if await requests.wait(seen.key, seen.version, wait_ms) != seen.version:
            return await requests.read(seen.key)


class Boards:
    """Read and write the state that tasks share through `ctx.board`. Each workflow and each name
    has a `Board`, which needs no creation and exists while it has keys."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core

    def named(self, name: str, *, timeout_ms: Duration | None = None) -> Board:
        """Return the board with a name, such as that of a conversation. It keeps its keys until
        they are deleted. `timeout_ms` limits each request of the board."""
        return Board(BoardRequests(self._core, name, "", timeout_ms))

    def of_workflow(self, workflow_id: str, *, timeout_ms: Duration | None = None) -> Board:
        """Return the board of a workflow. Its methods raise NotFoundError if the workflow does not
        exist or was purged. `timeout_ms` limits each request of the board."""
        return Board(BoardRequests(self._core, "", workflow_id, timeout_ms))

    async def list(
        self,
        prefix: str = "",
        *,
        after: str = "",
        limit: int | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[BoardInfo]:
        """Return the named boards with a prefix, sorted by name, starting after the name `after`
        and up to `limit` (default: all)."""
        request = pb.ListBoardsRequest(prefix=prefix, after=after)
        pager = Pager(self._core, timeout_ms, limit, per_page=True)
        return [
            BoardInfo(one.name, one.keys, one.size, one.written_unix_ms)
            async for reply in pager.pages(LIST_BOARDS, request, "boards", after="name")
            for one in reply.boards
        ]
