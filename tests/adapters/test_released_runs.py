"""This build finishes the runs that 0.9.0 began through each adapter: see
`tests/compat/in_flight_adapters.py`."""

from pathlib import Path

import pytest

from tests.compat.test_released_replay_data import check_runs_finish
from tests.support.extras import needs_extra

needs_extra("a2a", "deepagents-tests", "langgraph", "mcp", "model-tests", "openai-agents")


@pytest.mark.parametrize(
    "python",
    [pytest.param("3.11", marks=pytest.mark.slow), pytest.param("3.15", marks=pytest.mark.long)],
)
async def test_the_runs_finish_as_on_the_release(tmp_path: Path, python: str) -> None:
    await check_runs_finish(tmp_path, python, "adapters")
