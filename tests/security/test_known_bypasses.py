"""Ways around access control and quotas that have been reported for other products."""

from __future__ import annotations

import pytest

from coord.client import CoordError, PermissionDeniedError, ResourceExhaustedError
from tests.support.intruders import ask, attempt
from tests.support.neighbors import neighbors
from tests.support.secured import secured_node
from tests.support.virtual_time import on_virtual_time
from tests.support.watches import RawWatch


@on_virtual_time
async def test_the_right_to_one_key_reaches_no_other_key_or_lease() -> None:
    async with secured_node() as node:
        await node.put_role("one", *[(verb, "key", b"a", b"a\0") for verb in ("read", "write")])
        bob = await node.person("bob", "one")
        await ask(node.admin, "Lease/LeaseGrant", ID=7, TTL=60)
        await ask(node.admin, "KV/Put", key=b"secret", lease=7)
        attach = {"success": [{"request_put": {"key": b"a", "lease": 7}}]}
        for method, fields in (
            ("KV/Txn", {"failure": [{"request_txn": attach}]}),
            ("Lease/LeaseTimeToLive", {"ID": 7, "keys": True}),
            ("Lease/LeaseRevoke", {"ID": 7}),
        ):
            assert (await attempt(bob, method, 0, **fields))[0] == "PERMISSION_DENIED", method
        watch = RawWatch(node.channel, bob.metadata)
        assert (await watch.create(key=b"a", range_end=b"\0")).canceled
        assert (await watch.create(key=b"secret", start_revision=1)).canceled
        assert not (await watch.create(key=b"a")).canceled


async def test_namespaces_that_differ_in_case_are_separate() -> None:
    async with neighbors() as users:
        await users.admin.auth.put_user("bob", ["admin@Team"])
        bob = await users.connect(await users.token("bob"), "Team")
        ann = await users.user("ann", "read,submit,work queue", namespace="team")
        await users.admin.auth.put_user("ann", ["ann@team"])
        await ann.tasks.submit("q")
        (task,) = await ann.tasks.claim(["q"])
        for call in (
            bob.tasks.complete(task, b"forged"),
            bob.tasks.signal(task.task_id, "go"),
            bob.tasks.cancel(task.task_id),
            bob.queues.delete("q", force=True),
        ):
            with pytest.raises(CoordError) as refusal:
                await call
            assert refusal.value.reason in {"TASK_NOT_FOUND", "QUEUE_NOT_FOUND"}
        await ann.tasks.complete(task, b"own")


async def test_a_tenant_cannot_lift_its_quota_but_regains_what_it_deletes() -> None:
    async with neighbors() as users:
        await users.admin.auth.put_user("bob", ["admin@team"])
        await users.admin.cluster.set_namespace_quota("team", limit_bytes=20_000)
        bob = await users.connect(await users.token("bob"), "team")
        with pytest.raises(PermissionDeniedError):
            await bob.cluster.set_namespace_quota("team", limit_bytes=0)
        for _ in range(20):
            await bob.tasks.submit("q", bytes(15_000), idempotency_key="k")
            with pytest.raises(ResourceExhaustedError):
                await bob.tasks.submit("other", b"x" * 15_000)
            await bob.queues.delete("q", force=True)
