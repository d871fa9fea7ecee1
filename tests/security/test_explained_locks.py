"""The explanation of a task shows only the locks and the holders that its caller may read."""

from __future__ import annotations

from tests.support.intruders import ask
from tests.support.secured import secured_node
from tests.support.virtual_time import on_virtual_time


@on_virtual_time
async def test_the_holder_of_an_awaited_lock_is_named_only_to_its_readers() -> None:
    async with secured_node() as node:
        admin, ids = node.admin, {}
        session = await admin.open_session()
        for queue in "payroll", "mine":
            await ask(admin, "Tasks/Submit", tasks=[{"queue": queue}])
            claim = {"queues": [queue], "max_tasks": 1, "lease_ttl_ms": 9_000}
            (task,) = (await ask(admin, "Tasks/Claim", session, **claim)).tasks
            call = {"task_id": task.task_id, "fencing_token": task.fencing_token, "key": "lock"}
            await ask(admin, "Locks/Enter", name="a", call=call)
            ids[queue] = task.task_id

        own = ("read", "queue", b"mine", b"minf")
        await node.put_role("queue", own)
        await node.put_role("locks", own, ("read", "lock", b"", b""))
        for person, details in (
            (await node.person("ann", "queue"), ""),
            (await node.person("bob", "locks"), " (position 1 of 1; held by another task)"),
            (admin, f" (position 1 of 1; held by task {ids['payroll']}, which is running on "),
        ):
            summary = (await ask(person, "Tasks/Explain", task_id=ids["mine"])).summary
            assert f"its handler is waiting for lock 'a'{details or '.'}" in summary
