"""The streaming methods of etcd's gateway.

In etcd, the gateway is part of a node and dies with it, so its clients see their connection break.
Here the connection outlives the node, and the stream continues on another one."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing, suppress
from typing import Any, Final

import grpc.aio

from coord.client import Client
from coord.client.transport.channel import ClientMethod, Connection
from coord.client.transport.errors import CoordError
from coord.client.transport.reading import is_final, read_message
from coord.client.transport.retry import ATTEMPT_TIMEOUT_S, BACKOFF_MAX_S, Deadline
from coord.pb import etcd_rpc_pb2 as pb

_REQUIRE_LEADER: Final = (("hasleader", "true"),)  # or a node that is cut off would stay silent

Method = ClientMethod[Any, Any]
Responses = AsyncGenerator[Any]


async def keep_alive(client: Client, method: Method, requests: Sequence[Any]) -> Responses:
    """Renew leases, one for each request."""
    for request in requests:
        yield await client._core.read(method, request, None)


async def observe(client: Client, method: Method, requests: Sequence[Any]) -> Responses:
    """Yield each new leader or value of an election. A node that lags may repeat earlier ones."""
    yield None
    seen = (0, 0)
    async with aclosing(_resumed(client, method, requests)) as responses:
        async for response in responses:
            position = (response.kv.create_revision, response.kv.mod_revision)
            if position > seen:
                seen = position
                yield response


def watch(client: Client, method: Method, requests: Sequence[pb.WatchRequest]) -> Responses:
    """Yield the responses of a watch stream. One with several requests ends if its node fails."""
    if len(requests) == 1 and requests[0].HasField("create_request"):
        return _single_watch(client, method, requests[0])
    return _resumed(client, method, requests, only_unanswered=True)


async def _single_watch(client: Client, method: Method, request: pb.WatchRequest) -> Responses:
    create, is_created = request.create_request, False
    wants_progress = create.progress_notify
    # Progress keeps the position of an idle watch ahead of compaction. Without fragments, a
    # revision arrives whole or not at all.
    create.progress_notify, create.fragment = True, False
    async with aclosing(_resumed(client, method, [request])) as responses:
        async for response in responses:
            if response.canceled:
                response.created = response.created and not is_created
                yield response
                return
            if response.created:
                create.start_revision = create.start_revision or response.header.revision + 1
                is_news, is_created = not is_created, True
            else:
                events = response.events
                last = events[-1].kv.mod_revision if events else response.header.revision
                create.start_revision = max(create.start_revision, last + 1)
                is_news = bool(events) or wants_progress
            if is_news:
                yield response


async def _resumed(
    client: Client,
    method: Method,
    requests: Sequence[Any],
    *,
    only_unanswered: bool = False,
) -> Responses:
    """Yield the responses to the requests. Whenever a stream breaks, send them to another node, as
    they are by then. Raises CoordError if none accepts them within the client's timeout."""
    caller, loop = client._core.caller, asyncio.get_running_loop()
    deadline: Deadline | None = None
    while True:
        await caller.discovery.ready(ATTEMPT_TIMEOUT_S)
        connection, began, is_answered = caller.discovery.pick(), loop.time(), False
        try:
            async with aclosing(_relayed(client, connection, method, requests)) as responses:
                async for response in responses:
                    is_answered = True
                    yield response
        except CoordError as error:
            caller.note(connection, error)
            if deadline is None or is_answered or loop.time() - began > 2 * ATTEMPT_TIMEOUT_S:
                deadline = client._core.deadline(None)
            if is_final(error) or not deadline.remaining_s or (only_unanswered and is_answered):
                raise
        await asyncio.sleep(random.uniform(0.1, 0.5) * BACKOFF_MAX_S)


async def _relayed(
    client: Client, connection: Connection, method: Method, requests: Sequence[Any]
) -> Responses:
    """Yield the responses of one stream. It always ends with a CoordError."""
    rpc = await connection.open_stream(method.path, ATTEMPT_TIMEOUT_S, _REQUIRE_LEADER)
    helpers = [
        asyncio.ensure_future(_write(rpc, [one.SerializeToString() for one in requests])),
        asyncio.ensure_future(client._core.caller.discovery.liveness.attend(connection)),
    ]
    try:
        while True:
            yield method.response.FromString(await read_message(rpc, None))
    finally:
        for helper in helpers:
            helper.cancel()
        rpc.cancel()


async def _write(rpc: Any, requests: Sequence[bytes]) -> None:
    # The reader learns why a stream has ended.
    with suppress(grpc.aio.AioRpcError, grpc.aio.UsageError, asyncio.InvalidStateError):
        await rpc.wait_for_connection()
        for request in requests:
            await rpc.write(request)
        await rpc.done_writing()
