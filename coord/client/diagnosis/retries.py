"""The steps of an unfinished task that `ctx.retrying` is going to try again."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from coord.client.journal_types import JournalEntry
from coord.client.runs.entries import note_of
from coord.client.runs.tries import FailedTry, failed_try, try_in
from coord.client.transport.errors import CoordError
from coord.client.types import TaskExplanation, TaskState

if TYPE_CHECKING:
    from coord.client.client import Client

_MAX_SHOWN: Final = 5


class StepRetry(NamedTuple):
    """The last failed try of a step, which `entry` records."""

    entry: JournalEntry
    last: FailedTry

    @property
    def next_unix_ms(self) -> int:
        return self.entry.written_unix_ms + self.last.after_ms

    @property
    def summary(self) -> str:
        """The step, the time of its next try and its last error, in one line."""
        due, last = datetime.fromtimestamp(self.next_unix_ms / 1_000, UTC), self.last
        when = f"gets try {last.number + 1} at {due:%Y-%m-%d %H:%M:%SZ}"
        if due <= datetime.now(UTC):  # a try is recorded only when it ends
            when = f"is running try {last.number + 1}, or waiting to start it"
        return f"step {last.step!r} {when}; try {last.number} failed with {last.error}"

    def as_json(self) -> dict[str, Any]:
        """Return the retry as it is shown to programs."""
        return {
            "step": self.last.step,
            "entry": self.entry.number,
            "failed_tries": self.last.number,
            "last_error": self.last.error,
            "next_try_unix_ms": self.next_unix_ms,
        }


async def find_retries(client: Client, task_id: str, why: TaskExplanation) -> list[StepRetry]:
    """Return the steps that have failed last, and have not ended. The list is empty if the caller
    may not read the journal."""
    if why.state not in (TaskState.SUSPENDED, TaskState.CLAIMED):
        return []
    try:
        entries = await client.journal.read(task_id, omit_outcomes=True)
        found = []
        for brief in _last_tries(entries)[-_MAX_SHOWN:]:
            for entry in await client.journal.read(task_id, after=brief.number - 1, limit=1):
                found += [StepRetry(entry, last)] if (last := failed_try(entry)) else []
    except CoordError as error:
        if error.retryable:
            raise
        return []
    if why.state is TaskState.SUSPENDED:  # a try that is overdue belongs to code that is gone
        return [one for one in found if one.next_unix_ms >= entries[-1].written_unix_ms]
    return found


def summary_with(why: TaskExplanation, retries: list[StepRetry]) -> str:
    """Return the summary of an explanation. To the cluster, a backoff is only a sleep."""
    if not retries:
        return why.summary
    return why.summary.replace("is sleeping for another", "is retrying a step, and resumes in")


def _last_tries(entries: list[JournalEntry]) -> list[JournalEntry]:
    last: dict[str, JournalEntry] = {}
    for entry in entries:
        if found := try_in(entry):
            last[found.label] = entry
        elif (note := note_of(entry)) in ("drop", "resolved"):
            last.clear()  # the tries are counted from zero again
        elif note in ("", "failed", "cancelled"):
            last.pop(entry.key.removesuffix(f" ({note})"), None)
    return list(last.values())
