"""The output that handlers emit, on its way to the leader.

Handlers never wait for it. What they emit while one request is under way travels in the next one.
When another node leads, it gets again what is kept here.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from typing import Any, Final, NamedTuple

from coord.client.tasks.emitted import Emitted, encode
from coord.client.tasks.slots import Key
from coord.client.transport.errors import CoordError, DefiniteError
from coord.common import clock
from coord.pb import output_pb2 as pb
from coord.pb.task_pb2 import ItemResult

# What may wait to be sent. If there are many tasks, each has an equal share.
MAX_WAITING_BYTES: Final = 64 * 1024 * 1024
MAX_TASK_WAITING_BYTES: Final = 1024 * 1024
_PERIOD_S: Final = 0.025  # from one request to the next, at least
_MAX_CHUNKS: Final = 2_000  # of one request
_MAX_BYTES: Final = 1024 * 1024
_RETRY_S: Final = 0.1


class Sent(NamedTuple):
    """One task in a request. `last` is the number up to which its output is sent."""

    key: Key
    last: int
    item: pb.EmitItem


Send = Callable[[Sequence[pb.EmitItem], int], Awaitable[Sequence[ItemResult]]]
"""A function that sends output to the leader of a term. Returns one result for each item. Raises
CoordError."""


class Emitter:
    """The output of all tasks that a worker holds. `held` returns these tasks. Only `emit` may be
    called in other threads than that of the event loop."""

    def __init__(self, held: Callable[[], Collection[Key]], send: Send) -> None:
        self._held = held
        self._send = send
        self._loop: asyncio.AbstractEventLoop | None = None  # not before a leader is known
        self._lock = threading.Lock()  # for what `emit` uses
        self._outputs: dict[Key, Emitted] = {}
        self._due: dict[Key, None] = {}
        self._awake = False
        self._term = 0
        self._under_way: frozenset[Key] = frozenset()
        self._driver: asyncio.Task[None] | None = None
        self._hurry = asyncio.Event()
        self._progress = asyncio.Event()

    def emit(self, key: Key, chunk: Any, number: int = 0) -> None:
        """Add a chunk to the output of a task. It gets the next number, or the given one. Raises
        what `encode` raises."""
        encoded = encode(chunk)
        with self._lock:
            output = self._outputs.get(key)
            if output is None:
                output = self._outputs[key] = Emitted()
            share = MAX_WAITING_BYTES // len(self._outputs)
            output.add(encoded, number, min(share, MAX_TASK_WAITING_BYTES))
            self._due[key] = None
            was_awake, self._awake = self._awake, True
        if not was_awake and self._loop is not None:
            with contextlib.suppress(RuntimeError):  # the worker is gone
                self._loop.call_soon_threadsafe(self._wake)

    def forget(self, key: Key) -> None:
        """Drop the output of a task that is not held any more."""
        if key in self._outputs:
            with self._lock:
                self._outputs.pop(key, None)

    def leader(self, term: int) -> None:
        """Note the term of the leader. One that is new has no output yet: it gets all that is kept,
        and is told of the tasks that have had none."""
        if term == self._term:
            return
        self._term = term
        self._loop = asyncio.get_running_loop()
        with self._lock:
            for output in self._outputs.values():
                output.begin_again()
            self._due = dict.fromkeys(self._held())
            self._awake = True
        self._wake()

    async def flush(self, keys: Collection[Key], timeout_s: float) -> None:
        """Wait until the leader has the output of these tasks, so that they end after it. When the
        time is over, they end all the same."""
        if not self._is_open(keys):
            return
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while self._is_open(keys):
                    self._hurry.set()
                    self._progress.clear()
                    await self._progress.wait()

    async def close(self) -> None:
        """Stop. What is not sent yet is dropped."""
        if self._driver is not None:
            self._driver.cancel()
            await asyncio.wait({self._driver})

    def _is_open(self, keys: Iterable[Key]) -> bool:
        if not self._term or not (self._due or self._under_way):
            return False
        return any(key in self._due or key in self._under_way for key in keys)

    def _wake(self) -> None:
        if self._driver is None or self._driver.done():
            self._driver = asyncio.ensure_future(self._drive())

    async def _drive(self) -> None:
        while batch := self._next():
            began_s = clock.now_s()
            self._under_way = frozenset(one.key for one in batch)
            is_taken = await self._deliver(batch)
            self._under_way = frozenset()
            self._progress.set()
            if is_taken:
                took_s = clock.now_s() - began_s
                await self._pause(max(_PERIOD_S - took_s, took_s))  # a busy leader gets fewer
            else:
                await asyncio.sleep(_RETRY_S)

    async def _deliver(self, batch: Sequence[Sent]) -> bool:
        """Send a batch once. Return False if it has to be sent again."""
        term = self._term
        try:
            results = await self._send([one.item for one in batch], term)
        except CoordError as error:
            if not isinstance(error, DefiniteError) or error.retryable:
                with self._lock:
                    self._due.update(dict.fromkeys(one.key for one in batch))
                return False
            results = [ItemResult()] * len(batch)  # a leader that takes no output
        self._note(batch, results, term)
        return True

    def _next(self) -> list[Sent]:
        """Return what to send now. Output of tasks that are not held any more is dropped."""
        held, batch = self._held(), []
        chunks, size = _MAX_CHUNKS, _MAX_BYTES
        with self._lock:
            while self._due and chunks > 0 and size > 0:
                key = next(iter(self._due))
                del self._due[key]
                if key not in held:
                    self._outputs.pop(key, None)
                    continue
                item = pb.EmitItem(task_id=key[0], fencing_token=key[1])
                output = self._outputs.get(key)
                if output is not None:
                    item.chunks.extend(output.next(chunks, size))
                batch.append(Sent(key, item.chunks[-1].number if item.chunks else 0, item))
                chunks -= len(item.chunks) + 1
                size -= item.ByteSize()
            self._awake = bool(batch)
        return batch

    def _note(self, batch: Sequence[Sent], results: Sequence[ItemResult], term: int) -> None:
        """Note what the leader has taken. What it refuses is void: the task is lost."""
        with self._lock:
            for (key, last, _), result in zip(batch, results, strict=True):
                output = self._outputs.get(key)
                if result.HasField("error"):
                    self._outputs.pop(key, None)
                elif output is not None and term == self._term:
                    output.taken(last)
                    if output:
                        self._due[key] = None

    async def _pause(self, pause_s: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(pause_s):
                await self._hurry.wait()
        self._hurry.clear()
