"""Fetches and acknowledgements. Those of one subscription share a request, whoever makes them.

A shared request never waits. A caller that gets nothing from it waits with a request of its own."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.tasks.batching import MAX_BATCH_ITEMS, Batcher
from coord.client.topics.convert import ack_of, deliveries_from, with_values
from coord.client.topics.methods import ACKNOWLEDGE, FETCH
from coord.client.topics.polling import next_wait_ms
from coord.client.topics.types import Delivery
from coord.client.transport.errors import CoordError, StaleFencingTokenError
from coord.client.transport.retry import Deadline, end_of_wait
from coord.pb import topic_pb2 as pb

_ACK_BYTES: Final = 64


class Source(NamedTuple):
    """A subscription of a topic."""

    topic: str
    subscription: str


class _Share(NamedTuple):
    """One caller's part of a fetch. `more` is true if further messages are ready."""

    deliveries: list[Delivery]
    more: bool


# An item is an outcome, whose result says whether it was stale, or a number of messages to fetch,
# whose result is a `_Share`.
_Item = pb.Ack | int


class Deliveries:
    """The fetches and outcomes of one client."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core
        self._batchers: dict[Source, Batcher[_Item, Any]] = {}
        self._callers: Counter[Source] = Counter()

    async def close(self) -> None:
        """Fail the calls that have not been sent."""
        for batcher in list(self._batchers.values()):
            await batcher.close()

    async def fetch(
        self,
        source: Source,
        max_messages: int,
        wait_ms: int | None,
        done: Iterable[Delivery],
        timeout_ms: Duration | None,
    ) -> list[Delivery]:
        """Acknowledge `done`, and return the next deliveries."""
        if not 1 <= max_messages <= MAX_BATCH_ITEMS:
            raise ValueError(f"max_messages must be 1 to {MAX_BATCH_ITEMS}, not {max_messages}")
        end = end_of_wait(wait_ms)
        items: list[_Item] = [*_acks_in(source, done), max_messages]
        while True:
            share: _Share = (await self._ask(source, items, timeout_ms))[-1]
            found = share.deliveries
            if not found and not share.more and wait_ms != 0:
                found = await self._wait(source, max_messages, end, timeout_ms)
            if not found and not share.more:
                return []
            if found := await with_values(self._core, found, timeout_ms):
                return found
            items = [max_messages]

    async def report(
        self, outcomes: Iterable[tuple[Delivery, pb.Ack]], timeout_ms: Duration | None
    ) -> list[Delivery]:
        """Send outcomes, and return the deliveries that were stale."""
        by_source: dict[Source, list[tuple[Delivery, pb.Ack]]] = {}
        for one in outcomes:
            by_source.setdefault(Source(one[0].topic, one[0].subscription), []).append(one)
        stale = []
        for source, pairs in by_source.items():
            for at in range(0, len(pairs), MAX_BATCH_ITEMS):
                part = pairs[at : at + MAX_BATCH_ITEMS]
                results = await self._ask(source, [ack for _, ack in part], timeout_ms)
                stale += [one[0] for one, is_stale in zip(part, results, strict=True) if is_stale]
        return stale

    async def settle(
        self, outcomes: Iterable[tuple[Delivery, pb.Ack]], timeout_ms: Duration | None
    ) -> None:
        """Send outcomes. Raises StaleFencingTokenError if one was stale; the others still count."""
        stale = await self.report(outcomes, timeout_ms)
        if stale:
            first, offsets = stale[0], ",".join(str(one.offset) for one in stale)
            raise StaleFencingTokenError(
                f"the delivery of message {first.offset} of topic {first.topic!r} is no longer "
                "valid: its ack wait expired, or it was already settled; if processing is slow, "
                "call extend or raise ack_wait_ms",
                "STALE_FENCING_TOKEN",
                {"offsets": offsets, "subscription": first.subscription, "topic": first.topic},
            )

    async def _ask(self, source: Source, items: list[_Item], timeout_ms: Duration | None) -> Any:
        deadline = self._core.deadline(timeout_ms)
        batcher = self._batchers.get(source)
        if batcher is None:
            batcher = self._batchers[source] = Batcher(partial(self._send, source))
        self._callers[source] += 1
        try:
            return await batcher.ask(items, len(items) * _ACK_BYTES, deadline)
        finally:
            self._callers[source] -= 1
            if not self._callers[source]:
                del self._callers[source], self._batchers[source]

    async def _send(self, source: Source, items: Sequence[_Item], deadline: Deadline) -> list[Any]:
        acks = [one for one in items if not isinstance(one, int)]
        wanted = min(sum([one for one in items if isinstance(one, int)]), MAX_BATCH_ITEMS)
        fields: dict[str, Any] = {**source._asdict(), "acks": acks}
        write = self._core.writer.write
        if not wanted:
            done = await write(
                ACKNOWLEDGE, lambda header: pb.AcknowledgeRequest(header=header, **fields), deadline
            )
            stale = set(done.stale)
            return [position in stale for position in range(len(acks))]
        fields.update(max_messages=wanted, accept_pointers=True)
        reply = await write(
            FETCH, lambda header: pb.FetchRequest(header=header, **fields), deadline
        )
        return _results(items, deliveries_from(*source, reply), set(reply.stale), reply.more)

    async def _wait(
        self, source: Source, max_messages: int, end: Deadline | None, timeout_ms: Duration | None
    ) -> list[Delivery]:
        while wait_ms := next_wait_ms(end):
            deadline = self._core.deadline(timeout_ms, wait_ms=wait_ms)
            build = partial(_waiting_fetch, source, max_messages, wait_ms)
            try:
                reply = await self._core.writer.write(FETCH, build, deadline, wait_ms=wait_ms)
            except CoordError as error:
                if error.reason != "SEQUENCE_FORGOTTEN":
                    raise
                continue  # a busy client has given up the sequence of this wait
            if reply.deliveries:
                return deliveries_from(*source, reply)
        return []


def _waiting_fetch(source: Source, max_messages: int, wait_ms: int, header: Any) -> pb.FetchRequest:
    return pb.FetchRequest(
        header=header,
        max_messages=max_messages,
        wait_ms=wait_ms,
        accept_pointers=True,
        **source._asdict(),
    )


def _acks_in(source: Source, done: Iterable[Delivery]) -> list[pb.Ack]:
    acks = []
    for one in done:
        if (one.topic, one.subscription) != source:
            raise ValueError(
                f"`ack` has a delivery of subscription {one.subscription!r} of topic "
                f"{one.topic!r}, but the fetch is for another: use topics.ack for it"
            )
        acks.append(ack_of(one))
    return acks


def _results(
    items: Sequence[_Item], deliveries: list[Delivery], stale: set[int], more: bool
) -> list[Any]:
    results: list[Any] = []
    acks = taken = 0
    for item in items:
        if isinstance(item, int):
            results.append(_Share(deliveries[taken : taken + item], more))
            taken += item
        else:
            results.append(acks in stale)
            acks += 1
    return results
