"""A conversation that grows by 2 KB a turn, fails once at its end, and resumes.

It prints its costs as JSON. A sampling profiler separates the SDK's CPU time from the framework's.
Memory is the growth of the whole process's peak, after a short conversation has warmed it up."""

from __future__ import annotations

import asyncio
import gc
import json
import random
import resource
import selectors
import signal
import sys
import time
from types import FrameType
from typing import Any, ClassVar

from agentnode import Agent, Context, Retry

_WORDS = [random.Random(n).randbytes(1 + n % 4).hex() for n in range(2_000)]
_SDK = ("agentnode.", "coord.")
# LangGraph's serializer is not listed, so it counts as part of the saver that calls it.
_OTHERS = (
    "__main__",
    "pydantic_ai",
    "pydantic_graph",
    "agents.",
    "langgraph.pregel",
    "langgraph._",
)
_SAMPLE_S = 0.002
_LAST_TURNS = 24  # two rounds of the saver's retention

agent = Agent(strict=True)  # so that an older checkout follows the same replay rules


class Meter(selectors.DefaultSelector):
    """`own_s` is the SDK's CPU time, and `stall_s` the most of it in one iteration of the loop
    that has this selector."""

    own_s = 0.0

    def reset(self) -> None:
        self.own_s = self.stall_s = self._at_iteration_s = 0.0
        self._sampled_s = time.process_time()

    def sample(self, _signal: int, frame: FrameType | None) -> None:
        before_s, self._sampled_s = self._sampled_s, time.process_time()
        while frame and not str(frame.f_globals.get("__name__")).startswith(_SDK + _OTHERS):
            frame = frame.f_back
        is_loop = frame is None or frame.f_back is None
        if is_loop or (frame and frame.f_globals["__name__"].startswith(_SDK)):
            self.own_s += self._sampled_s - before_s
        self.stall_s = max(self.stall_s, self.own_s - self._at_iteration_s)

    def select(self, timeout: float | None = None) -> Any:
        self._at_iteration_s = self.own_s
        return super().select(timeout)


class Script:
    """The model. `requests` has the SDK's and the total CPU time at each of its requests."""

    turns = 0
    meter = Meter()
    requests: ClassVar[list[tuple[float, float]]] = []
    written_bytes = 0

    @classmethod
    def next_call(cls) -> str:
        """Return the ID of the next tool call, or "" at the end."""
        cls.requests.append((cls.meter.own_s, time.process_time()))
        if len(cls.requests) == cls.turns + 1:
            raise RuntimeError("the planned failure")
        return f"call-{len(cls.requests)}" if len(cls.requests) <= cls.turns else ""


def prose() -> str:
    return " ".join(random.choices(_WORDS, k=200))[:1_000]


async def search(query: str) -> str:
    return prose()


async def ask(messages: list[Any]) -> dict[str, Any]:
    function = {"name": "search", "arguments": prose()}
    call = {"id": Script.next_call(), "type": "function", "function": function}
    return {"role": "assistant", "tool_calls": [call]}


async def dicts(ctx: Context, convert: Any = dict) -> None:
    messages = [{"role": "user", "content": "begin"}]
    while (call := (reply := await ctx.step(ask, messages))["tool_calls"][0])["id"]:
        found = await ctx.step(search, call["function"]["arguments"])
        messages += convert(reply), {"role": "tool", "tool_call_id": call["id"], "content": found}


async def objects(ctx: Context) -> None:
    from openai.types.chat import ChatCompletionMessage

    await dicts(ctx, ChatCompletionMessage.model_validate)


async def pydantic_ai(ctx: Context) -> None:
    import pydantic_ai as ai
    from pydantic_ai.models.function import FunctionModel

    from coord.integrations.pydantic_ai import CoordDurability

    async def model(messages: Any, info: Any) -> Any:
        call = Script.next_call()
        part = ai.ToolCallPart("search", {"query": prose()}, call) if call else ai.TextPart("end")
        return ai.ModelResponse([part], usage=ai.RequestUsage(input_tokens=1))

    desk = ai.Agent(
        FunctionModel(model), name="desk", tools=[search], capabilities=[CoordDurability()]
    )
    await desk.run("begin", usage_limits=ai.UsageLimits(request_limit=None))


