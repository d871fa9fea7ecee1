"""Writes outside a step that have no ID, and so would happen again at every replay."""

from __future__ import annotations

from typing import Final

from agentnode.replay.execution.run import Run

_DURABLE: Final = {
    "topics.publish": "ctx.publish",
    "topics.publish_many": "ctx.publish",
    "mailboxes.send": "ctx.send",
    "mailboxes.broadcast": "ctx.broadcast",
    "mailboxes.request": "ctx.request",
    "mailboxes.receive": "ctx.receive",
    "tasks.submit": "ctx.start",
    "tasks.submit_many": "ctx.start",
    "workflows.start": "ctx.start",
}


def check_unkeyed(run: Run, name: str) -> None:
    """Reject such a call of the client or of a handle. Code that no replay reaches may make it:
    middleware, and a handler that was cancelled or has ended."""
    if run.is_in_step() or not run.is_in_handler or run.has_ended or run.held.is_cancelled:
        return
    instead = f"Use {_DURABLE[name]}, or make" if name in _DURABLE else "Make"
    run.reject_unless_spared(
        name,
        f"the handler calls {name} outside a step and without an ID, so every resume or retry would"
        f" repeat it. {instead} the call in a function that you pass to ctx.step or ctx.once",
    )
