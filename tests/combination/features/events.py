"""The queue publishes its events, and a subscriber on another queue receives them."""

from collections import Counter
from contextlib import suppress

from agentnode import WaitTimeoutError
from tests.combination.parts import Feature
from tests.combination.world import QUEUE


class Events(Feature):
    """Each run asks for an approval that expires, so every case has events."""

    name = "events"
    impossible = {"hedge": "a hedged task may not ask for an approval"}

    async def prepare(self):
        self.received = {}
        await self.client.queues.configure(QUEUE, events_topic="events")

    def declare(self, program):
        @program.agent.subscribe("events", queue="notifiers", subscription="all")
        async def notify(event: dict) -> None:
            self.received[event["id"]] = event

    async def between_calls(self, ctx, program, answer):
        with suppress(WaitTimeoutError):
            await ctx.approve("nod", answer.drafts[0], timeout_ms=1_000)

    def counts(self, kind: str) -> Counter:
        """Return how many events of a kind each task has."""
        events = [one for one in self.received.values() if one["kind"] == kind]
        return Counter(one["task_id"] for one in events if "task_id" in one)

    async def took_effect(self):
        return bool(self.counts("approval.pending"))
