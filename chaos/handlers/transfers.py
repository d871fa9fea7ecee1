"""A handler that moves money between two accounts under their locks, with a ledger in a file.

The ledger knows nothing of the cluster. It stores balances as they are given, so it loses an update
unless the locks hold. Like any fenced resource, it rejects an entry whose token is below one that
it has seen for the account. Agents only append to the file, so a frozen one blocks no other."""

from __future__ import annotations

import asyncio
import json
import os
import secrets
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, Protocol

from agentnode import Agent, ApprovalRejectedError, Context
from chaos.testbed.agents import TRANSFER_QUEUE

APPROVAL: Final = "large transfer"
PAUSE_S: Final = 0.02  # from an entry to the record of its step, so that faults come in between

agent = Agent(queue=TRANSFER_QUEUE)


class TransferContext(Protocol):
    """What the handler needs of its context."""

    task_id: str

    @property
    def step(self) -> Callable[..., Any]: ...

    @property
    def lock(self) -> Callable[..., Any]: ...

    @property
    def approve(self) -> Callable[..., Any]: ...


class Grant(Protocol):
    @property
    def name(self) -> str: ...

    @property
    def fencing_token(self) -> int: ...


class StaleTokenError(Exception):
    """The ledger has seen a higher token for the account."""


def read_ledger(path: str) -> list[dict[str, Any]]:
    """Return the entries. Each says whether it was `accepted`, and has the `balance` after it."""
    tokens: dict[str, int] = {}
    balances: dict[str, int] = {}
    entries = [json.loads(line) for line in Path(path).read_text().split("\n")[:-1]]
    for entry in entries:
        account = entry["account"]
        entry["accepted"] = entry["token"] >= tokens.get(account, 0)
        if entry["accepted"]:
            tokens[account] = entry["token"]
            if entry["written"] is not None:
                balances[account] = entry["written"]
        entry["balance"] = balances.get(account, 0)
    return entries


async def access(path: str, task_id: str, grant: Grant, written: int | None) -> int:
    """Read the balance of an account, or replace it with `written`."""
    own = secrets.token_hex(8)
    entry = {"id": own, "task": task_id, "account": grant.name, "token": grant.fencing_token}
    file = os.open(path, os.O_WRONLY | os.O_APPEND)
    try:
        os.write(file, f"{json.dumps({**entry, 'written': written})}\n".encode())
    finally:
        os.close(file)
    (found,) = [one for one in read_ledger(path) if one["id"] == own]
    await asyncio.sleep(PAUSE_S)
    if not found["accepted"]:
        raise StaleTokenError(f"the ledger rejects token {found['token']} for {grant.name}")
    return int(found["balance"])


async def move(payload: str, ctx: TransferContext) -> dict[str, Any]:
    """`payload` is the path of the ledger, a `#` and the order as JSON."""
    path, _, text = payload.rpartition("#")
    changes: dict[str, int] = json.loads(text)["changes"]
    result = {"task_id": ctx.task_id, "attempt": None}  # a handler may not read it
    one, other = sorted(changes)
    async with ctx.lock(one) as first, ctx.lock(other) as second:
        balances = [
            await ctx.step(access, path, ctx.task_id, grant, None, key=f"read {grant.name}")
            for grant in (first, second)
        ]
        if json.loads(text)["needs_approval"]:
            try:
                await ctx.approve(APPROVAL, changes)
            except ApprovalRejectedError:
                return {**result, "moved": False}
        for grant, balance in zip((first, second), balances, strict=True):
            written = balance + changes[grant.name]
            await ctx.step(access, path, ctx.task_id, grant, written, key=f"write {grant.name}")
    return {**result, "moved": True}


@agent.task()
async def transfer(ctx: Context, payload: str) -> dict[str, Any]:
    return await move(payload, ctx)
