"""Reads for operators: a key's versions, decidable approvals, and the tasks of a worker."""

from __future__ import annotations

import pytest

from coord.client import Client, KeyVersion, PermissionDeniedError, Rule
from coord.core.kv import versions
from coord.testing import LocalCluster


async def test_key_history_survives_deletion_paging_and_compaction(monkeypatch) -> None:
    monkeypatch.setattr(versions, "_MAX_PAGE_BYTES", 2)
    async with LocalCluster() as cluster:
        kv, expected = cluster.client.kv, []
        for value, version in ((b"a", 1), (b"", 2), (None, 0), (b"cc", 1), (b"d", 2)):
            await kv.put("k0", "neighbour")
            if value is None:
                revision = (await kv.delete_range("k")).revision
            else:
                revision = await kv.put("k", value)
            expected.insert(0, KeyVersion(revision, value, version))
        for compacted in [0, *range(expected[-1].revision, expected[0].revision + 1)]:
            if compacted:
                await kv.compact(compacted)
            kept = [one for one in expected if one.revision > compacted]
            current = expected[len(kept) : len(kept) + 1]
            kept += [one for one in current if one.value is not None]
            assert await kv.history("k") == kept
            for before in range(1, expected[0].revision + 2):
                older = [one for one in kept if one.revision < before]
                assert await kv.history("k", limit=1, before_revision=before) == older[:1]
        assert await kv.history("missing") == []


async def test_decidable_approvals_are_those_that_the_caller_can_decide() -> None:
    async with LocalCluster(roles=["worker"]) as cluster:
        admin = cluster.client
        await admin.auth.put_role("finance", Rule.parse("read workflow:pay"))

        async def user(name: str, *roles: str) -> Client:
            await admin.auth.put_user(name, roles)
            return Client(token=(await admin.auth.create_token(name)).text)

        for name in ("pay", "secret"):
            nodes = {
                "cfo": {"approve": {"roles": ["finance"], "quorum": 2}},
                "any": {"approve": {}},
            }
            await admin.workflows.start({"name": name, "nodes": nodes}, workflow_id=name)

        async def mine(client: Client) -> list[tuple[str, str]]:
            found = await client.workflows.approvals(decidable=True)
            return [(one.workflow_id, one.node) for one in found]

        async with await user("ann", "finance") as ann, await user("bob", "submitter") as bob:
            assert await mine(admin) == []
            assert await mine(bob) == [("secret", "any"), ("pay", "any")]
            assert await mine(ann) == [("pay", "cfo")]
            await ann.workflows.decide("pay", "cfo", approve=True)
            assert await mine(ann) == []
            found = await ann.workflows.approvals(workflow_id="pay")
            assert {one.node: one.cannot_decide for one in found} == {
                "any": "it requires permission to submit the workflow",
                "cfo": "you have already approved it",
            }
            with pytest.raises(PermissionDeniedError):
                await ann.workflows.approvals(workflow_id="secret")
            assert len(await bob.workflows.approvals(workflow_id="secret")) == 2
            assert await bob.workflows.approvals(workflow_id="missing") == []


async def test_a_workers_explanation_names_its_tasks() -> None:
    async with LocalCluster() as cluster, Client(kind="worker", queues=["q"], slots=2) as worker:
        await cluster.client.tasks.submit("q")
        (task,) = await worker.tasks.claim(["q"])
        assert (await cluster.client.workers.explain(worker.session_id)).task_ids == (task.task_id,)
