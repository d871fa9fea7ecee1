"""What can go wrong when a handler skips work because of a checkpoint.

Equal calls are counted from the top of the handler. A loop that resumes at round 3 and one that
replays from round 1 make the same first call, so both get the entry of round 1. The worker cannot
tell them apart. It only sees that the entry was recorded under another checkpoint."""

from __future__ import annotations

from typing import Final

from agentnode.replay.marks import marks_in
from agentnode.replay.slots import address_in

STALE_ROUND: Final = (
    "replays an equal call that may belong to an earlier round. If the checkpoint made the handler"
    " skip that round, this is the wrong outcome: give the call a key that includes the round, or"
    " use ctx.restart instead of a checkpoint"
)
STALE_APPROVAL: Final = (
    "was already requested with equal content under another checkpoint, so its decision may belong"
    " to an earlier round. In a loop, include the round in the name or content and skip finished"
    " rounds, or use ctx.restart. Request a one-time approval before reading the checkpoint"
)
DROPPED_OUTPUT: Final = (
    "the handler resumed at a checkpoint, and the durable output that it did not emit again was"
    " dropped. To keep the output of finished work, use ctx.restart instead of a checkpoint"
)
UNCOUNTED_CHARGE: Final = (
    "the handler resumed at a checkpoint and charges outside a step, so the cluster may take the"
    " charge for a replay and not count it. Charge inside the step that makes the paid call"
)


def is_of_another_round(key: str, checkpoint: str) -> bool:
    """Return whether an entry's key lacks this checkpoint mark. Older SDKs wrote no marks."""
    found = address_in(key)
    return found is None or marks_in(found[0].hints.marks).checkpoint != checkpoint
