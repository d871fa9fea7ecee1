"""The snippet of the capacity page."""

from coord.testing import LocalCluster
from tests.support.pages import Page


async def test_a_client_uses_the_cluster_and_the_namespace_that_it_was_made_for():
    page = Page("operations/capacity.md").module()
    async with LocalCluster() as cluster:
        page.CLUSTERS["research"] = cluster.client.endpoints
        async with page.client_for("research") as client:
            await client.tasks.submit("papers", b"one")
            assert (await client.queues.get("papers")).ready == 1
        assert list(await cluster.client.queues.list()) == []
