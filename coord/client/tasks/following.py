"""The reading of output. All readers of a client share one stream to a node.

When that stream ends, another one is opened, to the leader if it can be reached, and each reader
goes on there from its position.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any, Final

import grpc
import grpc.aio

from coord.client.context import ClientContext
from coord.client.output_types import OutputEvent
from coord.client.tasks.durable_reading import DurableReading
from coord.client.tasks.output_reader import Reader
from coord.client.transport.channel import Connection
from coord.client.transport.errors import (
    ClientClosedError,
    CoordError,
    UnauthenticatedError,
    from_status,
)
from coord.client.transport.reading import is_final, read_message, stream_ended
from coord.client.transport.retry import ATTEMPT_TIMEOUT_S, retry_pause_s
from coord.pb import output_pb2 as pb

PATH: Final = "/coord.v1.Output/Follow"


class Following:
    """The readers of one client."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core
        self._readers: dict[int, Reader] = {}
        self._last_name = 0
        self._link: _Link | None = None
        self._runner: asyncio.Task[None] | None = None  # while there are readers

    async def follow(
        self, task_id: str, after: tuple[int, int], timeout_ms: int
    ) -> AsyncGenerator[OutputEvent]:
        """Yield the output of a task behind this position, up to its end."""
        reader = self._begin(Reader(task_id, after, timeout_ms))
        try:
            while not (reader.is_over or reader.is_durable):
                await reader.wait()
                for event in reader.events():
                    yield event
            if not reader.is_over:
                async with aclosing(
                    DurableReading(self._core, reader, timeout_ms).events()
                ) as rest:
                    async for event in rest:
                        yield event
        finally:
            self._end(reader)

    async def close(self) -> None:
        """End all readers with ClientClosedError."""
        for reader in self._readers.values():
            reader.fail(ClientClosedError("the client is closed", "CLIENT_CLOSED"))
        if self._runner is not None:
            self._runner.cancel()
            await asyncio.wait({self._runner})

    def _begin(self, reader: Reader) -> Reader:
        self._last_name += 1
        reader.name = self._last_name
        self._readers[reader.name] = reader
        if self._link is not None:
            self._link.begin(reader)
        if self._runner is None:
            self._runner = asyncio.get_running_loop().create_task(self._run())
        return reader

    def _end(self, reader: Reader) -> None:
        del self._readers[reader.name]
        # The last reader ends the stream, and grpcio leaks a write that is cut short.
        if self._link is not None and self._readers and not reader.has_end:
            self._link.end(reader)
        if not self._readers and self._runner is not None:
            self._runner.cancel()
            self._runner = None

    async def _run(self) -> None:
        """Keep a stream open."""
        discovery = self._core.caller.discovery
        failures = 0
        while True:
            await discovery.ready(ATTEMPT_TIMEOUT_S)
            connection = discovery.pick()
            error, in_contact = await self._serve(connection)
            self._core.caller.note(connection, error)
            for reader in self._readers.values():
                reader.lose_contact(error, is_final=is_final(error))
            failures = 0 if in_contact else failures + 1
            await asyncio.sleep(retry_pause_s(failures))

    async def _serve(self, connection: Connection) -> tuple[CoordError, bool]:
        """Serve a stream until it ends. Return the reason, and whether the node has answered."""
        access = self._core.caller.discovery.access
        version = access.version
        try:
            link = _Link(await connection.open_stream(PATH, ATTEMPT_TIMEOUT_S))
        except CoordError as refused:
            return refused, False
        doubting = asyncio.create_task(self._core.caller.discovery.liveness.attend(connection))
        try:
            error = await self._attend(link)
        finally:
            doubting.cancel()
        if isinstance(error, UnauthenticatedError) and access.renewed(version):
            error = stream_ended()
        return error, link.in_contact

    async def _attend(self, link: _Link) -> CoordError:
        """Serve a stream until it ends, and return the reason."""
        self._link = link
        for reader in self._readers.values():
            if not reader.has_end:
                link.begin(reader)
        try:
            while True:
                for news in (await link.read()).news:
                    if news.id in self._readers:
                        self._tell(self._readers[news.id], news)
        except CoordError as error:
            return error
        finally:
            if self._link is link:
                self._link = None
            link.close()

    def _tell(self, reader: Reader, news: pb.TaskNews) -> None:
        if news.HasField("failure"):
            failure = news.failure
            reader.fail(from_status(failure.code, failure.message, failure.details))
        else:
            reader.take(news)


class _Link:
    """One stream to a node. `in_contact`: the node has answered."""

    def __init__(self, rpc: Any) -> None:
        self.in_contact = False
        self._rpc = rpc
        self._request = pb.FollowRequest()  # that is to be written
        self._writer: asyncio.Task[None] | None = None  # while there is something to write

    def begin(self, reader: Reader) -> None:
        token, number = reader.came
        self._request.begin.add(
            id=reader.name, task_id=reader.task_id, fencing_token=token, number=number
        )
        self._write_soon()

    def end(self, reader: Reader) -> None:
        self._request.end.append(reader.name)
        self._write_soon()

    async def read(self) -> pb.FollowResponse:
        """Return the next message. The first one comes at once, as long as the node is well. Raises
        CoordError."""
        data = await read_message(self._rpc, None if self.in_contact else ATTEMPT_TIMEOUT_S)
        self.in_contact = True
        response: pb.FollowResponse = pb.FollowResponse.FromString(data)
        return response

    def close(self) -> None:
        if self._writer is not None:
            self._writer.cancel()
        self._rpc.cancel()

    def _write_soon(self) -> None:
        if self._writer is None:
            self._writer = asyncio.get_running_loop().create_task(self._write())

    async def _write(self) -> None:
        try:
            await self._rpc.wait_for_connection()
            while (self._request.begin or self._request.end) and not self._rpc.done():
                request, self._request = self._request, pb.FollowRequest()
                await self._rpc.write(request.SerializeToString())
            self._writer = None
        except grpc.aio.AioRpcError, grpc.aio.UsageError, asyncio.InvalidStateError:
            return  # the reader of the stream learns why it has ended