async def openai_agents(ctx: Context) -> None:
    import agents
    from openai.types.responses import Response

    from coord.integrations.openai_agents import run_agent

    class Model(agents.Model):  # type: ignore[misc]
        stream_response = None

        async def get_response(self, **_: Any) -> Any:
            text = {"type": "output_text", "text": "end", "annotations": []}
            item = {"type": "message", "id": "m", "role": "assistant", "content": [text]}
            if call := Script.next_call():
                query = json.dumps({"query": prose()})
                item = {
                    "type": "function_call",
                    "name": "search",
                    "arguments": query,
                    "call_id": call,
                }
            return agents.ModelResponse(
                Response.construct(output=[item]).output, agents.Usage(), None
            )

    desk = agents.Agent(name="desk", model=Model(), tools=[agents.function_tool(search)])
    await run_agent(desk, "begin", max_turns=Script.turns + 2)


async def langgraph(ctx: Context) -> None:
    from langgraph.graph import END, START, MessagesState, StateGraph

    from coord.integrations.langgraph import CoordSaver, run_graph

    async def model(state: Any) -> Any:
        return {"messages": [("ai", prose() if Script.next_call() else "")]}

    async def tool(state: Any) -> Any:
        return {"messages": [("user", prose())]}

    async def route(state: Any) -> Any:
        return "tool" if state["messages"][-1].content else END

    graph = StateGraph(MessagesState).add_sequence([tool, model]).add_edge(START, "tool")
    graph.add_conditional_edges("model", route)
    saver = CoordSaver(incremental=True)
    await run_graph(ctx, graph.compile(saver), {"messages": []}, config={"recursion_limit": 10**6})


def count_writes(client: Any) -> None:
    """Add up the blobs and the values of keys, including those that are deleted later."""
    put, txn = type(client.blobs).put, type(client.kv).txn

    def counted_put(self: Any, name: str, data: bytes, **options: Any) -> Any:
        Script.written_bytes += len(data)
        return put(self, name, data, **options)

    def counted_txn(self: Any, compare: Any, changes: Any, *rest: Any, **options: Any) -> Any:
        Script.written_bytes += sum(len(getattr(one, "value", "")) for one in changes)
        return txn(self, compare, changes, *rest, **options)

    type(client.blobs).put, type(client.kv).txn = counted_put, counted_txn


@agent.task(retry=Retry(2, backoff_initial_ms=1))
async def converse(ctx: Context, kind: str) -> None:
    await globals()[kind](ctx)


def peak_mb() -> float:
    unit = 1 if sys.platform == "darwin" else 1_024
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit / 1e6


async def main(kind: str, turns: int) -> None:
    async with agent.serve() as client:
        count_writes(client)
        for Script.turns in 3, turns:
            gc.freeze()  # a full collection of the imported modules would count as a stall
            Script.requests, before_mb = [], peak_mb()
            Script.meter.reset()
            signal.signal(signal.SIGPROF, Script.meter.sample)
            signal.setitimer(signal.ITIMER_PROF, _SAMPLE_S, _SAMPLE_S)
            try:
                await (await converse.submit(kind)).result()
            finally:
                signal.setitimer(signal.ITIMER_PROF, 0)
    *last, failed, resumed = Script.requests[-_LAST_TURNS - 2 :]
    figures = {"stall ms": Script.meter.stall_s * 1e3, "memory MB": peak_mb() - before_mb}
    for at, whose in enumerate(("SDK", "total")):
        figures[f"resume ms, {whose}"] = (resumed[at] - failed[at]) * 1e3
        figures[f"turn ms, {whose}"] = (failed[at] - last[0][at]) * 1e3 / len(last)
    if kind == "langgraph":
        figures["written MB"] = Script.written_bytes / 1e6
    print(json.dumps(figures))


if __name__ == "__main__":
    with asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(Script.meter)) as runner:
        runner.run(main(sys.argv[1], int(sys.argv[2])))
