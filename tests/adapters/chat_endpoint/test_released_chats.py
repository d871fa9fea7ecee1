"""This build continues the chats of release 0.4.0: see `tests/compat/in_flight_frameworks.py`."""

from pathlib import Path

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai", "openai-agents", "langgraph")

from tests.compat.in_flight import paid, working
from tests.compat.in_flight_frameworks import ASSISTANTS, TEA, agent, chat_with
from tests.compat.test_released_data import unpack, upgraded


@pytest.mark.slow
@pytest.mark.parametrize(("source", "raise_level"), [("directory", False), ("backup", True)])
async def test_only_the_approved_tool_and_the_last_model_call_run(
    tmp_path: Path, source: str, raise_level: bool
) -> None:
    facts = unpack("0.4.0", tmp_path)
    async with (
        upgraded(facts, tmp_path, source, raise_level) as (client, *_),
        working(client, agent),
    ):
        for framework in ASSISTANTS:
            paid.clear()
            shown = (await chat_with(framework).decide(True)).shown
            assert shown == [("price", TEA, "price"), ("buy", TEA, "buy"), "Done."], framework
            assert paid == ["buy", "model 2"], framework
