"""The keys with which other systems deduplicate the requests of a step or effect.

A key is derived, not drawn and recorded, so it costs no write and survives the loss of any journal
entry. Runs in flight depend on the derivation: it must never change."""

from __future__ import annotations

import hashlib
import json
import uuid
from functools import cached_property
from typing import Final

from agentnode.base.ports import ClaimedTask
from agentnode.replay.journal.history import History
from agentnode.replay.journal.slots import Slot

# A restore raises offsets to the Unix time in microseconds. Otherwise, a message's offset cannot be
# this far above the revision at which its receiver's turn began, unless the mailbox is shared.
_RESTORE_GAP: Final = 1_000_000


class IdempotencyKeys:
    """The keys of one run.

    `timeline` is the offset of the first message that the run has received from beyond a restore,
    or 0. The lost cluster may have given this turn another message, and used its keys for that."""

    def __init__(self, claim: ClaimedTask, history: History) -> None:
        self._claim = claim
        self._history = history
        self.timeline = 0
        self.is_noted = False  # that a step has read one

    def received(self, offset: int) -> None:
        """Note that the handler has observed a message."""
        if not self.timeline and offset > _RESTORE_GAP:
            began = max(self._turn, int(self._claim.task_id.removeprefix("t")))
            self.timeline = offset if offset > began + _RESTORE_GAP else 0

    def key_of(self, slot: Slot, timeline: int) -> str:
        """Return the key of a call that started in `timeline`."""
        parts = [self._task, self._turn, timeline, slot.address.named, slot.alias or slot.scope]
        digest = hashlib.sha256(json.dumps(parts).encode()).digest()
        return str(uuid.UUID(bytes=digest[:16], version=4))

    @property
    def _turn(self) -> int:
        restart = self._history.restart
        return 0 if restart is None else restart.fencing_token

    @cached_property
    def _task(self) -> str:
        """Task IDs and cluster names can both repeat, so the time of submission is included."""
        claim = self._claim
        if claim.task_id == "local":  # a direct call has only one attempt
            return str(uuid.uuid4())
        return f"{claim.task_id}@{claim.submitted_unix_ms}/{claim.cluster_id}"
