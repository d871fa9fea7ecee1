"""The snippets that send `ctx.idempotency_key` to a provider."""

from __future__ import annotations

import pytest

from coord.testing import LocalCluster, crash_everywhere
from tests.support.pages import Page


@pytest.mark.slow
async def test_an_order_is_charged_and_invoiced_once() -> None:
    guide = Page("guides/topics.md").module()

    async def scenario(cluster: LocalCluster) -> None:
        guide.charges.clear()
        await guide.place(cluster.client, guide.Order("ada", 5))
        cluster.work(guide.agent)
        await cluster.advance(100)
        assert [*guide.charges.values()] == [5]
        assert len((await cluster.client.topics.read("invoices")).messages) == 1

    await crash_everywhere(scenario)


async def test_equal_payments_are_both_charged(cluster: LocalCluster) -> None:
    guide = Page("guides/steps.md", "", "Side effects").module()
    cluster.work(guide.agent)
    for handle in await guide.pay.map([5, 5]):
        await handle.result()
    assert [*guide.charges.values()] == [5, 5]
