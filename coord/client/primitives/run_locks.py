"""The requests behind `ctx.lock`, which the worker that holds a task makes."""

from __future__ import annotations

from coord.client.context import ClientContext
from coord.client.journal import call_message, recorded_entry
from coord.client.journal_types import JournalCall, JournalEntry
from coord.client.primitives.methods import ENTER_LOCK, EXIT_LOCK
from coord.pb import lock_pb2 as pb
from coord.pb.common_pb2 import RequestHeader


async def enter_lock(
    core: ClientContext,
    call: JournalCall,
    name: str,
    *,
    shared: bool,
    wait_ms: int | None,
    survives_restore: bool = False,
) -> JournalEntry:
    """Request a lock, and return the entry that begins the block."""

    def build(header: RequestHeader) -> pb.EnterLockRequest:
        return pb.EnterLockRequest(
            header=header,
            call=call_message(call),
            name=name,
            shared=shared,
            wait_ms=wait_ms,
            survives_restore=survives_restore,
        )

    return await recorded_entry(core, call, (await core.write(ENTER_LOCK, build, None)).recorded)


async def exit_lock(core: ClientContext, call: JournalCall, block: int) -> JournalEntry:
    """End a block, and return the entry that says so."""

    def build(header: RequestHeader) -> pb.ExitLockRequest:
        return pb.ExitLockRequest(header=header, call=call_message(call), block=block)

    return await recorded_entry(core, call, (await core.write(EXIT_LOCK, build, None)).recorded)
