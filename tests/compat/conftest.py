"""The build and the clusters of the last release. Tests are skipped where there is no git."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from coord.localcluster import LocalCluster
from tests.compat.rolling import Start
from tests.support.mixed_cluster import MixedCluster
from tests.support.old_build import LAST_COMMIT, Build, extract, why_missing


@pytest.fixture(scope="session")
def old(tmp_path_factory: pytest.TempPathFactory) -> Build:
    """The last release."""
    if why := why_missing(LAST_COMMIT):
        pytest.skip(why)
    return extract(LAST_COMMIT, tmp_path_factory.mktemp("release"))


@pytest.fixture
def start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    """Start a cluster of a release, with or without snapshots. Clients are its administrator."""

    def started(old: Build, snapshots: bool, size: int, **more: int | str) -> MixedCluster:
        settings = {"state_check_interval_ms": 1_000}
        if snapshots:
            settings |= {"snapshot_entries": 100, "keep_entries": 50}
        nodes = MixedCluster(tmp_path / "cluster", old, settings | more, size)
        monkeypatch.setenv("COORD_CREDENTIALS", str(nodes.cluster.credentials_file))
        return nodes

    yield started
    LocalCluster(tmp_path / "cluster").down(grace_ms=0, wipe=True)
