"""Requests that share a stream: what each is told when the stream ends."""

from __future__ import annotations

import asyncio
import time

import pytest

from coord.client.transport.errors import (
    CoordError,
    DeadlineError,
    OutcomeUnknownError,
    UnavailableError,
)
from coord.client.transport.pending import Pending
from coord.client.transport.stream import CallStream
from coord.pb.stream_pb2 import CallBatch


def written_and_not() -> Pending[str, str]:
    """Request 1 is on its way, request 2 is not written yet."""
    pending: Pending[str, str] = Pending()
    pending.add(1, "first")
    pending.add(2, "second")
    del pending.queue[1]
    return pending


async def end_of(pending: Pending[str, str], number: int, timeout_s: float = 10.0) -> CoordError:
    with pytest.raises(CoordError) as raised:
        await pending.wait(number, timeout_s)
    return raised.value


async def test_only_what_was_not_written_certainly_did_nothing() -> None:
    pending = written_and_not()
    ends = asyncio.gather(end_of(pending, 1), end_of(pending, 2))
    await asyncio.sleep(0)
    pending.end(OutcomeUnknownError("the stream broke", "OUTCOME_UNKNOWN"))
    sent, unsent = await ends
    assert isinstance(sent, OutcomeUnknownError)
    assert isinstance(unsent, UnavailableError)
    assert len(pending) == 0


async def test_the_same_when_time_is_over() -> None:
    pending = written_and_not()
    sent, unsent = await asyncio.gather(end_of(pending, 1, 0.01), end_of(pending, 2, 0.01))
    assert isinstance(sent, DeadlineError)
    assert isinstance(unsent, UnavailableError)


async def test_whoever_gives_up_learns_whether_it_was_written() -> None:
    pending = written_and_not()
    assert pending.drop(1)
    assert not pending.drop(2)
    assert not pending.drop(2)


class SlowChannel:
    """A channel with one stream, whose writes end only once `is_free` is set."""

    def __init__(self):
        self.written, self.is_writing, self.is_free = [], asyncio.Event(), asyncio.Event()

    def stream_stream(self, path):
        return lambda metadata: self

    async def wait_for_connection(self): ...

    def done(self):
        return False

    def cancel(self): ...

    async def read(self):
        await asyncio.Event().wait()

    async def write(self, data):
        batch = CallBatch.FromString(data)
        self.written += [*(call.request for call in batch.calls), *batch.cancelled]
        self.is_writing.set()
        await self.is_free.wait()


async def test_a_call_that_has_failed_as_never_sent_is_not_sent_afterwards():
    channel = SlowChannel()
    stream = CallStream(channel)
    first = asyncio.create_task(stream.call("/m", b"first", 3600, ()))
    await channel.is_writing.wait()

    def stall():
        """Pass the deadline. The loop's next turn then frees the writer and meets the deadline."""
        time.sleep(0.02)
        loop.call_soon(channel.is_free.set)

    loop = asyncio.get_running_loop()
    loop.call_soon(stall)
    with pytest.raises(UnavailableError):
        await stream.call("/m", b"second", 0.01, ())

    await asyncio.sleep(0)
    assert channel.written == [b"first"]
    first.cancel()
    await stream.close(OutcomeUnknownError("closed", "OUTCOME_UNKNOWN"))
