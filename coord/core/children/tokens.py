"""Records the token of a child in the write that submits it.

A handler draws a random token for each child, and uses it as the idempotency key. The token must be
in the parent's journal before the child exists, or a replay would start a second child."""

from __future__ import annotations

import json

from coord.core.base.bounds import invalid
from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.journal.calls import JournalCall, Recorded, open_call, record_call
from coord.core.journal.state import JournalTables
from coord.core.tasks.family import Parent
from coord.core.tasks.records import serial_of


def record_token(
    tables: JournalTables, ctx: Context, parent: Parent, token: str
) -> Rejected | None:
    """Write the step `parent.token_step`, unless it exists. Return why the child must not start."""
    call = JournalCall(parent.task_id, parent.fencing_token, parent.token_step)
    outcome = json.dumps(token).encode()
    task = open_call(ctx, tables, call, outcome)
    if isinstance(task, Rejected):
        return task
    if not isinstance(task, Recorded):
        record_call(ctx, tables, task, call, outcome)
    elif tables.entries[serial_of(parent.task_id), task.number].outcome != outcome:
        return invalid("parent.token_step", "the step has recorded another idempotency key")
    return None
