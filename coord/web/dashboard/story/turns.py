"""The earlier turns of a task that restarts, such as a mailbox agent.

The history counts turns from the newest, so their numbers change. A URL names a turn by the fencing
token of its last lease instead."""

from __future__ import annotations

from dataclasses import replace

from coord.client import Client, NotFoundError
from coord.client.history.window import read_turn
from coord.client.runs.entries import note_of
from coord.web.dashboard.recorded import if_recorded
from coord.web.dashboard.story.records import TaskRecord, charges_of, from_history, read_task


def restarts_of(task: TaskRecord) -> list[int]:
    """Return the fencing tokens of the leases that ended with a restart, newest first."""
    leases = task.attempts[:-1] if task.state == "completed" else task.attempts
    return [one.fencing_token for one in reversed(leases) if one.outcome == "completed"]


async def read_earlier_turn(client: Client, task_id: str, token: int) -> TaskRecord:
    """Return a turn as if it were a finished task. Raises NotFoundError."""
    for _ in range(3):  # another turn may end between the two reads
        task = await read_task(client, task_id, values=False)
        if token not in (restarts := restarts_of(task)):
            break
        back = restarts.index(token) + 1
        found = await if_recorded(read_turn(client.history, task_id, back, token))
        if found is not None:
            turn = replace(from_history(found, False, True), turn=token, turns_back=back)
            first, after = found.steps[0], 0
            if note_of(first) == "restart":
                turn.input, turn.submitted_ms = first.outcome, first.written_unix_ms
                after = first.fencing_token
            *leases, last = [one for one in task.attempts if after < one.fencing_token <= token]
            # A restart resets the count before its lease is recorded.
            turn.attempts = [*leases, replace(last, number=found.run.attempt)]
            turn.state, turn.charges = "completed", charges_of(turn.attempts)
            return turn
    raise NotFoundError(
        f"the history does not have this turn of task {task_id}. It has expired, or none of its"
        " steps recorded an input, which needs Agent(record_inputs=True)",
        "TASK_NOT_FOUND",
    )
