"""Laws about model requests."""


async def a_budget_has_spent_its_billed_and_unknown_requests(trial):
    if requests := trial.features.get("requests"):
        for tenant, count in requests.calls.items():
            spent = (await trial.client.limits.get_key("requests", tenant)).spent
            report = await trial.client.history.cost(by="model", labels={"tenant": tenant})
            cost = report.groups["requests"]
            seen = cost.calls, cost.output_tokens, spent - spent % requests.guess  # less estimates
            wanted = 2 * count, count * requests.price, count * (requests.price + requests.guess)
            if seen != wanted:
                yield f"{tenant!r} has calls, tokens and spending of {seen} instead of {wanted}"


async def a_block_without_a_charge_pays_its_cost(trial):
    """Whether it failed or was interrupted, and whatever the task's earlier blocks have charged."""
    if requests := trial.features.get("requests"):
        for tenant in requests.calls:
            outcomes = [call.outcome for call in trial.model.calls if call.order.tenant == tenant]
            wanted = sum(1 if one == "answered" else requests.block_cost for one in outcomes)
            if (spent := (await trial.client.limits.get_key("blocks", tenant)).spent) != wanted:
                yield f"the blocks of {tenant!r} spent {spent} instead of {wanted}"
