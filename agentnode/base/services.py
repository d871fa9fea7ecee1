"""What the context of a handler needs from its worker."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import field
from typing import Any, NamedTuple, NoReturn, Protocol, TypeVar

from agentnode.base.held import HeldTask
from agentnode.base.lending import LendSlot, keep_slot
from agentnode.base.live_waits import LiveWaits
from agentnode.base.ports import (
    AuthApi,
    FlowsApi,
    JournalApi,
    KvApi,
    LimitsApi,
    OutputApi,
    WaitsApi,
)
from agentnode.base.task_warnings import TaskWarnings
from agentnode.errors import TaskCancelledError
from coord.client import Client
from coord.common.records import dataclass

_T = TypeVar("_T")


class LeaseKeeper(Protocol):
    """The part of the heartbeats that a context talks to."""

    def reported(self, held: HeldTask) -> None: ...

    async def confirm(self, held: HeldTask) -> bool: ...


class Observation(NamedTuple):
    """What a durable call gave the handler: a stored value, or the name of an exception. `branch`
    is empty for the handler's own task or thread. `cleanup`: an exception was being handled.
    `is_read`: an adapter has read the outcome from the journal, in place of making the call."""

    call: str
    outcome: bytes | str
    branch: str
    cleanup: bool
    is_read: bool = False


@dataclass(frozen=True, slots=True)
class ContextServices:
    """The services that the contexts of one worker share."""

    auth: AuthApi
    journal: JournalApi
    kv: KvApi
    limits: LimitsApi
    output: OutputApi
    waits: WaitsApi
    leases: LeaseKeeper
    flows: FlowsApi
    loop: asyncio.AbstractEventLoop
    draining: Callable[[], bool]
    client: Callable[[], Client]
    loop_thread: int = field(default_factory=threading.get_ident)
    warnings: TaskWarnings = field(default_factory=TaskWarnings)
    # `with lend_slot(held):` lets the worker run another task while the handler waits in the block.
    lend_slot: LendSlot = keep_slot
    live_waits: LiveWaits | None = None  # None: every wait suspends the task
    observe: Callable[[Observation], None] | None = None
    # Tests crash the worker here: before and after each command that writes its own journal entry.
    pass_point: Callable[[str], Awaitable[None]] | None = None
    # Tests inject faults into a step or effect with this. It returns the call to invoke instead.
    expose: Callable[[Any], Any] | None = None
    # An offline replay awaits this, with the call's slot, instead of making an unrecorded call.
    hold: Callable[[Any], Coroutine[Any, Any, NoReturn]] | None = None


async def exposed(services: ContextServices, what: str, request: Callable[[], Awaitable[_T]]) -> _T:
    """Make a request that records `what`, between two points at which tests can crash."""
    if services.pass_point is None:
        return await request()
    await services.pass_point(f"before the cluster recorded {what}")
    answer = await request()
    await services.pass_point(f"after the cluster recorded {what}")
    return answer


async def confirm(held: HeldTask, services: ContextServices) -> None:
    """Return when the handler's reports are durable. A cancelled handler may do this too while the
    lease holds, because its last checkpoint is worth keeping."""
    while not await services.leases.confirm(held):
        if held.lost or held.cancelled.is_set():
            raise TaskCancelledError("the checkpoint could not be stored")
        await asyncio.sleep(0.1)
