"""coord.v1.Waits: waits in the middle of tasks, and signals."""

from __future__ import annotations

from collections.abc import Iterable

from coord.codec.tasks.waits import WaitKind
from coord.core.base.limits import LIMITS
from coord.rpc.call import Call, Method
from coord.rpc.services.context import Backend, accepted

_PATH = "/coord.v1.Waits/"
_MAX_ENTRY_BYTES = LIMITS.max_payload_bytes + LIMITS.max_journal_key_bytes + 1_024


class WaitService:
    """Waits and signals."""

    name = "coord.v1.Waits"

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield Method(f"{_PATH}Suspend", self.suspend, needs=None, writes=True)
        yield Method(f"{_PATH}Signal", self.signal, needs=None, writes=True)

    async def suspend(self, call: Call) -> bytes:
        """Return how a wait has ended, or suspend the task."""
        return await self._write(call, WaitKind.WAIT_TASK)

    async def signal(self, call: Call) -> bytes:
        """Send a signal to a task."""
        return await self._write(call, WaitKind.SIGNAL_TASK)

    async def _write(self, call: Call, kind: WaitKind) -> bytes:
        backend = self._backend
        command, request_id = backend.decode(kind, call)
        reply = accepted(await backend.submit(kind, call, command, request_id))
        return backend.respond(call, kind, command, reply)
