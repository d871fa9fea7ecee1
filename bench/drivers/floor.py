"""The driver for the bare loop of `bench/floor`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from itertools import islice
from typing import Generic, TypeVar

import grpc.aio

from bench.drivers.base import Driver, payload
from bench.errors import BenchError
from bench.floor.wire import CLAIM, COMPLETE, GRPC_OPTIONS, SUBMIT, WRITE
from bench.harness.job import Job
from bench.harness.load import Operation
from coord.pb import etcd_rpc_pb2 as kv
from coord.pb import task_pb2 as pb
from coord.security.channels import aio_channel

Item = TypeVar("Item")
Result = TypeVar("Result")


class Calls(Generic[Item, Result]):
    """The calls of one kind, on a stream of their own. As with this store's client, one message is
    under way, and the items of all calls made meanwhile travel together in the next one."""

    def __init__(
        self,
        stream: grpc.aio.StreamStreamCall[bytes, bytes],
        pack: Callable[[list[Item]], bytes],
        unpack: Callable[[bytes], Sequence[Result]],
    ) -> None:
        self._stream = stream
        self._pack = pack
        self._unpack = unpack
        self._waiting: list[tuple[Sequence[Item], asyncio.Future[list[Result]]]] = []
        self._driver: asyncio.Task[None] | None = None

    async def __call__(self, items: Sequence[Item]) -> list[Result]:
        """Return one result for each item."""
        loop = asyncio.get_running_loop()
        answer: asyncio.Future[list[Result]] = loop.create_future()
        self._waiting.append((items, answer))
        if self._driver is None:
            self._driver = loop.create_task(self._drive())
        return await answer

    async def _drive(self) -> None:
        while self._waiting:
            calls, self._waiting = self._waiting, []
            try:
                results = iter(await self._send([item for items, _ in calls for item in items]))
            except BenchError as error:
                for _, answer in calls:
                    if not answer.done():  # the caller may be gone
                        answer.set_exception(error)
                continue
            for items, answer in calls:
                own = list(islice(results, len(items)))
                if not answer.done():
                    answer.set_result(own)
        self._driver = None

    async def _send(self, items: list[Item]) -> Sequence[Result]:
        try:
            await self._stream.write(self._pack(items))
            answer = await self._stream.read()
        except grpc.aio.AioRpcError as error:
            raise BenchError(f"the leader is gone: {error.code().name}") from None
        if not isinstance(answer, bytes):
            raise BenchError("the leader has ended the stream")
        return self._unpack(answer)


class FloorDriver(Driver):
    """One client, with a connection to the leader."""

    async def open(self, job: Job) -> None:
        self._channel = aio_channel(job.connect["leader"], GRPC_OPTIONS)

    async def close(self) -> None:
        await self._channel.close()

    def op_cycle(self, job: Job) -> Operation:
        submit, claim, complete = self._submit(), self._claim(job.name), self._complete()
        data = payload(job)
        specs = [pb.TaskSpec(queue=job.name, payload=data)] * job.batch

        async def cycle(_: int) -> int:
            await submit(specs)
            claimed = await claim(range(job.batch))
            done = await complete(
                [
                    pb.CompleteItem(task_id=t.task_id, fencing_token=t.fencing_token, result=data)
                    for t in claimed
                ]
            )
            completed = sum(one.state == pb.TASK_STATE_COMPLETED for one in done)
            if completed != job.batch:
                raise BenchError(f"{completed} tasks completed instead of {job.batch}")
            return completed

        return cycle

    def op_fill(self, job: Job) -> Operation:
        submit = self._submit()
        specs = [pb.TaskSpec(queue=job.name, payload=payload(job))] * job.batch

        async def fill(_: int) -> int:
            return len(await submit(specs))

        return fill

    def op_put(self, job: Job) -> Operation:
        write, data = self._write(), payload(job)

        async def put(caller: int) -> int:
            key = f"{job.name}/{caller % 1000}".encode()
            return len(await write([kv.RequestOp(request_put=kv.PutRequest(key=key, value=data))]))

        return put

    def _submit(self) -> Calls[pb.TaskSpec, pb.SubmittedTask]:
        return Calls(
            self._stream(SUBMIT),
            lambda specs: pb.SubmitRequest(tasks=specs).SerializeToString(),
            lambda answer: pb.SubmitResponse.FromString(answer).tasks,
        )

    def _claim(self, queue: str) -> Calls[int, pb.ClaimedTask]:
        """Return calls whose items are slots for tasks."""
        return Calls(
            self._stream(CLAIM),
            lambda slots: pb.ClaimRequest(queues=[queue], max_tasks=len(slots)).SerializeToString(),
            lambda answer: pb.ClaimResponse.FromString(answer).tasks,
        )

    def _complete(self) -> Calls[pb.CompleteItem, pb.ItemResult]:
        return Calls(
            self._stream(COMPLETE),
            lambda items: pb.CompleteRequest(items=items).SerializeToString(),
            lambda answer: pb.CompleteResponse.FromString(answer).results,
        )

    def _write(self) -> Calls[kv.RequestOp, kv.ResponseOp]:
        return Calls(
            self._stream(WRITE),
            lambda puts: kv.TxnRequest(success=puts).SerializeToString(),
            lambda answer: kv.TxnResponse.FromString(answer).responses,
        )

    def _stream(self, path: str) -> grpc.aio.StreamStreamCall[bytes, bytes]:
        return self._channel.stream_stream(path)()
