"""What the tasks of a chat turn do differently. This is not public API.

A turn and its descendants have the label `CHAT_LABEL`. Their output is durable, and includes
*markers* for their children and approvals, so `coord.integrations.chat` finds these in order and
without polling."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final, TypeVar
from weakref import WeakSet

from agentnode.base.durations import days
from agentnode.handler.base_context import BaseContext
from agentnode.handler.child_kinds import ChildKind, ChildTask, ChildWorkflow
from agentnode.replay.output import is_in_chat
from agentnode.replay.run import Run

R = TypeVar("R")

MARKER: Final = "$chat"
_RETENTION_MS: Final = days(14)

_turns: Final[WeakSet[Run]] = WeakSet()


def begin_turn(ctx: BaseContext) -> None:
    """Note that this task is the turn itself, and not a descendant."""
    _turns.add(ctx._run)


async def commit_output(ctx: BaseContext) -> None:
    """Make the stored output equal to what this run has emitted."""
    assert ctx._run.output is not None
    await ctx._run.output.commit()


def mark(run: Run, kind: str, **fields: Any) -> None:
    """Emit a marker if the run belongs to a chat turn."""
    if run.output is not None and is_in_chat(run.held.claim):
        run.output.emit({MARKER: kind, **fields})


def retained(run: Run, child: ChildKind[R]) -> ChildKind[R]:
    """Return the child to submit. The cluster keeps a child only until its own parent completes,
    but the turn may read its output days later."""
    if not is_in_chat(run.held.claim) or run in _turns:
        return child
    if isinstance(child, ChildTask) and not child.spec.retention_ms:
        return replace(child, spec=replace(child.spec, retention_ms=_RETENTION_MS))
    return replace(child, retention_ms=_RETENTION_MS) if isinstance(child, ChildWorkflow) else child
