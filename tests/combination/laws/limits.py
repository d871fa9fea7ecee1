"""Laws about rates and budgets."""

from itertools import pairwise


async def the_sum_of_charges_is_the_amount_spent(trial):
    if budget := trial.features.get("budget"):
        for tenant in "", *trial.tenants:
            spent = (await trial.client.limits.get_key("budget", tenant)).spent
            tasks = sum(len(run.tasks) for run in trial.runs if tenant in ("", run.order.tenant))
            if not 0 <= spent - budget.charged[tenant] <= 2 * tasks:  # the estimates
                yield f"{tenant!r} was charged {budget.charged[tenant]}, but spent {spent}"
            if tenant:
                report = await trial.client.history.cost(labels={"tenant": tenant})
                rows = [one for one in report.charges if one.budget == "budget"]
                if sum(one.amount for one in rows) != spent:
                    yield f"{tenant!r} spent {spent}, but its costs show {rows}"


async def each_model_call_is_recorded_once(trial):
    if budget := trial.features.get("budget"):
        groups = (await trial.client.history.cost(by="label:tenant")).groups
        recorded = {tenant: cost.input_tokens for tenant, cost in groups.items()}
        if recorded != +budget.charged:
            yield f"the tenants used {dict(budget.charged)} tokens, but {recorded} are recorded"


async def tasks_start_no_faster_than_their_rate(trial):
    if rate := trial.features.get("rate"):
        for calls in trial.calls_by(lambda call: call.order.tenant).values():
            for earlier, later in pairwise(call for call in calls if call.stage == "first"):
                if (gap_ms := later.began - earlier.began) < rate.period_ms - 1_000:
                    yield f"{later.task_id} started {gap_ms} ms after {earlier.task_id}"


async def a_hard_budget_admits_no_request_once_it_is_spent(trial):
    if cap := trial.features.get("cap"):
        for tenant, times in cap.sent.items():
            for earlier, later in pairwise(times):
                if earlier // cap.period_ms == later // cap.period_ms:
                    yield f"{tenant!r} sent requests at {earlier} and {later}, in one period"
