"""A claim that finds nothing returns when its wait ends."""

import pytest


@pytest.mark.timeout(30)
async def test_the_last_fraction_of_a_millisecond_is_not_spent_polling(cluster):
    """Virtual time stands still while a client polls, so such a claim would never return."""
    for wait_ms in range(595, 605):
        assert not await cluster.client.tasks.claim(["q"], wait_ms=wait_ms)
