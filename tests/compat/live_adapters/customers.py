"""The callers of `assistants.py`, who stay connected and check what they are shown."""

from __future__ import annotations

import asyncio
from itertools import product

from agentnode import OutputChunk, OutputGap, OutputReset
from coord.client import Client, TaskState
from tests.compat.live_adapters import ledger
from tests.compat.live_adapters.assistants import (
    BUDGET,
    FRAMEWORKS,
    RECALL,
    Run,
    answer,
    converse,
    pause_at,
)
from tests.compat.live_adapters.ledger import MIXED, REPLACED, RETIRED, UPGRADED
from tests.support.chat import Site
from tests.support.model_api import USAGE

BEFORE = "before"
NANO_USD_PER_CALL = 100 * 250 + 20 * 2_000  # USAGE at the list price of the model

_SPANS = [(BEFORE, MIXED), (BEFORE, UPGRADED), (BEFORE, REPLACED), (UPGRADED, REPLACED)]
RUNS = [
    Run(kind, framework, point, *span)
    for kind, framework, point in product(
        ("chat", "task"), FRAMEWORKS, ("model", "tool", "approval")
    )
    for span in _SPANS
] + [Run("chat", framework, "approval", BEFORE, RETIRED) for framework in FRAMEWORKS]


def _site(run: Run) -> Site:
    return Site(converse, f"ada-{run.name}")


def _whole_answer(run: Run) -> list[object]:
    calls = [(tool, {"run": run.name}, f"{tool} {run.name}") for tool in ("price", "buy")]
    if run.framework == "plain":  # its approval is a call of its own
        calls.insert(1, ("buy", {"run": run.name}, {"approved": True}))
    return ["Let me look.", *calls, "I bought tea."]


async def approve_in_chat(run: Run) -> None:
    shown = (await _site(run).decide(True)).shown
    assert shown == _whole_answer(run), (run.name, shown)


async def _chat(run: Run) -> None:
    shown = (await _site(run).say(run.name, "first")).shown
    assert shown[-1] == ("buy", {"run": run.name}, "approval-requested"), (run.name, shown)
    await pause_at("approval", run.name)
    await approve_in_chat(run)


async def _approve_task(client: Client, run: Run, task_id: str) -> None:
    while (task := await client.tasks.get(task_id)).state is not TaskState.SUSPENDED:
        assert task.state is not TaskState.DEAD, (run.name, task.last_error)
        await asyncio.sleep(0.5)
    await pause_at("approval", run.name)
    if run.framework == "plain":
        await client.tasks.decide(task_id, "buy", approve=True)
    elif run.framework == "langgraph":
        await client.tasks.signal(task_id, "resume", True)
    else:
        ledger.expect(f"asked {run.name}")
        (signal,) = ledger.read(f"signal-{run.name}")
        await client.tasks.signal(task_id, signal, True)


async def _task(client: Client, run: Run) -> None:
    handle, text = await answer.submit(run.name, run.name), ""
    async with asyncio.TaskGroup() as group:
        group.create_task(_approve_task(client, run, handle.task_id))
        async for event in handle.stream():
            assert not isinstance(event, OutputGap), run.name
            if isinstance(event, OutputReset):
                text = ""
            elif isinstance(event, OutputChunk) and isinstance(event.value, str):
                text += event.value
    assert await handle.result() == "I bought tea.", run.name
    assert text == "Let me look.I bought tea.", (run.name, text)


async def visit(client: Client, run: Run) -> None:
    """Start a run, approve its purchase, and read its answer."""
    ledger.expect(
        *(f"{one} {run.name}" for one in ("model 0", "price", "model 1", "buy", "model 2"))
    )
    await (_chat(run) if run.kind == "chat" else _task(client, run))


async def come_back(run: Run) -> None:
    """Continue a finished conversation. The model must get all of it, once."""
    said = [run.name, "Let me look.", f"price {run.name}", f"buy {run.name}", "I bought tea."]
    if run.kind == "chat":
        answers = await _site(run).answers()
        assert answers == [_whole_answer(run)], (run.name, answers)
        (recalled,) = (await _site(run).say(RECALL)).shown
        if run.framework == "plain":  # it passes only the text
            said = [run.name, "Let me look.\n\nI bought tea."]
    elif run.framework in {"openai_agents", "langgraph"}:  # they have a session or a thread
        recalled = await (await answer.submit(run.name, RECALL)).result()
    else:
        return
    ledger.expect(f"model {RECALL} {run.name}")
    assert recalled.split("|") == [*said, RECALL], (run.name, recalled)


async def check_costs(client: Client) -> None:
    """The budgets and the reports have exactly the calls that the model has answered. They
    also have an estimate for each request that the old worker has left open."""
    for tenant, kind in (("ada", "chat"), ("bob", "task")):
        lines = ledger.read().elements()
        calls = sum(one.startswith("model ") and f" {kind}-" in one for one in lines)
        spent = (await client.limits.get_key(BUDGET, tenant)).spent
        cost = (await client.history.cost(queue="assistants", labels={"tenant": tenant})).total
        unknown, estimated = cost.unknown_calls, cost.estimated_tokens
        held = [
            run for run in RUNS if (run.kind, run.point, run.until) == (kind, "model", REPLACED)
        ]
        assert unknown <= len(held), cost
        found = (spent - estimated, cost.calls - unknown, cost.input_tokens, cost.nano_usd)
        each = (USAGE["total_tokens"], 1, USAGE["prompt_tokens"], NANO_USD_PER_CALL)
        assert found == tuple(calls * one for one in each), (tenant, calls, spent, cost)
