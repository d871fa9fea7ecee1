"""Journals of tasks in the plainest way: a list for each task, searched from its beginning.

Written from the meaning of the command, not from the implementation, to be compared with it. Tasks
have a model of their own, so who holds one is given."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from coord.core.journal.commands import JournalItem
from coord.core.journal.state import ENTRY_BYTES, EntryState

STATES = STEP, BEGUN, DONE, NOT_DONE = list(EntryState)[:4]  # waits have a model of their own


class Holder(NamedTuple):
    token: int
    attempt: int
    worker: str


@dataclass
class ModelEntry:
    key: str
    state: int
    outcome: bytes
    by: Holder


@dataclass
class JournalModel:
    """`write` gives what came of an item: "written", "known", "refused" or "full"."""

    most_entries: int
    most_bytes: int
    most_plain_bytes: int
    journals: dict[str, list[ModelEntry]] = field(default_factory=dict)

    def size(self, task_id: str) -> int:
        return sum(
            ENTRY_BYTES + len(entry.key) + len(entry.outcome) for entry in self.journals[task_id]
        )

    def fits(self, task_id: str, more: int, outcome: bytes, factor: int) -> bool:
        """Whether an outcome and `more` bytes fit. An outcome of 1 KiB counts as a reference."""
        outcomes = [outcome, *(entry.outcome for entry in self.journals[task_id])]
        plain = self.size(task_id) + more + len(outcome)
        counted = plain - sum(len(one) - 200 for one in outcomes if len(one) >= 1_024)
        return counted <= factor * self.most_bytes and plain <= factor * self.most_plain_bytes

    def find(self, item: JournalItem) -> ModelEntry | None:
        for entry in self.journals[item.task_id]:
            if entry.key == item.key and (entry.state == STEP) == (item.state == STEP):
                return entry
        return None

    def write(self, item: JournalItem, holder: Holder | None) -> str:
        """`holder`: who holds the task now."""
        if item.task_id not in self.journals:
            return "refused"
        entry = self.find(item)
        if item.state in (DONE, NOT_DONE):
            return self.end(item, entry)
        if holder is None or holder.token != item.fencing_token:
            return "refused"
        if entry is not None:
            unknown = entry.state == BEGUN and item.repeatable
            if item.state == STEP or not (entry.state == NOT_DONE or unknown):
                return "known"
            entry.state, entry.by = BEGUN, holder
            return "written"
        journal = self.journals[item.task_id]
        fits = self.fits(item.task_id, ENTRY_BYTES + len(item.key), item.outcome, 1)
        if len(journal) == self.most_entries or not fits:
            return "full"
        journal.append(ModelEntry(item.key, item.state, item.outcome, holder))
        return "written"

    def end(self, item: JournalItem, entry: ModelEntry | None) -> str:
        if entry is None or entry.by.token != item.fencing_token:
            return "refused"
        if entry.state != BEGUN:
            return "known"
        if not self.fits(item.task_id, 0, item.outcome, 2):
            return "full"
        entry.state, entry.outcome = item.state, item.outcome
        return "written"

    def handed_over(self, task_id: str, max_bytes: int) -> tuple[list[int], list[int]]:
        """The numbers of the last entries that fit, and of effects before them with an unknown
        outcome, the latest that fit."""
        journal = self.journals[task_id]
        numbers = list(range(len(journal), 0, -1))
        tail = self.fitting(journal, numbers, max_bytes)
        before = [number for number in numbers if number not in tail]
        unknown = [number for number in before if journal[number - 1].state == BEGUN]
        return tail, self.fitting(journal, unknown, min(max_bytes, 16_384))

    @staticmethod
    def fitting(journal: list[ModelEntry], numbers: list[int], max_bytes: int) -> list[int]:
        found: list[int] = []
        for number in numbers:
            entry = journal[number - 1]
            max_bytes -= 100 + len(entry.key) + len(entry.outcome)
            if max_bytes < 0:
                break
            found.insert(0, number)
        return found
