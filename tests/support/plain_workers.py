"""A worker that makes bare gRPC calls, as one in another language does."""

from __future__ import annotations

import os
from typing import Any

from coord.pb import (
    journal_pb2,
    journal_pb2_grpc,
    scheduling_pb2,
    task_pb2,
    wait_pb2,
    wait_pb2_grpc,
)
from coord.pb.session_pb2 import CloseSessionRequest, OpenSessionRequest
from tests.support.rpc import Stubs


class PlainWorker:
    """`claim` holds further fields of its claims."""

    def __init__(self, channel: Any, **claim: Any) -> None:
        self.stubs = Stubs(channel)
        self._journal: Any = journal_pb2_grpc.JournalStub(channel)
        self._waits: Any = wait_pb2_grpc.WaitsStub(channel)
        self._claim = {"queues": ["default"], "worker": "plain", **claim}
        self.session_id = 0

    async def open(self, **offer: Any) -> PlainWorker:
        """Open a session, and declare an offer if there is one."""
        session = OpenSessionRequest(
            ttl_ms=86_400_000, nonce=os.urandom(16), kind="worker", name="w:1", queues=["default"]
        )
        self.session_id = (await self.stubs.sessions.Open(session)).session_id
        if offer:
            request = scheduling_pb2.SetWorkerRequest(header=self._header, **offer)
            await self.stubs.scheduling.SetWorker(request)
        return self

    async def close(self) -> None:
        await self.stubs.sessions.Close(CloseSessionRequest(session_id=self.session_id))

    @property
    def _header(self) -> dict[str, int]:
        return {"session_id": self.session_id}

    async def claim(self, **fields: Any) -> list[Any]:
        request = task_pb2.ClaimRequest(header=self._header, **self._claim, **fields)
        return list((await self.stubs.tasks.Claim(request)).tasks)

    async def write(self, task: Any, state: str, key: str = "pay") -> None:
        item = {**_lease(task), "state": f"JOURNAL_STATE_{state}", "key": key}
        (result,) = (
            await self._journal.Write(journal_pb2.WriteJournalRequest(items=[item]))
        ).results
        assert not result.HasField("error"), result

    async def suspend(self, task: Any, **fields: Any) -> Any:
        return await self._waits.Suspend(wait_pb2.SuspendRequest(**_lease(task), **fields))

    async def release(self, task: Any) -> None:
        await self.stubs.tasks.Release(task_pb2.ReleaseRequest(items=[_lease(task)]))

    async def complete(self, task: Any, result: bytes) -> None:
        request = task_pb2.CompleteRequest(items=[{**_lease(task), "result": result}])
        (outcome,) = (await self.stubs.tasks.Complete(request)).results
        assert not outcome.HasField("error"), outcome


def _lease(task: Any) -> dict[str, Any]:
    return {"task_id": task.task_id, "fencing_token": task.fencing_token}
