"""A topic with publishers, a reader, and consumers that share an ordered subscription.

Half of the messages have an ID, and are published again after an unknown outcome or on purpose. The
others rely on the client's own retries. Some are large enough for the value store. Consumers
acknowledge most deliveries, fail some, and ignore a few.
"""

from __future__ import annotations

import asyncio
import itertools
import random
from collections.abc import Sequence
from functools import partial
from typing import Any, ClassVar, Final

from chaos.checkers.topics import ACK, FETCH, LAG, NACK, PUBLISH, READ, READ_ALL
from chaos.histories.recorder import Process
from chaos.stores.ports import StoreClient
from chaos.workloads.base import Surroundings, Workload, WorkloadOptions
from coord.client import Delivery, TopicMessage

SUBSCRIPTION: Final = "consumers"
KEYS: Final = ("", *(f"k{number}" for number in range(12)))
ACK_WAIT_MS: Final = 600
WAIT_MS: Final = 200
LARGE_BYTES: Final = 1_500
REPEAT_SHARE: Final = 0.2
FATES: Final = {"ack": 0.88, "nack": 0.1, "ignore": 0.02}


class TopicsWorkload(Workload):
    """Of six clients, two publish, three consume and one reads."""

    name: ClassVar[str] = "topics"
    checker: ClassVar[str] = "topic"

    def __init__(self, options: WorkloadOptions, seed: int) -> None:
        super().__init__(options, seed)
        self._topic = f"{options.prefix}chaos"
        self._numbers = itertools.count()

    async def prepare(self, around: Surroundings) -> None:
        async with around.connect(f"{self.name}-first") as client:
            await client.topics.subscribe(
                self._topic,
                SUBSCRIPTION,
                ack_wait_ms=ACK_WAIT_MS,
                max_deliveries=0,
                backoff_ms=10,
                max_backoff_ms=100,
                ordered=True,
            )

    async def run_client(self, number: int, rng: random.Random, around: Surroundings) -> None:
        process, next_offset = self.process(around), 1
        async with around.connect(f"{self.name}-{number}") as client:
            while not around.stopping.is_set():
                if number % 3 == 0:
                    await self._publish(client, process, rng, around)
                elif number % 6 == 5:
                    next_offset += await self._read(next_offset, client, process)
                else:
                    for delivery in await self._fetch(rng.randint(1, 8), client, process):
                        (fate,) = rng.choices(list(FATES), list(FATES.values()))
                        await self._settle(fate, delivery, client, process)
                await around.rest(self.pause_s(rng))

    async def finish(self, around: Surroundings) -> None:
        """Drain the subscription, and read the whole topic."""
        process, loop = self.process(around), asyncio.get_running_loop()
        async with around.connect(f"{self.name}-final") as client:

            async def lag() -> int:
                return (await client.topics.get(self._topic)).subscriptions[0].lag

            async def everything() -> list[TopicMessage]:
                found = list((page := await client.topics.read(self._topic, 1)).messages)
                while page.more:
                    page = await client.topics.read(self._topic, page.next_offset, limit=1_000)
                    found += page.messages
                return found

            lowest, progress_at = None, loop.time()
            while loop.time() - progress_at < self.options.stuck_after_s:
                left = await process.call("look", None, None, lag, read_only=True)
                if left == 0:
                    break
                if left is not None and (lowest is None or left < lowest):
                    lowest, progress_at = left, loop.time()
                for delivery in await self._fetch(100, client, process):
                    await self._settle("ack", delivery, client, process)
            await process.call(LAG, None, True, lag, read_only=True)
            await process.call(
                READ_ALL,
                None,
                1,
                everything,
                shown=_shown,
                read_only=True,
                allowance_s=self.options.stuck_after_s,
            )

    async def _publish(
        self, client: StoreClient, process: Process, rng: random.Random, around: Surroundings
    ) -> None:
        name, key = f"m{next(self._numbers)}", rng.choice(KEYS)
        message_id = rng.choice(("", name))
        publish = partial(
            client.topics.publish, self._topic, _value_of(name), key=key, message_id=message_id
        )
        while not around.stopping.is_set():
            done = await process.call(
                PUBLISH, None, [name, key], publish, shown=lambda published: published.offset
            )
            if not message_id or (done is not None and rng.random() >= REPEAT_SHARE):
                return
            await around.rest(self.pause_s(rng))

    async def _read(self, offset: int, client: StoreClient, process: Process) -> int:
        """Return the number of messages read."""
        page = await process.call(
            READ,
            None,
            offset,
            lambda: client.topics.read(self._topic, offset, wait_ms=WAIT_MS),
            shown=lambda found: _shown(found.messages),
            read_only=True,
            allowance_s=WAIT_MS / 1_000,
        )
        return 0 if page is None else len(page.messages)

    async def _fetch(self, count: int, client: StoreClient, process: Process) -> list[Delivery]:
        found = await process.call(
            FETCH,
            None,
            None,
            lambda: client.topics.fetch(self._topic, SUBSCRIPTION, count, wait_ms=WAIT_MS),
            shown=lambda deliveries: [[*_row(one), one.attempt] for one in deliveries],
            allowance_s=WAIT_MS / 1_000,
        )
        return found or []

    async def _settle(
        self, fate: str, delivery: Delivery, client: StoreClient, process: Process
    ) -> None:
        if fate == "ack":
            await process.call(ACK, None, delivery.offset, lambda: client.topics.ack(delivery))
        elif fate == "nack":
            await process.call(NACK, None, delivery.offset, lambda: client.topics.nack(delivery))


def _value_of(name: str) -> bytes:
    word = f"{name} ".encode()
    return word * (LARGE_BYTES // len(word)) if name.endswith(("0", "5")) else word


def _row(message: TopicMessage) -> list[Any]:
    name = message.value.partition(b" ")[0].decode(errors="replace")
    is_intact = message.value == _value_of(name)
    return [message.offset, name if is_intact else f"a damaged {name[:20]}", message.key]


def _shown(messages: Sequence[TopicMessage]) -> list[list[Any]]:
    return [_row(one) for one in messages]
