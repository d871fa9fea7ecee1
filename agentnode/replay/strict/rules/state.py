"""The state that the parts of a strict run share."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Sequence
from functools import cached_property
from typing import Any, Final, NoReturn

from agentnode.base.held import HeldTask
from agentnode.base.outcome import (
    HeldBackError,
)
from agentnode.base.ports import JournalEntry
from agentnode.base.services import ContextServices
from agentnode.errors import ReplayError
from agentnode.replay.execution.pacing import pause_loading
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.history import History
from agentnode.replay.journal.slots import Slot
from agentnode.replay.strict.answers import Answers
from agentnode.replay.strict.application import Application
from agentnode.replay.strict.branches import NumberedBranches
from agentnode.replay.strict.effects import EffectKeys
from agentnode.replay.strict.gate import Gate, Visit
from agentnode.replay.strict.identity import Counts, Identities
from agentnode.replay.strict.judge import Difference, Record
from agentnode.replay.strict.nodes import Nodes
from agentnode.replay.strict.parking import Change
from agentnode.replay.strict.records import (
    Past,
)
from agentnode.replay.strict.revoking import Revocations
from agentnode.replay.strict.sharing import Sharing

STRICT_LEVEL: Final = 11


class RunState(Run):
    """`handler` is the function that the run executes."""

    is_strict = True
    branches: NumberedBranches

    def __init__(
        self, held: HeldTask, services: ContextServices, source: str = "", handler: object = None
    ) -> None:
        branches = NumberedBranches(held.claim.task_id)
        super().__init__(held, services, branches, History(is_exact=True), source)
        self.change: Change | None = None
        self._identities = Identities(Application(handler), self.history, self.reject)
        self._counts = Counts(self.history)
        self._answers = Answers()
        self._sharing = Sharing(branches)
        self._visits: dict[Slot, Visit] = {}
        self._last_observed: dict[str, Slot] = {}  # by scope
        self._repeating: dict[object, int] = {}  # by branch: see `Call.repeats`
        self._cancellations: dict[Slot, dict[str, Any]] = {}
        self._revocations = Revocations((), source)
        self._cut_short: set[Slot] = set()  # steps whose inner calls the end of the run has stopped
        self._stalled: Record | None = None
        self._has_calls = self._has_result = False
        self._varies = ""  # why the handler may make no durable call
        self.gate = Gate(self, Past((), self.history, None, source), self._lock)

    @cached_property
    def _effect_keys(self) -> EffectKeys:
        return EffectKeys(self.gate.past.effects)

    @cached_property
    def _nodes(self) -> Nodes:
        return Nodes(self.history)

    def _in_force(self, entries: list[JournalEntry]) -> list[JournalEntry]:
        self._revocations = Revocations(entries, self.source)
        return [one for one in entries if not self._revocations.ignores(one)]

    async def _loaded(self, entries: Sequence[JournalEntry]) -> None:
        claim = self.held.claim
        if claim.feature_level < STRICT_LEVEL and self.services.hold is None:
            raise HeldBackError(
                f"strict=True needs feature level {STRICT_LEVEL}, and the cluster is below it:"
                " upgrade every node, then run `coord cluster level raise`"
            )
        if claim.handover is not None:
            await pause_loading(entries)
            self.gate.past = Past(entries, self.history, claim.handover, self.source)
            self._counts = Counts(self.history)
            self._has_calls = any(self.gate.past.records.values())
            await pause_loading(entries)

    def reject(self, text: str, site: str = "") -> NoReturn:
        """End the task with a ReplayError, even if the handler catches it."""
        self.break_with(ReplayError(f"{text} (at {site})" if site else text))

    @abstractmethod
    def differs(self, difference: Difference) -> None:
        """Park the run."""

    @abstractmethod
    def stalls(self, record: Record) -> None:
        """Unwind the handler, so that it is replayed later. That frees what its branches hold."""

    def _free(self) -> None:
        super()._free()
        self._answers.clear()
        self._sharing.clear()
        self._identities.free()
        self._repeating.clear()
