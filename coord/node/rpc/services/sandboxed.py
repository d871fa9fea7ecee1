"""Work on users' JSON that runs in `coord.workflow.sandbox`, while a thread waits for it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, Final, TypeVar

import structlog

from coord.common import clock
from coord.core.attachments.queries import chunk_of, uploaded_content
from coord.core.base.values import Read
from coord.node.rpc.call import Call
from coord.node.rpc.services.context import Backend, checked
from coord.node.runtime import errors
from coord.node.runtime.shares import Shares
from coord.workflow.sandbox import SandboxError

_MAX_WAITING: Final = 64  # of one user, which is half of the total
_RETRY_AFTER_MS: Final = 1_000

T = TypeVar("T")
log = structlog.get_logger("coord.rpc")


class Sandboxed:
    """The sandbox calls of one service."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._thread = ThreadPoolExecutor(1, "coord-schemas")
        self._waiting = Shares(2 * _MAX_WAITING)
        self._uploaders: set[str] = set()
        self._upload_turn = asyncio.Lock()

    async def run_on_upload(self, call: Call, pointer: Any, check: Callable[[list[bytes]], T]) -> T:
        """Pass the pieces of an upload to `check`. Only one is in memory at a time, and users take
        turns: each has one place in the line."""
        if call.owner in self._uploaders or len(self._uploaders) >= _MAX_WAITING:
            raise errors.busy(_RETRY_AFTER_MS, "another large input is being validated")
        self._uploaders.add(call.owner)
        try:
            async with self._upload_turn:
                return await self.run(call, partial(check, await self._read_upload(call, pointer)))
        finally:
            self._uploaders.remove(call.owner)

    async def _read_upload(self, call: Call, pointer: bytes) -> list[bytes]:
        backend, pieces = self._backend, list[bytes]()
        caller = backend.rules.caller(call)
        user = "" if caller is None else caller.user

        def next_piece(read: Read) -> bytes | None:
            version = checked(uploaded_content(backend.state, call.namespace, user, pointer))
            chunk = chunk_of(backend.state, version, len(pieces))
            return None if chunk is None else read(chunk)

        while (piece := await backend.with_values(call, next_piece)) is not None:
            pieces.append(piece)
            await asyncio.sleep(0)
        return pieces

    async def run(self, call: Call, check: Callable[[], T]) -> T:
        """Return the result of a blocking call. Raises CallError BUSY."""
        if not self._waiting.try_take(call.owner, 1):
            raise errors.busy(_RETRY_AFTER_MS)
        try:
            if clock.is_virtual():  # it would not wait for a child that is slow to start
                return check()
            return await asyncio.get_running_loop().run_in_executor(self._thread, check)
        except SandboxError as error:
            log.warning("the process that checks JSON Schemas is unavailable", reason=str(error))
            cause = "the node's process for checking JSON Schemas is unavailable (see its log)"
            raise errors.busy(_RETRY_AFTER_MS, cause) from error
        finally:
            self._waiting.give_back(call.owner, 1)
