"""`coord task retry ID --from ENTRY`: the model is asked again, and the callers get the answer."""

from __future__ import annotations

import asyncio
import io
import json
import sys

import pytest

from agentnode import Agent, Context, PermanentError, Retry, days
from coord.cli.exits import CommandError
from coord.client import (
    FailedPreconditionError,
    InvalidArgumentError,
    TaskFailedError,
    TaskState,
    WorkflowFailedError,
)
from coord.client.tasks.recovery.rewinding import can_retry_from
from tests.support.cross_products import sampled
from tests.support.deployments import checked_cluster
from tests.support.pages import Shell

agent = Agent()
task = agent.task(retry=Retry(1))
ledger = []
malformed = set()


@pytest.fixture
async def cluster():
    ledger.clear()
    malformed.clear()
    async with checked_cluster() as running:
        running.work(agent, slots=4)
        yield running


async def ask(prompt: str) -> str:
    ledger.append(f"ask {prompt}")
    if prompt in malformed:
        malformed.remove(prompt)
        return "{"
    await asyncio.sleep(1)
    return json.dumps(prompt)


def do(what: str) -> str:
    ledger.append(what)
    return what


def parse(reply: str) -> str:
    if reply == "{":
        raise PermanentError("malformed tool call")
    return json.loads(reply)


@task
async def agent_turn(ctx: Context, prompt: str) -> str:
    await ctx.step(do, f"plan {prompt}")
    reply = await ctx.step(ask, prompt)
    await ctx.step(do, f"log {prompt}", key="log")
    return await ctx.step(parse, reply)


@agent.workflow()
def flow(prompt: str):
    return agent_turn.node(prompt)


@agent.workflow()
def nested(prompt: str):
    return flow.node(prompt)


@agent.workflow()
def around(prompt: str):
    return caller.node("task", prompt)


@task
async def caller(ctx: Context, kind: str, prompt: str) -> str:
    return await ctx.call({"task": agent_turn, "nested": nested, "around": around}[kind], prompt)


@task
async def root(ctx: Context, kind: str, is_patient: bool) -> list[str]:
    handles = [await ctx.start(caller, kind, one) for one in "ab"]
    if is_patient:
        await ctx.sleep(days(1))
    return [await one.result() for one in handles]


async def entry_of(cluster, task_id, name):
    entries = await cluster.client.journal.read(task_id)
    return next(one.number for one in entries if one.key.startswith(name) and can_retry_from(one))


async def dead(cluster, function, *args):
    run = await function.submit(*args)
    with pytest.raises((TaskFailedError, WorkflowFailedError)):
        await run.result(timeout_ms=days(1))
    return run


async def retry_from(cluster, task_id, name, flags=""):
    number = await entry_of(cluster, task_id, name)
    shell = Shell(cluster.client.endpoints)
    return await shell.run(f"coord task retry {task_id} --from {number} {flags}")


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("is_patient", [False, True]),
    pytest.mark.parametrize("kind", ["task", "nested", "around"]),
)
async def test_the_model_is_asked_again_and_the_run_completes(cluster, kind, is_patient):
    malformed.add("b")
    run = await root.submit(kind, is_patient)
    await cluster.advance(60)
    assert await run.status() is (TaskState.SUSPENDED if is_patient else TaskState.DEAD)
    (child,) = (await cluster.client.tasks.search("", [TaskState.DEAD], type="agent_turn")).tasks
    ledger.clear()
    await retry_from(cluster, child.task_id, "ask")
    assert await run.result(timeout_ms=days(2)) == ["a", "b"]
    assert ledger == ["ask b", "log b"]


async def test_a_dry_run_changes_nothing(cluster):
    malformed.add("a")
    run = await dead(cluster, agent_turn, "a")
    before = await cluster.client.journal.read(run.task_id)
    report = json.loads(await retry_from(cluster, run.task_id, "ask", "--dry-run -o json"))
    assert [one["number"] for one in report["change"]["discards"]] == [2, 3, 4]
    assert await cluster.client.journal.read(run.task_id) == before


