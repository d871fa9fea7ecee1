"""Tools that store an object which other code holds too, compared with the plain program."""

import asyncio
import copy
import functools
import mimetypes
import random
from collections import UserDict, deque
from contextvars import ContextVar
from dataclasses import dataclass, field
from types import MappingProxyType, SimpleNamespace

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai", "openai-agents")

import agents
import pydantic_ai as ai
from pydantic import BaseModel
from structlog.testing import capture_logs

from agentnode import Retry, current_context
from agentnode.replay.strict.application import Application
from coord.integrations.openai_agents import run_agent
from coord.integrations.pydantic_ai import CoordDurability
from coord.testing import crash_everywhere
from tests.support import tool_agents
from tests.support.tool_agents import openai, pydantic, result_of, start

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("small_application")]
both = pytest.mark.parametrize("run", [pydantic, openai])
TABLE: dict[str, list] = {}
CURRENT: ContextVar[list] = ContextVar("current")


@dataclass(slots=True, eq=False)
class Box:
    notes: list = field(default_factory=list)
    client: object = None

    def get(self):
        return self.notes


class Order(BaseModel):
    notes: list = []


def done(value):
    (future := asyncio.Future()).set_result(value)
    return future


def through(wrap, unwrap):
    return lambda one: functools.partial(unwrap, wrap(one))


# Each returns a function that returns the object.
HOLDERS = [
    lambda one: lambda: one,
    lambda one: lambda found=one: found,
    lambda one: Box(one).get,
    lambda one: done(one).result,
    lambda one: functools.cache(lambda: one),
    through(lambda one: [0, copy.deepcopy(one), one], lambda held: held[2]),
    through(lambda one: {(1, "a"): (one,)}, lambda held: held[1, "a"][0]),
    through(lambda one: deque([one]), lambda held: held[0]),
    through(lambda one: {Box(one)}, lambda held: next(iter(held)).notes),
    through(lambda one: UserDict(a=one), lambda held: held["a"]),
    through(lambda one: MappingProxyType({"a": one}), lambda held: held["a"]),
    through(lambda one: SimpleNamespace(a=one), lambda held: held.a),
    through(lambda one: type("Local", (), {"a": one})(), lambda held: held.a),
    through(ai.ToolReturn, lambda held: held.return_value),
]
STORED = [
    lambda one: one,
    lambda one: notes_of(one),  # noqa: PLW0108
    lambda one: {"notes": one},
    copy.copy,
    copy.deepcopy,
]


def notes_of(one):
    while not isinstance(one, list):
        one = one["notes"] if isinstance(one, dict) else one.notes
    return one


async def restart():
    if (ctx := current_context()) is not None:
        await ctx.sleep(60_000)


async def generated(run, seed):
    """Tools store three objects. Tools and the handler then change them through either name."""
    rng, state, seen = random.Random(seed), {}, []
    objects = [rng.choice([list, Box, Order, lambda: {"notes": []}])() for _ in range(3)]
    getters = [HOLDERS[(seed * 3 + at) % len(HOLDERS)](one) for at, one in enumerate(objects)]
    forms = [rng.choice(STORED) for _ in objects]

    async def tool(state, word):
        action, at = word[:-1], int(word[-1])
        if action in ("store", "both") or at not in state:
            state[at] = forms[at](getters[at]())
        if action != "store":
            is_shared = notes_of(state[at]) is notes_of(getters[at]())
            notes_of(getters[at]() if action == "outer" and is_shared else state[at]).append(word)
        return state[at]

    for _ in range(2):
        words = [f"{rng.choice(['store', 'both', 'inner', 'outer'])}{at}" for at in range(3)]
        seen.append(await run(rng.choice(" |").join(words), state, tool))
        if rng.random() < 0.5:
            await restart()
        for at in range(3):
            notes_of(rng.choice([objects, state])[at]).append("handler")
        seen.append(repr([(one, state[at], one is state[at]) for at, one in enumerate(objects)]))
    return seen


async def compare(program, cluster):
    with capture_logs() as logs:
        assert await result_of(cluster, program) == repr(await program())
    assert "also holds" not in str(logs)
    return logs


@pytest.mark.parametrize("seed", range(5))
async def test_a_generated_program_has_its_plain_result(cluster, seed):
    await compare(lambda: generated(openai if seed % 2 else pydantic, seed), cluster)


