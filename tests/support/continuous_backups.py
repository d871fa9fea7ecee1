"""Real nodes with continuous backup, and a record of every state that they have had."""

from __future__ import annotations

import time
from pathlib import Path
from typing import NamedTuple

from coord.node.recovery.moments import Moment
from coord.node.recovery.roll_forward import roll_forward
from coord.storage.backup.listing import list_backups
from tests.support.disk_nodes import DiskNodes
from tests.support.waiting import eventually


class Seen(NamedTuple):
    index: int
    revision: int
    wall_ms: int
    digest: str


class BackedUpNodes(DiskNodes):
    """`seen` has the state after each entry, by index."""

    def __init__(self, folder: Path, count: int = 1, **settings):
        self.place = folder / "backups"
        self.seen: dict[int, Seen] = {}
        self.warnings: list[str] = []
        usual = {
            "backup_destination": str(self.place),
            "backup_interval_ms": 31 * 86_400_000,
            "backup_log_interval_ms": 100,
        }
        super().__init__(folder, count, **usual | settings)

    def record_states(self, node_id="n1"):
        machine = self.nodes[node_id].server.state_machine
        apply = machine.apply

        def recording(index, term, data):
            applied, state = apply(index, term, data), machine.state
            self.seen[index] = Seen(index, state.revision, state.wall_ms, machine.machine.digest())
            return applied

        machine.apply = recording

    @property
    def leader(self) -> str:
        leading = [one for one, node in self.nodes.items() if node.server.leadership.is_leader]
        return leading[0] if leading else ""

    @property
    def activity(self):
        return self.nodes[self.leader or min(self.nodes)].server.backend.backups

    async def stored(self) -> int:
        """Wait until the leader reports that the present can be restored, and return that time."""
        now_ms = time.time_ns() // 1_000_000
        await eventually(
            lambda: self.activity.restorable_until_ms > now_ms,
            what="the log is backed up",
        )
        return max(now_ms, self.activity.restorable_from_ms)

    def periods(self):
        return [one for series in list_backups(self.place).periods.values() for one in series]

    async def rebuilt(self, key=None, source=None, **limit):
        source, out = str(source or self.place), self.folder / "out"
        info, _ = await roll_forward(
            source, out, key, Moment(**limit), lambda *_: None, self.warnings.append
        )
        return info
