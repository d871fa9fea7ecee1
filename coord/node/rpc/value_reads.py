"""The way from references to the bytes in a response.

A response is built by a function that changes nothing and calls `ValueReader.read` for each value.
Inline and cached values are returned immediately, so most responses are built once, without
waiting. For any other value the function gets zeros of the right length. Its result is then
discarded, the missing values are loaded, and it runs again."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final, TypeVar

from coord.core.base.values import Ref, Value
from coord.node.codec.errors import UnreadableValueError, ValueDamagedError
from coord.node.codec.values import plain_of
from coord.node.rpc.call import RETRY_AFTER_MS, Call
from coord.node.runtime import errors
from coord.storage.values.errors import ValueUnavailableError
from coord.storage.values.front import Values

T = TypeVar("T")

LOAD_TIMEOUT_S: Final = 3.0  # less than a client waits for one attempt
_MAX_LOADS: Final = 8  # for one result; more than one only if the state changes meanwhile
_RETRIED_AT_ONCE: Final = 32


class ValueReader:
    """Reads the values for the response to one call. `applied` means that the requested operation
    has already happened. A builder may set `task_id` to the owner of what it reads, for errors."""

    __slots__ = ("_applied", "_call", "_failed", "_missing", "_plain", "_values", "task_id")

    def __init__(self, values: Values, call: Call, *, applied: bool = False) -> None:
        self._values = values
        self._call = call
        self._applied = applied
        self._plain: dict[Ref, bytes] = {}
        self._missing: dict[Ref, None] = {}
        self._failed: dict[Ref, UnreadableValueError] = {}
        self.task_id = ""

    @property
    def has_missed(self) -> bool:
        """True if `read` has returned a placeholder since the last `load`."""
        return bool(self._missing)

    def read(self, value: Value) -> bytes:
        """Return the plain bytes of a value, or a placeholder. Raises UnreadableValueError for one
        that `load` could not get."""
        if not isinstance(value, Ref):
            return value
        plain = self._plain.get(value)
        if plain is not None:
            return plain
        if value not in self._failed:
            stored = self._values.cached(value.key)
            if stored is None:
                self._missing[value] = None
                return bytes(value.size)
            self._keep(value, stored)
        if value in self._failed:
            raise self._failed[value].with_traceback(None)
        return self._plain[value]

    async def build(self, make: Callable[[], T]) -> T:
        """Return the result of a run of `make` in which it got every value. Raises CallError."""
        for _ in range(_MAX_LOADS):
            try:
                result = make()
                if not self._missing:
                    return result
                del result
            except UnreadableValueError as error:
                raise self._call_error(error) from None
            except Exception:
                if not self._missing:  # otherwise a placeholder may be the cause
                    raise
            await self.load()
        raise self._call_error(UnreadableValueError("its values keep changing", lost=False))

    async def load(self) -> None:
        """Load the values that were missed, in bounded time. Raises CallError if the node has no
        capacity for them."""
        missing, self._missing = list(self._missing), {}
        with self._values.pin([ref.key for ref in missing]):
            size = sum([ref.size for ref in (*self._plain, *missing)])
            await self._call.room(size, applied=self._applied)
            # Give up before the caller does, so that it gets an outcome.
            remaining_s = self._call.remaining_s(asyncio.get_running_loop().time())
            try:
                async with asyncio.timeout(min(LOAD_TIMEOUT_S, 0.8 * remaining_s)):
                    await self._load(missing)
            except TimeoutError:
                slow = "neither the disk nor another node supplied a value in time"
                for ref in missing:
                    if ref not in self._plain:
                        self._failed.setdefault(ref, UnreadableValueError(slow, lost=False))

    async def _load(self, refs: Sequence[Ref]) -> None:
        try:
            found = await self._values.read([ref.key for ref in refs])
        except ValueUnavailableError as error:
            # The others may be readable, and may belong to other tasks.
            others = [ref for ref in refs if ref.key != error.key]
            for ref in refs:
                if ref.key == error.key:
                    self._failed[ref] = UnreadableValueError(str(error), lost=error.lost)
            for at in range(0, len(others), _RETRIED_AT_ONCE):
                group = others[at : at + _RETRIED_AT_ONCE]
                await asyncio.gather(*[self._load([ref]) for ref in group])
            return
        for ref, stored in zip(refs, found, strict=True):
            self._keep(ref, stored)

    def _keep(self, ref: Ref, stored: bytes) -> None:
        try:
            self._plain[ref] = plain_of(ref, stored)
        except ValueDamagedError as error:  # in this node's memory: the store has its own checksum
            self._failed[ref] = UnreadableValueError(str(error), lost=False)

    def _call_error(self, error: UnreadableValueError) -> errors.CallError:
        owner = f"task {self.task_id}" if self.task_id else "the response"
        message = f"cannot read the data of {owner}: {error}"
        if error.lost:
            return errors.value_lost(message, definite=not self._applied)
        if self._applied:
            return errors.outcome_unknown(message)
        return errors.busy(RETRY_AFTER_MS, message)
