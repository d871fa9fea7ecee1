"""A member of the wrong enumeration is rejected, although its number would be valid."""

import pytest

from coord.client import OrderPolicy, RetentionPolicy, TaskState, WorkflowState
from coord.testing import LocalCluster


async def test_a_member_of_another_enumeration_is_rejected():
    async with LocalCluster() as cluster:
        client = cluster.client
        with pytest.raises(TypeError, match=r"RetentionPolicy, not OrderPolicy.DEADLINE.*order="):
            await client.queues.configure("q", policy=OrderPolicy.DEADLINE)
        for name in "order", "placement", "fairness_charge":
            with pytest.raises(TypeError, match=f"{name} takes"):
                await client.queues.configure("q", **{name: RetentionPolicy.REFUSE})
        with pytest.raises(TypeError, match="TaskState, not WorkflowState"):
            await client.tasks.list("q", states=[WorkflowState.FAILED])
        with pytest.raises(TypeError, match="WorkflowState, not TaskState"):
            await client.workflows.list(state=TaskState.COMPLETED)
        assert await client.queues.list() == []
        await client.queues.configure("q", order=int(OrderPolicy.DEADLINE))
        assert (await client.queues.get("q")).order is OrderPolicy.DEADLINE
