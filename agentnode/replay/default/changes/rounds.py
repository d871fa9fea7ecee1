"""What can go wrong when a handler skips work because of a checkpoint.

Equal calls are counted from the top of the handler. A loop that resumes at round 3 and one that
replays from round 1 make the same first call, so both get the entry of round 1. Only what follows
tells them apart: the second loop comes back to its checkpoint before it does anything new.

If the run does something new first, it has probably resumed. That parks it, unless the equal calls
are board writes, or unpaid steps that have always had one outcome. Then it notes them as *per
round* and replays again. Such a call takes only an entry with its own checkpoint, or else runs."""

from __future__ import annotations

from functools import cached_property
from typing import Final

from agentnode.replay.default.changes import parking
from agentnode.replay.default.changes.comparison import Visit
from agentnode.replay.default.changes.facts import Fact
from agentnode.replay.default.changes.parking import Change
from agentnode.replay.default.changes.past import Past
from agentnode.replay.default.changes.verifier import Role

REPLAYS_AGAIN: Final = (
    "the loop has resumed at its checkpoint, so the run replays without the earlier rounds"
)
STALE_ROUND: Final = (
    "replays an equal call that may belong to an earlier round. If the checkpoint made the handler"
    " skip that round, this is the wrong outcome: give the call a key that includes the round, or"
    " use ctx.restart instead of a checkpoint"
)
DROPPED_OUTPUT: Final = (
    "the handler resumed at a checkpoint, and the durable output that it did not emit again was"
    " dropped. To keep the output of finished work, use ctx.restart instead of a checkpoint"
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
        if not self._stale:
            return None
        for visit, fact in self._stale.values():
            if fact.slot.address.identity not in self._constant:
                return parking.stale_round(visit, fact)
        calls = [
            _line(visit.slot.address.identity, site) for site, (visit, _) in self._stale.items()
        ]
        change = parking.stale_round(*next(iter(self._stale.values())))
        return change._replace(per_round=[one for one in calls if one not in self._past.per_round])

    def is_per_round(self, identity: str, site: str) -> bool:
        """Return whether a call may only have an entry with its own checkpoint."""
        past = self._past
        is_noted = past.has_skipped and _line(identity, site) in past.per_round
        return is_noted and identity in self._constant

    def ran(self, visit: Visit, outcome: bytes) -> Change | None:
        """Note the outcome of a new step, and return why the handler may not see it. Until the run
        has saved another checkpoint, it might still be replaying a round that had another one."""
        past, identity = self._past, visit.slot.address.identity
        if self.is_per_round(identity, visit.origin.site):
            fact = self._constant[identity]
            if visit.checkpoint == past.checkpoint or visit.checkpoint in past.checkpoints:
                return None if _agree(fact, outcome) else parking.stale_round(visit, fact)
        return None

    @cached_property
    def _constant(self) -> dict[str, Fact]:
        """The first record of each identity whose calls are safe to make again."""
        first, others = dict[str, Fact](), set[str]()
        for fact in self._past.facts.values():
            identity = fact.slot.address.identity
            is_free = fact.role in (Role.STEP, Role.WRITE) and not fact.is_paid
            is_safe = is_free and not (fact.is_edited or fact.function.startswith("ctx."))
            if not (is_safe and _agree(first.setdefault(identity, fact), fact.entry.outcome)):
                others.add(identity)
        return {identity: fact for identity, fact in first.items() if identity not in others}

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


def _line(identity: str, site: str) -> str:
    return f"{site} {identity}"


def _agree(fact: Fact, outcome: bytes) -> bool:
    """The outcome of setting a board key is its version, which always differs."""
    return fact.function.startswith("board.set") or fact.entry.outcome == outcome
