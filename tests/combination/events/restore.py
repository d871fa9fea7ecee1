"""The cluster is restored from a backup of this moment, and resumed."""

import asyncio

from coord.core.cluster.hold import RESTORED
from coord.node.codec.snapshot import with_row
from tests.combination.parts import Event


class Restore(Event):
    """`LocalCluster` has no public restore, so this loads the snapshot that `coord backup restore`
    would write. All indexes are rebuilt from it."""

    name = "restore"

    async def strike(self):
        cluster, machine = self.trial.cluster, self.trial.machine
        outage = asyncio.create_task(cluster.lose_leader(3))
        await asyncio.sleep(1)
        self.trial.workers.kill()
        snapshot = machine.begin_snapshot()
        machine.restore(list(with_row(iter(snapshot.next_chunk, None), (RESTORED, ()))))
        await outage
        await asyncio.sleep(5)
        await self.client.cluster.resume()

    async def took_effect(self):
        ids_jumped = self.trial.work[-1].create_revision > 1 << 32
        return ids_jumped and self.call.outcome == "interrupted"
