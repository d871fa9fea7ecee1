"""A run of twenty children that call a model and a tool, with a ledger of every real call."""

from __future__ import annotations

import asyncio
import json
from collections import Counter

from agentnode import Agent, Context, Node, Retry, service
from coord.integrations.usage import charge_usage

TOPICS = [f"topic {number}" for number in range(20)]
ANSWERS = [f"notes on {topic}" for topic in TOPICS]


@service
class FanOut:
    """The model's next reply about each topic in `malformed` is cut off, and the tool fails for
    those in `down`. With `notifies`, an effect precedes the parsing of the reply."""

    def __init__(self, *, notifies: bool = False) -> None:
        self.agent = agent = Agent(queue="research", record_inputs=True)
        self.ledger: Counter[tuple[str, str]] = Counter()
        self.malformed: set[str] = set()
        self.down: set[str] = set()

        def search(query: str) -> str:
            self.ledger["search", query] += 1
            if query in self.down:
                raise ConnectionError("the index is down")
            return f"notes on {query}"

        def notify(topic: str) -> None:
            self.ledger["notify", topic] += 1

        @agent.task(retry=Retry(1))
        async def research(ctx: Context, topic: str) -> str:
            async def ask_model(topic: str) -> str:
                self.ledger["model", topic] += 1
                usage = {"input_tokens": 900, "output_tokens": 20}
                charge_usage(ctx, None, usage, model="claude-sonnet-4-5")
                reply = json.dumps({"tool": "search", "query": topic})
                is_cut = topic in self.malformed
                self.malformed.discard(topic)
                return reply[:-5] if is_cut else reply

            reply = await ctx.step(ask_model, topic)
            if notifies:
                await ctx.once(notify, topic, key="notify")
                await ctx.step(len, reply)
            return await ctx.step(search, json.loads(reply)["query"])

        @agent.task(retry=Retry(1))
        async def report(ctx: Context, topics: list[str]) -> list[str]:
            return await asyncio.gather(*[ctx.call(research, topic) for topic in topics])

        @agent.workflow()
        def pipeline(topics: list[str]) -> Node[list[str]]:
            return report.node(topics)

        @agent.task(retry=Retry(1))
        async def publish(ctx: Context, topics: list[str]) -> list[str]:
            try:
                return await ctx.call(pipeline, topics)
            except Exception:
                raise RuntimeError("nothing to publish") from None

        self.research, self.report = research, report
        self.pipeline, self.publish = pipeline, publish

    def repeated(self) -> dict[tuple[str, str], int]:
        """Return the calls that were made more than once."""
        return {call: count for call, count in self.ledger.items() if count > 1}
