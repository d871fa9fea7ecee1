"""Runs that are parked through the client, as a worker with changed code parks them."""

from __future__ import annotations

import json
from typing import Any

from coord.client import ClaimedTask, Client
from coord.common.journal_keys import PARKED_KEY
from coord.common.released_messages import CHANGED

REASON = "write has other <b>arguments</b>"


def worker() -> Client:
    return Client(name="w", kind="worker", queues=["q"], slots=2_000)


async def claim(client: Client) -> ClaimedTask:
    (held,) = await client.tasks.claim(["q"])
    return held


async def reject(client: Client, held: ClaimedTask) -> None:
    await client.tasks.release(held, reason=CHANGED + REASON, rejected_by="code")


async def park(client: Client, held: ClaimedTask, **fields: Any) -> None:
    note = {"reason": REASON, "pairs": [], "later": [], "drop": [], "signals": [], "passes": []}
    key = f"{PARKED_KEY}{held.fencing_token}"
    await client.journal.record(held, key, json.dumps(note | fields).encode())
    await reject(client, held)


async def parked_run(client: Client, **options: Any) -> str:
    """Park a run whose entries are a large draft, a payment, an approval and the wait for it."""
    task_id = (await client.tasks.submit("q", **{"type": "refund", **options})).task_id
    held = await claim(client)
    await client.journal.record(held, "write", b"draft" * 1_000)
    await client.journal.begin(held, "pay")
    await client.journal.end(held, "pay")
    await client.tasks.signal(task_id, "ok", "old", signal_id="first")
    await client.tasks.suspend(held, "wait", ["ok"])
    pairs = [{"call": "write('new')", "recorded": 1}]
    await park(client, held, pairs=pairs, drop=[1, 4], signals=["ok"], passes=[2])
    return task_id
