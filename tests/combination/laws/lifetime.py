"""Laws about where a run executes, and how it ends."""


async def cancelled_work_stops(trial):
    for run in trial.runs:
        if run.cancelled_at and (run.answer or run.executed):
            yield f"{run} completed after it was cancelled"
    for call in trial.model.calls:
        run, task = trial.run_of.get(call.task_id), trial.tasks[call.task_id]
        end = (run and run.cancelled_at) or task.finished_unix_ms
        if end and (call.ended or trial.now()) > end + 1_000:
            yield f"{call.task_id} continued its {call.stage} call"


async def a_finished_run_leaves_nothing_behind(trial):
    for run in trial.runs:
        for task in run.tasks.values():
            if (run.answer or run.cancelled_at) and not task.finished_unix_ms:
                yield f"{task.task_id} of {run} is still {task.state.name}"
    if trial.has("slots"):
        for key in await trial.client.limits.keys("slots"):
            if key.in_use:
                yield f"a slot of {key.key} is still in use"


async def a_run_stays_on_its_version(trial):
    if trial.has("versions"):
        first = {}
        for call in trial.model.calls:
            run = trial.run_of.get(call.task_id)
            if call.release == "canary" or call.release != first.setdefault(run, call.release):
                yield f"{run} ran on the {call.release} release"


async def a_cleanup_follows_the_end_of_its_run(trial):
    if not (cleanup := trial.features.get("cleanup")):
        return
    last = {task_id: (state, at) for task_id, state, at in cleanup.ran}
    for task in map(trial.tasks.get, cleanup.registered):
        state, at = last.get(task.task_id, ("", 0))
        if task.state.name in ("COMPLETED", "CANCELLED"):
            if state != task.state.name.lower() or at < task.finished_unix_ms:
                yield f"{task.task_id} is {task.state.name}, but its cleanup saw {state!r} at {at}"
        elif state == "completed":
            yield f"{task.task_id} was cleaned up while it is {task.state.name}"
