"""The tests on docs/guides/testing.md and docs/reference/testing.md pass."""

from __future__ import annotations

import pytest

from tests.support.pages import Page

PAGE = Page("guides/testing.md")
REFERENCE = Page("reference/testing.md")


@pytest.mark.parametrize(
    ("page", "name"),
    [pytest.param(page, name, id=name) for page in (PAGE, REFERENCE) for name in page.tests],
)
async def test_the_tests_of_the_page_pass(page: Page, name: str) -> None:
    await page.run_test(name)
