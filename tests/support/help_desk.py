"""One help desk, built as a plain handler and with each framework, on a provider that rejects the
conversations that real ones reject."""

import asyncio
import base64
import json
from contextlib import nullcontext

import agents
import httpx2
import pydantic_ai
from langchain_core.messages import AIMessage
from langchain_openai import ChatOpenAI
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition
from langgraph.types import interrupt
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from agentnode import Agent, ApprovalRejectedError, Retry, service
from coord.integrations.chat import Draft, browser_tool, call_tool, chat_task, emit_reasoning
from coord.integrations.chat.attachments import Upload
from coord.integrations.chat.conversation import Decision
from coord.integrations.chat.posting import Message, post
from coord.integrations.openai_agents import CoordSession
from coord.integrations.pydantic_ai import CoordDurability
from tests.support.model_api import BASE_URL, openai_client

STATEFUL = ["openai_session", "langgraph_thread"]
FRAMEWORKS = ["pydantic_ai", "openai_agents", "langgraph", *STATEFUL]
KINDS = ["plain", *FRAMEWORKS]
SECRET, REFUSAL = "4711", "I cannot say."
TOOLS = {"order": "lookup", "buy": "buy", "where": "locate"}  # by the user's message
TOOLS["all"] = "buy locate locate"  # in one response, which only the frameworks handle
PNG = Upload("image/png", b"\x89PNG\r\n\x1a\n" + bytes(range(256)) * 800, "a.png")
PDF = Upload("application/pdf", b"%PDF-1.4\n" + bytes(range(255, -1, -1)) * 800, "a.pdf")
CUT_PDF = Upload("application/pdf", b"%PDF-1.4 cut", "cut.pdf")  # which the provider refuses


class BlockedError(Exception):
    pass


@browser_tool
def locate(unit: str = "km") -> dict:
    """Return where the user is."""


def text_in(message):
    content = message.get("content") or ""
    return content if isinstance(content, str) else "".join(one.get("text", "") for one in content)


def fault_in(messages):
    waiting = set()
    for one in messages:
        if one["role"] == "tool":
            if one["tool_call_id"] not in waiting:
                return "a result without its call"
            waiting.remove(one["tool_call_id"])
        elif waiting:
            break
        elif not one.get("content") and not one.get("tool_calls"):
            return "an empty message"
        else:
            waiting = {call["id"] for call in one.get("tool_calls") or ()}
    return "a call without its result" if waiting else ""


class Reasoner(ChatOpenAI):
    """Keeps `reasoning_content`, as the packages of the providers that send it do."""

    def _convert_chunk_to_generation_chunk(self, chunk, *rest):
        found = super()._convert_chunk_to_generation_chunk(chunk, *rest)
        if text := chunk["choices"][0]["delta"].get("reasoning_content"):
            found.message.additional_kwargs["reasoning_content"] = text
            found.message.response_metadata.pop("model_provider", None)
        return found


