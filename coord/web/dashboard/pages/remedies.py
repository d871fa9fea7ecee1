"""Actions that belong to no single page: the remedies of explain chains, and killing the leader."""

from __future__ import annotations

from dataclasses import replace

from coord.client import FailedPreconditionError
from coord.web.dashboard import subjects
from coord.web.dashboard.guard import unchanged
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import BadInput, Visit

section = Section()


@section.action("queue/resume")
async def resume_queue(visit: Visit) -> str:
    await visit.client.queues.resume(queue := visit.required("queue"))
    return f"Resumed queue {queue}."


@section.action("limit/resume")
async def resume_limit(visit: Visit) -> str:
    """Resume a limit, or one of its keys. The empty key is that of tasks without the label."""
    name, key = visit.required("name"), visit.fields.get("key")
    await visit.client.limits.resume(name, key=key)
    return f"Resumed limit {name}." if key is None else f"Resumed key “{key}” of limit {name}."


@section.action("limit/raise")
async def raise_limit(visit: Visit) -> str:
    """Change a limit's slots, budget or rate, and keep its other settings."""
    slots, amount, count = (visit.number(part, low=1) for part in ("slots", "budget", "rate"))
    old = await visit.client.limits.get(visit.required("name"))
    if slots is not None:
        part, limit = "slots", replace(old, slots=slots)
    elif amount is not None and old.budget:
        part, limit = "budget", replace(old, budget=replace(old.budget, amount=amount))
    elif count is not None and old.rate:
        part, limit = "rate", replace(old, rate=replace(old.rate, count=count))
    else:
        raise BadInput("Enter a new value for a setting that the limit has.")
    with unchanged(visit, subjects.limit_part(old, part), subjects.limit(old)):
        await visit.client.limits.set(
            limit.name,
            slots=limit.slots,
            rate=limit.rate,
            budget=limit.budget,
            breaker=limit.breaker,
            by=limit.by,
        )
    return f"Changed limit {limit.name}."


@section.action("worker/undrain")
async def undrain_worker(visit: Visit) -> str:
    await visit.client.workers.resume(visit.number("session", low=1) or 0)
    return "The worker receives tasks again."


@section.action("cluster/resume")
async def resume_cluster(visit: Visit) -> str:
    was_on_hold = await visit.client.cluster.resume()
    return "Resumed the cluster." if was_on_hold else "The cluster was not on hold."


@section.action("cluster/kill-leader")
async def kill_leader(visit: Visit) -> str:
    if visit.settings.kill_node is None:
        raise FailedPreconditionError("only the leader of a `coord dev` cluster can be killed")
    if not (leader := (await visit.client.cluster.status()).leader):
        raise FailedPreconditionError("there is no leader at the moment. Try again in a second")
    # A transfer to the leader itself changes nothing, but the cluster checks the caller's roles.
    await visit.client.cluster.transfer_leader(leader)
    visit.settings.kill_node(leader)
    return f"Killed {leader}. The other nodes elect a new leader."
