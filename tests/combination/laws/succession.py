"""Laws about when the successor of a run begins."""


def _late_children(trial, lock):
    for tenant, holder, at in lock.announcements:
        latest = [one for name, one, since in lock.entries if name == tenant and since < at][-1]
        if latest != holder:
            yield holder, f"a child of {holder} acted after {latest} had got the lock"


def _turns(task):
    """The result cache gives its tasks a key too."""
    spec = task.spec
    is_exclusive = spec.concurrency_limit == 1 and not spec.concurrency_key.startswith("cache:")
    return {is_exclusive and spec.concurrency_key, spec.labels.get("coord/schedule")} - {
        False,
        None,
    }


def _late_cleanups(trial, cleanup):
    starts = {call.task_id: call.began for call in reversed(trial.model.calls)}
    for task_id, at in cleanup.removals:
        old = trial.tasks[task_id]
        if task_id in cleanup.postponed and old.state.name == "COMPLETED":
            continue
        for new in trial.work if old.state.name in ("COMPLETED", "CANCELLED") else ():
            if (
                _turns(old) & _turns(new)
                and old.finished_unix_ms <= starts.get(new.task_id, 0) < at
            ):
                yield task_id, f"the cleanup of {task_id} acted after {new.task_id} had begun"


async def nothing_of_a_run_acts_after_the_next_holder_has_begun(trial):
    """A wait that has reached its limit leaves an error on the run."""
    for name, late in ("lock", _late_children), ("cleanup", _late_cleanups):
        for task_id, text in late(trial, trial.features[name]) if name in trial.features else ():
            if "after five minutes" not in trial.tasks[task_id].stop_error:
                yield text


async def no_turn_waits_for_a_long_delayed_child(trial):
    if cleanup := trial.features.get("cleanup"):
        for task in map(trial.tasks.get, cleanup.postponed):
            if "after five minutes" in task.stop_error:
                yield f"{task.task_id}: {task.stop_error}"
