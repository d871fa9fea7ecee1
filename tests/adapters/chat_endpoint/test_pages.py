"""React's useChat and CopilotKit, with the code of the guide, against a real server.

The scenarios are in tests/node/. Each has a conversation of its own."""

import asyncio
import os
import subprocess
from collections import Counter
from contextlib import AsyncExitStack
from contextvars import copy_context
from functools import partial

import pytest
from starlette.applications import Starlette
from starlette.routing import Mount

from agentnode import Agent, ApprovalRejectedError, Context, PermanentError
from coord.integrations.chat import (
    Draft,
    Turn,
    browser_tool,
    call_tool,
    chat_app,
    chat_task,
    emit_reasoning,
)
from coord.security.channels import served_in_process
from coord.testing.transport import InMemoryChannel
from tests.support.asgi import served
from tests.support.nodejs import NODE_DIR, needs_node
from tests.support.pages import Page
from tests.support.rpc import local_node

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

counts = Counter()


@browser_tool
def locate(digits: int) -> dict: ...


async def place(digits: int) -> dict | str:
    try:
        return await locate(digits)
    except ApprovalRejectedError as error:
        return error.reason


async def is_approved(ctx: Context) -> bool:
    try:
        await ctx.approve("buy", {"item": "tea"})
    except ApprovalRejectedError:
        return False
    return True


async def wait(released: asyncio.Condition) -> None:
    async with released:
        await released.wait()


def declare(agent: Agent, released: asyncio.Condition):
    """Return a chat whose answer has its number in the conversation, and all questions so far."""
    counts.clear()

    @chat_task(agent, conversations="reply", user_approvals=["buy"])
    async def reply(ctx: Context, turn: Turn) -> None:
        async def count(what: str = "calls") -> int:
            counts[turn.conversation, what] += 1
            return counts[turn.conversation, what]

        async def fail_twice() -> None:
            if await count("failures") <= 2:
                raise PermanentError("the provider is down")

        match turn.text:
            case "flaky":
                await call_tool(ctx, count)
                await ctx.step(fail_twice)
            case "data":
                ctx.emit({"progress": 1})
            case "pay":
                await ctx.once(count, "payments", key="pay")
            case "buy" if not await is_approved(ctx):
                ctx.emit("Not bought.")
                return
            case "where":
                ctx.emit(f"{await place(1)} {await place(2)} ")
            case "think":
                with Draft(ctx) as draft:
                    emit_reasoning(ctx, "Wrong.")
                    await wait(released)
                    draft.retract()
                    emit_reasoning(ctx, "Right.")
            case "slow":
                ctx.emit("Wait. ")
                await wait(released)
        asked = [one["content"] for one in turn.messages[:-1] if one["role"] == "user"]
        files = "".join(f" [{one.name} {len(one.data)}]" for one in turn.files)
        number = await ctx.step(count, "answers")
        ctx.emit(f"{number}: {', '.join([*asked, turn.text])}{files}")

    return reply


@pytest.mark.parametrize("script", ["use_chat.mjs", "chat_page.mjs", "copilotkit.mjs"])
async def test_a_page(script, tmp_path):
    command = [needs_node(), NODE_DIR / script, tmp_path]
    (tmp_path / "node_modules").symlink_to(NODE_DIR / "node_modules")
    (tmp_path / "package.json").write_text('{"type": "module"}')
    for block in Page("guides/chat-front-ends.md").blocks("jsx?"):
        (tmp_path / block.split()[1]).write_text(block)
    agent, released = Agent(), asyncio.Condition()
    reply = declare(agent, released)

    def make_app(_):
        chat = chat_app(reply, authorize=lambda request, _: request.cookies.get("user"))
        return Starlette(routes=[Mount("/chat", chat)])

    async with AsyncExitStack() as stack:
        node = await stack.enter_async_context(local_node())
        # The node is reached in memory, because gRPC's sockets would add half to the CPU time.
        channel = partial(InMemoryChannel, node.server.handlers, "peer:1", copy_context())
        stack.enter_context(served_in_process("chat-node:1", channel))
        await stack.enter_async_context(agent.connect("chat-node:1"))
        await stack.enter_async_context(agent.serve(drain_timeout_ms=0))
        server = await stack.enter_async_context(AsyncExitStack())
        process = await asyncio.create_subprocess_exec(
            *command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env={**os.environ, "DO_NOT_TRACK": "1", "COPILOTKIT_TELEMETRY_DISABLED": "true"},
        )
        stack.push_async_callback(process.wait)
        stack.callback(lambda: process.returncode is None and process.kill())
        last = ""
        async for line in process.stdout:
            last = line.decode().strip()
            if last in ("command start", "command restart"):
                await server.aclose()
                url = await server.enter_async_context(served(make_app))
            elif last == "command release":
                async with released:
                    released.notify_all()
            if last.startswith("command"):
                process.stdin.write(f"{url}\n".encode())
        assert (await process.wait(), last) == (0, "passed")
