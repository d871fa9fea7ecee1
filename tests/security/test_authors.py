"""The rights behind stored definitions, schedules and the declarations of versions."""

from __future__ import annotations

import asyncio

from tests.support.intruders import ask, attempt, victim
from tests.support.secured import Person, secured_node
from tests.support.virtual_time import on_virtual_time

pytestmark = on_virtual_time

FLOW = {"name": "flow", "nodes": [{"name": "n", "task": {"task": {"queue": "q", "type": "t"}}}]}


async def test_a_task_token_creates_nothing_that_runs_later() -> None:
    async with victim() as (node, known):
        token, _ = await node.admin.create_token(task_id=known.task, fencing_token=known.token)
        task = Person(node.channel, token)
        for method, fields in (
            ("Schedules/Put", {"name": "x", "spec": {"cron": "@yearly", "task": {"queue": "q"}}}),
            ("Schedules/Backfill", {"name": "s", "start_unix_ms": 1, "end_unix_ms": 2}),
            ("Mailboxes/SetAgent", {"name": "a", "task": {"queue": "q"}}),
            ("TaskTypes/Declare", {"queue": "q", "fingerprint": "f"}),
        ):
            assert "a task's token cannot create" in (await attempt(task, method, **fields)).text
        await ask(task, "Schedules/Trigger", name="s")


async def test_a_nonce_reopens_only_the_callers_own_session():
    async with victim() as (node, known):
        token, _ = await node.admin.create_token(task_id=known.task, fencing_token=known.token)
        sessions = [
            (await ask(caller, "Sessions/Open", ttl_ms=9_000, nonce=b"same")).session_id
            for caller in [node.admin, Person(node.channel, token)] * 2
        ]
        assert sessions[0] == sessions[2] != sessions[1] == sessions[3]


async def test_a_limit_that_is_declared_later_needs_the_authors_right() -> None:
    async with secured_node() as node:
        await node.put_role("own", ("use", "limit", b"own", b"own\0"))
        admin, bob = node.admin, await node.person("bob", "submitter", "own")
        await ask(bob, "Workflows/PutDefinition", definition=FLOW)
        await ask(admin, "Scheduling/SetLimit", name="money", slots=1)
        types = [{"name": "t", "options": {"needs": {"limits": {"money": 1}}}}]
        session = await admin.open_session()
        await ask(admin, "TaskTypes/Declare", session, queue="q", fingerprint="f", types=types)
        await ask(bob, "Workflows/Start", id="refused", definition="flow")
        assert "PERMISSION_DENIED" in (await attempt(bob, "Workflows/Get", id="refused")).text
        assert not (await ask(admin, "Tasks/List")).tasks
        await ask(admin, "Workflows/PutDefinition", definition=FLOW)
        await ask(bob, "Workflows/Start", definition="flow")
        assert len((await ask(admin, "Tasks/List")).tasks) == 1


async def test_a_schedule_cancels_only_the_workflows_of_its_present_author() -> None:
    async with secured_node() as node:
        ann, bob = await node.person("ann", "submitter"), await node.person("bob", "submitter")
        await ask(ann, "Workflows/PutDefinition", definition=FLOW)
        spec = {"every_ms": 1_000, "overlap": 3, "workflow": {"definition": "flow"}}
        counts = []
        for author in (ann, bob):
            await ask(author, "Schedules/Put", name="s", spec=spec)
            await asyncio.sleep(3.5)
            counts.append(len((await ask(ann, "Workflows/List")).workflows))
        assert counts[0] == counts[1] >= 3
        assert "may not cancel" in (await attempt(bob, "Schedules/Get", name="s")).text


async def test_another_users_version_does_not_defer_a_declaration() -> None:
    async with secured_node() as node:
        await node.put_role("own", ("work", "queue", b"bob", b"boc"))
        ann, bob = await node.person("ann", "submitter"), await node.person("bob", "own")

        async def put(cron: str) -> str:
            spec, version = (
                {"cron": cron, "task": {"queue": "q"}},
                {"name": "1", "queues": ["q"], "types": ["t"]},
            )
            return (await ask(ann, "Schedules/Put", name="s", spec=spec, version=version)).outcome

        assert await put("@yearly") == "created"
        for name in ("1", "2"):
            fields = {"ttl_ms": 9_000, "nonce": name.encode(), "kind": "worker", "queues": ["bob"]}
            session = (await ask(bob, "Sessions/Open", **fields)).session_id
            await ask(bob, "Scheduling/SetWorker", session, slots=1, types=["t"], version=name)
        assert await put("@monthly") == "updated"
