"""One user cannot take a node away from others, whatever number of connections it has."""

from __future__ import annotations

import asyncio

import pytest

from coord.node.rpc.services import context
from coord.node.runtime.shares import Shares
from coord.pb import task_pb2
from tests.support.rpc import refused
from tests.support.secured import Person, secured_node
from tests.support.waiting import eventually

WHO = "/coord.v1.Auth/WhoAmI"


async def test_calls_a_second() -> None:
    async with secured_node(max_calls_per_second=20) as node:
        ann, eve = await node.person("ann"), await node.person("eve")
        outcomes = await asyncio.gather(*(eve.call(WHO) for _ in range(60)), return_exceptions=True)
        assert 20 <= sum(not isinstance(one, BaseException) for one in outcomes) < 60
        _, reason, metadata, message = await refused(_until_refused(eve))
        assert (reason, int(metadata["retry_after_ms"]) > 0) == ("BUSY", True)
        assert "'eve' has exceeded the limit of calls per second" in message
        assert (await ann.call(WHO)).user == "ann"


async def _until_refused(person: Person) -> None:
    while True:
        await person.call(WHO)


async def test_waiting_calls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(context, "MAX_PARKED", 8)
    async with secured_node() as node:
        ann, eve = await node.person("ann", "worker"), await node.person("eve", "worker")

        async def claim(person: Person, wait_ms: int) -> task_pb2.ClaimResponse:
            header = {"session_id": await person.open_session(), "sequence": 1}
            request = task_pb2.ClaimRequest(
                header=header, queues=["q"], max_tasks=1, lease_ttl_ms=5_000, wait_ms=wait_ms
            )
            answer: task_pb2.ClaimResponse = await person.call("/coord.v1.Tasks/Claim", request)
            return answer

        parked: Shares = node.node.server.backend._parked
        waiting = [asyncio.create_task(claim(eve, 8_000)) for _ in range(8)]
        await eventually(lambda: sum(one.done() for one in waiting) == 4)
        refusals = [one for one in waiting if one.done()]
        assert {(await refused(one))[1] for one in refusals} == {"BUSY"}
        assert parked.owners == 1
        assert not (await claim(ann, 10)).tasks
        for one in waiting:
            one.cancel()
        await asyncio.gather(*waiting, return_exceptions=True)
