"""Long conversations, summaries and attachments, below the level of the protocols."""

import asyncio
import random

import pytest

from agentnode import Agent, days, minutes, service
from coord.client import TaskState, UnavailableError
from coord.client.topics.topics import Topics
from coord.client.topics.types import NewMessage
from coord.core.cluster.hold import RESTORED
from coord.integrations.chat import attachments, chat_task, records
from coord.integrations.chat.attachments import Upload
from coord.integrations.chat.conversation import Conversation
from coord.integrations.chat.parts import ChatError, Exchange, Part, text_of
from coord.integrations.chat.posting import Message, post
from coord.node.codec.snapshot import with_row
from tests.support.pages import Shell

PNG = Upload("image/png", b"\x89PNG\r\n\x1a\n" + b"pixels", "a.png")
PDF = Upload("application/pdf", b"%PDF-1.7", "b.pdf")
TOPIC = "chat/reply/ada"


@service
class Chat:
    """A chat whose handler keeps its prompts, and summarizes when it is told to."""

    def __init__(self, cluster, **options):
        self.client, self.prompts = cluster.client, []
        agent = Agent()

        async def summarize(messages: list[dict]) -> str:
            return "+".join(one["content"].split()[-1] for one in messages if one["role"] == "user")

        async def model(messages: list[dict]) -> str:
            self.prompts.append([one["content"] for one in messages if one["role"] == "user"])
            return "ok"

        @chat_task(agent, conversations="reply", **options)
        async def reply(ctx, turn):
            if turn.text == "sum":
                turn = await turn.summarize(summarize, keep=1)
            answer = await ctx.step(model, turn.messages)
            await ctx.sleep(minutes(1))
            return answer

        self.task = reply
        cluster.work(agent)

    async def open(self, name="ada"):
        return await self.task._chat.open(self.client, name)

    async def say(self, message_id, text=None, files=(), intent="send", name="ada"):
        async def task_for():
            return self.task

        message = Message(message_id, message_id if text is None else text, files, intent)
        conversation = await self.open(name)
        turn = await post(conversation, message, "ada", task_for)
        return [one async for one in conversation.follow(turn)][-1]

    async def pages(self, limit):
        found, cursor = await (await self.open()).page(limit)
        while cursor:
            turns, cursor = await (await self.open()).page(limit, cursor)
            found = turns + found
        return found


@pytest.fixture
def downloads(monkeypatch):
    """The sizes of the messages whose values are read."""
    found, read = [], Topics.read

    async def counted(*args, **options):
        page = await read(*args, **options)
        found.extend(len(one.value) for one in page.messages if one.value)
        return page

    monkeypatch.setattr(Topics, "read", counted)
    return found


async def store(client, turns):
    await client.topics.create(TOPIC, max_age_ms=0)
    keys = [records.start_key(one) if one.status == "running" else "" for one in turns]
    messages = [
        NewMessage(TOPIC, one.record(), key, headers={} if key else {"coord_chat": "ada"})
        for one, key in zip(turns, keys, strict=True)
    ]
    for start in range(0, len(messages), 200):
        await client.topics.publish_many(messages[start : start + 200])


@pytest.mark.slow
async def test_a_conversation_continues_beyond_a_thousand_turns(cluster, downloads):
    chat, answer = Chat(cluster), [Part("p", "text", "x" * 8_000)]
    turns = [Exchange(f"t{number}", f"m{number}", f"m{number}") for number in range(1, 1_201)]
    await store(
        cluster.client, [at for one in turns for at in (one, one.ended("completed", answer))]
    )
    assert (await chat.say("new")).status == "completed"
    assert chat.prompts == [[*(one.text for one in turns[-50:]), "new"]]
    assert len(downloads) < 250
    assert (await chat.say("m300")).task_id == "t300"
    assert [one.text for one in await chat.pages(500)] == [*(one.text for one in turns), "new"]
    with pytest.raises(ChatError, match="Only the last 100"):
        await chat.say("m300", "edited", intent="edit")
    with pytest.raises(ChatError, match="too far back"):
        await chat.say("m1", intent="regenerate")
    assert (await chat.say("never sent", intent="regenerate")).status == "completed"


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(one, marks=pytest.mark.long) for one in range(1, 30))]
)
async def test_pages_agree_with_the_whole_conversation(cluster, monkeypatch, seed):
    """Turns overlap and replace others, and some complete long after they have failed."""
    monkeypatch.setattr("coord.integrations.chat.conversation._RECENT_TURNS", 1)
    draw, log, shown, running, failed = random.Random(seed), [], {}, [], []

    def end(turn, status):
        log.append(turn := turn._replace(status=status))
        failed.extend([turn] * (status == "failed"))
        if turn.task_id in shown:
            shown[turn.task_id] = turn

    for number in range(1, 121):
        old = [*shown][-draw.choice((1, 1, 2, 12)) :] if not running and draw.random() < 0.3 else []
        turn = Exchange(f"t{number}", f"m{number}", "text", replaces=tuple(old))
        shown = {name: one for name, one in shown.items() if name not in old} | {turn.task_id: turn}
        log.append(turn)
        running.append(turn)
        while running and (len(running) > 3 or draw.random() < 0.7 or number == 120):
            end(running.pop(0), draw.choice(("completed", "completed", "failed")))
        if failed and draw.random() < 0.05:
            end(failed.pop(0), "completed")
    await store(cluster.client, log)
    chat = Chat(cluster)
    for limit in (3, 20):
        assert await chat.pages(limit) == [*shown.values()]
    for cursor in ("m1", "t1", "t1.0", "t1" + ".1" * 200):
        with pytest.raises(ChatError, match="cursor is invalid"):
            await (await chat.open()).page(1, cursor)


