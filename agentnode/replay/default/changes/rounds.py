"""What can go wrong when a handler skips work because of a checkpoint.

Equal calls are counted from the top of the handler. A loop that resumes at round 3 and one that
replays from round 1 make the same first call, so both get the entry of round 1. Only what follows
tells them apart: the second loop comes back to its checkpoint before it does anything new."""

from __future__ import annotations

from typing import Final

from agentnode.replay.default.changes import parking
from agentnode.replay.default.changes.comparison import Visit
from agentnode.replay.default.changes.facts import Fact
from agentnode.replay.default.changes.parking import Change
from agentnode.replay.default.changes.past import Past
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


class Rounds:
    """The calls in a loop that have taken the entries of earlier rounds, until the run shows that
    it has replayed the loop from its beginning."""

    def __init__(self, past: Past) -> None:
        self._past = past
        self._stale: dict[str, tuple[Visit, Fact]] = {}  # the first one of each site

    @property
    def doubt(self) -> Change | None:
        """Why the run may do nothing new yet, if it may not."""
        return parking.stale_round(*next(iter(self._stale.values()))) if self._stale else None

    def replay_earlier(self, visit: Visit, fact: Fact) -> None:
        """Note that a call in a loop has taken an entry with another checkpoint."""
        self._stale.setdefault(visit.origin.site, (visit, fact))

    def replay_current(self, visit: Visit, fact: Fact) -> None:
        """Note that a call has taken an entry with the checkpoint that the run has now."""
        if self._stale and fact.marks.checkpoint == self._past.checkpoint:
            self._stale.pop(visit.origin.site, None)

    def save(self, checkpoint: str) -> Change | None:
        """Note that the handler saves a checkpoint with this mark. Return why it may not."""
        if checkpoint == self._past.checkpoint:
            self._stale.clear()
        elif self._stale and checkpoint not in self._past.checkpoints:
            return self.doubt
        return None


def is_of_another_round(key: str, checkpoint: str) -> bool:
    """Return whether an entry's key lacks this checkpoint mark. Older SDKs wrote no marks."""
    found = address_in(key)
    return found is None or marks_in(found[0].hints.marks).checkpoint != checkpoint
