"""The parts of `members:replace` that need no running node."""

from __future__ import annotations

import random
import tomllib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from chaos.nemeses import replacement
from chaos.nemeses.members import Members
from chaos.run.schedule import ScheduleError, parse_specs, plan
from chaos.run.testbed import TestCluster
from chaos.testbed.cluster import ClusterUnderTest
from chaos.testbed.network import NetworkError


class Idle(ClusterUnderTest):
    """A cluster whose nodes exit immediately."""

    def node_command(self, config: Path) -> list[str]:
        return ["/bin/sh", "-c", ":"]


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[ClusterUnderTest]:
    idle = Idle(tmp_path, 2, spare_hosts=1)
    await idle.network.open(list)
    yield idle
    await idle.down()


def configured_members(cluster: ClusterUnderTest, node_id: str) -> list[str]:
    config = tomllib.loads((cluster.directory / node_id / "node.toml").read_text())
    return [member["node_id"] for member in config["members"]]


async def test_nodes_come_and_go_but_configurations_and_endpoints_stay(
    cluster: ClusterUnderTest,
) -> None:
    endpoints, first_host = cluster.endpoints, cluster.member_addresses("n1")
    await cluster.start("n2")
    assert cluster.add_node() == "n3"
    await cluster.retire("n1")
    assert cluster.add_node() == "n4"
    await cluster.erase("n2")
    await cluster.heal()
    await cluster.start("n1")
    assert not cluster.log_path("n1").exists(), "a retired node never starts"
    assert configured_members(cluster, "n2") == ["n1", "n2"]
    assert sorted(configured_members(cluster, "n4")) == cluster.node_ids == ["n2", "n3", "n4"]
    assert (cluster.endpoints, cluster.member_addresses("n4")) == (endpoints, first_host)


async def test_a_replacement_that_is_stuck_complains_and_is_not_repeated(
    cluster: ClusterUnderTest, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(replacement, "STEP_WITHIN_S", 0)
    first, second = (Members(cluster, "replace", random.Random(1)) for _ in range(2))
    await first.begin()
    await first.end()
    assert cluster.turnover.complaint == "n1, n2 did not vote within 0 s"
    assert (await second.begin()).startswith("no replacement")


def test_the_variant_runs_only_if_it_is_named() -> None:
    drawn = {fault.name for fault in plan(parse_specs("members"), 600, 1, (1, 1))}
    assert drawn == {"members:leader", "members:one", "members:dead"}


def test_it_is_refused_where_there_are_no_spare_hosts(tmp_path: Path) -> None:
    with pytest.raises(ScheduleError, match="spare hosts"), TestCluster().fault("members:replace"):
        pass
    with pytest.raises(NetworkError, match="--base-port has ports for 7 nodes"):
        ClusterUnderTest(tmp_path, 4, base_port=24_000, spare_hosts=4)
