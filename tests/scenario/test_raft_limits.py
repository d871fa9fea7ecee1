"""What happens when an assumption of docs/internals/raft-safety.md does not hold.

Each test runs one schedule twice: it is safe with the assumption, and unsafe without it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coord.replication.election import ElectionTimes
from tests.support import raft_scenario
from tests.support.raft_scenario import RaftScenario

WRITE = "propose n1 acknowledged ; stabilize n1 n2"


def started() -> RaftScenario:
    scenario = RaftScenario()
    scenario.run("cluster nodes=3 ; wait 200ms ; campaign n1 ; stabilize")
    return scenario


def survives_without_n1(scenario: RaftScenario) -> bool:
    """Let n2 and n3 elect a leader. Return whether it has the write."""
    scenario.run("start n2 ; heal ; wait 2000ms ; campaign n3 ; stabilize")
    (leader,) = (line.split()[0] for line in scenario.run("status") if " LEADER " in line)
    return "acknowledged" in scenario.run(f"log {leader}")[0]


@pytest.mark.parametrize("is_damaged", [False, True])
def test_damage_to_the_last_record_after_a_crash_can_lose_a_write(is_damaged: bool) -> None:
    scenario = started()
    assert "n1 applies 3/1 acknowledged" in scenario.run(f"{WRITE} ; stop n1 n2")
    if is_damaged:
        disk = scenario.cluster.nodes["n2"].disk
        (path,) = (path for path in disk.paths() if path.endswith(".wal"))
        disk.flip_bit(path, 8 * disk.get(path).index(b"acknowledged"))
    assert survives_without_n1(scenario) is not is_damaged


@pytest.mark.parametrize("is_rolled_back", [False, True])
def test_an_undetected_copy_can_lose_a_write(is_rolled_back: bool) -> None:
    scenario = started()
    node = scenario.cluster.nodes["n2"]
    copy = node.disk.clone()
    assert "n1 applies 3/1 acknowledged" in scenario.run(f"{WRITE} ; stop n1 n2")
    if is_rolled_back:
        node.disk = copy
    assert survives_without_n1(scenario) is not is_rolled_back


@pytest.mark.parametrize("clock_stops", [False, True])
def test_a_lease_on_a_stopped_clock_serves_a_stale_read(
    clock_stops: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    leased = replace(raft_scenario.SETTINGS, election=ElectionTimes(promise_s=0.2))
    monkeypatch.setattr(raft_scenario, "SETTINGS", leased)
    scenario = started()
    scenario.run("read n1 ; stabilize ; partition n1 | n2 n3")
    scenario.run("wait n2 n3 700ms" if clock_stops else "wait 700ms")
    assert "n2 applies 4/2 x" in scenario.run("campaign n2 ; stabilize ; propose n2 x ; stabilize")
    assert ("n1 read 2 at 2" in scenario.run("read n1")) is clock_stops
