"""Laws about what may run at the same time, and in which order."""

from itertools import combinations, pairwise

from coord.client import TaskState


def _overlaps(trial, group, limit=1):
    def end(call):
        # A worker learns of a cancellation shortly after the cluster has released the key.
        return (call.ended or trial.now()) - (100 if call.outcome == "interrupted" else 0)

    for name, calls in trial.calls_by(group).items():
        for call in calls if name else ():
            running = [one.task_id for one in calls if one.began <= call.began < end(one)]
            if len(running) > limit:
                yield f"{', '.join(running)} ran concurrently for {name}"


def _completed_before(trial):
    """Yield each completed task with each newer one of its tenant. A retry forfeits the place."""
    for tasks in trial.work_by_tenant():
        for older, newer in combinations(tasks, 2):
            if older.state is TaskState.COMPLETED and not trial.run_of[older.task_id].retried:
                yield older, newer


async def a_key_has_no_more_holders_than_its_limit(trial):
    if trial.has("key", "ordered", "supersede", "debounce", "slots"):
        for overlap in _overlaps(trial, lambda call: call.order.tenant, trial.origin.holders):
            yield overlap


async def runs_of_a_schedule_do_not_overlap(trial):
    def schedule(call):
        return trial.tasks[call.task_id].spec.labels.get("coord/schedule")

    for overlap in _overlaps(trial, schedule):
        yield overlap


async def an_ordered_key_finishes_in_order(trial):
    if trial.has("ordered"):
        for older, newer in _completed_before(trial):
            if newer.state is older.state and newer.finished_unix_ms < older.finished_unix_ms:
                yield f"{newer.task_id} overtook {older.task_id}"


async def a_new_task_supersedes_the_oldest(trial):
    """Only one task makes way, even if retries have put several back on the key."""
    if trial.has("supersede"):
        for older, newer in _completed_before(trial):
            if newer.submitted_unix_ms < older.finished_unix_ms and not any(
                one.create_revision < older.create_revision
                and f"superseded by task {newer.task_id}," in one.last_error
                for one in trial.work
            ):
                yield f"{older.task_id} completed although {newer.task_id} superseded it"


async def only_the_last_task_of_a_burst_runs(trial):
    if not trial.has("debounce") or trial.has("retried"):  # a retried task is due immediately
        return
    for tasks in trial.work_by_tenant():
        for older, newer in pairwise(one for one in tasks if one.spec.debounce_ms):
            is_burst = newer.submitted_unix_ms - older.submitted_unix_ms < older.spec.debounce_ms
            if older.attempt and (is_burst or "superseded" in older.last_error):
                yield f"{older.task_id} started, although {newer.task_id} replaces it"
