"""Tasks that 4f3888b9 left suspended or half done resume without repeating what is recorded."""

import json
from pathlib import Path

from coord.client import TaskState
from tests.support import half_done_handlers as handlers

FOLDER = Path(__file__).parent / "task_journals_level7"


async def restored(cluster, function, signals=(), wait_ms=None):
    """Submit a task, and give it the journal and the pending wait of its golden file."""
    golden = json.loads((FOLDER / f"{function.name}.json").read_text())
    handle, client = await function.submit(), cluster.client
    (task,) = await client.tasks.claim(["default"])
    for state, key, text, signal in golden["journal"]:
        if state == "STEP":
            await client.journal.record(task, key, text.encode())
        elif state == "EFFECT_DONE":
            await client.journal.begin(task, key)
            await client.journal.end(task, key, text.encode())
        elif state in ("WAITED", "TIMED_OUT"):
            if signal:
                await handle.signal(signal, text.encode())
            await client.tasks.suspend(task, key, [signal or "none"], wait_ms=0)
    if golden["wait"]:
        await client.tasks.suspend(task, golden["wait"], signals, wait_ms=wait_ms)
    else:
        await client.tasks.fail(task, "ConnectionError", retry_after_ms=0)
    handlers.RAN.clear()
    return handle


def old(*numbers):
    return [f"old {number}" for number in numbers]


async def test_a_task_that_waited_for_a_signal(cluster):
    handle = await restored(cluster, handlers.approval, ["go"])
    await handle.signal("go", "second")
    cluster.work(handlers.agent)
    assert await handle.result() == [*old(*range(1, 11)), "first", "timed out", "second"]
    assert handlers.RAN == []


async def test_a_task_that_slept_keeps_its_deadline(cluster):
    handle = await restored(cluster, handlers.nap, wait_ms=3_600_000)
    cluster.work(handlers.agent)
    await cluster.advance(minutes=61)
    assert await handle.status() is TaskState.COMPLETED
    assert (await handle.result(), handlers.RAN) == (old(1, 2, 3), [])


async def test_a_task_that_failed_inside_a_step(cluster):
    handle = await restored(cluster, handlers.nested)
    cluster.work(handlers.agent)
    assert (await handle.result(), handlers.RAN) == (old(1, 2, 3), [])
