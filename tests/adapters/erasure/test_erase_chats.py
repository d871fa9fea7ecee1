"""After a conversation is erased, neither a node's files nor a new backup hold its text."""

from base64 import b64encode
from pathlib import Path

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai", "openai-agents", "langgraph")

from agentnode import Agent
from coord.client.erasure.eraser import Eraser
from coord.client.erasure.planning import Selection
from coord.integrations.chat import chat_task
from coord.integrations.chat.attachments import Upload
from coord.integrations.chat.posting import Message, post
from coord.integrations.openai_agents import CoordSession
from tests.compat.in_flight import working
from tests.compat.in_flight_frameworks import ASSISTANTS
from tests.compat.test_released_data import unpack, upgraded
from tests.support.chat import Site
from tests.support.people import files_with

pytestmark = pytest.mark.slow

KINDS = ["plain", *ASSISTANTS, "thread", "session"]
TEXTS = "secret street", "private summary", b64encode(b"secret scan ").decode().lower()
agent = Agent(queue="erasure", record_inputs=True)


async def summarize(messages) -> str:
    return "a private summary"


@chat_task(agent, conversations="reply", user_approvals=["buy"], labels={"user": "ada"})
async def reply(ctx, turn):
    match turn.conversation.partition("-")[2].removesuffix("-2"):
        case "plain":
            await turn.summarize(summarize, keep=0)
            return turn.text
        case "thread":
            await turn.run(ASSISTANTS["langgraph"], thread_id=turn.conversation)
        case "session":
            await turn.run(ASSISTANTS["openai-agents"], session=CoordSession(turn.conversation))
        case framework:
            await turn.run(ASSISTANTS[framework])
    return None


@chat_task(agent, conversations="reply_to_others", user_approvals=["buy"])
async def reply_to_others(ctx, turn):
    await turn.run(ASSISTANTS["langgraph"])


async def erase(client, **labels):
    eraser = Eraser(client._core, Selection(labels))
    revision = await eraser.erase(0)
    assert not eraser.threads.left
    assert [one.wiped_revision >= revision for one in await eraser.wait(revision)] == [True]


async def places(client, folder: Path, backup: str, *texts: str) -> int:
    """Return how often one of the texts is in the node's files, or in a new backup."""
    await client.backups.create(folder / backup, history=True)
    return sum(bool(files_with(folder / name, text)) for name in ("n1", backup) for text in texts)


async def attach(client, name: str) -> None:
    async def task():
        return reply

    files = [Upload("application/pdf", b"%PDF-1" + b"secret scan " * n) for n in (10, 100_000)]
    conversation = await reply._chat.open(client, name)
    turn = await post(conversation, Message("m2", "See these.", files), "ada", task)
    await client.tasks.wait([turn.task_id])


async def test_every_framework_with_finished_and_waiting_turns(tmp_path):
    async with upgraded(unpack("0.4.0", tmp_path), tmp_path, "directory", True) as (client, *_):
        async with working(client, agent):
            for kind in KINDS:
                for name in f"ada-{kind}", f"ada-{kind}-2":
                    await Site(reply, name).say(f"7 secret street, {name}.", "m1")
                if kind != "plain":
                    assert (await Site(reply, name).decide(True)).shown[-1] == "Done."
            await attach(client, "ada-plain")
            await Site(reply_to_others, "ada-other").say("9 other road", "m1")
        assert await places(client, tmp_path, "before", *TEXTS) == 2 * len(TEXTS)
        await erase(client, user="ada")
        assert await places(client, tmp_path, "after", *TEXTS) == 0
        assert files_with(tmp_path / "n1", "other road")
        assert len(await client.kv.get_prefix("langgraph/head/")) == 2  # one is the release's


async def test_the_waiting_graph_of_a_release_is_erased(tmp_path):
    async with upgraded(unpack("0.4.0", tmp_path), tmp_path, "directory", False) as (client, *_):
        (head,) = await client.kv.get_prefix("langgraph/head/")
        thread = head.key.decode().split("/")[2]
        assert await places(client, tmp_path, "before", thread) == 2
        await erase(client, coord_chat="ada-langgraph")
        assert await places(client, tmp_path, "after", thread) == 0
