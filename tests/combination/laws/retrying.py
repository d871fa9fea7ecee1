"""The law about `ctx.retrying`."""

from itertools import pairwise


async def a_step_is_tried_as_its_policy_says(trial):
    """An operator's retry resets the count, and a fork inherits the tries before its fork point."""
    if not (feature := trial.features.get("retrying")):
        return
    for task_id, tries in feature.tries.items():
        if len(keys := {one.idempotency_key for one in tries}) > 1:
            yield f"the tries of {task_id} had the idempotency keys {keys}"
        if tries[-1].at > feature.apologies.get(task_id, tries[-1].at):
            yield f"{task_id} tried again after its compensation"
        run = trial.run_of.get(task_id)
        if run is None or run.retried or run.source:
            continue
        has_completed = any(task.task_id == task_id for task in run.executed)
        if len(tries) > feature.max_tries or (has_completed and len(tries) < feature.max_tries):
            yield f"{task_id} tried {len(tries)} times"
        for (earlier, later), backoff_ms in zip(pairwise(tries), feature.backoffs_ms, strict=False):
            if later.at - earlier.at < backoff_ms:
                yield f"{task_id} tried again after {later.at - earlier.at} ms, not {backoff_ms}"
    for run in [run for run in trial.runs if run.answer]:
        expected = "sorry" if run.answer.order.item == "jam" else "reserved"
        if run.answer.notes["stock"] != expected:
            yield f"{run} got {run.answer.notes['stock']!r} from the warehouse"
