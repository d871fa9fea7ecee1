"""The placeholder for a command that is only on disk."""

from __future__ import annotations

from typing import cast

from coord.replication.entry_kinds import REGULAR

SMALLEST_BYTES = 256  # a placeholder would save little for a smaller command


class Evicted:
    """Stands for a command of the state machine in the log. It has the command's length and nothing
    else, so an attempt to send or apply it fails loudly."""

    __slots__ = ("_size",)

    def __init__(self, size: int) -> None:
        self._size = size

    def __len__(self) -> int:
        return self._size


def is_evicted(command: object) -> bool:
    """Return whether a command of the log is a placeholder."""
    return type(command) is Evicted


def can_evict(command: bytes) -> bool:
    """Return whether a placeholder may replace a command."""
    return len(command) >= SMALLEST_BYTES and not is_evicted(command) and command[:1] == REGULAR


def placeholder(command: bytes) -> bytes:
    """Return the placeholder for a command, typed as the log's entries are."""
    return cast(bytes, Evicted(len(command)))


class RecoveryBudget:
    """Keeps the first `max_bytes` of the commands that recovery reads, and evicts the rest."""

    def __init__(self, max_bytes: int) -> None:
        self._left = max_bytes

    def __call__(self, command: bytes) -> bytes:
        self._left -= len(command)
        return placeholder(command) if self._left < 0 and can_evict(command) else command
