"""This build continues the chats of the releases: see `tests/compat/in_flight_frameworks.py`."""

from pathlib import Path

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai", "openai-agents", "langgraph")

from tests.compat import in_flight_framework_state, in_flight_level9
from tests.compat.in_flight import paid, working
from tests.compat.in_flight_frameworks import ASSISTANTS, TEA, agent, chat_with
from tests.compat.test_released_data import unpack, upgraded
from tests.compat.test_released_level10_data import resumed
from tests.support.chat import Site


@pytest.mark.slow
@pytest.mark.parametrize(
    ("release", "source", "raise_level"),
    [
        ("0.4.0", "directory", False),
        pytest.param("0.4.0", "backup", True, marks=pytest.mark.long),
        pytest.param("0.5.0", "directory", False, marks=pytest.mark.long),
        pytest.param("0.5.0", "backup", True, marks=pytest.mark.long),
        pytest.param("0.6.0", "directory", False, marks=pytest.mark.long),
        pytest.param("0.6.0", "backup", True, marks=pytest.mark.long),
        pytest.param("0.7.0", "directory", False, marks=pytest.mark.long),
        pytest.param("0.7.0", "backup", True, marks=pytest.mark.long),
        pytest.param("0.8.0", "directory", False, marks=pytest.mark.long),
        pytest.param("0.8.0", "backup", True, marks=pytest.mark.long),
        pytest.param("0.9.0", "directory", False, marks=pytest.mark.long),
        ("0.9.0", "backup", True),
    ],
)
async def test_only_the_approved_tool_and_the_last_model_call_run(
    tmp_path: Path, release: str, source: str, raise_level: bool
) -> None:
    facts = unpack(release, tmp_path)
    async with (
        upgraded(facts, tmp_path, source, raise_level) as (client, *_),
        working(client, agent),
    ):
        for framework in ASSISTANTS:
            paid.clear()
            shown = (await chat_with(framework).decide(True)).shown
            assert shown == [("price", TEA, "price"), ("buy", TEA, "buy"), "Done."], framework
            assert paid == ["buy", "model 2"], framework


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "raise_level"),
    [("directory", False), pytest.param("backup", True, marks=pytest.mark.long)],
)
@pytest.mark.parametrize(
    "release", [*(pytest.param(one, marks=pytest.mark.long) for one in ("0.7.0", "0.8.0")), "0.9.0"]
)
async def test_the_state_of_tools_and_an_incremental_thread_are_restored(
    tmp_path: Path, release: str, source: str, raise_level: bool
) -> None:
    app, facts = in_flight_framework_state, unpack(release, tmp_path)
    async with (
        upgraded(facts, tmp_path, source, raise_level) as (client, *_),
        working(client, app.agent),
    ):
        for framework in app.FRAMEWORKS:
            assert await resumed(client, facts[f"basket_{framework}"]) == ["tea", "2.50"]
        assert paid == []
        assert await app.extend_thread(client, "last") == [*app.LINES, "last"]


def regenerate(site: Site, text: str, message_id: str):
    message = {"id": message_id, "role": "user", "parts": [{"type": "text", "text": text}]}
    body = {"id": site.name, "messages": [message], "trigger": "regenerate-message"}
    return site.call("POST", "/vercel", {**body, "messageId": message_id})


@pytest.mark.slow
@pytest.mark.parametrize(
    "release",
    [
        "0.4.0",
        *(
            pytest.param(one, marks=pytest.mark.long)
            for one in ("0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0")
        ),
    ],
)
async def test_released_turns_can_be_replaced_unless_they_have_acted(
    tmp_path: Path, release: str
) -> None:
    facts = unpack(release, tmp_path)
    async with (
        upgraded(facts, tmp_path, "directory", False) as (client, *_),
        working(client, agent),
    ):
        for framework in ASSISTANTS:
            site = chat_with(framework)
            for _ in ("the released turn", "a turn of this build"):
                await site.stop()
                call = await regenerate(site, framework, framework)
                assert call.status == 200, call.text
                assert call.shown[-1] == ("buy", TEA, "approval-requested")
            await site.decide(True)
            assert (await regenerate(site, framework, framework)).status == 409
        async with working(client, in_flight_level9.agent):
            site = Site(in_flight_level9.shop)
            assert (await regenerate(site, "history", "history")).shown[-1] == "history"
            assert len(await site.answers()) == 1
