"""Laws about what the cluster reports about a finished task."""

from contextlib import suppress

from coord.client import NotFoundError


async def exactly_the_unread_signals_are_reported(trial):
    """These programs read every decision, and the cluster's own signals do not count. A fork may
    have copied a comment."""
    approval = trial.features.get("approval")
    commented = approval.commented if approval else set()
    for task in [one for one in trial.tasks.values() if one.state.name == "COMPLETED"]:
        run = trial.run_of.get(task.task_id)
        if run and any(commented & source.tasks.keys() for source in run.lineage[1:]):
            continue
        with suppress(NotFoundError):
            why = await trial.client.tasks.explain(task.task_id)
            if ("UNREAD_SIGNAL" in why.reasons) != (task.task_id in commented):
                yield why.summary


async def the_reason_for_a_cancellation_is_free_text(trial):
    for task in [run.tasks.get(run.root) for run in trial.runs if run.cancelled_at]:
        if task is not None and task.error_cause != "REPORTED":
            yield f"a user cancelled {task.task_id}, but its cause is {task.error_cause!r}"
