"""The credit of a worker: its free slots, and the sequences under which tasks may be claimed for
it.

    granted slots -> open -> in a claim -> filled by a task
                      ^         |
                      +- empty -+

A claim requests tasks for all open slots and takes the lowest sequence. If the maximum number of
claims is in flight, slots that become free wait for the next claim. So there are never more tasks
on the way to a worker than it has slots, in whatever order its messages and ours cross.
"""

from __future__ import annotations

from bisect import insort
from collections.abc import Sequence
from typing import Final

from coord.core.base.limits import LIMITS

MAX_SLOTS: Final = LIMITS.max_batch_items  # per worker: as many as one claim may take
MAX_SEQUENCES: Final = 16
# While the first claim goes through the log, the second one covers the slots that become free.
MAX_CLAIMS: Final = 2


class CreditError(ValueError):
    """A worker granted something invalid. `field` names the field of its message."""

    def __init__(self, field: str, message: str) -> None:
        super().__init__(message)
        self.field = field


class Credit:
    """The slots and sequences of one worker, and the claims that use them."""

    def __init__(self) -> None:
        self._open_slots = 0
        self._sequences: list[int] = []  # unused and not in a claim, ascending
        self._claims: dict[int, int] = {}  # sequence -> slots
        self._last_sequence = 0

    @property
    def slots(self) -> int:
        """The number of slots that no task has filled."""
        return self._open_slots + sum(self._claims.values())

    @property
    def claims(self) -> int:
        """The number of claims in flight."""
        return len(self._claims)

    def grant(self, slots: int, sequences: Sequence[int]) -> None:
        """Add the slots and sequences that the worker grants. If this raises CreditError, nothing
        was added."""
        if self.slots + slots > MAX_SLOTS:
            raise CreditError(
                "free_slots",
                f"free_slots add up to {self.slots + slots}; at most {MAX_SLOTS} are allowed",
            )
        if len(self._sequences) + len(self._claims) + len(sequences) > MAX_SEQUENCES:
            raise CreditError("claim_sequences", f"more than {MAX_SEQUENCES} are unused")
        last = self._last_sequence
        for sequence in sequences:
            if sequence <= last:
                raise CreditError(
                    "claim_sequences",
                    f"{sequence} follows {last}; they must be ascending and at least 1",
                )
            last = sequence
        self._last_sequence = last
        self._sequences.extend(sequences)
        self._open_slots += slots

    def next_claim(self) -> tuple[int, int] | None:
        """Return (sequence, slots) of a claim to send now, or None if there is none."""
        if not self._open_slots or not self._sequences or len(self._claims) >= MAX_CLAIMS:
            return None
        sequence, slots = self._sequences.pop(0), self._open_slots
        self._open_slots = 0
        self._claims[sequence] = slots
        return sequence, slots

    def filled(self, sequence: int, tasks: int) -> None:
        """End a claim that brought this many tasks. Its sequence is used up."""
        self._open_slots += self._claims.pop(sequence) - tasks

    def untouched(self, sequence: int) -> None:
        """End a claim under whose sequence nothing was claimed. The sequence is the first to be
        used again."""
        self._open_slots += self._claims.pop(sequence)
        insort(self._sequences, sequence)

    def take_sequences(self) -> list[int]:
        """Remove and return the sequences that no claim uses. They belong to the worker again."""
        sequences, self._sequences = self._sequences, []
        return sequences