async def test_a_step_can_be_retried_twice_but_a_preview_applies_once(cluster):
    tasks = cluster.client.tasks
    malformed.add("a")
    run = await dead(cluster, agent_turn, "a")
    change = await tasks.preview_retry(run.task_id, 2)
    malformed.add("a")
    await tasks.retry(run.task_id, from_entry=change)
    await cluster.advance(10)
    with pytest.raises(FailedPreconditionError, match="retried since the preview"):
        await tasks.retry(run.task_id, from_entry=change)
    with pytest.raises(InvalidArgumentError, match="not a step that can run again"):
        await tasks.retry(run.task_id, from_entry=2)
    await retry_from(cluster, run.task_id, "ask")
    assert await run.result() == "a"
    assert (ledger.count("plan a"), ledger.count("ask a")) == (1, 3)
    with pytest.raises(FailedPreconditionError, match="coord task fork"):
        await tasks.retry(run.task_id, from_entry=1)


@task
async def concurrent(ctx: Context, is_direct: bool) -> list[str]:
    async def branch(prompt: str) -> str:
        return await ctx.step(ask, prompt)

    replies = await asyncio.gather(*[ctx.step(ask, p) if is_direct else branch(p) for p in "abc"])
    await asyncio.gather(*[ctx.step(do, f"store {one}") for one in "xy"])
    return [parse(one) for one in replies]


@pytest.mark.parametrize("is_direct", [False, True])
async def test_the_other_steps_of_a_fan_out_are_not_repeated(cluster, is_direct):
    malformed.add("b")  # its answer is the first
    run = await dead(cluster, concurrent, is_direct)
    ledger.clear()
    await retry_from(cluster, run.task_id, "ask")
    assert await run.result() == ["a", "b", "c"]
    assert ledger == ["ask b", "store x", "store y"]


@task
async def enclosing(ctx: Context) -> str:
    async def turn() -> str:
        return await ctx.step(ask, "a")

    return parse(await ctx.step(turn))


@pytest.mark.parametrize("name", ["turn", "ask"])
async def test_a_step_is_discarded_with_those_inside_and_around_it(cluster, name):
    malformed.add("a")
    run = await dead(cluster, enclosing)
    await retry_from(cluster, run.task_id, name)
    assert await run.result() == "a"


@task
async def publishing(ctx: Context) -> str:
    def charge() -> str:
        return do(f"charge {len(ctx.idempotency_key)}")

    reply = await ctx.step(ask, "a")
    await ctx.once(do, "notify", key="notify")
    await ctx.step(charge)
    await ctx.call(agent_turn, "child")
    await ctx.approve("publish", reply)
    return await ctx.once(do, f"publish {reply}", key="publish")


async def test_commitments_are_confirmed_and_an_old_decision_does_not_count(cluster, monkeypatch):
    tasks = cluster.client.tasks
    malformed.add("a")
    run = await publishing.submit()
    await cluster.advance(10)
    await Shell(cluster.client.endpoints).run(f"coord task reject {run.task_id} publish --by ann")
    await cluster.advance(10)
    with pytest.raises(FailedPreconditionError, match="preview_retry"):
        await tasks.retry(run.task_id, from_entry=1)
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(b"n\n")))
    with pytest.raises(CommandError, match="not confirmed"):
        await retry_from(cluster, run.task_id, "ask")
    ledger.clear()
    printed = await retry_from(cluster, run.task_id, "ask", "--yes")
    assert all(part in printed for part in ("(notify)", "(charge", "(child", "rejection by ann"))
    await cluster.advance(10)
    assert ledger == ["ask a"]
    request = (await run.wait_for_approval("publish")).request_id
    await Shell(cluster.client.endpoints).run(
        f"coord task approve {run.task_id} publish --request {request}"
    )
    assert await run.result() == 'publish "a"'


@task
async def other_path(ctx: Context) -> str:
    reply = await ctx.step(ask, "a")
    if reply == "{":
        await ctx.once(do, "complain", key="complain")
    return await ctx.once(do, parse(reply), key="act")


async def test_the_new_answer_may_lead_around_an_effect(cluster):
    malformed.add("a")
    run = await dead(cluster, other_path)
    await retry_from(cluster, run.task_id, "ask", "--yes")
    assert await run.result(timeout_ms=days(1)) == "a"


@task
async def checkpointed(ctx: Context) -> str:
    async def ask_once() -> str:
        reply = ctx.checkpoint_json("") or await ctx.step(ask, "a")
        ctx.save_checkpoint(reply)
        return reply

    return parse(await ctx.step(ask_once))


async def test_a_step_that_could_resume_from_a_checkpoint_is_refused(cluster):
    malformed.add("a")
    run = await dead(cluster, checkpointed)
    number = await entry_of(cluster, run.task_id, "ask_once")
    with pytest.raises(FailedPreconditionError, match=r"its checkpoint .* Start a new run"):
        await cluster.client.tasks.retry(run.task_id, from_entry=number)
