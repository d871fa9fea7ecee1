"""The errors of handlers, as people read them."""

from __future__ import annotations

import pytest

from agentnode.base.outcome import describe
from coord.client import TaskSpec
from coord.client.tasks.convert import spec_message


def test_an_error_shows_the_code_of_the_user_and_not_that_of_the_product() -> None:
    with pytest.raises(ValueError, match="max_attempts") as caught:
        spec_message(TaskSpec("q", max_attempts=-1))
    shown = describe(caught.value)
    assert shown.startswith("ValueError: max_attempts cannot be -1\n")
    assert "test_outcome.py" in shown
    assert "convert.py" not in shown
