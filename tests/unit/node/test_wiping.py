"""How often a node wipes its files. The stores are stubs, and the time is virtual."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from coord.core.history.state import HistorySettings
from coord.node.wiping import Wiper
from coord.testing import LocalCluster


class Stores:
    def __init__(self, marker: Path, clock: LocalCluster) -> None:
        self.tables = SimpleNamespace(settings=HistorySettings())
        self.inventory = self.worker = self
        self.snapshots = self.rewrites = 0
        self.is_full = False
        self.advance = clock.advance
        self.wiper = Wiper(self, self, self.wipe_replica, marker)

    async def read(self, query: object) -> list[int]:
        return []

    def wipe_replica(self, with_log: bool) -> Callable[[], bool]:
        self.snapshots += 1
        return lambda: True

    def watch_sweep(self) -> Callable[[], bool]:
        return lambda: True

    def run(self, job: Callable[[Any], Any], done: Callable[[Any], None]) -> None:
        done(job(self))

    def rewrite(self) -> object:
        self.rewrites += 1
        return self.is_full and OSError("no space")

    def order(self, revision: int, *, all_files: bool) -> None:
        files = revision if all_files else self.tables.settings.wipe_files
        self.tables.settings = HistorySettings(wipe_values=revision, wipe_files=files)
        self.wiper.on_applied(())


@pytest.fixture
async def stores(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Stores]:
    async def inline(job: Callable[..., Any], *args: object) -> Any:
        return job(*args)

    async with LocalCluster() as clock:
        monkeypatch.setattr(asyncio, "to_thread", inline)
        made = Stores(tmp_path / "wiped", clock)
        running = asyncio.create_task(made.wiper.run())
        yield made
        running.cancel()


async def test_a_loop_of_history_erasures_causes_few_wipes(stores: Stores) -> None:
    for revision in range(1, 101):
        stores.order(revision, all_files=False)
        await stores.advance(seconds=6)
    assert stores.snapshots == stores.rewrites == 7
    await stores.advance(minutes=1)
    assert stores.wiper.status()[0] == 100
    stores.order(101, all_files=False)
    await stores.advance(seconds=1)
    stores.order(102, all_files=True)
    await stores.advance(seconds=1)
    assert stores.wiper.status()[0] == 102


async def test_a_failed_wipe_repeats_only_its_last_step(stores: Stores) -> None:
    stores.is_full = True
    stores.order(1, all_files=True)
    await stores.advance(minutes=10)
    assert (stores.snapshots, stores.rewrites) == (1, 7)
    assert stores.wiper.status()[::2] == (0, "cannot wipe the value store: no space")
    stores.is_full = False
    stores.order(2, all_files=True)
    await stores.advance(seconds=1)
    assert (stores.snapshots, stores.wiper.status()) == (2, (2, "", ""))


async def test_a_snapshot_that_stays_is_reported(stores: Stores, tmp_path: Path) -> None:
    for name in "1.snapshot", "2.snapshot":
        (tmp_path / name).touch()
    stores.order(1, all_files=True)
    await stores.advance(seconds=1)
    wiped, _, problem = stores.wiper.status()
    assert not wiped
    assert "1.snapshot could not be deleted" in problem
