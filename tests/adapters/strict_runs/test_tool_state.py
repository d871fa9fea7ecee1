"""Tools that change `deps` or `context`, compared with the same program outside a task."""

import asyncio
import contextlib
import io
import itertools
from collections import Counter, deque
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from uuid import UUID, uuid4

import pytest

from tests.support.extras import needs_extra
from tests.support.strict import claiming_as_last_release

needs_extra("pydantic-ai", "openai-agents")

import agents
import pydantic_ai as ai
from pydantic import BaseModel, Field, SecretStr
from structlog.testing import capture_logs

from agentnode import Retry, current_context
from coord.client import TaskFailedError
from coord.integrations.openai_agents import run_agent
from coord.integrations.pydantic_ai import CoordDurability
from coord.testing import crash_everywhere
from tests.support import tool_agents
from tests.support.tool_agents import openai, openai_agent, pydantic, result_of, start

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("small_application")]
both = pytest.mark.parametrize("run", [pydantic, openai])
STOCK: list[str] = []


class Line(BaseModel):
    name: str
    price: Decimal | None = None
    id: UUID = Field(default_factory=uuid4, repr=False)
    _note: str = ""


@dataclass(slots=True)
class Basket:
    items: list = field(default_factory=list)
    count: int = 0
    extra: object = None


async def add(basket, item):
    """Parallel calls interleave, and see each other's changes."""
    basket.count += 1
    await asyncio.sleep(len(item))
    ctx = current_context()
    basket.items.append(item.upper() if ctx is None else await ctx.step(str.upper, item))
    return f"{len(basket.items)}/{basket.count}"


async def parallel(run):
    items = (basket := Basket()).items
    return await run("cocoa tea|rum", basket, add), basket, items


async def shapes(run):
    async def edit(state, item):
        if item == "first":
            state["lines"].append(line := Line(name="tea"))
            state["last"], state["due"] = line, (date(2030, 1, 2), b"\xff", {1: {2}})
            state["recent"].append(3)
            state["counts"]["tea"] += 2
            state["tags"] ^= {"a", "b"}
        else:
            state["last"].price, state["last"]._note = Decimal("1.10"), "\udc80"
            state["lines"].insert(0, None)
            state["tags"] = state.pop("tags")
            del state["old"]

    state = {"tags": {"a"}, "old": 1, "lines": [], "recent": deque([1, 2], 2), "counts": Counter()}
    await run("first", state, edit)
    await run("second", state, edit)
    return state, state["last"] is state["lines"][1], state["last"]._note


async def caught(run):
    async def fail(basket, item):
        basket.items.append(item)
        raise LookupError(item)

    with contextlib.suppress(LookupError, agents.UserError):
        await run("tea", basket := Basket(), fail)
    return basket


async def cancelled(run):
    async def hang(basket, item):
        basket.items.append(item)
        await asyncio.Event().wait()

    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(600):
            await run("tea rum", basket := Basket(), hang)
    return basket


async def delegated(run):
    async def delegate(basket, item):
        basket.items.append("before")
        return await run(item, basket, add)

    return await run("tea|rum", basket := Basket(), delegate), basket


async def concurrent(run):
    basket = Basket()
    return await asyncio.gather(run("tea", basket, add), run("cocoa", basket, add)), basket


PROGRAMS = [parallel, shapes, caught, cancelled, delegated, concurrent]


@both
@pytest.mark.parametrize("program", PROGRAMS)
async def test_the_state_is_that_of_the_plain_program(cluster, run, program):
    assert await result_of(cluster, lambda: program(run)) == repr(await program(run))


@pytest.mark.long
@both
@pytest.mark.parametrize("program", PROGRAMS)
async def test_the_state_survives_any_crash(run, program):
    async def scenario(cluster):
        assert await result_of(cluster, lambda: program(run)) == repr(await program(run))

    await crash_everywhere(scenario)


@both
@pytest.mark.parametrize("by", ["task", "ctx.retrying"])
async def test_a_repeated_call_makes_its_change_once(cluster, run, by):
    async def flaky(basket, item):
        basket.items.append(item)
        await asyncio.sleep(len(item))
        if item == "tea" and errors:
            raise errors.pop()

    async def program():
        with current_context().retrying(Retry(1 if by == "task" else 3)):
            await run("rum|cocoa tea", basket := Basket(), flaky)
        return sorted(basket.items)

    errors = [ConnectionError()]
    found = await result_of(cluster, program, retry=Retry(3 if by == "task" else 1))
    assert (found, errors) == (repr(["cocoa", "rum", "tea"]), [])


async def test_a_call_whose_outcome_is_lost_takes_it_from_its_group(cluster):
    async def program():
        value = await parallel(pydantic)
        assert not is_first
        return value

    is_first = True
    handle = await start(cluster, program, retry=Retry(1))
    with pytest.raises(TaskFailedError):
        await handle.result()
    is_first, journal = False, await cluster.client.journal.read(handle.task_id)
    calls = [one.number for one in journal if "call_tool:act[" in one.key and not one.hint]
    await cluster.client.tasks.retry(handle.task_id, from_entry=calls[1])
    assert await handle.result() == repr(await parallel(pydantic))


async def test_tools_in_threads(cluster):
    def act(run: ai.RunContext, item: str) -> None:
        run.deps.append(item)

    async def program():
        model, items = tool_agents.PYDANTIC_MODEL, []
        agent = ai.Agent(model, name="clerk", tools=[act], capabilities=[CoordDurability()])
        await agent.run("a b c", deps=items)
        return sorted(items)

    assert await result_of(cluster, program) == repr(["a", "b", "c"])


