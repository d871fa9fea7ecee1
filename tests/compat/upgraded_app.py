"""The application of `test_upgrade_workers.py`. It uses only what the last release offers.

Each deploy replaces the word EDITION. The ledger and the gates are files in the folder WORLD."""

import asyncio
import json
import os
import subprocess
from pathlib import Path

import httpx2
import openai
from openai.types.chat import ChatCompletion

from agentnode import Agent, Context, TaskLockGrant
from coord.integrations.usage import metered

agent = Agent(queue="upgraded", strict=True)
WORLD = Path(os.environ["WORLD"])


def note(*row: object) -> None:
    with (WORLD / "ledger").open("a") as ledger:
        ledger.write(json.dumps(row) + "\n")


async def work(run: str, stage: str, detail: object) -> None:
    """Keep running until the test opens the gate of this stage."""
    note(run, "begin", stage, detail)
    while not (WORLD / stage).exists():  # noqa: ASYNC110
        await asyncio.sleep(0.1)
    note(run, "end", stage, detail)


async def publish(run: str, stage: str, grant: TaskLockGrant) -> None:
    await work(run, stage, grant.fencing_token)


@agent.task()
async def locked(ctx: Context, run: str, name: str) -> None:
    async with ctx.lock(name) as grant:
        while stage := await ctx.wait("stage"):
            await ctx.step(publish, run, stage, grant)


def check_out(root: Path) -> str:
    (root / "show").write_text(f"#!/bin/sh\ncat {root}/link")
    (root / "show").chmod(0o755)
    (root / "notes").touch()
    if not (root / ".git").exists():
        (root / "link").symlink_to(root / "notes")
        subprocess.run("git init -q && git add .", shell=True, cwd=root, check=True)
    return str(root / "notes")


async def append(run: str, stage: str, root: Path, notes: str) -> None:
    with open(notes, "a") as file:  # noqa: ASYNC230
        print(stage, file=file)
    shown = await asyncio.to_thread(subprocess.check_output, [root / "show"], text=True)
    await work(run, stage, shown.split())


async def edit(ctx: Context, run: str, root: Path) -> None:
    notes = await ctx.step(check_out, root)
    while stage := await ctx.wait("stage"):
        await ctx.step(append, run, stage, root, notes)


@agent.task()
async def private(ctx: Context, run: str, name: str) -> None:
    async with ctx.workspace() as root:
        await edit(ctx, run, root)


@agent.task()
async def named(ctx: Context, run: str, name: str) -> None:
    async with ctx.workspace(name) as root:
        await edit(ctx, run, root)


@agent.task()
async def kept(ctx: Context, run: str, name: str) -> None:
    while stage := await ctx.wait("stage"):
        await ctx.step(work, run, stage, "EDITION")


def complete(request: httpx2.Request) -> httpx2.Response:
    note("provider", "bill", "", len(json.loads(request.content)["messages"]))
    choice = {"index": 0, "finish_reason": "stop", "message": {"role": "assistant", "content": "k"}}
    usage = {"prompt_tokens": 80, "completion_tokens": 20, "total_tokens": 100}
    header = {"id": "c", "created": 1, "object": "chat.completion", "model": "gpt-5-mini"}
    return httpx2.Response(200, json=header | {"choices": [choice], "usage": usage})


http = httpx2.AsyncClient(transport=httpx2.MockTransport(complete))
llm = metered(
    openai.AsyncOpenAI(base_url="http://127.0.0.1:9/v1", api_key="dummy", http_client=http),
    budget="tokens",
)


async def ask(model: str, messages: list) -> ChatCompletion:
    return await llm.chat.completions.create(model=model, messages=messages)


@agent.task()
async def converse(ctx: Context, prompt: str, turns: int) -> None:
    """Its steps take an environment variable, and a response with omitted fields."""
    messages = [{"role": "user", "content": prompt}]
    for _ in range(turns):
        response = await ctx.step(ask, os.environ["DEFAULT_MODEL"], messages)
        messages = [*messages, response.choices[0].message.to_dict()]
