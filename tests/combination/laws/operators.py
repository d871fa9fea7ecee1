"""Laws about what an operator changes while tasks are queued."""

from itertools import combinations

from coord.client import TaskState


async def a_tenant_without_budget_starts_nothing(trial):
    if allowance := trial.features.get("allowance"):
        for call in trial.model.calls:
            if call.order.tenant == "bob" and call.began in allowance.blocked:
                yield f"{call.task_id} ran while its tenant was blocked"


async def a_changed_priority_applies(trial):
    if not (feature := trial.features.get("priority")):
        return
    for priority, task in feature.changed.items():
        if (kept := trial.tasks[task.task_id].spec.priority) != priority:
            yield f"{task.task_id} was given priority {priority}, but has {kept}"
    if trial.has("ordered", "debounce", "cache"):  # these decide the order first
        return
    calls = trial.calls_by(lambda call: call.task_id)
    queued = [calls[t.task_id] for t in feature.changed.values() if t.state is TaskState.READY]
    starts = [one[0] for one in queued if one and one[0].began > feature.changed_at]
    for lower, higher in combinations(starts, 2):
        if lower.order.tenant == higher.order.tenant and lower.began < higher.began:
            yield f"{lower.task_id} started before {higher.task_id}, which has a higher priority"


async def a_paused_task_starts_nothing(trial):
    for pause in [part for part in trial.parts if part.name == "pause"]:
        for call in trial.model.calls:
            if call.task_id in pause.paused and call.began in pause.period:
                yield f"{call.task_id} began its {call.stage} call while it was paused"