@service
class Desk:
    """With `guarded`, a check that takes a minute rejects the secret. The handler then refuses in
    its own words, unless `catches` is false. `run` wraps the call of the agent."""

    def __init__(self, cluster, kind, *, guarded=False, catches=True, run=None, **options):
        self.client, self.kind, self.guarded = cluster.client, kind, guarded
        self.prompts, self.faults, self.looked_up = [], [], asyncio.Event()
        self.judging, self.reasons = asyncio.Event(), options.get("show_reasoning", False)
        self.transport = httpx2.MockTransport(self.complete)
        history = options.pop("history", 50)
        agent, family = Agent(record_inputs=True), kind.partition("_")[0]
        self.assistant = getattr(self, f"with_{family}")()

        async def answer(ctx, turn):
            if kind == "plain":
                return await self.assistant(ctx, turn)
            own = {"thread_id": turn.conversation} if kind == "langgraph_thread" else {}
            if kind == "openai_session":
                own = {"session": CoordSession(turn.conversation)}
            return await turn.run(self.assistant, **own, **options)

        @chat_task(
            agent,
            conversations="reply",
            user_approvals=["buy", "interrupt"],
            history=history,
            retry=Retry(2),
        )
        async def reply(ctx, turn):
            try:
                await (run(ctx, turn, answer) if run else answer(ctx, turn))
            except BlockedError, agents.AgentsException:
                if not catches:
                    raise
                return REFUSAL

        self.task, self.workers = reply, cluster.work(agent)

    # ---- the user

    async def open(self):
        return await self.task._chat.open(self.client, "ada")

    async def send(self, text, *files, name="", intent="send"):
        async def task():
            return self.task

        return await post(
            await self.open(), Message(name or text, text, files, intent), "ada", task
        )

    async def follow(self, turn):
        """Return the turn once it has ended or needs the user. `states` has what came before."""
        self.states = [one async for one in (await self.open()).follow(turn)]
        return self.states[-1]

    async def say(self, *args, **options):
        return await self.follow(await self.send(*args, **options))

    async def sees(self, turn, text):
        async for state in (await self.open()).follow(turn):
            if any(one.kind == "text" and text in one.value for one in state.parts):
                return
        raise AssertionError(f"the turn ended without {text!r}")

    async def stop(self, turn):
        await (await self.open()).stop(turn)
        return await self.follow(turn)

    async def answer(self, turn, reason="", approved=True):
        decisions = [Decision(one.approval, approved, reason) for one in turn.asking]
        await (await self.open()).decide(decisions, "ada")
        return await self.follow(turn)

    @property
    def told(self):
        """The texts of the last prompt."""
        return [text.strip() for one in self.prompts[-1] if (text := text_in(one))]

    @property
    def attached(self):
        """The files of the last prompt."""
        parts = [
            p
            for one in self.prompts[-1]
            if type(one.get("content")) is list
            for p in one["content"]
        ]
        urls = [one["image_url"]["url"] for one in parts if one["type"] == "image_url"]
        urls += [one["file"]["file_data"] for one in parts if one["type"] == "file"]
        return [base64.b64decode(one.partition(";base64,")[2]) for one in urls]

    # ---- the provider

    def complete(self, request):
        messages = json.loads(request.content)["messages"]
        self.prompts.append(messages)
        if fault := fault_in(messages):
            self.faults.append(fault)
            return httpx2.Response(400, json={"error": {"message": fault}})
        if base64.b64encode(CUT_PDF.data) in request.content:
            return httpx2.Response(400, json={"error": {"message": "the file is damaged"}})
        last, number = text_in(messages[-1]), len(self.prompts)
        text, tool = (
            {"code": f"It is {SECRET} today."}.get(last, f"Answer {number}."),
            TOOLS.get(last),
        )
        if "Do not tell" in last:
            text = REFUSAL
        deltas = [{"role": "assistant", "reasoning_content": f"Hmm, {text}"}]
        deltas += [{"content": f"{word} "} for word in ("One moment." if tool else text).split()]
        for index, name in enumerate((tool or "").split()):
            call = {"index": index, "id": f"call{number + 100 * index}", "type": "function"}
            deltas.append({"tool_calls": [{**call, "function": {"name": name, "arguments": "{}"}}]})
        header = {"id": f"c{number}", "created": 1, "model": "test"}

        async def events():
            for choice in [
                *({"delta": one} for one in deltas),
                {"delta": {}, "finish_reason": "stop"},
            ]:
                chunk = {"object": "chat.completion.chunk", "choices": [{"index": 0, **choice}]}
                yield f"data: {json.dumps(header | chunk)}\n\n".encode()
                await asyncio.sleep(1)

        return httpx2.Response(200, headers={"content-type": "text/event-stream"}, content=events())

    # ---- the application

    async def lookup(self) -> str:
        """Find the order."""
        self.looked_up.set()
        await asyncio.sleep(60)
        return "shipped"

    async def buy(self) -> str:
        """Place an order."""
        return "bought"

    async def rejects(self, text):
        self.judging.set()
        await asyncio.sleep(60)
        return SECRET in text

    def with_plain(self):
        client = openai_client(self.transport)

        async def answer(ctx, turn):
            async def ask(number):
                create, text, tool = client.chat.completions.create, "", ""
                async for chunk in await create(model="test", messages=messages, stream=True):
                    delta = chunk.choices[0].delta
                    if self.reasons:
                        emit_reasoning(ctx, getattr(delta, "reasoning_content", ""))
                    ctx.emit(delta.content or "")
                    text += delta.content or ""
                    tool = delta.tool_calls[0].function.name if delta.tool_calls else tool
                return text, tool

            messages = turn.messages
            while True:
                with Draft(ctx) if self.guarded else nullcontext():
                    text, tool = await ctx.step(ask, len(messages), key=f"ask {len(messages)}")
                    if not tool and self.guarded and await self.rejects(text):
                        raise BlockedError
                if not tool:
                    return
                try:
                    if tool == "buy":
                        await ctx.approve("buy", {})
                    result = await call_tool(
                        ctx, locate if tool == "locate" else getattr(self, tool)
                    )
                except ApprovalRejectedError as error:
                    result = error.reason
                call = {
                    "id": "c",
                    "type": "function",
                    "function": {"name": tool, "arguments": "{}"},
                }
                messages.append({"role": "assistant", "content": text, "tool_calls": [call]})
                messages.append(
                    {"role": "tool", "tool_call_id": "c", "content": json.dumps(result)}
                )

        return answer

    def with_pydantic(self):
        provider = OpenAIProvider(openai_client=openai_client(self.transport))
        assistant = pydantic_ai.Agent(
            OpenAIChatModel("test", provider=provider),
            name="desk",
            tools=[self.lookup, locate, pydantic_ai.Tool(self.buy, requires_approval=True)],
            capabilities=[CoordDurability(stream=True)],
        )

        async def check(output: str) -> str:
            if await self.rejects(output):
                raise BlockedError
            return output

        if self.guarded:
            assistant.output_validator(check)
        return assistant

    def with_openai(self):
        @agents.output_guardrail
        async def check(context, agent, output):
            return agents.GuardrailFunctionOutput(None, await self.rejects(output))

        tool = agents.function_tool
        return agents.Agent(
            name="desk",
            model=agents.OpenAIChatCompletionsModel("test", openai_client(self.transport)),
            tools=[tool(self.lookup), tool(locate), tool(self.buy, needs_approval=True)],
            output_guardrails=[check] if self.guarded else [],
        )

    def with_langgraph(self, guard=None, state=MessagesState):
        http = httpx2.AsyncClient(transport=self.transport)
        model = Reasoner(
            model="test", base_url=BASE_URL, api_key="dummy", max_retries=0, http_async_client=http
        )

        async def think(state):
            return {"messages": [await model.ainvoke(state["messages"])]}

        async def buy() -> str:
            """Place an order."""
            return await self.buy() if interrupt("Buy?") else "denied"

        async def check(state):
            last = state["messages"][-1]
            if (
                isinstance(last, AIMessage)
                and not last.tool_calls
                and await self.rejects(last.text)
            ):
                raise BlockedError

        async def route(state):
            return tools_condition(state)

        graph = StateGraph(state).add_node(think).add_edge(START, "think")
        graph.add_node("tools", ToolNode([self.lookup, locate, buy])).add_edge("tools", "think")
        if self.guarded or guard:
            graph.add_node("check", guard or check).add_edge("think", "check")
        return graph.add_conditional_edges(
            "check" if "check" in graph.nodes else "think", route
        ).compile()


def shown(turn):
    """Return an answer as texts, (name, state, output) for calls, and the kinds of other parts."""
    return [
        (one.name, one.state, one.output)
        if one.kind == "tool"
        else one.value.strip()
        if one.kind == "text"
        else (one.name or one.kind,)
        for one in turn.parts
    ]
