"""Faults of the value store: damage, and crashes at the moments when it is behind the log.

They need a workload with large values, such as `tasks`.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import ClassVar

from chaos.nemeses.base import Nemesis, pick
from chaos.nemeses.snapshots import CALL_MS, Snapshots
from coord.client import CoordError
from coord.localcluster.launch import Setting
from coord.storage.values.segments.segment import CRC_BYTES, ENTRY_BYTES, Segment, number_of
from coord.storage.wal import OsFileSystem

GARBAGE = "chaos-garbage"
LEADS_WITHIN_S = 5.0
DIES_WITHIN_S = 5.0


class ValueDamage(Nemesis):
    """Damage the value store of a node while it is down, then make it lead, so that it has to read.

    The victim is always the same node: damage that nobody has read yet stays, and the other nodes
    must keep their copies.
    """

    name: ClassVar[str] = "value-damage"
    variants: ClassVar[tuple[str, ...]] = ("lost", "torn", "changed", "truncated", "deleted")
    often: ClassVar[tuple[str, ...]] = variants
    settings: ClassVar[Mapping[str, Setting]] = Snapshots.settings

    async def begin(self) -> str:
        if len(self.cluster.node_ids) == 1:
            return "a single node has the only copy of its values"
        victim = self.cluster.node_ids[-1]
        await self.cluster.kill(victim)
        await asyncio.to_thread(self._damage, self.cluster.data_directory(victim) / "values")
        await self.cluster.sync_disk(victim)
        await self.cluster.start(victim)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LEADS_WITHIN_S):
                await self._make_leader(victim)
        return f"values of {victim} are {self.variant}"

    async def end(self) -> None:
        return

    def _damage(self, directory: Path) -> None:
        if self.variant == "deleted":
            shutil.rmtree(directory, ignore_errors=True)
            return
        for path in directory.glob("*.values"):
            self._damage_segment(Segment(OsFileSystem(), str(directory), number_of(path.name) or 0))

    def _damage_segment(self, segment: Segment) -> None:
        entries = segment.load()
        if self.variant == "truncated":
            os.truncate(segment.values_path, segment.values_bytes // 2)
        elif entries:
            is_lost = self.variant == "lost"
            path = segment.keys_path if is_lost else segment.values_path
            with contextlib.closing(OsFileSystem().open_append(path)) as file:
                for number, (_, offset, length) in list(enumerate(entries))[::2]:
                    kept = length // 2 if self.variant == "torn" else CRC_BYTES
                    if is_lost:
                        file.overwrite(number * ENTRY_BYTES, bytes(ENTRY_BYTES))
                    else:
                        file.overwrite(offset + kept, bytes(length - kept))

    async def _make_leader(self, node_id: str) -> None:
        async with self.cluster.client("nemesis", use_session=False) as client:
            while await self.cluster.leader() != node_id:
                with contextlib.suppress(CoordError):  # it has not caught up yet
                    await client.cluster.transfer_leader(node_id, timeout_ms=1_500)
                await asyncio.sleep(0.1)


class ValueCrash(Snapshots):
    """Kill a node in the middle of a change of its value store, while snapshots are frequent.

    write: values that are in the log are being stored. gc: garbage is being deleted. transfer: the
    node was away, and is storing the values of a snapshot that it receives.
    """

    name: ClassVar[str] = "value-crash"
    variants: ClassVar[tuple[str, ...]] = ("write", "gc", "transfer")
    often: ClassVar[tuple[str, ...]] = variants
    steers: ClassVar[bool] = True
    _victim = ""

    async def begin(self) -> str:
        self.victims = await pick(self.cluster, self.rng.choice(["one", "leader"]), self.rng)
        (self._victim,) = self.victims
        self.cluster.hardware.excused.add(self._victim)
        if self.variant == "transfer":
            await self.cluster.kill(self._victim)
        else:
            await self._arm("delete" if self.variant == "gc" else "write")
        return f"{self._victim} will die during a {self.variant} of values"

    async def last(self, seconds: float) -> None:
        if self.variant == "gc":
            # The run history keeps the values of finished tasks, so workloads leave no garbage.
            async with self._client() as client:
                with contextlib.suppress(CoordError):  # there is no leader
                    await client.blobs.put(GARBAGE, self.rng.randbytes(4_096), timeout_ms=CALL_MS)
                    await client.blobs.delete(GARBAGE, timeout_ms=CALL_MS)
        await super().last(seconds)

    async def end(self) -> None:
        if not self._victim:
            return
        if self.variant == "transfer":
            await self._arm("write")
            await self.cluster.start(self._victim)
            await self.cluster.until_down(self._victim, DIES_WITHIN_S)
        await self._arm("")
        await self.cluster.kill(self._victim)  # it may be just about to die
        await self.cluster.start(self._victim)
        self.cluster.hardware.excused.discard(self._victim)

    async def _arm(self, change: str) -> None:
        await self.cluster.hardware.set(self._victim, dies_in_store=change)
