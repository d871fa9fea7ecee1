"""The tests on docs/guides/testing.md pass, and the broken variant fails as the page says."""

from __future__ import annotations

import pytest

from agentnode import Context
from coord.testing import crash_everywhere
from tests.support.pages import Page

PAGE = Page("guides/testing.md")
REFERENCE = Page("reference/testing.md")


@pytest.mark.parametrize(
    ("page", "name"),
    [pytest.param(page, name, id=name) for page in (PAGE, REFERENCE) for name in page.tests],
)
async def test_the_tests_of_the_page_pass(page: Page, name: str) -> None:
    await page.run_test(name)


async def test_a_step_instead_of_an_effect_refunds_twice() -> None:
    guide = PAGE.module()

    async def pay_back(order: str) -> None:
        guide.refunds[f"request {len(guide.refunds)}"] = order

    @guide.agent.task()
    async def unsafe_refund(ctx: Context, order: str) -> None:
        await ctx.step(pay_back, order)

    guide.refund = unsafe_refund
    with pytest.raises(AssertionError, match=r"LocalCluster\(seed=0, crash_at=0\)"):
        await crash_everywhere(guide.refund_once)
    assert list(guide.refunds.values()) == ["order-7", "order-7"]
