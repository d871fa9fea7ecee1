"""The ledger of side effects in the key-value store, as it is kept below feature level 4."""

from __future__ import annotations

import asyncio
import json

import pytest

from agentnode.errors import TaskCancelledError, UnfinishedSideEffectError
from agentnode.replay.journal.legacy_effects import Intent, Recorded, SideEffectLedger
from coord.testing import LocalCluster


def ledger(cluster: LocalCluster, attempt: int = 1, token: int = 10) -> SideEffectLedger:
    return SideEffectLedger(cluster.client.kv, task_id="t1", attempt=attempt, fencing_token=token)


async def test_intent_is_recorded_before_and_outcome_after(cluster: LocalCluster) -> None:
    intent = await ledger(cluster).begin("mail", repeatable=False)
    assert isinstance(intent, Intent)
    key = "agentnode/effects/t1/mail"
    assert json.loads((await cluster.client.kv.get(key)).value) == {
        "state": "intent",
        "attempt": 1,
        "fencing_token": 10,
    }
    assert await ledger(cluster).finish(intent, {"id": 5}) == {"id": 5}
    assert json.loads((await cluster.client.kv.get(key)).value)["state"] == "done"
    assert await ledger(cluster, 2, 20).begin("mail", repeatable=False) == Recorded({"id": 5})


@pytest.mark.parametrize("value", [b"\x00\xff", b"", "text", None, 0, [1, {"a": None}]])
async def test_every_repeat_sees_the_same_outcome(cluster: LocalCluster, value: object) -> None:
    intent = await ledger(cluster).begin("e", repeatable=False)
    assert isinstance(intent, Intent)
    assert await ledger(cluster).finish(intent, value) == value
    assert await ledger(cluster, 2, 20).begin("e", repeatable=True) == Recorded(value)


async def test_unfinished_effect_is_reported_with_its_attempt(cluster: LocalCluster) -> None:
    await ledger(cluster, attempt=1, token=10).begin("mail", repeatable=False)
    with pytest.raises(UnfinishedSideEffectError, match="started by attempt 1") as caught:
        await ledger(cluster, attempt=2, token=20).begin("mail", repeatable=False)
    assert (caught.value.name, caught.value.attempt) == ("mail", 1)


async def test_repeatable_effect_may_be_begun_again_and_fences_the_old_attempt(
    cluster: LocalCluster,
) -> None:
    old = await ledger(cluster, 1, 10).begin("put", repeatable=True)
    new = await ledger(cluster, 2, 20).begin("put", repeatable=True)
    assert isinstance(old, Intent)
    assert isinstance(new, Intent)
    with pytest.raises(TaskCancelledError):
        await ledger(cluster, 1, 10).finish(old, "old")
    with pytest.raises(TaskCancelledError):
        await ledger(cluster, 1, 10).begin("put", repeatable=True)
    assert await ledger(cluster, 2, 20).finish(new, "new") == "new"


async def test_of_overlapping_attempts_only_one_begins(cluster: LocalCluster) -> None:
    results = await asyncio.gather(
        *(ledger(cluster, n, n).begin("e", repeatable=False) for n in range(1, 6)),
        return_exceptions=True,
    )
    assert sum(isinstance(result, Intent) for result in results) == 1
    others = [result for result in results if not isinstance(result, Intent)]
    assert all(
        isinstance(other, TaskCancelledError | UnfinishedSideEffectError) for other in others
    )


async def test_effects_of_one_task_are_told_apart_by_name(cluster: LocalCluster) -> None:
    assert isinstance(await ledger(cluster).begin("a", repeatable=False), Intent)
    assert isinstance(await ledger(cluster).begin("b", repeatable=False), Intent)
    for bad in ("", "x" * 1025):
        with pytest.raises(ValueError, match="name"):
            await ledger(cluster).begin(bad, repeatable=False)
