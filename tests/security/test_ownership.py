"""What belongs to one user is of no use to another who knows, or guesses, its numbers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from coord.pb import lock_pb2, output_pb2, session_pb2, task_pb2, wait_pb2
from tests.support.rpc import refused
from tests.support.secured import Person, Secured, secured_node
from tests.support.waiting import eventually
from tests.support.worker import Worker

TASKS = "/coord.v1.Tasks/"
LOCK = "/coord.v1.Locks/Acquire"


@pytest.fixture
async def node() -> AsyncIterator[Secured]:
    async with secured_node() as node:
        yield node


@pytest.fixture
async def people(node: Secured) -> tuple[Person, Person]:
    """Two workers with equal roles."""
    return await node.person("ann", "worker"), await node.person("eve", "worker")


async def claimed(node: Secured, worker: Person) -> tuple[int, task_pb2.ClaimRequest, Any]:
    """The session of a worker, its claim, and the task that it got."""
    task = task_pb2.TaskSpec(queue="q", type="t", payload=b"secret")
    await node.admin.call(f"{TASKS}Submit", task_pb2.SubmitRequest(tasks=[task]))
    session_id = await worker.open_session()
    request = task_pb2.ClaimRequest(
        header={"session_id": session_id, "sequence": 1},
        queues=["q"],
        max_tasks=1,
        lease_ttl_ms=10_000,
    )
    return session_id, request, (await worker.call(f"{TASKS}Claim", request)).tasks[0]


async def test_a_worker_serves_only_queues_that_it_may_work_on(
    node: Secured, people: tuple[Person, Person]
) -> None:
    """A queue would seem to have workers that can never take its tasks."""
    reader = await node.person("rob", "reader")
    request = session_pb2.OpenSessionRequest(
        ttl_ms=10_000, nonce=b"n", kind="worker", queues=["q"], slots=1
    )
    path = "/coord.v1.Sessions/Open"
    assert (await refused(reader.call(path, request)))[1] == "PERMISSION_DENIED"
    assert (await people[0].call(path, request)).session_id
    request.kind = "client"
    assert (await reader.call(path, request)).session_id


async def test_a_session_exists_only_for_its_user(
    node: Secured, people: tuple[Person, Person]
) -> None:
    ann, eve = people
    session_id, claim, _ = await claimed(node, ann)
    kept = session_pb2.KeepAliveRequest(session_id=session_id)
    await ann.call("/coord.v1.Sessions/KeepAlive", kept)
    for path, request in (
        ("/coord.v1.Sessions/KeepAlive", kept),
        ("/coord.v1.Sessions/Close", session_pb2.CloseSessionRequest(session_id=session_id)),
        (f"{TASKS}Claim", claim),  # whose reply is kept
    ):
        assert (await refused(eve.call(path, request)))[1] == "SESSION_NOT_FOUND"
    repeated = await ann.call(f"{TASKS}Claim", claim)
    assert repeated.tasks[0].payload == b"secret"


async def test_a_work_stream_renews_only_a_session_of_its_user(
    node: Secured,
    people: tuple[Person, Person],
) -> None:
    session_id = await people[0].open_session()
    renewed = []
    for person in people:
        worker = await Worker(node.node, session_id, metadata=person.metadata).greet()
        await worker.say(keep_alive=True)
        await worker.end()
        renewed.append(any(one.alive_clock_ms == worker.clock_ms for one in worker.messages))
    assert renewed == [True, False]


async def test_a_stranger_cannot_take_the_news_of_a_lease_from_its_holder(
    node: Secured, people: tuple[Person, Person]
) -> None:
    ann, nobody = people[0], await node.person("nobody")
    session_id, _, task = await claimed(node, ann)
    held = [{"task_id": task.task_id, "fencing_token": task.fencing_token}]
    holder = await Worker(node.node, session_id, metadata=ann.metadata, held=held).greet()
    own_id = await nobody.open_session()
    stranger = await Worker(node.node, own_id, metadata=nobody.metadata, held=held).greet()
    await node.admin.call(f"{TASKS}Cancel", task_pb2.CancelTaskRequest(task_id=task.task_id))
    await eventually(lambda: holder.lost, what="the holder is told")
    assert [lost.task_id for lost in holder.lost] == [task.task_id]
    await stranger.end()
    assert not stranger.lost
    await holder.end()


async def test_only_the_holder_is_sent_the_signal_of_a_live_wait(
    node: Secured, people: tuple[Person, Person]
) -> None:
    ann, eve = people
    session_id, _, task = await claimed(node, ann)
    lease = {"task_id": task.task_id, "fencing_token": task.fencing_token}
    workers = [
        await Worker(node.node, session, metadata=person.metadata, held=[lease]).greet()
        for person, session in ((ann, session_id), (eve, await eve.open_session()))
    ]
    wait = wait_pb2.SuspendRequest(**lease, key="w", signals=["go"], keep_alive=True)
    assert (await ann.call("/coord.v1.Waits/Suspend", wait)).kept_alive
    signal = wait_pb2.SignalRequest(task_id=task.task_id, name="go", value=b"secret")
    await node.admin.call("/coord.v1.Waits/Signal", signal)

    def values(worker: Worker) -> list[bytes]:
        return [one.signal.outcome for message in worker.messages for one in message.wakeups]

    await eventually(lambda: all(map(values, workers)), what="both get a hint")
    assert list(map(values, workers)) == [[b"secret"], [b""]]
    for worker in workers:
        await worker.end()


async def test_a_claim_that_waits_has_its_own_session(
    node: Secured, people: tuple[Person, Person]
) -> None:
    """Nothing is ready, so the claim is not logged, and only the node can refuse it."""
    ann, eve = people
    session_id = await ann.open_session()
    claim = task_pb2.ClaimRequest(
        header={"session_id": session_id, "sequence": 1},
        queues=["q"],
        max_tasks=1,
        lease_ttl_ms=10_000,
        wait_ms=5_000,
    )
    assert (await refused(eve.call(f"{TASKS}Claim", claim)))[1] == "SESSION_NOT_FOUND"


async def test_a_guessed_fencing_token_is_worth_nothing(
    node: Secured, people: tuple[Person, Person]
) -> None:
    ann, eve = people
    session_id, _, task = await claimed(node, ann)
    item = {"task_id": task.task_id, "fencing_token": task.fencing_token}
    requests = {
        f"{TASKS}Complete": task_pb2.CompleteRequest(items=[{**item, "result": b"forged"}]),
        f"{TASKS}Fail": task_pb2.FailRequest(items=[item]),
        f"{TASKS}Release": task_pb2.ReleaseRequest(items=[item]),
        f"{TASKS}Heartbeat": task_pb2.HeartbeatRequest(items=[item]),
    }
    term = node.node.server.leadership.term
    chunk = output_pb2.OutputChunk(number=1, data=b"forged")
    emitted = output_pb2.EmitItem(**item, chunks=[chunk])
    requests["/coord.v1.Output/Emit"] = output_pb2.EmitRequest(items=[emitted], term=term)
    for path, request in requests.items():
        answer = await eve.call(path, request)
        assert answer.results[0].error.reason == "STALE_FENCING_TOKEN", path
    done = task_pb2.CompleteRequest(
        header={"session_id": session_id, "sequence": 2}, items=[{**item, "result": b"true"}]
    )
    assert not (await ann.call(f"{TASKS}Complete", done)).results[0].error.reason


async def test_who_is_revoked_while_it_waits_gets_no_lock(
    node: Secured, people: tuple[Person, Person]
) -> None:
    ann, eve = people
    header = {"session_id": await ann.open_session(), "sequence": 1}
    held = await ann.call(LOCK, lock_pb2.AcquireLockRequest(header=header, name="l"))
    header = {"session_id": await eve.open_session(), "sequence": 1}
    waits = lock_pb2.AcquireLockRequest(header=header, name="l", holder="eve", wait_ms=20_000)
    waiting = asyncio.create_task(eve.call(LOCK, waits))
    state = node.node.server.state_machine.state
    await eventually(lambda: len(state.waiting) == 1, what="she waits")
    await node.put_user("eve")
    release = lock_pb2.ReleaseLockRequest(name="l", fencing_token=held.fencing_token)
    await ann.call("/coord.v1.Locks/Release", release)
    assert (await refused(waiting))[1] == "PERMISSION_DENIED"


async def test_a_lock_is_released_by_its_holder(
    node: Secured, people: tuple[Person, Person]
) -> None:
    ann, eve = people
    header = {"session_id": await ann.open_session(), "sequence": 1}
    acquire = lock_pb2.AcquireLockRequest(header=header, name="l")
    token = (await ann.call("/coord.v1.Locks/Acquire", acquire)).fencing_token
    release = lock_pb2.ReleaseLockRequest(name="l", fencing_token=token)
    assert (await refused(eve.call("/coord.v1.Locks/Release", release)))[1] in (
        "STALE_FENCING_TOKEN",
        "LOCK_NOT_HELD",
    )
    await ann.call("/coord.v1.Locks/Release", release)
