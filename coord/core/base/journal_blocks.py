"""Where a journal's `ctx.lock` blocks begin and end, and where it registers cleanups.

The state machine refuses a fork inside a block or after a registration.
`coord.core.run_locks` writes the entries of blocks."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Final, Protocol

LOCK_SIGNAL: Final = "$lock:"
"""Followed by the number of a block, this signal says how its wait has ended. The entry of the
block's request has the same name in its `signal` field."""

_STEP: Final = 1  # in coord.v1.JournalState
_EXIT: Final = '{"unlock": '
_CLEANUP_KEYS: Final = ("$cleanup ", "child $cleanup.")  # how the SDKs begin a registration


class _Entry(Protocol):
    @property
    def state(self) -> int: ...
    @property
    def key(self) -> str: ...
    @property
    def signal(self) -> str: ...
    @property
    def detail(self) -> str: ...


def number_in(signal: str) -> int:
    """Return the number of the block that a signal is about, or 0."""
    number = signal.removeprefix(LOCK_SIGNAL) if signal.startswith(LOCK_SIGNAL) else ""
    return int(number) if number.isascii() and number.isdigit() else 0


def exit_detail(block: int) -> str:
    """Return the detail of the entry that ends a block."""
    return json.dumps({"unlock": block})


def block_begun_by(entry: _Entry) -> int:
    """Return the number of the block that an entry requests, or 0."""
    return number_in(entry.signal) if entry.state == _STEP else 0


def first_open_block(entries: Sequence[_Entry]) -> int:
    """Return the number of the first entry that begins a block which these do not end, or 0."""
    begun: dict[int, int] = {}
    for number, entry in enumerate(entries, 1):
        if block := block_begun_by(entry):
            begun[block] = number
        elif entry.detail.startswith(_EXIT):
            begun.pop(json.loads(entry.detail)["unlock"], None)
    return min(begun.values(), default=0)


def first_cleanup(entries: Sequence[_Entry]) -> int:
    """Return the number of the first entry that registers a cleanup, or 0."""
    return next((at for at, one in enumerate(entries, 1) if one.key.startswith(_CLEANUP_KEYS)), 0)
