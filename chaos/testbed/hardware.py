"""The control of disk and clock faults of the nodes under test.

Each node that runs `chaos.nodes` watches a file, which this module writes. Files on a node's disk
are only changed while the node is down. While a disk fault is set, its node may end by itself
(`excused`), because the fault is the cause. The lead of clocks that ran ahead is counted, because
leases are measured with them.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from chaos.nodes.control import (
    NORMAL_PERMILLE,
    MachineFaults,
    read_notes,
    read_seen,
    write_faults,
)

SEEN_WITHIN_S = 60.0  # the node may still be starting


class HardwareError(Exception):
    """A node does not follow its faults, so the harness cannot continue."""


class Hardware:
    """The disks and clocks of all nodes.

    - `steered`: True if the nodes watch their files.
    - `complaints`: the mistakes that nodes made while their disk was faulty.
    - `emptied`: the nodes that lost all data and may not have fetched it again yet.
    - `ahead_ms`: how far monotonic clocks of nodes ran ahead, in total.
    """

    def __init__(
        self,
        directory: Path,
        node_ids: Sequence[str],
        running: Callable[[str], bool],
        *,
        steered: bool,
    ) -> None:
        self.steered = steered
        self.excused: set[str] = set()
        self.complaints: list[str] = []
        self.emptied: set[str] = set()
        self.ahead_ms = 0
        self._directory, self._running = directory, running
        self._faults = {node_id: MachineFaults() for node_id in node_ids}
        self._fast_since: dict[str, float] = {}
        self._number = 0

    def add(self, node_id: str) -> None:
        """Give a new node a healthy disk and clocks."""
        self._faults[node_id] = MachineFaults()

    def folder(self, node_id: str) -> Path:
        return self._directory / node_id

    def faults(self, node_id: str) -> MachineFaults:
        return self._faults[node_id]

    def notes(self, node_id: str) -> list[str]:
        """Return all effects of the node's disk on the node so far."""
        return read_notes(self.folder(node_id))

    async def set(self, node_id: str, **changes: object) -> None:
        """Set faults of a node, and return when they are active. A node that is down finds them
        when it starts."""
        self._count_drift(node_id)
        before = self._faults[node_id]
        after = replace(before, **changes)  # type: ignore[arg-type]
        if after == before:
            return
        if not self.steered:
            raise HardwareError("these nodes run on this machine's own disk and clocks")
        self.ahead_ms += after.monotonic_ahead_ms - before.monotonic_ahead_ms
        if after.monotonic_permille > NORMAL_PERMILLE:
            self._fast_since[node_id] = time.monotonic()
        self._faults[node_id] = after
        self._number += 1
        number = self._number
        write_faults(self.folder(node_id), number, after)
        deadline = time.monotonic() + SEEN_WITHIN_S
        while self._running(node_id) and read_seen(self.folder(node_id)) < number:
            if time.monotonic() > deadline:
                raise HardwareError(f"{node_id} did not look at its faults")
            await asyncio.sleep(0.005)

    async def heal(self) -> None:
        """Restore every disk and clock. Monotonic clocks keep their lead."""
        for node_id, faults in self._faults.items():
            healed = MachineFaults(monotonic_ahead_ms=faults.monotonic_ahead_ms)
            await self.set(node_id, **{n: getattr(healed, n) for n in healed.__slots__})
        self.excused.clear()

    def _count_drift(self, node_id: str) -> None:
        since = self._fast_since.pop(node_id, None)
        if since is not None:
            too_fast = self._faults[node_id].monotonic_permille - NORMAL_PERMILLE
            self.ahead_ms += round((time.monotonic() - since) * too_fast) + 1
