"""`ctx.patched`: whether a run takes the new branch of a code change. Each answer is recorded."""

from __future__ import annotations

import json
from typing import Final

from agentnode.base.ports import CoordError, JournalState, JournalWrite
from agentnode.replay.history import PATCH_HINT
from agentnode.replay.journal import is_without_journal
from agentnode.replay.run import Run
from coord.client.journal_types import HINT_MARK

_MAX_NAME_CHARS: Final = 200


async def patched(run: Run, name: str) -> bool:
    """Return False if code without the patch has taken the run past this point."""
    if not isinstance(name, str) or not name.isprintable() or not 0 < len(name) <= _MAX_NAME_CHARS:
        raise ValueError(f"the name of a patch must be text of 1 to {_MAX_NAME_CHARS} characters")
    run.check()
    key, answers = f"patched {name}", run.history.patches
    if key not in answers:
        answers[key] = not _is_behind(run)
        outcome = json.dumps(answers[key]).encode()
        item = JournalWrite(JournalState.STEP, f"{key}{HINT_MARK}{PATCH_HINT}", outcome)
        if run.order.is_open and not run.branches.alone:
            # Waiting would let other branches overtake this one. Later entries follow the write.
            run.journal.submit([item], lambda _: None)
            return answers[key]
        try:
            await run.journal.write(item)
        except CoordError as refusal:
            if not is_without_journal(refusal):
                raise
    return answers[key]


def _is_behind(run: Run) -> bool:
    """Return whether an earlier run got further than this one has."""
    history, left = run.history, run.held.claim.handover
    if left is None:
        return False
    slots = list(history.slots.values())
    taken = {slot.key for slot in slots if slot.taken}
    waits = {one.key for one in slots if not (one.dropped or one.failure or history.outcome(one))}
    if {*waits, left.wait_key} - {*taken, ""}:
        return True
    found = [*history.outcomes.values(), *[slot.failure for slot in slots if slot.failure]]
    positions = [one.position for one in found]
    positions += [one.number for one in history.begun_effects if one.stored_key not in taken]
    ahead = (at for at in positions if run.replayed_to < at <= left.journal_length)
    if not all(map(history.is_abandoned, ahead)):
        return True
    # Branches that await other things than durable calls do not replay in order.
    has_gaps = run.guard is not None and any(
        not one.has_key for one in run.guard.past.open_facts("")
    )
    return has_gaps and not run.branches.is_sequential
