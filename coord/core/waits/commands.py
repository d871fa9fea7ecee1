"""The commands of waits and signals, and their replies."""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple


@dataclass(slots=True)
class WaitTask:
    """Wait in the middle of an attempt, for a signal with one of these names or, without any, for
    the time alone. `key`: the name of this wait in the journal. `timeout_ms`: None is without end,
    0 only looks. `keeps_key`: nobody else gets the concurrency key of the task meanwhile.

    With `journal_length`, the number of entries that the caller has seen, the task only sleeps
    until the next signal of any name or the timeout. Such a wait has no key and records nothing."""

    task_id: str
    fencing_token: int
    key: str
    names: tuple[str, ...]
    timeout_ms: int | None
    keeps_key: bool = False
    journal_length: int | None = None


@dataclass(slots=True)
class SignalTask:
    """Send a task a signal. One with a known `signal_id` is a repeat."""

    task_id: str
    name: str
    value: bytes
    signal_id: str


class Waited(NamedTuple):
    """`number`: the entry of the journal that says how the wait has ended. 0: it goes on, and the
    task is suspended."""

    number: int


class Signalled(NamedTuple):
    """`known`: the signal had come before. `woken`: the task has waited for it."""

    known: bool
    woken: bool
