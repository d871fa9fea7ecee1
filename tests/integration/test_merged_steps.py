"""Steps that reach the leader through followers, in clusters of three nodes."""

from __future__ import annotations

import asyncio

import pytest

from coord.client.journal import WRITE
from coord.core.auth.queries import list_audit
from coord.pb import auth_pb2, journal_pb2, task_pb2
from tests.support.faults import endpoints, leader_and_followers, running_cluster
from tests.support.merged_steps import Received, avoid_the_leader, progress, stepping
from tests.support.rpc import refused
from tests.support.secure_nodes import secure_cluster
from tests.support.secured import ADMIN, Person
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow

ALL_FAULTS = [(fault, role) for fault in ("pause", "kill") for role in ("follower", "leader")]


@pytest.mark.parametrize(
    ("clients", "faults"),
    [
        pytest.param(6, [("pause", "leader"), ("kill", "follower")], id="sample"),
        pytest.param(12, ALL_FAULTS, id="all", marks=pytest.mark.long),
    ],
)
async def test_no_step_is_lost_or_repeated_when_nodes_die_or_hang(
    tmp_path, monkeypatch, clients, faults
):
    avoid_the_leader(monkeypatch)
    with running_cluster(tmp_path) as cluster:
        actions = {"pause": (cluster.pause, cluster.resume), "kill": (cluster.kill, cluster.start)}
        async with stepping(endpoints(cluster), clients) as steppers:
            for fault, role in faults:
                leader, followers = await asyncio.to_thread(leader_and_followers, cluster)
                for action in actions[fault]:
                    await asyncio.to_thread(action, leader if role == "leader" else followers[0])
                    await progress(steppers)


async def test_each_merged_write_has_the_rights_of_its_own_caller(tmp_path):
    async with secure_cluster(tmp_path) as cluster, cluster.channel(cluster.follower()) as channel:
        leader, received = cluster.nodes[cluster.leader()].server, Received()
        leader.handlers.add_interceptor(received)
        admin, people = Person(channel, ADMIN), {}
        for name, role in (("ann", "worker"), ("bob", "reader")):
            user = auth_pb2.PutUserRequest(name=name, bindings=[{"role": role}])
            await admin.call("/coord.v1.Auth/PutUser", user)
            people[name] = Person(channel, (await admin.create_token(user=name))[0])
        ann, bob = people.values()
        await admin.call("/coord.v1.Tasks/Submit", task_pb2.SubmitRequest(tasks=[{"queue": "q"}]))
        header = {"session_id": await ann.open_session(600_000)}
        claim = task_pb2.ClaimRequest(
            header=header, queues=["q"], max_tasks=1, lease_ttl_ms=600_000
        )
        task = (await ann.call("/coord.v1.Tasks/Claim", claim)).tasks[0]

        def write(person, key, **metadata):
            item = {"task_id": task.task_id, "fencing_token": task.fencing_token, "state": 1}
            request = journal_pb2.WriteJournalRequest(items=[{**item, "key": key}])
            return person.call(WRITE.path, request, **metadata)

        async with asyncio.timeout(30):
            while not received.merged:
                await write(ann, "first")
        received.clear()
        allowed, denied = await asyncio.gather(
            write(ann, "ann"), refused(write(bob, "bob", coord_principal="user:ann"))
        )
        assert not allowed.results[0].ListFields()
        assert (denied[1], denied[2]["user"]) == ("PERMISSION_DENIED", "bob")
        assert {call.owner for call in received.merged} == {"user:ann", "user:bob"}
        assert not any("authorization" in call.metadata for call in received.merged)

        def is_audited():
            records, _ = list_audit(leader.state_machine.state)
            return any((one.user, one.outcome) == ("bob", "PERMISSION_DENIED") for one in records)

        await eventually(is_audited)