class Logging(agents.RunHooks):
    async def on_tool_start(self, run, *_):
        run.context.items.append("start")

    async def on_tool_end(self, run, *_):
        run.context.items.append("end")


async def test_hooks_and_tools_share_a_list(cluster):
    async def program():
        await openai("cocoa tea|rum", basket := Basket(), add, hooks=Logging())
        return sorted(basket.items)

    assert await result_of(cluster, program) == repr(await program())


@pytest.mark.parametrize("when", ["on_agent_start", "on_agent_end"])
async def test_a_hook_that_varies_parks_the_run_until_it_is_kept(cluster, when):
    async def hook(run, *_):
        run.context.extra = next(numbers)

    hooks, numbers = agents.RunHooks(), itertools.count()
    setattr(hooks, when, hook)
    handle = await start(cluster, lambda: openai("tea", Basket(), add, hooks=hooks))
    await cluster.advance(minutes=5)
    assert "differs from what its tools left" in (await handle.info()).parked
    await cluster.client.tasks.resolve(handle.task_id, keep=True)
    assert await handle.result(timeout_ms=600_000) == "'1/1'"


async def test_a_hand_off_keeps_its_first_value_through_an_approval(cluster):
    def on_handoff(run):
        run.context.extra = next(flights)

    async def approve(request):
        await cluster.client.tasks.signal(request.task_id, request.signal, True)

    async def program():
        clerk = agents.handoff(openai_agent(add, needs_approval=True), on_handoff=on_handoff)
        triage, basket = (
            agents.Agent("t", model=tool_agents.OPENAI_MODEL, handoffs=[clerk]),
            Basket(),
        )
        await run_agent(triage, "transfer_to_clerk|tea", context=basket, on_approval=approve)
        return basket

    flights = itertools.count(100)
    assert await result_of(cluster, program) == repr(Basket(["TEA"], 1, 100))


async def test_secrets_and_unchanged_fields_are_not_recorded(cluster):
    async def move(state, item):
        state["used"] = [state["key"], state["client"], "visible"]
        state["basket"].extra = SecretStr("hunter4")

    async def program():
        state = {"key": SecretStr("hunter2"), "plain": "hunter3", "client": tool_agents.CLIENT}
        await pydantic("x", state := state | {"basket": Basket()}, move)
        return state["used"] == [state["key"], tool_agents.CLIENT, "visible"]

    with capture_logs() as logs:
        handle = await start(cluster, program)
        assert await handle.result() == "True"
    journal = await cluster.client.journal.read(handle.task_id)
    stored = b"".join(one.outcome for one in journal)
    assert b"visible" in stored
    assert b"hunter" not in stored
    assert "a client or a secret" in str(logs)


@pytest.mark.parametrize(
    ("mistake", "message", "remedy"),
    [
        (
            (list, lambda one: one.append(SecretStr("x"))),
            r"list\[0\] is a new SecretStr.*Create secrets and clients in the handler",
            (lambda: [SecretStr("x")], lambda one: one.append(one[0])),
        ),
        (
            (list, lambda one: one.append(type("Local", (), {})())),
            "at the top level of a module",
            (list, lambda one: one.append(Basket())),
        ),
        (
            (lambda: [io.StringIO()], lambda one: one[0].write("x")),
            "Keep that state in lists",
            (lambda: [[]], lambda one: one[0].append("x")),
        ),
        (
            (lambda: Basket(STOCK), lambda one: one.items.append("x")),
            "outlives the run.*as a global variable",
            (Basket, lambda one: STOCK.append("x") or one.items.append("x")),
        ),
    ],
)
async def test_what_cannot_be_recorded_has_a_remedy(cluster, mistake, message, remedy):
    async def edit(state, item):
        code[1](state)

    async def program():
        await openai("x", state := code[0](), edit)
        return state

    code = mistake
    with pytest.raises(TaskFailedError, match=message):
        await result_of(cluster, program)
    code = remedy
    assert await result_of(cluster, program) == repr(await program())


@both
async def test_conflicting_calls_work_one_at_a_time(cluster, run):
    async def delegate(basket, item):
        return await run(item, basket, add)

    async def program():
        return await run("tea cocoa", basket := Basket(), delegate, sequential=sequential), basket

    sequential = False
    handle = await start(cluster, program)
    with pytest.raises(TaskFailedError, match="run tools one at a time"):
        await handle.result()
    sequential = True
    assert await result_of(cluster, program) == repr(await program())


async def test_calls_in_a_workspace_work_one_at_a_time(cluster, disk):
    async def program():
        async with current_context().workspace():
            await openai("tea cocoa", basket := Basket(), add, sequential=sequential)
        return basket

    sequential = False
    with pytest.raises(TaskFailedError, match="run tools one at a time"):
        await result_of(cluster, program)
    sequential = True
    assert await result_of(cluster, program) == repr(Basket(["TEA", "COCOA"], 2))


async def test_a_large_change(cluster):
    async def fill(items, item):
        items.append(item * 2_000_000)

    async def program():
        await openai("x", items := [], fill)
        return len(items[0])

    assert await result_of(cluster, program) == "2000000"


@pytest.mark.parametrize("script", ["tea", ""])
async def test_an_older_worker_gets_only_runs_without_recorded_state(cluster, monkeypatch, script):
    app, work = tool_agents.task_of(lambda: openai(script, Basket(), add))
    with claiming_as_last_release():
        workers, handle = cluster.work(app), await work.submit()
        await cluster.advance(30)
        await workers.stop()
    for module in "claims", "work_link":
        monkeypatch.setattr(f"coord.client.tasks.{module}.JOURNAL_FORMAT", 4)
    cluster.work(app)
    await cluster.advance(60)
    assert ((await handle.status()).name == "COMPLETED") == (not script)
