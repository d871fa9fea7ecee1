"""Predicting the task that a message will resume, so that it is claimed in the same log entry.

See `coord.core.workflows.queries.lookahead`. A wrong prediction only makes a claim wait again."""

from __future__ import annotations

from coord.core.mailboxes.sending import SendMessage
from coord.core.state import State
from coord.core.workflows.queries.lookahead import Opened


def resumed_by(state: State, namespace: str, command: SendMessage) -> Opened:
    """Return the only receiver of a message, if it needs no more than a free slot and no other task
    is ahead of it."""
    tasks = state.task_tables
    waiting = tasks.mail.waiting.get((namespace, command.mailbox))
    if waiting is None or len(waiting) != 1 or state.ctx.on_hold:
        return {}
    task = tasks.tasks[next(iter(waiting))]
    queue = tasks.queues[task.queue]
    demands = None if task.needs is None else task.needs.demands
    if queue.paused or queue.deleting or len(queue.ready) or demands is not None:
        return {}
    return {(task.queue, (task.type, None)): 1}