async def test_a_restore_leaves_a_gap_in_the_offsets(cluster):
    chat = Chat(cluster)
    await chat.say("a")
    await chat.say("b")
    outage = asyncio.create_task(cluster.lose_leader(3))
    await asyncio.sleep(1)
    machine = cluster._server.state_machine
    machine.restore(list(with_row(iter(machine.begin_snapshot().next_chunk, None), (RESTORED, ()))))
    await outage
    await asyncio.sleep(5)
    await cluster.client.cluster.resume()
    await chat.say("c")
    assert (await cluster.client.topics.get(TOPIC)).last_offset > 1 << 32
    await chat.say("d")
    assert [one.text for one in await chat.pages(1)] == chat.prompts[-1] == [*"abcd"]


async def test_a_summary_replaces_old_turns_in_later_prompts(cluster):
    chat, summary = Chat(cluster, history=3), "Summary of the earlier conversation:\n\n"
    for name, text in zip("012345", ["sum", "a", "b", "sum", "c", "sum"], strict=True):
        await chat.say(name, text)
    assert chat.prompts[3:] == [
        [summary + "sum+a", "b", "sum"],
        [summary + "sum+a", "b", "sum", "c"],
        [summary + "sum+a+b+sum", "c", "sum"],
    ]
    await chat.say("5", "d", intent="edit")
    assert chat.prompts[-1] == [summary + "sum+a", "b", "sum", "c", "d"]
    await chat.say("3", "e", intent="edit")
    assert chat.prompts[-1] == [one.text for one in await chat.pages(9)] == ["sum", "a", "b", "e"]


async def test_attachments_reach_the_handler_and_stay_in_their_conversation(cluster):
    chat = Chat(cluster)
    first = await chat.say("1", "", [PNG._replace(media_type="text/html"), PDF])
    image, document = [await (await chat.open()).file(one.id) for one in first.files]
    assert (image.media_type, image.data, document.name) == ("image/png", PNG.data, "b.pdf")
    content = [
        {"type": "image_url", "image_url": {"url": "data:image/png;base64,iVBORw0KGgpwaXhlbHM="}},
        {"type": "file", "file": {"filename": "b.pdf", "file_data": document.url}},
    ]
    assert await chat.say("1", "", [PNG, PDF]) == first
    again = await chat.say("1", "", [image.id, PDF], "regenerate")
    await chat.say("2")
    assert (again.files, chat.prompts) == (first.files, [[content], [content], [content, "2"]])
    await chat.say("1", "", [PDF], name="bob")
    large = PDF._replace(data=PDF.data.ljust((5 << 20) + 1))
    for status, files in [
        (404, [image.id]),
        (404, ["1-" + "0" * 32]),
        (404, ["99" + image.id]),
        (413, [large]),
        (413, [PNG] * 11),
        (415, [Upload("image/png", b"<svg/>")]),
    ]:
        with pytest.raises(ChatError) as raised:
            await chat.say("2", "", files, name="bob")
        assert raised.value.status == status


@pytest.mark.slow
@pytest.mark.parametrize("end", ["erase", "expire"])
async def test_a_large_attachment_is_stored_once(cluster, downloads, monkeypatch, end):
    monkeypatch.setattr(attachments, "_PROMPT_BYTES", 5 << 20)
    monkeypatch.setattr(attachments, "_cache", {})
    chat = Chat(cluster, expire_after_ms=days(1))
    large = PDF._replace(data=PDF.data + random.Random(0).randbytes((5 << 20) - len(PDF.data)))
    turns = [
        await chat.say("1", files=[large]),
        await chat.say("2"),
        await chat.say("3", files=[PNG]),
    ]
    assert [text_of(one.parts) for one in turns] == ["ok"] * 3
    assert chat.prompts[-1][0] == "1\n\n[Attachment omitted: b.pdf]"
    assert sum(size > 10_000 for size in downloads) == 1
    for turn in turns:
        task = await cluster.client.tasks.get(turn.task_id)
        entries = await cluster.client.journal.read(turn.task_id)
        assert len(task.payload) + sum(one.outcome_bytes for one in entries) < 10_000
    if end == "erase":
        await Shell(cluster.client.endpoints).run("coord erase --label coord_chat=ada --yes")
    await cluster.advance(days=2 if end == "expire" else 0)
    assert await cluster.client.topics.list("chat/") == []
    with pytest.raises(ChatError, match="no such attachment"):
        await (await chat.open()).file(turns[0].files[0].id)


@pytest.mark.parametrize("seconds", [5, 500])
async def test_a_request_is_repeated_after_its_upload_failed(cluster, monkeypatch, seconds):
    async def die(*_):
        monkeypatch.undo()
        raise UnavailableError("gone", "UNAVAILABLE")

    chat = Chat(cluster)
    monkeypatch.setattr(Conversation, "add", die)
    with pytest.raises(UnavailableError):
        await chat.say("1", "", [PNG])
    await cluster.advance(seconds=seconds)
    (task,) = await cluster.client.tasks.list()
    assert (task.state is TaskState.DEAD, chat.prompts) == (seconds > 60, [])
    turn = await chat.say("1", "", [PNG], "regenerate")
    assert (turn.task_id, turn.status, len(chat.prompts)) == (task.task_id, "completed", 1)
