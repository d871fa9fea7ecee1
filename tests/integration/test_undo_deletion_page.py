"""The commands and scripts of docs/operations/undo-deletion.md, on secured node processes."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from coord.client import OrderPolicy, Parent, TaskSpec
from coord.client.sync import Client
from coord.localcluster import LocalCluster
from coord.localcluster.ports import free_base_port
from coord.security.credentials import load_credentials
from tests.support.undo_deletion import UndoDeletion, wait_for_backup

pytestmark = pytest.mark.slow

KEYS = {
    b"config/\xff": bytes(range(256)),
    b"config/empty": b"",
    b"config/large": b"\xfe" * 2**20,
    b"config/text": "é\x00\x1b\x9b\u202e\\n\r\n".encode(),
}
WAITING = [
    TaskSpec("q", b"\xff" * 2**21),
    TaskSpec("q", b"options", 7, "key", "mail", max_attempts=9, labels={"a": "b"}),
    TaskSpec("q", b"ordered", concurrency_key="c", concurrency_strategy="ordered"),
    TaskSpec("q", b"debounced", concurrency_key="d", debounce_ms=1, retention_ms=600_000),
    TaskSpec("q", b"resubmitted", idempotency_key="again"),
]


@pytest.fixture
def operator(tmp_path: Path) -> Iterator[UndoDeletion]:
    backups = str(tmp_path / "backups")
    settings: dict[str, str | int] = {
        "backup_destination": backups,
        "backup_log_interval_ms": 1_000,
    }
    cluster = LocalCluster(tmp_path / "live", 1, free_base_port(1), settings=settings, secure=True)
    try:
        cluster.up()
        file = str(cluster.credentials_file)
        with UndoDeletion(
            tmp_path / "work",
            DESTINATION=backups,
            COORD_ENDPOINTS=cluster.endpoints[0],
            COORD_CREDENTIALS=file,
            COORD_TOKEN=load_credentials(file).token,
        ) as made:
            yield made
    finally:
        cluster.down(grace_ms=0)


def submit_what_must_not_return(client: Client) -> set[str]:
    client.tasks.submit_many([TaskSpec("q", b"started")] * 4)
    finished, running, paid, dead = client.tasks.claim(["q"], max_tasks=4, lease_ttl_ms=600_000)
    client.tasks.complete(finished)
    client.journal.record(paid, "pay", b"1")
    parent = Parent(paid.task_id, paid.fencing_token)
    client.tasks.fail(dead, "no", retryable=False)
    (child,) = client.tasks.submit_many([TaskSpec("q", b"child")], parent=parent)
    client.tasks.release(paid)
    paused = client.tasks.submit("q", b"paused")
    client.tasks.pause(paused.task_id)
    client.mailboxes.set_agent("box", TaskSpec("q", type="agent"))
    client.mailboxes.send("box", b"hello")
    agent = client.tasks.list("q")[-1]
    assert agent.type == "agent"
    return {one.task_id for one in (running, paid, dead, child, paused, agent)}


@pytest.mark.parametrize("count", [20, pytest.param(1_000, marks=pytest.mark.long)])
def test_keys_and_waiting_tasks_come_back_once(operator: UndoDeletion, count: int) -> None:
    waiting = WAITING + [TaskSpec("q", b"%d" % n) for n in range(len(WAITING), count)]
    with Client(credentials=operator.variables["COORD_CREDENTIALS"]) as client:
        for key, value in {**KEYS, b"config/newer": b"old"}.items():
            client.kv.put(key, value)
        client.queues.configure("q", quota_tasks=5_000, order=OrderPolicy.DEADLINE)
        skipped = submit_what_must_not_return(client)
        client.queues.pause("q")
        large = TaskSpec("q", client.blobs.upload_value(WAITING[0].payload, queue="q"))
        submitted = client.tasks.submit_many([large, *waiting[1:]])
        before = [client.tasks.get(one.task_id) for one in submitted[:4]]
        delayed = client.tasks.get(client.tasks.submit("q", delay_ms=3_600_000).task_id)

        wait_for_backup(client)
        operator.delete("queue", "delete", "q", "--force")
        wait_for_backup(client)
        operator.start_copy()
        client.tasks.submit_many([WAITING[4]])
        *lines, total = operator.restore_queue("q").splitlines()
        assert {line.split()[1].rstrip(":") for line in lines} == skipped
        assert total == f"restored {count + 1} tasks"
        queue, new = client.queues.get("q"), operator.new_ids()
        assert (queue.quota_tasks, queue.order, queue.paused) == (5_000, OrderPolicy.DEADLINE, True)
        for old in before:
            key = old.idempotency_key or f"restored-{old.task_id}"
            assert client.tasks.get(new[old.task_id]).spec == replace(old.spec, idempotency_key=key)
        due_ms = client.tasks.get(new[delayed.task_id]).spec.not_before_unix_ms
        assert due_ms == delayed.submitted_unix_ms + 3_600_000

        # The script was interrupted between a submit and its line in the file.
        log = operator.directory / "restored.txt"
        log.write_text("".join(log.read_text().splitlines(keepends=True)[:-2]))
        client.queues.resume("q")
        assert "restored 2 tasks" in operator.restore_queue("q")
        ledger: list[bytes] = []
        while tasks := client.tasks.claim(["q"], max_tasks=500, lease_ttl_ms=600_000):
            ledger += [task.payload for task in tasks if task.type != "agent"]
        assert sorted(ledger) == sorted(spec.payload for spec in waiting)

        for from_copy in (False, True):
            operator.delete("kv", "del", "config/", "--prefix")
            revision = client.kv.put("config/newer", "new")
            if from_copy:
                client.kv.compact(revision)
            assert "restored 4 keys" in operator.restore_keys("config/", from_copy=from_copy)
            found = {one.key: one.value for one in client.kv.get_prefix("config/")}
            assert found == {**KEYS, b"config/newer": b"new"}
