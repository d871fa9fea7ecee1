"""The adapters offer all that they offered in the last release: see `tests/compat/api_tool.py`."""

from __future__ import annotations

import pytest

from tests.compat.api_tool import breaks
from tests.compat.test_released_api import released
from tests.support.extras import needs_extra

# The default prefix now depends on the client's namespace.
INTENDED = [
    f"coord.integrations.{name}: the default of prefix was '{prefix}', is None"
    for name, prefix in (
        ("a2a:CoordTaskStore", "a2a/"),
        ("langgraph.saver:CoordSaver", "langgraph/"),
        ("langgraph.store:CoordStore", "langgraph/"),
        ("openai_agents.session:CoordSession", "openai-agents/"),
    )
]


@pytest.mark.slow
def test_everything_released_is_still_offered() -> None:
    needs_extra("a2a", "langgraph", "openai-agents", "pydantic-ai", "dask", "sql")
    assert list(breaks(released("-extras"), {})) == INTENDED