@pytest.mark.long
@both
@pytest.mark.parametrize("seed", range(5))
async def test_a_generated_program_survives_any_crash(run, seed):
    await crash_everywhere(functools.partial(compare, lambda: generated(run, seed)))


async def dynamic_toolset(script, state, action):
    async def act(run: ai.RunContext, item: str) -> None:
        await action(run.deps, item)

    tools = ai.toolsets.DynamicToolset(lambda _: ai.FunctionToolset([act]), id="tools")
    model, durable = tool_agents.PYDANTIC_MODEL, [CoordDurability()]
    await ai.Agent(model, name="a", toolsets=[tools], capabilities=durable).run(script, deps=state)


async def hand_off(script, state, action):
    async def on_handoff(run):
        await action(run.context, script)

    clerk = agents.handoff(tool_agents.openai_agent(None), on_handoff=on_handoff)
    triage = agents.Agent("triage", model=tool_agents.OPENAI_MODEL, handoffs=[clerk])
    await run_agent(triage, "transfer_to_clerk", context=state)


async def delegated(script, state, action):
    await pydantic(script, state, lambda state, item: openai(item, state, action))


@pytest.mark.parametrize("run", [dynamic_toolset, hand_off, delegated])
async def test_a_replay_shares_the_object_that_was_chosen_first(cluster, run):
    async def program():
        async def choose(state, _):
            state.append(seats[next(choices, 1)])
            state[0].append("chosen")

        seats = [["4A"], ["4B"]]
        await run("x", state := [], choose)
        await restart()
        seats[0].append("paid")
        return state, seats[1]

    choices = iter([0])
    assert await result_of(cluster, program) == repr(([["4A", "chosen", "paid"]], ["4B"]))


async def test_a_repeated_call_changes_a_shared_object_once(cluster):
    async def program():
        async def flaky(state, item):
            state.append(notes)
            notes.append(item)
            if errors:
                raise errors.pop()

        notes = []
        with current_context().retrying(Retry(3)):
            await pydantic("x", state := [], flaky)
        return notes, state[0] is notes

    errors = [ConnectionError()]
    assert await result_of(cluster, program) == repr((["x"], True))


@both
async def test_an_object_that_only_the_handler_still_holds(cluster, run):
    async def take(state, _):
        state.append(TABLE.pop("next"))

    async def program():
        TABLE["next"] = notes = []
        await run("x", state := [], take)
        await restart()
        notes.append("paid")
        return state

    await compare(program, cluster)


async def test_an_argument_that_the_framework_holds_may_change(cluster):
    async def keep(run: ai.RunContext, order: Order) -> Order:
        run.deps.append(order)
        run.deps[0].notes.append("seen")
        return order

    async def program():
        agent = ai.Agent("test", name="a", tools=[keep], capabilities=[CoordDurability()])
        state = []
        for prompt in "ab":
            async with agent.iter(prompt, deps=state) as run:
                async for _ in run:
                    pass
        return state

    await compare(program, cluster)


@both
@pytest.mark.parametrize(
    ("store", "warns"),
    [
        (lambda one: one, True),
        (lambda one: [(Box([one]),)], True),
        (copy.deepcopy, False),
        (lambda one: [(Order(notes=[dict(one)]),), Box()], False),
    ],
    ids=["itself", "nested", "remedy", "new objects"],
)
async def test_an_object_that_a_library_holds_gets_a_warning(cluster, run, store, warns):
    async def keep(state, _):
        state.append(store(mimetypes.encodings_map))
        return state[-1]

    with capture_logs() as logs:
        await result_of(cluster, lambda: run("x y|z", [], keep))
    assert ("a dict in the run's context or deps that a library" in str(logs)) == warns
    assert ("also holds" in str(logs)) == warns


async def test_a_tool_that_raises_gets_that_warning_too(cluster):
    async def keep(state, _):
        state.append(mimetypes.encodings_map)
        raise ConnectionError

    async def program():
        with pytest.raises(ConnectionError):
            await pydantic("x", [], keep)

    with capture_logs() as logs:
        await result_of(cluster, program)
    assert "also holds" in str(logs)


