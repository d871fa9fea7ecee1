"""A process that holds watches, writes, or grants leases through etcd's protocol, so that the same
client measures both systems. It speaks JSON lines.

The first input line is the `Plan`. The process writes `ready` when it is set up, begins on the next
input line, and writes its figures as `done`. Each value is the time at which it was written, on the
clock that all processes of a machine share.
"""

from __future__ import annotations

import asyncio
import gc
import json
import sys
import time
from dataclasses import dataclass
from typing import Any

import uvloop

from bench.harness.job import latency_figures
from coord.client import Client
from coord.pb import etcd_rpc_pb2 as pb
from coord.pb import etcd_rpc_pb2_grpc as stubs
from coord.security.channels import aio_channel

_OPTIONS = (("grpc.max_receive_message_length", -1), ("grpc.use_local_subchannel_pool", 1))
_DRAIN_S = 1.0
_GRANTERS = 256
_PROBE = 200  # leases that estimate the rate of grants


@dataclass(frozen=True, slots=True)
class Plan:
    """`role` names a function below. `count` watches are spread over `streams`, or `count` leases
    are granted. `per_second` limits the writer; 0 means that it waits only for each response."""

    role: str
    endpoint: str
    key: str
    count: int = 0
    streams: int = 0
    seconds: float = 0.0
    per_second: float = 0.0


def say(**message: Any) -> None:
    print(json.dumps(message), flush=True)


async def _ready() -> None:
    say(ready=True)
    await asyncio.to_thread(sys.stdin.readline)


async def _open_watches(channel: Any, plan: Plan, *, same_key: bool) -> list[Any]:
    watch = stubs.WatchStub(channel).Watch  # type: ignore[no-untyped-call]
    streams = [watch() for _ in range(plan.streams)]

    async def create(first: int) -> None:
        for number in range(first, plan.count, plan.streams):
            key = plan.key if same_key else f"{plan.key}/{number}"
            request = pb.WatchCreateRequest(key=key.encode())
            await streams[first].write(pb.WatchRequest(create_request=request))
            if (await streams[first].read()).canceled:
                raise RuntimeError("a watch was refused")

    await asyncio.gather(*map(create, range(plan.streams)))
    return streams


async def read(channel: Any, plan: Plan) -> dict[str, float]:
    """Count the events that arrive in time, and take the latency of each."""
    streams = await _open_watches(channel, plan, same_key=True)
    latencies_s: list[float] = []

    async def follow(stream: Any) -> None:
        while True:
            events = (await stream.read()).events
            now = time.monotonic()
            latencies_s.extend([now - float(event.kv.value) for event in events])

    await _ready()
    readers = [asyncio.create_task(follow(stream)) for stream in streams]
    await asyncio.sleep(plan.seconds)
    in_time = len(latencies_s)
    await asyncio.sleep(_DRAIN_S)
    for reader in readers:
        reader.cancel()
    return {**latency_figures(latencies_s), "per_second": in_time / plan.seconds}


async def write(channel: Any, plan: Plan) -> dict[str, float]:
    put = stubs.KVStub(channel).Put  # type: ignore[no-untyped-call]
    await put(pb.PutRequest(key=b"warm-up"))
    await _ready()
    start, count = time.monotonic(), 0
    while (now := time.monotonic()) < start + plan.seconds:
        await put(pb.PutRequest(key=plan.key.encode(), value=f"{now:<100}".encode()))
        count += 1
        if plan.per_second:
            await asyncio.sleep(start + count / plan.per_second - time.monotonic())
    return {"writes_per_second": count / plan.seconds}


async def idle(channel: Any, plan: Plan) -> dict[str, float]:
    streams = await _open_watches(channel, plan, same_key=False)
    await _ready()
    return {"streams": len(streams)}


async def expire(_: Any, plan: Plan) -> dict[str, float]:
    """Grant leases with one key each, which all expire within the same second. This uses our own
    client, because unary calls would take several times as long."""
    async with Client(plan.endpoint, timeout_ms=60_000) as client:

        async def grant_all(numbers: range, until_s: float) -> None:
            left = iter(numbers)

            async def granter() -> None:
                for number in left:
                    ttl_ms = max(1, int((until_s - time.monotonic()) * 1_000))
                    lease = await client.leases.grant(ttl_ms)
                    await client.kv.put(f"{plan.key}/{number}", b"", lease=lease.id)

            await asyncio.gather(*[granter() for _ in range(_GRANTERS)])

        await client.open_session()
        start, probe = time.monotonic(), min(plan.count, max(_PROBE, plan.count // 30))
        await grant_all(range(-probe, 0), start + 5)
        now = time.monotonic()
        until_s = now + 4 + 1.5 * (now - start) * plan.count / probe
        await grant_all(range(plan.count), until_s)
        if time.monotonic() > until_s - 1:
            raise RuntimeError("granting took so long that the leases would not expire together")
        await asyncio.sleep(until_s - 1 - time.monotonic())
        await _ready()
        while (await client.kv.range(f"{plan.key}/", f"{plan.key}0", count_only=True)).count:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        return {"seconds": time.monotonic() - until_s}


async def _run(plan: Plan) -> None:
    role = {"read": read, "write": write, "idle": idle, "expire": expire}[plan.role]
    async with aio_channel(plan.endpoint, _OPTIONS) as channel:
        say(done=await role(channel, plan))


def main() -> None:
    gc.disable()  # its pauses here would count as those of the store
    try:
        uvloop.run(_run(Plan(**json.loads(sys.stdin.readline()))))
    except Exception as error:
        say(error=f"{type(error).__name__}: {error}")
        raise


if __name__ == "__main__":
    main()
