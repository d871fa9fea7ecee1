"""An application on several clusters. The task is ordinary, and only its callers use the router.

They call the router's clients directly. `agent.connect` would not do, because it selects one
cluster for the whole event loop, and concurrent requests need different ones.
"""

from __future__ import annotations

import json

from agentnode import Agent, Client, Context, days, minutes
from examples.multi_cluster import ledger
from examples.multi_cluster.router import Router, subject_key

agent = Agent(queue="orders")


@agent.task(retention_ms=days(1))  # also how long the idempotency key is kept
async def fulfill(ctx: Context, tenant: str, order: str) -> str:
    def record(action: str) -> None:
        ledger.record(ctx.idempotency_key, tenant, order, action)

    await ctx.step(record, "reserved")
    payment = await ctx.wait("paid", returns=str)
    await ctx.step(record, f"paid with {payment}")
    await ctx.approve("shipment", order)
    await ctx.step(record, "shipped")
    return f"shipped {order} for {tenant}"


class Orders:
    """What a web server would call. Each order is a subject of the router."""

    def __init__(self, router: Router) -> None:
        self._router = router

    async def submit(self, tenant: str, order: str) -> None:
        """Start an order's run. Repeating this is safe until a day after the run has ended."""
        client = await self._router.pin(tenant, order)
        key = subject_key(tenant, order)
        spec = fulfill.options(idempotency_key=key).spec(tenant, order)
        (task,) = await client.tasks.submit_many([spec])
        # The same task ID can occur in every cluster, so it is stored where it is valid.
        await client.kv.put(f"orders/{key}", task.task_id)

    async def pay(self, tenant: str, order: str, payment: str) -> None:
        client, task_id = await self._run(tenant, order)
        await client.tasks.signal(task_id, "paid", payment, signal_id=payment)

    async def wait_for_review(self, tenant: str, order: str) -> None:
        client, task_id = await self._run(tenant, order)
        await client.tasks.wait_for_approval(task_id, "shipment", wait_ms=minutes(2))

    async def approve(self, tenant: str, order: str) -> None:
        client, task_id = await self._run(tenant, order)
        await client.tasks.decide(task_id, "shipment", approve=True)

    async def result(self, tenant: str, order: str) -> str:
        client, task_id = await self._run(tenant, order)
        return str(json.loads(await client.tasks.result(task_id, minutes(2))))

    async def forget(self, tenant: str, order: str) -> None:
        """Delete the keys of a finished order, once no submit for it can be repeated."""
        client = await self._router.find(tenant, order)
        await client.kv.delete(f"orders/{subject_key(tenant, order)}")
        await self._router.unpin(tenant, order)

    async def _run(self, tenant: str, order: str) -> tuple[Client, str]:
        client = await self._router.find(tenant, order)
        stored = await client.kv.get(f"orders/{subject_key(tenant, order)}")
        if stored is None:
            raise LookupError(f"{tenant} has no order {order}; if its submit failed, repeat it")
        return client, stored.value.decode()
