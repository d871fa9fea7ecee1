"""Which recorded calls belong to the rounds that a loop has skipped by resuming at a checkpoint.

Each call is marked with the checkpoint at its start. Equal calls are distinguished by a count, so
a resumed loop has to continue that count after the skipped rounds."""

from __future__ import annotations

import math
from collections import defaultdict, deque
from collections.abc import Hashable
from typing import Final

from agentnode.replay.branches import Branches, Origin
from agentnode.replay.calls import Call, Kind
from agentnode.replay.hints import differ_in_unchanged_code
from agentnode.replay.history import History
from agentnode.replay.marks import Marks, marks_in
from agentnode.replay.matching import Matcher
from agentnode.replay.slots import Slot, shortened

STALE_ROUND: Final = (
    "replays the outcome of an equal call from before the latest checkpoint. If the handler has"
    " skipped that round, this is the wrong outcome: put the round in the call's key or arguments,"
    " or use ctx.restart instead of a checkpoint"
)
DROPPED_OUTPUT: Final = (
    "the handler resumed at a checkpoint, and the durable output that it did not emit again was"
    " dropped. To keep the output of finished work, use ctx.restart instead of a checkpoint"
)
UNCOUNTED_CHARGE: Final = (
    "the handler resumed at a checkpoint and charges outside a step, so the cluster may take the"
    " charge for a replay and not count it. Charge inside the step that makes the paid call"
)


def _marks(slot: Slot) -> Marks:
    return marks_in(slot.address.hints.marks)


def _line(slot: Slot) -> Hashable:
    return slot.address[:3], slot.address.hints.site


class Rounds:
    """The calls without a key that earlier runs have recorded. `resumed_at` is the mark of the
    checkpoint that this run has started with."""

    def __init__(
        self, history: History, matcher: Matcher, branches: Branches, resumed_at: str
    ) -> None:
        self._matcher = matcher
        self._branches = branches
        self._resumed_at = resumed_at
        slots = [one for one in history.slots.values() if not one.address.named]
        # A crash can lose newer checkpoints, so later calls may have any mark.
        current = (at for at, one in enumerate(slots) if _marks(one).checkpoint == resumed_at)
        first = next(current, math.inf)
        self._earlier = {one for at, one in enumerate(slots) if at < first and not one.taken}
        self._left: dict[tuple[Kind, str], deque[Slot]] = defaultdict(deque)
        self._checkpoints: dict[Hashable, set[str]] = defaultdict(set)
        for slot in sorted(slots, key=lambda one: one.address.counts[-1]):
            self._left[slot.address.kind, slot.address.identity].append(slot)
            self._checkpoints[_line(slot)].add(_marks(slot).checkpoint)

    def skip_before(self, call: Call, origin: Origin, checkpoint: str) -> None:
        """Make the matcher pass over the equal calls of skipped rounds."""
        left = self._left.get((call.kind, shortened(call.identity)))
        if not left:
            return
        skipped = []
        while left and (left[0].taken or self._is_skipped(left[0], origin, checkpoint)):
            if not (slot := left.popleft()).taken:
                skipped.append(slot)
        if skipped:
            self._matcher.skip(skipped, left[0] if left and self._branches.is_sequential else None)

    def _is_skipped(self, slot: Slot, origin: Origin, checkpoint: str) -> bool:
        marks, address, loop = _marks(slot), slot.address, origin.loop
        if not marks.resumable or self._branches.is_another(address.hints, origin.branch):
            return False
        if self._is_on_skipped_line(slot, origin):
            return True
        if loop is None or not loop.resumes or marks.checkpoint == checkpoint:
            return False
        if loop.may_repeat_round and not self._recurs(slot):
            return False
        # The rest of the round that saved the checkpoint is skipped too, but not its signal.
        has_signal = address.kind is Kind.WAIT and address.identity != "sleep"
        return slot in self._earlier or (loop.saves_position and not has_signal)

    def _is_on_skipped_line(self, slot: Slot, origin: Origin) -> bool:
        """Sequential code that reaches a later equal call first has skipped this one."""
        hints = slot.address.hints
        return (
            (slot in self._earlier or _marks(slot).checkpoint == self._resumed_at)
            and self._branches.is_sequential
            and not (hints.branch or hints.cleanup or origin.cleanup)
            and differ_in_unchanged_code(hints.site, origin.site)
        )

    def _recurs(self, slot: Slot) -> bool:
        return len(self._checkpoints[_line(slot)]) > 1

    def may_be_stale(self, slot: Slot, origin: Origin, checkpoint: str) -> bool:
        """Return whether a call may have got the slot of another round."""
        if slot.address.named or _marks(slot).checkpoint == checkpoint:
            return False
        if origin.loop is None:
            return slot in self._earlier and self._recurs(slot)
        return slot in self._earlier or (origin.loop.resumes and origin.loop.saves_position)
