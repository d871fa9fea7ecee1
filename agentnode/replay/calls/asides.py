"""What a step records besides its own entry: see `history.Aside`."""

from __future__ import annotations

import asyncio
import threading
from typing import Any

from agentnode.base.ports import JournalState, JournalWrite
from agentnode.errors import PermanentError
from agentnode.replay.execution.output import is_in_chat
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import Scope
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.history import KEY_READ, Aside
from agentnode.replay.journal.marks import hints_text
from agentnode.replay.journal.outcomes import MISMATCH
from agentnode.replay.journal.slots import Slot
from coord.client.mailboxes.types import MAILBOX_LABEL


def note_key_read(run: Run, step: Scope) -> None:
    """Record that a step reads its idempotency key, which makes it an action. This does not wait
    for its outcome, which a crash would lose."""
    items = key_read_items(run, step)
    if items and threading.get_ident() == run.services.loop_thread:
        run.journal.submit(items, lambda _: None)  # the step's own write reports a failure
    elif items:
        asyncio.run_coroutine_threadsafe(run.journal.write(*items), run.services.loop).result()


def key_read_items(run: Run, step: Scope) -> list[JournalWrite]:
    """Do the same, but return the items for the caller to write."""
    slot, items = step.slot, list[JournalWrite]()
    if slot.address.kind is not Kind.STEP or step.has_read_key:
        return items
    is_described = run.rules.describes_key_read(step)
    step.has_read_key = True
    if is_described and Aside.KEY_READ.key(slot) not in run.history.asides:
        address = slot.address._replace(hints=slot.hints or slot.address.hints)
        item = Aside.KEY_READ.item(slot, address.key().encode())
        # The marks show the rules of a run whose first step has not finished.
        items.append(
            item if run.has_legacy_journal else item._replace(marks=hints_text(address.hints))
        )
    claim = run.held.claim
    if (MAILBOX_LABEL in claim.labels or is_in_chat(claim)) and not run.keys.is_noted:
        # Another instance of the agent would get another key, so the cluster must treat the step as
        # an effect if the turn fails. The same holds for a chat's turn that the user regenerates.
        run.keys.is_noted = True
        items.append(JournalWrite(JournalState.STEP, KEY_READ, b"null"))
    return items


def unread_value(run: Run, call: Call, slot: Slot) -> Any:
    """Return what a step returned before its annotation was corrected, or else `MISMATCH`."""
    found = run.history.asides.get(Aside.UNREAD.key(slot))
    try:
        return MISMATCH if found is None else call.decode(found.outcome)
    except PermanentError:
        return MISMATCH


async def keep_unread(run: Run, slot: Slot, outcome: bytes, *, has_changes: bool) -> None:
    """Record a value that does not match the step's annotation, because it may have been paid for.
    It is not the step's outcome, so a retry that still cannot read it runs the step again."""
    if not has_changes and run.held.claim.task_id != "local":
        await run.journal.write_in_order(Aside.UNREAD.item(slot, outcome))
