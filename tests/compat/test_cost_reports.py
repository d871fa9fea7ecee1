"""Cost reports and erasures between this build and the last release without cost totals."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coord.client import Charges, Client, sync
from tests.support.mixed_cluster import MixedCluster
from tests.support.old_build import NEW, RELEASES, Build
from tests.support.rpc import local_node


@pytest.mark.slow
def test_the_commands_work_on_a_released_node(
    releases: dict[str, Build], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = MixedCluster(tmp_path, releases[RELEASES["0.4.0"]], {}, 1).cluster
    try:
        monkeypatch.setenv("COORD_CREDENTIALS", str(cluster.credentials_file))
        with sync.Client() as client:
            client.tasks.submit("q", b"", labels={"user": "ann"})
            (task,) = client.tasks.claim(["q"])
            client.limits.charge(task, Charges({}, {}, [{"number": 1, "model": "m"}]))
            assert "m,calls,,1,1," in NEW.run("-m", "coord.cli", "cost", "-o", "csv")
            NEW.run("-m", "coord.cli", "erase", "--label", "user=ann", "--yes")
            assert client.history.cost().total.calls == 0
    finally:
        cluster.down(grace_ms=0)


@pytest.mark.slow
async def test_a_released_command_gets_no_group_without_calls(releases: dict[str, Build]) -> None:
    async with local_node() as node, Client(node.address) as client:
        await client.tasks.submit("q", b"")
        (task,) = await client.tasks.claim(["q"])
        calls = [{"number": 1, "model": "paid"}, {"number": 2, "kind": "KIND_REJECTED"}]
        await client.limits.charge(task, Charges({}, {}, calls))
        run = releases[RELEASES["0.4.0"]].run
        printed = await asyncio.to_thread(
            run, "-m", "coord.cli", "cost", "--endpoints", node.address
        )
    assert [line.split()[0] for line in printed.splitlines()[1:]] == ["paid"]
