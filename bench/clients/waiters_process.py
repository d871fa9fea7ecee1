"""A client process with very many waiters for one lock, which speaks JSON lines.

Its first input line is the plan (`Plan`). It holds the lock in one session, and lets the waiters
queue for it in another. It writes `queued` once all wait, and `ended` once all have their answers.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any

import grpc.aio

from coord.client import Client
from coord.pb import common_pb2, lock_pb2
from coord.pb import stream_pb2 as pb
from coord.security.channels import aio_channel

PATH = "/coord.v1.Stream/Calls"
ACQUIRE = "/coord.v1.Locks/Acquire"
WAITERS_A_STREAM = 5_000
CALLS_A_MESSAGE = 100


@dataclass(frozen=True, slots=True)
class Plan:
    """The plan of the process.

    All waits end together, `wait_s` after the start. The session of the waiters is closed
    `close_session_after_s` after all wait; 0 means not before their waits are over.
    """

    endpoint: str
    lock: str
    waiters: int
    wait_s: float
    close_session_after_s: float = 0.0


def say(**message: Any) -> None:
    print(json.dumps(message), flush=True)


async def run(plan: Plan) -> None:
    began = time.monotonic()
    # On a busy machine, a request can queue behind thousands of others for a long time.
    connect = partial(Client, plan.endpoint, timeout_ms=120_000)
    async with connect() as holder, connect() as waiting:
        if await holder.locks.acquire(plan.lock) is None:
            raise RuntimeError("the lock is not free")
        session_id = await waiting.open_session()
        async with aio_channel(plan.endpoint) as channel:
            streams = [
                asyncio.create_task(wait_on_stream(channel, plan, session_id, numbers, began))
                for numbers in split(plan.waiters)
            ]
            await all_queued(holder, plan, streams)
            say(queued=time.monotonic() - began)
            if plan.close_session_after_s:
                await asyncio.sleep(plan.close_session_after_s)
                await holder.sessions.close(session_id)
            await asyncio.gather(*streams)
            say(ended=time.monotonic() - began)


def split(waiters: int) -> Iterator[range]:
    for first in range(0, waiters, WAITERS_A_STREAM):
        yield range(first, min(first + WAITERS_A_STREAM, waiters))


async def all_queued(client: Client, plan: Plan, streams: list[asyncio.Task[None]]) -> None:
    while not any(stream.done() for stream in streams):
        info = await client.locks.get(plan.lock)
        if info is not None and info.waiter_count >= plan.waiters:
            return
        await asyncio.sleep(0.1)
    raise RuntimeError("the waits ended before all waiters had queued")


async def wait_on_stream(
    channel: grpc.aio.Channel, plan: Plan, session_id: int, numbers: range, began: float
) -> None:
    stream: Any = channel.stream_stream(PATH)()
    for first in range(numbers.start, numbers.stop, CALLS_A_MESSAGE):
        some = range(first, min(first + CALLS_A_MESSAGE, numbers.stop))
        left_ms = max(1, int((plan.wait_s - (time.monotonic() - began)) * 1_000))
        batch = pb.CallBatch(calls=[call(plan, session_id, one, left_ms) for one in some])
        await stream.write(batch.SerializeToString())
    answered = 0
    while answered < len(numbers):
        data = await stream.read()
        if data is grpc.aio.EOF:
            raise RuntimeError("the stream ended early")
        answered += len(pb.AnswerBatch.FromString(data).answers)
    await stream.done_writing()


def call(plan: Plan, session_id: int, number: int, wait_ms: int) -> pb.StreamCall:
    request = lock_pb2.AcquireLockRequest(
        header=common_pb2.RequestHeader(session_id=session_id),
        name=plan.lock,
        holder=f"waiter-{number}",
        wait_ms=wait_ms,
    )
    return pb.StreamCall(id=number + 1, method=ACQUIRE, request=request.SerializeToString())


def main() -> None:
    try:
        asyncio.run(run(Plan(**json.loads(sys.stdin.readline()))))
    except Exception as error:
        say(error=f"{type(error).__name__}: {error}")
        raise


if __name__ == "__main__":
    main()
