"""What the tasks of a chat turn do differently. This is not public API.

A turn and its descendants have the label `CHAT_LABEL`. Their output is durable, and includes
*markers* for their children and approvals, so `coord.integrations.chat` finds these in order and
without polling."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Any, Final
from weakref import WeakSet

from agentnode.base.durations import days
from agentnode.replay.execution.output import is_in_chat
from agentnode.replay.execution.run import Run

MARKER: Final = "$chat"
_RETENTION_MS: Final = days(14)
_TEXT_CHARS: Final = 4_000  # in one marker, since a chunk of output has at most 64 KiB

shows_reasoning: Final = ContextVar("shows_reasoning", default=False)
"""Whether the agents that the caller runs show their models' reasoning to the user."""

_turns: Final[WeakSet[Run]] = WeakSet()


def begin_turn(run: Run) -> None:
    """Note that this task is the turn itself, and not a descendant."""
    _turns.add(run)


async def commit_output(run: Run) -> None:
    """Make the stored output equal to what this run has emitted."""
    assert run.output is not None
    await run.output.commit()


def mark(run: Run, kind: str, **fields: Any) -> None:
    """Emit a marker if the run belongs to a chat turn."""
    if run.output is not None and is_in_chat(run.held.claim):
        run.output.emit({MARKER: kind, **fields})


def mark_text(run: Run, kind: str, text: str, **fields: Any) -> None:
    """Emit text of any length as markers."""
    for start in range(0, len(text), _TEXT_CHARS):
        mark(run, kind, **fields, text=text[start : start + _TEXT_CHARS])


def child_retention_ms(run: Run) -> int:
    """Return the default retention of the run's children, or 0. The cluster keeps a child only
    until its own parent completes, but the turn may read its output days later."""
    return _RETENTION_MS if is_in_chat(run.held.claim) and run not in _turns else 0
