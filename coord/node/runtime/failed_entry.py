"""Describes a log entry that raised an exception while it was applied.

The description is safe to log and to attach to a bug report. It omits the exception's message and
all variables, because they can contain keys, payloads or credentials."""

from __future__ import annotations

import traceback
from collections import Counter
from typing import Final, NamedTuple

from coord.node.codec.envelope import decode_envelope
from coord.node.codec.errors import CodecError, UnknownCommandError
from coord.node.codec.kinds import ROWS
from coord.replication.errors import ApplyFailedError

RUNBOOK: Final = "docs/operations/crash-loop.md"
# The remedy for these is a newer release or more memory, never to drop the entry.
NOT_BUGS: Final = (UnknownCommandError, MemoryError)
_MAX_FRAMES: Final = 40


class FailedEntry(NamedTuple):
    """`summary` is one line with the index, the exception's type and the kinds of request. `frames`
    is the traceback, with one line for each frame and the innermost last."""

    summary: str
    frames: str


class EntryFailedError(ApplyFailedError):
    """A running node could not apply the entry at `index`. Do not log `__cause__`."""

    def __init__(self, index: int, failed: FailedEntry) -> None:
        super().__init__(failed.summary)
        self.index = index
        self.frames = failed.frames


def remedy_for(index: int) -> str:
    """Return the advice for a data directory whose entry at `index` cannot be applied."""
    return (
        "If other nodes still serve, rebuild this one. Otherwise keep every data directory, and "
        f"follow {RUNBOOK}: start a release without this bug, or pass --before-index {index} to "
        "`coord recover` or `coord backup create` to drop this entry and all later ones."
    )


def describe_failed_entry(index: int, data: bytes, error: BaseException) -> FailedEntry:
    """Describe the entry at `index`, which raised `error`. `data` is what `to_batch` takes."""
    frames = [
        f'  File "{frame.f_code.co_filename}", line {line}, in {frame.f_code.co_qualname}'
        for frame, line in traceback.walk_tb(error.__traceback__)
    ]
    name = type(error).__name__
    return FailedEntry(
        f"applying log entry {index} raised {name} (requests: {_request_kinds(data)})",
        "\n".join(["Traceback (most recent call last):", *frames[-_MAX_FRAMES:], name]),
    )


def _request_kinds(data: bytes) -> str:
    try:
        counts = Counter(item[0] for item in decode_envelope(data).items)
    except CodecError:
        return "unreadable"
    names = {kind: ROWS[kind].kind.name if kind in ROWS else f"kind {kind}" for kind in counts}
    return ", ".join(f"{count} {names[kind]}" for kind, count in counts.items()) or "none"
