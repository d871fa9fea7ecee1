"""The law about what `explain` reports."""

from contextlib import suppress

from coord.client import NotFoundError


async def a_completed_task_has_no_unread_signal(trial):
    """These programs read every decision, and the cluster's own signals do not count."""
    for task in [one for one in trial.tasks.values() if one.state.name == "COMPLETED"]:
        with suppress(NotFoundError):
            why = await trial.client.tasks.explain(task.task_id)
            if "UNREAD_SIGNAL" in why.reasons:
                yield why.summary
