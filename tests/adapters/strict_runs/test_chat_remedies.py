"""Each refusal of a chat's code, and what becomes of the failed turn once the code has the remedy.

Each program has a mistake until `fixed` is true, and its answer then mentions tea."""

import itertools

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph", "openai-agents", "pydantic-ai")

import agents
import pydantic_ai as ai
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import interrupt

from agentnode import Agent, Retry
from agentnode.replay.execution.output import CHAT_LABEL
from coord.client import TaskFailedError
from coord.integrations.chat import Draft, browser_tool, call_tool, chat_task, emit_reasoning
from coord.integrations.chat.conversation import MAX_UNFINISHED
from coord.integrations.pydantic_ai import CoordDurability
from tests.support.chat import Site
from tests.support.tool_agents import OPENAI_MODEL, PYDANTIC_MODEL

pytestmark = pytest.mark.slow

REMEDIES = []


def following(advice, *, from_step="", parks=False):
    def add(program):
        REMEDIES.append(pytest.param(program, advice, from_step, parks, id=program.__name__))

    return add


async def echo(item: str) -> str:
    return item


@browser_tool
async def pick_drink(item: str) -> str:
    """Let the user pick a drink."""


def graph_of(node, state=MessagesState):
    return StateGraph(state).add_node("node", node).add_edge(START, "node")


async def tea(_):
    return {"messages": [("ai", "tea")]}


def clerk(tool, *capabilities):
    return ai.Agent(PYDANTIC_MODEL, name="clerk", tools=[tool], capabilities=capabilities)


@following("send data with ctx.emit")
async def returned_data(ctx, turn, fixed):
    return ctx.emit({"item": "tea"}) if fixed else {"item": "tea"}


@following("the context of an async handler as its first argument")
async def no_context(ctx, turn, fixed):
    await call_tool(ctx if fixed else turn, echo, item="tea")


@following("rename it")
async def key_argument(ctx, turn, fixed):
    await call_tool(ctx, echo, **{"item" if fixed else "key": "tea"})


@following("await it in a chat task outside any step")
async def browser_tool_in_a_step(ctx, turn, fixed):
    return await (pick_drink("any") if fixed else ctx.step(pick_drink, "any"))


@following("give it to the agent that turn.run runs", parks=True)
async def browser_tool_without_the_turn(ctx, turn, fixed):
    agent = clerk(pick_drink, CoordDurability(stream=True))
    await (turn.run(agent) if fixed else agent.run(turn.text))


@following("set needs_approval to True or False")
async def checked_browser_tool(ctx, turn, fixed):
    tool = agents.function_tool(pick_drink, needs_approval=False if fixed else lambda *_: False)
    await turn.run(agents.Agent("clerk", model=OPENAI_MODEL, tools=[tool]))


@following("capabilities=[CoordDurability(stream=True)]")
async def no_streaming(ctx, turn, fixed):
    await turn.run(clerk(echo, CoordDurability(stream=fixed)))


@following("or a compiled LangGraph graph")
async def no_agent(ctx, turn, fixed):
    await turn.run(graph_of(tea).compile() if fixed else tea)


@following("a compiled graph whose state has `messages`")
async def no_messages(ctx, turn, fixed):
    await turn.run(graph_of(tea, MessagesState if fixed else dict).compile())


@following("remove its response_schema", from_step="begin_graph")
async def response_schema(ctx, turn, fixed):
    async def ask(state):
        return interrupt("Cups?", **{} if fixed else {"response_schema": int}) and await tea(state)

    await turn.run(graph_of(ask).compile())


NUMBERS = itertools.count()


@following("make the node's calls deterministic")
async def varying_call(ctx, turn, fixed):
    async def ask(_):
        return {"messages": [("ai", await pick_drink("any" if fixed else str(next(NUMBERS))))]}

    await turn.run(graph_of(ask).compile())


@following("only inside its `with` block")
async def late_retraction(ctx, turn, fixed):
    with Draft(ctx) as shown:
        ctx.emit("rum")
        if fixed:
            shown.retract()
    return "tea" if fixed else shown.retract()


@following("reasoning must be text")
async def reasoning_data(ctx, turn, fixed):
    emit_reasoning(ctx, "thirsty" if fixed else ["thirsty"])
    return "tea"


