"""Laws about what must happen only once. A fork repeats what follows its fork point."""

from collections import Counter

from coord.client import TaskState
from tests.combination.world import MAX_ATTEMPTS, WORK


async def a_finished_step_does_not_run_again(trial):
    for (task_id, stage), calls in trial.calls_by(lambda call: (call.task_id, call.stage)).items():
        if any(call.outcome == "answered" for call in calls[:-1]):
            yield f"{task_id} repeated its {stage} call"


async def a_task_has_no_more_attempts_than_declared(trial):
    for task_id, calls in trial.calls_by(lambda call: call.task_id).items():
        if (failures := sum(call.outcome == "failed" for call in calls)) > MAX_ATTEMPTS:
            yield f"{task_id} failed {failures} times"


async def an_effect_happens_once(trial):
    if effect := trial.features.get("effect"):
        payments = Counter(trial.run_of.get(task_id) for task_id in effect.payments)
        for run in trial.runs:
            if payments[run] > 1 or (run.executed and not any(map(payments.get, run.lineage))):
                yield f"{run} paid {payments[run]} times"


async def a_message_is_handled_once(trial):
    callers = {call.task_id for call in trial.model.calls}
    for task in trial.tasks.values():
        # A retried agent cancels a successor that has yet to receive anything.
        withdrawn = task.state is TaskState.CANCELLED and task.task_id not in callers
        if task.spec.type in WORK and task.task_id not in trial.run_of and not withdrawn:
            yield f"{task.task_id} is a second task for an order"
    if send := trial.features.get("send"):
        received = Counter(draft for drafts in send.received.values() for draft in drafts)
        forks = Counter(run.source for run in trial.runs)
        for run in [run for run in trial.runs if run.answer and run.executed]:
            count = received[run.answer.drafts[0]]
            if not 1 <= count <= 1 + forks[run.lineage[-1]]:
                yield f"the message of {run} was handled {count} times"


async def a_result_commits_its_messages_once(trial):
    if commit := trial.features.get("commit"):
        receipts = Counter(map(trial.run_of.get, await commit.receipts()))
        for run in trial.runs:
            if receipts[run] != bool(run.answer and run.work):
                yield f"{run} published {receipts[run]} receipts"


async def a_board_update_applies_once(trial):
    """A fork has its own workflow board, but shares named boards with its source."""
    for run in trial.runs:
        has_own_key = run.source is None or trial.has("node")
        if run.answer and has_own_key and (count := run.answer.notes.get("count", 1)) != 1:
            yield f"{run} counted to {count}"
