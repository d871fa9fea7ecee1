"""One secured cluster of real processes goes through every recovery runbook of the manual."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from coord.client import Client
from coord.node.provision.cluster import create
from coord.node.provision.layout import ClusterPlan, NodePlan
from coord.storage.backup.encryption import create_key
from tests.e2e.recovery_drill.crash_loop import CrashLoop
from tests.e2e.recovery_drill.hosts import Hosts
from tests.e2e.recovery_drill.ledger import INTERVAL_MS, Outage, violations
from tests.e2e.recovery_drill.lost_cluster import SERVE, SLOTS, Drill
from tests.e2e.recovery_drill.shop import QUEUE
from tests.support.seaweedfs import seaweedfs
from tests.support.undo_deletion import UndoDeletion

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]


@pytest.fixture
def destination(store: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    if store == "s3":
        with seaweedfs(tmp_path, monkeypatch):
            yield "s3://backups/prod"
    else:
        yield str(tmp_path / "backups")


@pytest.fixture
async def drill(
    destination: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Drill]:
    """A cluster that has not been started. Its processes inherit this environment."""
    hosts = Hosts(tmp_path / "cluster")
    hosts.variables["DESTINATION"] = destination
    plans = [
        NodePlan(one, "127.0.0.1", *(int(at.split(":")[1]) for at in hosts.addresses[one]))
        for one in hosts.ids
    ]
    create_key(tmp_path / "key")
    (tmp_path / "ledger").touch()
    for name, value in {
        "COORD_CREDENTIALS": create(hosts.folder, ClusterPlan("shop", tuple(plans))).credentials,
        "COORD_BACKUP_DESTINATION": destination,
        "COORD_BACKUP_INTERVAL_MS": 31 * 86_400_000,
        "COORD_BACKUP_LOG_INTERVAL_MS": INTERVAL_MS,
        "COORD_BACKUP_KEY_FILE": tmp_path / "key",
        "LEDGER": tmp_path / "ledger",
    }.items():
        monkeypatch.setenv(name, str(value))
    try:
        async with Client(timeout_ms=60_000, use_session=False) as client:
            yield Drill(hosts, client)
    finally:
        hosts.kill(*hosts.processes)
        for log in hosts.folder.glob("*.log"):
            print(f"--- {log}\n{log.read_text(errors='replace')[-3_000:]}")


async def lose_the_cluster(drill: Drill) -> None:
    for host in drill.hosts.ids:
        await drill.hosts.on(host, SERVE)
    await drill.replace_a_host()
    drill.start_worker()
    orders = range(1_000)
    await drill.kill_the_leader_during(orders[:200])
    await drill.kill_the_leader_during(orders[200:400])
    await drill.lose_every_disk_during(orders[400:])  # for longer than the ledger tolerates
    await drill.check_recorded_moments()
    await drill.restore()
    assert await drill.finish(orders, await drill.submit(orders)) <= SLOTS


async def delete_the_queue(drill: Drill, directory: Path) -> None:
    orders = range(1_000, 1_020)
    await drill.wait_until_backed_up()
    await drill.client.queues.pause(QUEUE)
    waiting = await drill.submit(orders)
    usual = {k: v for k, v in os.environ.items() if k.startswith(("AWS_", "COORD_", "no_proxy"))}
    with UndoDeletion(directory, **usual, **drill.hosts.variables) as operator:
        await asyncio.to_thread(operator.delete, "queue", "delete", QUEUE, "--force")
        await drill.wait_until_backed_up()
        await asyncio.to_thread(operator.start_copy)
        assert await asyncio.to_thread(operator.restore_queue, QUEUE) == "restored 20 tasks\n"
        restored = operator.new_ids()
    await drill.client.queues.resume(QUEUE)
    assert await drill.finish(orders, [restored[one] for one in waiting]) == 0


@pytest.mark.slow
@pytest.mark.parametrize("store", ["directory", pytest.param("s3", marks=pytest.mark.long)])
async def test_a_lost_cluster_a_deleted_queue_and_two_bugs(drill: Drill, tmp_path: Path) -> None:
    await lose_the_cluster(drill)
    assert drill.violations() == []
    paid = drill.payments
    print(f"repeated {sum(len(times) - 1 for times in paid.values())} payments")

    await delete_the_queue(drill, tmp_path / "undo")
    crash_loop = CrashLoop(drill.hosts, drill.client)
    await crash_loop.survive_a_bug_in_a_command()
    await crash_loop.survive_a_bug_in_a_timer()

    # The worker was never restarted.
    orders = range(1_020, 1_030)
    assert await drill.finish(orders, await drill.submit(orders)) == 0
    assert drill.violations() == []
    assert paid.items() <= drill.payments.items()


@pytest.mark.long
@pytest.mark.parametrize("store", ["directory"])
async def test_the_ledger_catches_a_leader_that_stops_uploading(
    drill: Drill, monkeypatch: pytest.MonkeyPatch
) -> None:
    """From order 400 on, the pieces of the log vanish, although the leader reports success."""
    destroy, place = drill.lose_every_disk_during, Path(drill.hosts.variables["DESTINATION"])

    def pieces() -> set[Path]:
        return set(place.glob("*.backuplog"))

    async def lose_the_uploads_too(orders: range) -> None:
        await drill.wait_until_backed_up()
        stored = pieces()
        await destroy(orders)
        for piece in pieces() - stored:
            piece.unlink()

    monkeypatch.setattr(drill, "lose_every_disk_during", lose_the_uploads_too)
    await lose_the_cluster(drill)
    found = {one.partition(": ")[2] for one in drill.violations()}
    assert found == {"repeated from before the last interval"}


@pytest.mark.parametrize(
    ("times", "reached_ms", "verdict"),
    [
        ([], 9_000, "never paid"),
        ([9_500, 9_600], 9_000, "twice by one cluster"),
        ([21_000, 22_000], 9_000, "twice by one cluster"),
        ([9_500, 21_000, 22_000], 9_000, "twice by one cluster"),
        ([8_999, 21_000], 9_000, "before the restored moment"),
        ([4_999, 21_000], 1_000, "before the last interval"),
    ],
)
def test_the_ledger_names_each_violation(times: list[int], reached_ms: int, verdict: str) -> None:
    payments = {0: [100], 1: [9_500, 21_000]} | ({2: times} if times else {})
    (found,) = violations(payments, range(3), Outage(reached_ms, 10_000, 20_000))
    assert verdict in found
