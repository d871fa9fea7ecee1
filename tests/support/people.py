"""An application that spreads a person's text over the cluster, and a search for it in files."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path
from random import Random

import zstandard

from agentnode import Agent, Context, PermanentError, key
from coord.client import Client, CoordError, Get, Parent, Put, TaskSpec, TaskState
from coord.integrations.usage import charge_usage
from tests.support.history import finish

agent = Agent(queue="people", record_inputs=True)


@agent.task()
async def note(ctx: Context, text: str) -> str:
    await ctx.board.set("note", text + "/board")
    charge_usage(ctx, None, None, model=text[:40] + "/model")
    await ctx.step(len, text + "/input" + Random(text).randbytes(3_000).hex())
    return await ctx.step(str.strip, text + "/step")


@agent.task()
async def pad(text: str) -> str:
    return text.ljust(1_100_000)


@agent.task()
async def undo(text: str) -> None:
    pass


@agent.workflow()
def inner(text: str):
    return note.node(text).compensate(undo)


@agent.workflow()
def outer(text: str):
    return inner.node(note.node(text))


@agent.mailbox("chat", labels={"user": key("mailbox.key")})
async def chat(ctx: Context, said: str = "") -> None:
    message = await ctx.receive_message(returns=str)
    if message.value.endswith("/letter"):
        raise PermanentError(message.value)
    await ctx.reply(message, said + message.value)
    ctx.restart(said + message.value)


async def spread(client: Client, who: str, keys_under: str = "") -> None:
    """Store `who/PLACE` in many places. `selection` finds them all."""
    labels, tasks, queue = {"user": who}, client.tasks, f"q{sum(who.encode())}"

    def text(place: str, size: int = 0) -> bytes:
        return f"{who}/{place}".encode() + Random(who).randbytes(size)

    await finish(client, queue, text("small"), labels=labels, idempotency_key=f"{who}/key")
    await finish(client, queue, text("purged", 2_000), labels=labels, retention_ms=1)
    await finish(client, queue, text("cached", 40_000), labels=labels, cache_ms=1 << 30)
    large = await tasks.submit("people", f'"{who}/blob"'.encode(), type="pad", labels=labels)
    assert (await tasks.wait([large.task_id]))[0].state is TaskState.COMPLETED
    letters = bytes(Random(who).choices(text("zipped"), k=8_000))
    await finish(client, queue, letters + text("zipped"), labels=labels)
    dead = await finish(client, queue, text("dead"), labels=labels, error=f"{who}/error")
    await tasks.submit(queue, text("running"), labels=labels)
    (running,) = await tasks.claim([queue], lease_ttl_ms=3_600_000)
    child = TaskSpec("unserved", text("child"), labels={"user": "system"})
    await tasks.submit_many([child], parent=Parent(running.task_id, running.fencing_token))
    await tasks.fork(dead, after=0, payload=text("fork"))
    await client.workflows.start(outer, f"{who}/flow", workflow_id=f"{who}-1", attributes=labels)
    await client.workflows.wait(f"{who}-1")
    await client.mailboxes.join("everyone", f"chat/{who}")
    await client.mailboxes.request(f"chat/{who}", f"{who}/state")
    with suppress(CoordError):
        await client.mailboxes.request(f"chat/{who}", f"{who}/letter")
    await client.mailboxes.send(f"inbox/{who}", f"{who}/inbox")
    await client.topics.publish(f"events/{who}", f"{who}/topic")
    await client.boards.named(who).set("k", f"{who}/named")
    await client.schedules.put(who, "@yearly", task=TaskSpec("q", text("cron"), labels=labels))
    await client.blobs.put(f"files/{who}/cv", text("file", 5_000))
    await client.kv.put(f"{keys_under}files/{who}/k", text("version"))
    await client.kv.put(f"{keys_under}files/{who}/k", text("value"))
    # The reply of this transaction is kept.
    await client.kv.txn([], [Get(f"{keys_under}files/{who}/k"), Put(f"{keys_under}other", "x")])


def selection(who: str) -> str:
    """Return the options that erase what `spread` has stored."""
    named = f"--mailbox inbox/{who} --topic events/{who} --board {who} --prefix files/{who}/"
    return f"--label user={who} {named}"


def files_with(folder: Path, text: str, *, unpack: bool = True) -> set[str]:
    """Return the files that hold a text in any case, also inside a zstd frame."""
    found, wanted = set(), text.encode()
    for path in folder.rglob("*"):
        with suppress(IsADirectoryError, FileNotFoundError):
            parts = [content := path.read_bytes()]
            for frame in re.finditer(re.escape(zstandard.FRAME_HEADER), content if unpack else b""):
                with suppress(zstandard.ZstdError):
                    stream = zstandard.ZstdDecompressor().decompressobj()
                    parts.append(stream.decompress(content[frame.start() :][: 1 << 20]))
            if any(wanted in part.lower() for part in parts):
                found.add(str(path.relative_to(folder)))
    return found
