"""The simulator's value faults: the product survives them, and a planted bug for each is caught."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from chaos.sim.plan import VALUES, make_plan
from chaos.sim.runner import run_one
from coord.core.attachments import commands as blob_commands
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.workflows.evaluation import map_lists
from coord.replication.raft.snapshots.values import SnapshotValues
from coord.storage.values import port
from coord.storage.values.inventory import Inventory
from coord.storage.values.search import Searches
from coord.storage.values.writer import Writer
from coord.storage.wal import DiskFullError
from tests.support.sim import run_seed, told

Patch = Callable[[pytest.MonkeyPatch], None]


def no_peer_is_asked(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Searches, "begin", lambda self, search: search.on_end(search))


def no_checksum(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(port, "verified", lambda key, crc, value: value)


def full_counts_as_written(patch: pytest.MonkeyPatch) -> None:
    wrote = Writer._wrote

    def forgiving(self: Writer, batch: dict[bytes, bytes], outcome: Any) -> None:
        wrote(self, batch, None if isinstance(outcome, DiskFullError) else outcome)

    patch.setattr(Writer, "_wrote", forgiving)


def no_sync_before_snapshot(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Writer, "sync", lambda self, done: done(None))


def garbage_before_snapshot(patch: pytest.MonkeyPatch) -> None:
    """What the running census has not marked is deleted, although its snapshot is not durable."""
    patch.setattr(Inventory, "_floor", lambda self: self._current)


def installed_before_values(patch: pytest.MonkeyPatch) -> None:
    receive = SnapshotValues.receive
    patch.setattr(SnapshotValues, "receive", lambda self, keys, *rest: receive(self, [], *rest))


# By fault: the bug, the words of the check that catches it, and the seed that showed it last.
PLANTED: dict[str, tuple[Patch, str, int]] = {
    "lose_value": (no_peer_is_asked, "cannot read an acknowledged value", 1),
    "lose_store": (no_peer_is_asked, "cannot read an acknowledged value", 1),
    "tear_value": (no_checksum, "read other bytes", 0),
    "damage_value": (no_checksum, "read other bytes", 0),
    "disk_full": (full_counts_as_written, "lacks a value", 3),
    "crash_before_store": (no_sync_before_snapshot, "lacks a value", 0),
    "crash_in_gc": (garbage_before_snapshot, "lacks a value", 0),
    "crash_in_transfer": (installed_before_values, "lacks a value", 13),
}


def test_every_fault_has_a_planted_bug() -> None:
    assert set(PLANTED) == set(VALUES)


@pytest.mark.slow
@pytest.mark.parametrize("kind", PLANTED)
def test_a_planted_bug_is_caught(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    plant, words, first = PLANTED[kind]
    plant(monkeypatch)
    for seed in range(first, first + 20):
        plan = replace(make_plan(seed, profile="values"), storm_s=3.0, calm_s=4.0)
        faults = [
            replace(fault, kind=kind, amount=1.0) if fault.kind in VALUES else fault
            for fault in plan.faults
            if fault.at_s < plan.storm_s
            and (fault.kind in VALUES or kind == "crash_in_transfer")  # transfers need outages
        ]
        if words in (run_one(replace(plan, faults=tuple(faults))).failure or ""):
            print(f"found with seed {seed}")
            return
    pytest.fail("not found")


def the_last_item_is_cut_off(patch: pytest.MonkeyPatch) -> None:
    split = map_lists._split
    patch.setattr(map_lists, "_split", lambda *given: split(*given)[:-1])


def a_chunk_is_dropped(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(blob_commands, "_append", lambda *given: None)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("plant", "words"),
    [(a_chunk_is_dropped, "the blob "), (the_last_item_is_cut_off, "other items")],
)
def test_a_planted_bug_in_large_values_is_caught(
    plant: Patch, words: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    plant(monkeypatch)
    plan = make_plan(0, profile="values", level=HIGHEST_LEVEL)
    assert words in (run_one(replace(plan, storm_s=0.5, calm_s=4.0, faults=())).failure or "")


@pytest.mark.long
def test_files_that_are_not_published_are_missed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("coord.core.attachments.linking._publish", lambda *given: None)
    plans = (make_plan(seed, profile="values", level=HIGHEST_LEVEL) for seed in range(10))
    failures = (run_one(replace(plan, calm_s=4.0, faults=())).failure or "" for plan in plans)
    assert any("last published" in one for one in failures)


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(seed, marks=pytest.mark.long if seed else pytest.mark.slow)
        for seed in range(40)
    ],
)
def test_no_value_is_lost_or_misread(seed: int) -> None:
    report = run_seed(seed, profile="values")
    assert report.failure is None, told(report)
