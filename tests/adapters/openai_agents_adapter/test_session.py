"""`CoordSession` keeps a conversation whole under concurrent and stale writers."""

from __future__ import annotations

import asyncio
import contextvars
from typing import Any

import pytest

from tests.support.extras import needs_extra

needs_extra("openai-agents")

import agents
from agents.testing import ModelStep, ScriptedModel, assistant_message

from agentnode import Agent, NotConnectedError, gather
from coord.client import StaleFencingTokenError
from coord.integrations.openai_agents import CoordSession, run_agent
from coord.testing import LocalCluster, crash_everywhere
from tests.support.pages import Shell

pytestmark = pytest.mark.slow

agents.set_tracing_disabled(True)


def said(*texts: object) -> list[Any]:
    return [{"role": "user", "content": str(text)} for text in texts]


def echo() -> Any:
    def respond(call: Any) -> list[Any]:
        return [assistant_message(f"re {call.input[-1]['content']}")]

    return agents.Agent(name="echo", model=ScriptedModel([ModelStep.respond(respond)] * 20))


async def test_it_behaves_like_the_sdks_own_session(cluster: LocalCluster) -> None:
    ours, theirs = CoordSession("a", cluster.client), agents.SQLiteSession("a")
    neighbor = CoordSession("a/items", cluster.client)
    await neighbor.add_items(said("other"))
    assert isinstance(ours, agents.Session)
    for method, *arguments in [
        ("pop_item",),
        ("add_items", said(1, "zwölf\0")),
        ("add_items", []),
        ("add_items", said(3)),
        *(("get_items", limit) for limit in (0, 1, 2, 9)),
        ("pop_item",),
        ("pop_item",),
        ("add_items", said(*range(600))),
        ("clear_session",),
        ("add_items", said(4)),
    ]:
        assert await getattr(ours, method)(*arguments) == await getattr(theirs, method)(*arguments)
        assert await ours.get_items() == await theirs.get_items()
    theirs.close()
    assert await neighbor.get_items() == said("other")


async def test_the_settings_limit_the_history(cluster: LocalCluster) -> None:
    session = CoordSession("a", cluster.client, session_settings=agents.SessionSettings(limit=2))
    await session.add_items(said(1, 2, 3))
    assert await session.get_items() == said(2, 3)


async def test_two_runners_on_one_session_lose_no_item(cluster: LocalCluster) -> None:
    app, agent = Agent(), echo()

    @app.task()
    async def talk(runner: str) -> None:
        for turn in range(5):
            await run_agent(agent, f"{runner}{turn}", session=CoordSession("shared"))

    cluster.work(app, workers=2, slots=1)
    await gather(*await talk.map(["a", "b"]))
    contents = [one["content"] for one in await CoordSession("shared", cluster.client).get_items()]
    texts = [one if isinstance(one, str) else one[0]["text"] for one in contents]
    for runner in "ab":
        expected = [f"{reply}{runner}{turn}" for turn in range(5) for reply in ("", "re ")]
        assert [text for text in texts if runner in text] == expected
    assert texts.index("b0") < texts.index("a4")  # they did overlap


async def test_concurrent_adds_and_pops_hand_over_each_item_once(cluster: LocalCluster) -> None:
    session = CoordSession("a", cluster.client)
    await asyncio.gather(*(session.add_items(said(at, at + 1)) for at in range(0, 10, 2)))
    adds = [session.add_items(said(at)) for at in range(10, 15)]
    popped = await asyncio.gather(*(session.pop_item() for _ in range(6)), *adds)
    everything = [*popped[:6], *await session.get_items()]
    assert sorted(int(one["content"]) for one in everything) == [*range(15)]


async def test_a_pop_in_a_run_removes_one_item_whatever_crashes() -> None:
    class Undo(agents.RunHooks):
        async def on_agent_end(self, context: Any, agent: Any, output: Any) -> None:
            context.context.append(await CoordSession("a").pop_item())

    async def scenario(cluster: LocalCluster) -> None:
        app = Agent()

        @app.task()
        async def undo() -> list[Any]:
            result = await run_agent(echo(), "Undo", context=[], hooks=Undo())
            return result.context_wrapper.context

        session = CoordSession("a", cluster.client)
        await session.add_items(said(1, 2, 3))
        cluster.work(app)
        assert await (await undo.submit()).result() == said(3)
        assert await session.get_items() == said(1, 2)

    await crash_everywhere(scenario)


async def test_large_items_are_kept_and_deleted(cluster: LocalCluster) -> None:
    session, image = CoordSession("a", cluster.client), "x" * 1_500_000
    await session.add_items(said(image, 2))
    assert await session.pop_item() == said(2)[0]
    assert await session.get_items() == said(image)
    assert len(await cluster.client.blobs.list()) == 1
    await session.clear_session()
    assert not await cluster.client.blobs.list()
    assert not await cluster.client.kv.get_prefix("")


async def test_a_worker_that_lost_its_task_cannot_write(cluster: LocalCluster) -> None:
    app, contexts = Agent(), []

    @app.task()
    async def write() -> None:
        await CoordSession("a").add_items(said(1))
        contexts.append(contextvars.copy_context())

    cluster.work(app)
    await (await write.submit()).result()
    session = CoordSession("a", cluster.client)
    for late in (session.add_items(said(2)), session.pop_item(), session.clear_session()):
        with pytest.raises(StaleFencingTokenError):
            await asyncio.create_task(late, context=contexts[0])
    assert await session.get_items() == said(1)


async def test_bad_input_is_explained() -> None:
    with pytest.raises(ValueError, match="session_id must be a string"):
        CoordSession("")
    with pytest.raises(ValueError, match="prefix must be a string"):
        CoordSession("a", prefix="")  # `clear_session` would delete every key under "a/"
    with pytest.raises(NotConnectedError, match="pass a client"):
        await CoordSession("a").get_items()


async def test_coord_erase_removes_a_session(cluster: LocalCluster) -> None:
    client, items = cluster.client, [{"role": "user", "content": "x" * 300_000}]
    hers, his = (CoordSession(name, client, prefix="chats") for name in ("a:b", "a:b/c"))
    await hers.add_items(items)
    await his.add_items(items)
    await Shell(client.endpoints).run("coord erase --thread openai-agents@chats:a:b --yes")
    assert (await hers.get_items(), await his.get_items()) == ([], items)
    assert len(await client.blobs.list("chats/")) == 1
