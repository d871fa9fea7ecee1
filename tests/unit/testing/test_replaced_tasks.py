"""`follow_replaced`: a node resolves a replaced task for callers that use plain gRPC."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from coord.client import Client, CoordError, TaskSpec, TaskState
from coord.client.tasks.methods import CANCEL_TASK, SIGNAL
from coord.client.tasks.waiting import WAIT_TASKS
from coord.core.base.limits import LIMITS
from coord.pb import output_pb2, task_pb2, wait_pb2
from coord.replication.port import Member
from coord.security.channels import aio_channel
from coord.testing import LocalCluster
from tests.support.rpc import local_node, refused
from tests.support.virtual_time import on_virtual_time

SPEC = TaskSpec("q", concurrency_key="k", debounce_ms=10_000)
FOLLOW = {"follow_replaced": True}


@asynccontextmanager
async def served():
    async with local_node() as node, Client(node.address) as client:
        yield node, client


async def burst(client, size):
    return [one.task_id for one in await client.tasks.submit_many([SPEC] * size)]


async def finish(client, result):
    (task,) = await client.tasks.claim(["q"], wait_ms=20_000)
    await client.tasks.complete(task, result)


def shown(reply):
    return [(one.task_id, one.merged_into, one.result) for one in reply.tasks]


@on_virtual_time
async def test_a_wait_follows_a_burst_that_continues():
    async with served() as (node, client):
        first, *_, other = await burst(client, 40)
        request = task_pb2.WaitTasksRequest(task_ids=[first, other, "t999"], wait_ms=60_000)
        request.follow_replaced = True
        waiting = asyncio.ensure_future(node.stubs.tasks.Wait(request))
        await asyncio.sleep(1)
        (last,) = await burst(client, 1)
        await finish(client, b"done")
        reply = await waiting
        assert shown(reply) == [(first, last, b"done"), (other, last, b"done")]
        assert (reply.all_done, reply.unknown_task_ids) == (True, ["t999"])
        plain = await node.stubs.tasks.Wait(task_pb2.WaitTasksRequest(task_ids=[other]))
        assert shown(plain) == [(other, last, b"")]


async def test_a_wait_for_a_successor_lasts_its_time_also_at_a_follower():
    async with served() as (node, client), local_node(node_id="n2", follower=True) as follower:
        follower.replicator.follow(Member("n1", "", node.address))
        first, *_, last = await burst(client, 40)
        request = task_pb2.WaitTasksRequest(task_ids=[first], wait_ms=100, **FOLLOW)
        for one in node, follower:
            began = asyncio.get_running_loop().time()
            reply = await one.stubs.tasks.Wait(request)
            assert (reply.all_done, shown(reply)) == (False, [(first, last, b"")])
            assert asyncio.get_running_loop().time() - began >= 0.09


@on_virtual_time
async def test_a_shared_result_counts_toward_the_size_of_a_response():
    async with served() as (node, client):
        ids = await burst(client, 40)
        await finish(client, bytes(LIMITS.max_answer_bytes // 30))
        request = task_pb2.WaitTasksRequest(task_ids=ids, **FOLLOW)
        assert (await refused(node.stubs.tasks.Wait(request)))[1] == "MESSAGE_TOO_LARGE"


@on_virtual_time
async def test_output_follows_a_burst_and_resumes_at_a_position_of_the_successor():
    async def read(channel, **fields):
        begin = [output_pb2.FollowTask(id=1, task_id=first, **fields)]
        stream = channel.stream_stream("/coord.v1.Output/Follow")()
        await stream.write(output_pb2.FollowRequest(begin=begin).SerializeToString())
        while True:
            news = output_pb2.FollowResponse.FromString(await stream.read()).news[-1]
            assert not news.HasField("failure")
            if news.HasField("end"):
                stream.cancel()
                return news

    async with served() as (node, client), aio_channel(node.address) as channel:
        first, *_ = await burst(client, 40)
        reading = asyncio.ensure_future(read(channel, **FOLLOW))
        await asyncio.sleep(1)
        (last,) = await burst(client, 1)
        await finish(client, b"")
        news = await asyncio.wait_for(reading, 60)
        assert (news.merged_into, news.end.state) == (last, task_pb2.TASK_STATE_COMPLETED)
        assert await read(channel, fencing_token=news.fencing_token, **FOLLOW) == news
        plain = await read(channel)
        assert (plain.merged_into, plain.end.state) == ("", task_pb2.TASK_STATE_CANCELLED)


@pytest.mark.parametrize("follows", [True, False])
@on_virtual_time
async def test_writes_reach_the_successor_only_with_the_flag(follows):
    async with served() as (_, client):
        first, *_, last = await burst(client, 40)
        named = {"task_id": first, "follow_replaced": follows}
        signal = wait_pb2.SignalRequest(name="go", signal_id="a", **named)
        for method, request in (SIGNAL, signal), (CANCEL_TASK, CANCEL_TASK.request(**named)):
            call = client._core.caller.call(method, request, client._core.deadline(None))
            if follows:
                await call
            else:
                with pytest.raises(CoordError, match=r"already|has replaced"):
                    await call
        reached = [one.signal for one in await client.journal.read(last)]
        expected = (["go"], True) if follows else ([], False)
        assert (reached, (await client.tasks.get(last)).finished) == expected


@on_virtual_time
async def test_the_client_continues_where_the_node_stops():
    async with served() as (_, client):
        first, *_, last = await burst(client, LIMITS.max_batch_items + 2)
        cancel = CANCEL_TASK.request(task_id=first, **FOLLOW)
        with pytest.raises(CoordError, match="has replaced"):
            await client._core.caller.call(CANCEL_TASK, cancel, client._core.deadline(None))
        await client.tasks._latest.signal(first, "go", 1)
        assert [one.signal for one in await client.journal.read(last)] == ["go"]
        assert await client.tasks._latest.cancel(first, "enough") is TaskState.CANCELLED
        assert (await client.tasks.get(last)).last_error == "enough"


async def test_the_flag_grants_no_access():
    async with LocalCluster(roles=["worker"]) as cluster:
        auth = cluster.client.auth
        first, last = await burst(cluster.client, 2)
        await auth.put_role("elsewhere", ["submit queue:other", "read queue:other"])
        await auth.put_user("ann", ["elsewhere"])
        async with Client(token=(await auth.create_token("ann")).text) as ann:
            wait = WAIT_TASKS.request(task_ids=[first], **FOLLOW)
            for call in (
                ann.tasks._latest.cancel(first, ""),
                ann.tasks._latest.signal(first, "go", 1),
                ann._core.read(WAIT_TASKS, wait, None),
            ):
                with pytest.raises(CoordError) as denied:
                    await call
                assert denied.value.reason == "PERMISSION_DENIED"
        assert not (await cluster.client.tasks.get(last)).finished