@pytest.mark.parametrize("run", [pydantic, openai, hand_off])
async def test_new_objects_need_no_search_of_the_globals(cluster, run, monkeypatch):
    async def note(state, item):
        pair, box = ("constant", [item]), Box([(), (1, 2)])
        box.notes.append(vars(Order()))
        state.extend([{"pair": pair}, pair, box, box, Order(notes=[{item}])])

    async def program():
        await run("x y|z", state := [], note)
        return len(state)

    searches = []
    monkeypatch.setattr(Application, "roots", lambda self: searches.append(self) or {})
    assert await result_of(cluster, program) == ("5" if run is hand_off else "15")
    assert not searches


async def test_a_new_object_that_the_tool_returns_needs_none_either(cluster, monkeypatch):
    async def note(run: ai.RunContext) -> dict:
        run.deps.append(row := {"tags": ["seen"]})
        return row

    async def program():
        agent = ai.Agent("test", name="a", tools=[note], capabilities=[CoordDurability()])
        await agent.run("x", deps=(state := []))
        return state

    searches = []
    monkeypatch.setattr(Application, "roots", lambda self: searches.append(self) or {})
    await compare(program, cluster)
    assert not searches


@pytest.mark.parametrize("wrap", [lambda pair: pair, lambda pair: [pair, pair]])
async def test_an_object_that_only_a_global_tuple_holds_stays_shared(cluster, wrap):
    async def keep(state, _):
        state.append(wrap(TABLE["pairs"][0]))

    async def program():
        await pydantic("x", state := [], keep)
        pair = state[0] if type(state[0]) is tuple else state[0][0]
        return pair[1] is TABLE["pairs"][0][1]

    TABLE["pairs"] = [("row", ["open"])]
    assert await result_of(cluster, program) == "True"


def program_with_global(store=lambda one: one):
    async def find(state, _):
        state.extend([store(TABLE["row"]), CURRENT.get()])

    async def program():
        CURRENT.set([])
        await pydantic("x", state := [], find)
        await restart()
        CURRENT.get().append("seen")
        return state

    TABLE["row"] = ["open"]
    return program


async def test_a_global_object_that_has_changed_parks_the_run(cluster):
    handle = await start(cluster, program_with_global())
    await cluster.advance(30)
    TABLE["row"].append("paid")
    await cluster.advance(60)
    assert "copy.deepcopy" in (await handle.info()).parked
    await cluster.client.tasks.resolve(handle.task_id, keep=True)
    assert await handle.result(timeout_ms=600_000) == repr([["open", "paid"], ["seen"]])


@pytest.mark.parametrize(
    ("options", "change", "warns"),
    [
        ([copy.deepcopy], lambda: TABLE["row"].append("paid"), False),
        ([], lambda: TABLE.update(row=["open"]), False),
        ([], lambda: TABLE.update(row=["newer"]), True),
        ([], TABLE.clear, True),
    ],
    ids=["remedy", "new process", "refreshed cache", "lost cache"],
)
async def test_a_stored_object_that_never_changes_works(cluster, options, change, warns):
    with capture_logs() as logs:
        handle = await start(cluster, program_with_global(*options))
        await cluster.advance(30)
        change()
        assert await handle.result(timeout_ms=600_000) == repr([["open"], ["seen"]])
    assert ("uses a copy" in str(logs)) == warns


async def connect(box, _):
    box.client = asyncio.Lock()


async def query(box, _):
    return "offline" if box.client is None else "online"


async def lazy_query(box, item):
    if box.client is None:
        await connect(box, item)
    return await query(box, item)


async def with_client(run, later, client=None):
    await run("first", box := Box(client=client), connect)
    await restart()
    return await run("second", box, later)


@both
async def test_a_client_in_an_attribute_gets_a_warning(cluster, run):
    with capture_logs() as logs:
        assert await result_of(cluster, lambda: with_client(run, query)) == "'offline'"
    assert "a restart loses it: set it in the handler" in str(logs)
    assert Box.__getattribute__ is object.__getattribute__


@pytest.mark.parametrize(("later", "client"), [(query, asyncio.Lock()), (lazy_query, None)])
async def test_the_remedies_for_a_lost_client_work(cluster, later, client):
    await compare(lambda: with_client(openai, later, client), cluster)


async def test_a_client_in_a_dict_gets_a_warning(cluster):
    async def tool(state, _):
        state["client"] = asyncio.Lock()

    logs = await compare(lambda: openai("x", {"client": None}, tool), cluster)
    assert "a client or a secret" in str(logs)
