"""Destroys a cluster under load, and follows docs/operations/recovery.md to restore it."""

from __future__ import annotations

import asyncio
import json
import os
import random
import re
import shutil
import sys
import time
from collections.abc import Awaitable, Callable
from datetime import datetime
from itertools import compress
from pathlib import Path

from coord.client import Client, ClusterStatus, TaskSpec
from coord.storage.backup.encryption import read_key
from coord.storage.backup.manifest import BackupInfo
from tests.e2e.recovery_drill import shop
from tests.e2e.recovery_drill.hosts import Hosts
from tests.e2e.recovery_drill.ledger import Outage, Payments, read_payments, violations
from tests.support.backups import verified
from tests.support.bash import last_backup
from tests.support.runbooks import blocks_of, update_members
from tests.support.state_machine_bugs import FAULTY_COORD
from tests.support.waiting import eventually

BUILD, VERIFY, RESTORE, _, _, _, ADD, PROMOTE, RESUME = blocks_of("operations/recovery.md")
SERVE = "coord serve --config coord.toml"
SLOTS = 16
_ORDERS_PER_SECOND = 70
_BATCH = 5


def now_ms() -> int:
    return time.time_ns() // 1_000_000


class Drill:
    """A cluster with a worker that pays for orders, which are numbered from 0."""

    def __init__(self, hosts: Hosts, client: Client) -> None:
        self.hosts, self.client = hosts, client
        self._ledger = Path(os.environ["LEDGER"])
        self._moments: list[BackupInfo] = []
        self._confirmed: set[int] = set()
        self._outage = Outage(0, 0, 0)

    @property
    def payments(self) -> Payments:
        return read_payments(self._ledger)

    def _count_payments(self) -> int:
        return self._ledger.read_bytes().count(b"\n")

    def violations(self) -> list[str]:
        return list(violations(self.payments, self._confirmed, self._outage))

    async def wait_for(self, condition: Callable[[ClusterStatus], object]) -> ClusterStatus:
        deadline = time.monotonic() + 90
        while not condition(status := await self.client.cluster.status()):
            assert time.monotonic() < deadline, status
            await asyncio.sleep(0.1)
        return status

    async def leader(self) -> str:
        """Wait for a leader with two followers."""
        roles = ["follower", "follower", "leader"]
        status = await self.wait_for(lambda now: sorted(one.role for one in now.members) == roles)
        return next(one.id for one in status.members if one.role == "leader")

    async def wait_until_backed_up(self) -> None:
        moment_ms = now_ms()
        await self.wait_for(lambda status: status.backup.restorable_until_unix_ms > moment_ms)

    async def replace_a_host(self) -> None:
        """Replace n3 with n4. The credentials and the other nodes' `members` still list n3."""
        hosts = self.hosts
        await self.leader()
        await self.wait_until_backed_up()
        hosts.kill("n3")
        shutil.rmtree(hosts.folder / "n3")
        await hosts.on("n1", "coord member remove n3")
        token = await hosts.on("n1", "coord token create --node n4")
        client, peer = hosts.addresses["n4"]
        join = f"serve --join {token} --data-dir . --listen {client} --peer-listen {peer}"
        hosts.start("n4", [*FAULTY_COORD, *join.split()])
        hosts.ids = ["n1", "n2", "n4"]
        await self.wait_for(lambda status: any(one.role == "learner" for one in status.members))
        await hosts.on("n4", PROMOTE)

    def start_worker(self) -> None:
        command = [sys.executable, "-m", "agentnode", "run", shop.__file__, f"--slots={SLOTS}"]
        self.hosts.start("worker", command)

    async def submit(self, orders: range, client: Client | None = None) -> list[str]:
        """Submit the orders that the cluster does not have, and return the task IDs of all."""
        specs = [
            TaskSpec(shop.QUEUE, b"%d" % one, type="buy", idempotency_key=f"order-{one}")
            for one in orders
        ]
        return [one.task_id for one in await (client or self.client).tasks.submit_many(specs)]

    async def finish(self, orders: range, task_ids: list[str]) -> int:
        """Wait for the runs, and return how many do not know whether they have paid."""
        results = await asyncio.gather(
            *(self.client.tasks.result(one, 120_000) for one in task_ids)
        )
        self._confirmed.update(compress(orders, map(json.loads, results)))
        return len(set(orders) - self._confirmed)

    async def _submit_steadily(self, orders: range, client: Client) -> None:
        for at in range(0, len(orders), _BATCH):
            pace = asyncio.sleep(_BATCH / _ORDERS_PER_SECOND)
            await asyncio.gather(self.submit(orders[at : at + _BATCH], client), pace)

    async def _after_one_of(self, orders: range, action: Callable[[], Awaitable[None]]) -> None:
        count = random.choice(orders)
        await eventually(lambda: self._count_payments() >= count, 120, f"{count} payments")
        await action()

    async def kill_the_leader_during(self, orders: range) -> None:
        """Also record the state at two random moments, one before the kill and one after it."""

        async def record_state() -> None:
            folder = self.hosts.folder / "moments"
            moment = await self.client.backups.create(folder, max_stale_ms=0, unencrypted=True)
            self._moments.append(moment)

        async def kill_leader() -> None:
            self.hosts.kill(leader := await self.leader())
            await self.hosts.on(leader, SERVE)
            await sender.kv.put("killed", leader)  # waits for the next leader

        await self.leader()
        # Unlike `self.client`, this one has a session, which a write needs to survive a failover.
        async with Client(timeout_ms=60_000) as sender, asyncio.TaskGroup() as load:
            load.create_task(self._submit_steadily(orders, sender))
            third = len(orders) // 3
            for at, action in enumerate((record_state, kill_leader, record_state)):
                await self._after_one_of(orders[at * third : (at + 1) * third], action)

    async def lose_every_disk_during(self, orders: range) -> None:
        """Destroy the nodes near the last order, without regard to the uploads."""

        async def destroy() -> None:
            self._outage = self._outage._replace(destroyed_ms=now_ms())
            self.hosts.kill(*self.hosts.ids)
            submitting.cancel()

        await self.leader()
        async with asyncio.TaskGroup() as load:
            submitting = load.create_task(self._submit_steadily(orders, self.client))
            await self._after_one_of(orders[-100:-20], destroy)
        for host in self.hosts.ids:
            shutil.rmtree(self.hosts.folder / host / "data")

    async def check_recorded_moments(self) -> None:
        """Rebuild each moment from the first backup, across every failover before it."""
        listed = json.loads(await self.hosts.on("n1", "coord backup list $DESTINATION -o json"))
        assert (len(listed["restorable"]), listed["problems"]) == (1, [])
        key = read_key(Path(os.environ["COORD_BACKUP_KEY_FILE"]))
        assert {one["key_id"] for one in listed["backups"]} == {key.id}
        for moment in self._moments:
            limit = f"--before-index {moment.manifest.applied_index + 1}"
            printed = await self.hosts.on("n1", f"{BUILD.strip()} {limit}")
            assert verified(self._file_in(printed), key).digest == verified(moment.path).digest

    def _file_in(self, printed: str) -> str:
        return str(self.hosts.folder / "n1" / last_backup(printed))

    async def restore(self) -> None:
        hosts = self.hosts
        printed = await hosts.on("n1", BUILD)
        hosts.variables["FILE"] = self._file_in(printed)
        (reached,) = map(datetime.fromisoformat, re.findall(r"reached (\S+)", printed))
        assert "ok:" in await hosts.on("n1", VERIFY)
        update_members(hosts.folder, {one: hosts.addresses[one][::-1] for one in hosts.ids})
        for host in hosts.ids:
            assert "starts on hold" in await hosts.on(host, RESTORE)
        await self.leader()
        *checks, resume = RESUME.splitlines()
        assert "ON HOLD: restored from revision" in await hosts.on("n1", "\n".join(checks))
        reached_ms = round(reached.timestamp() * 1000)
        self._outage = self._outage._replace(reached_ms=reached_ms, resumed_ms=now_ms())
        await hosts.on("n1", resume)
        print(f"lost the last {self._outage.destroyed_ms - reached_ms} ms")
