"""A client that awaits many results polls rarely, and still notices a silent leader."""

import asyncio

import pytest

from coord.client import Client, ClientClosedError, CoordError, DeadlineError, TaskSpec
from coord.node.rpc.dispatcher import Dispatcher
from tests.support.rpc import local_node
from tests.support.virtual_time import now_s, on_virtual_time

RESULTS = 40


class Gate:
    """Counts a node's waits, and holds back all its responses while it is closed."""

    def __init__(self):
        self.waits = 0
        self.open = asyncio.Event()
        self.open.set()


@pytest.fixture
def gate(monkeypatch):
    gate, serve = Gate(), Dispatcher.serve

    async def gated(self, method, call):
        gate.waits += method.path.endswith("Tasks/Wait")
        response = await serve(self, method, call)
        await gate.open.wait()
        return response

    monkeypatch.setattr(Dispatcher, "serve", gated)
    return gate


@pytest.fixture
async def client(gate):
    # Without a session, no keep-alive reveals the silence.
    async with (
        local_node() as node,
        Client(node.address, timeout_ms=5_000, use_session=False) as made,
    ):
        yield made
        gate.open.set()


async def await_results(client, **options):
    async def result(task_id):
        return [one.task_id async for one in client.tasks.as_completed([task_id], **options)]

    ids = [one.task_id for one in await client.tasks.submit_many([TaskSpec("q", b"")] * RESULTS)]
    return ids, asyncio.gather(*map(result, ids), return_exceptions=True)


@on_virtual_time
async def test_results_arrive_after_few_polls(client, gate):
    ids, results = await await_results(client)
    await asyncio.sleep(95)
    polls = gate.waits
    for task_id in ids:
        await client.tasks.cancel(task_id)
    assert await results == [[task_id] for task_id in ids]
    assert 0 < polls <= RESULTS


@on_virtual_time
async def test_waits_end_at_their_deadline(client):
    _, results = await await_results(client, wait_ms=25_000)
    began = now_s()
    assert {type(error) for error in await results} == {DeadlineError}
    assert now_s() - began == pytest.approx(25, abs=0.1)


@on_virtual_time
async def test_a_silent_leader_is_reported_long_before_the_polls_end(client, gate):
    _, results = await await_results(client)
    await asyncio.sleep(15)  # all polls are long now
    gate.open.clear()
    began = now_s()
    assert all(isinstance(error, CoordError) for error in await results)
    assert now_s() - began < 30


@on_virtual_time
async def test_closing_the_client_ends_the_waits(client):
    _, results = await await_results(client)
    await asyncio.sleep(15)
    await client.close()
    assert {type(error) for error in await results} == {ClientClosedError}
