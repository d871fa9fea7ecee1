"""The outside systems that the agents call. Each scenario clears and then inspects its own."""

import asyncio

from agentnode import service

LATENCY_S = 0.05  # each way


@service
class Service:
    """An HTTP API, such as a bank's, that acts once for each idempotency key."""

    def __init__(self) -> None:
        self.ledger: list = []
        self._keys: set[str] = set()

    def clear(self) -> None:
        self.ledger.clear()
        self._keys.clear()

    def record(self, request, idempotency_key: str | None = None) -> None:
        if idempotency_key is None or idempotency_key not in self._keys:
            self.ledger.append(request)
        if idempotency_key is not None:
            self._keys.add(idempotency_key)

    async def post(self, request, idempotency_key: str | None = None) -> None:
        await asyncio.sleep(LATENCY_S)
        self.record(request, idempotency_key)
        await asyncio.sleep(LATENCY_S)


@service
class Model:
    """A language model, which never gives the same answer twice."""

    def __init__(self) -> None:
        self.prompts: list[str] = []

    def clear(self) -> None:
        self.prompts.clear()

    async def ask(self, prompt: str) -> str:
        self.prompts.append(prompt)
        answer = f"answer {len(self.prompts)} to: {prompt}"
        await asyncio.sleep(2)
        return answer


async def post_once(ctx, system: Service, request, *, key: str) -> None:
    """Call a service as the manual recommends, for the parts of an agent that are correct."""

    async def post(request) -> None:
        await system.post(request, ctx.idempotency_key)

    await ctx.once(post, request, key=key, repeatable=True)
