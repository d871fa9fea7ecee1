import pytest

from coord.client import LimitBudget


@pytest.fixture
async def cluster(cluster):
    """A cluster with the budget that the metered clients of `model_ways` name."""
    await cluster.client.limits.set("tokens", budget=LimitBudget(10**12))
    return cluster