@following("keep must be a number of turns")
async def negative_keep(ctx, turn, fixed):
    return (await turn.summarize(str, keep=0 if fixed else -1)).text


@following("the function of turn.summarize must return", from_step="summary")
async def empty_summary(ctx, turn, fixed):
    async def summary(messages) -> str:
        return "A greeting." if fixed else ""

    return (await turn.summarize(summary, keep=0)).text


async def act_as_the_page(cluster, site):
    """Answer the open question or browser call of the last turn, if it has one."""
    await cluster.advance(60)
    last = (await site.messages())[-1]
    for part in last["parts"]:
        if part.get("state") == "approval-requested":
            site.post(await site.decided(True))
        elif part.get("state") == "input-available":
            part.update(state="output-available", output="tea")
            site.post(last)
    await cluster.advance(60)


@pytest.mark.parametrize(("program", "advice", "from_step", "parks"), REMEDIES)
async def test_the_remedy_works(cluster, program, advice, from_step, parks):
    agent, tasks, fixed = Agent(), cluster.client.tasks, False

    @chat_task(agent, conversations="shop", user_approvals=["interrupt"], retry=Retry(1))
    async def reply(ctx, turn):
        return await program(ctx, turn, fixed) if turn.text == "tea" else "Hello"

    site = Site(reply)
    cluster.work(agent)
    await site.say("hello|tea")  # the model's script: see tool_agents.py
    task_id = (await site.say("tea")).events[0]["messageId"]
    await act_as_the_page(cluster, site)
    assert advice in (error := (await tasks.get(task_id)).last_error)

    fixed = True
    assert ("retry --from" in error) == bool(from_step)
    if from_step:
        entries = await cluster.client.journal.read(task_id)
        [step] = [one.number for one in entries if one.key.startswith(from_step)]
        await tasks.retry(task_id, from_entry=step)
    else:
        await tasks.retry(task_id)
    if parks:
        await cluster.advance(60)
        await tasks.resolve(task_id, rerun=True)
    await act_as_the_page(cluster, site)
    task = await tasks.get(task_id)
    assert task.state.name == "COMPLETED", task.parked or task.last_error
    assert "tea" in str((await site.messages())[-1]["parts"])


def echoing_chat():
    agent = Agent()

    @chat_task(agent, conversations="shop", queue="chats")
    async def reply(ctx, turn):
        return turn.text

    return agent, reply


async def test_a_message_with_a_used_id_is_answered_with_a_new_one(cluster):
    agent, reply = echoing_chat()
    cluster.work(agent)
    await (await reply.submit("ada", "tea", "m1")).result()
    with pytest.raises(TaskFailedError, match="Use a new one"):
        await (await reply.submit("ada", "rum", "m1")).result()
    await (await reply.submit("ada", "rum", "m2")).result()
    assert await Site(reply).answers() == [["tea"], ["rum"]]


async def test_a_turn_gets_its_label_from_its_function_or_declaration(cluster):
    async def by_name(**options):
        given = b'{"conversation": "ada", "text": "tea"}'
        task = await cluster.client.tasks.submit("chats", given, type="reply", **options)
        return await reply.handle(task.task_id).result()

    agent, reply = echoing_chat()
    cluster.work(agent)
    with pytest.raises(TaskFailedError, match="and do not set that label"):
        await by_name(labels={CHAT_LABEL: "bob"})
    await by_name()
    await (await reply.submit("ada", "rum")).result()
    assert await Site(reply).answers() == [["tea"], ["rum"]]


@pytest.mark.parametrize("stops", [True, False])
async def test_a_full_conversation_accepts_the_message_after_a_wait_or_a_stop(cluster, stops):
    agent, reply = echoing_chat()
    site = Site(reply)
    for number in range(MAX_UNFINISHED):
        await site.say(str(number)).sees("start")
    assert "Wait for the answer, or stop it" in (await site.say("tea")).text
    if stops:
        await site.stop()
    else:
        cluster.work(agent)
        await cluster.advance(60)
    await (again := site.say("tea")).sees("start")
    cluster.work(agent)
    assert (await again).shown == ["tea"]
