"""The handlers of the `workspace` scenario run, and report what they store."""

from __future__ import annotations

import shutil

import pytest

from bench.apps import workspace_app
from coord.testing import LocalCluster


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("zstd"), reason="the baseline needs the zstd command")
async def test_a_small_tree_is_measured(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("AGENTNODE_WORKSPACE_DIR", str(tmp_path / "leases"))
    monkeypatch.setattr(workspace_app, "IDLE_STEPS", 2)
    monkeypatch.setattr(workspace_app, "RESTORES", 1)
    async with LocalCluster() as cluster:
        part = {"directory": str(tmp_path), "files": 20, "steps": 3}
        rows = await workspace_app.measure(cluster.client, "files", part)
    assert rows["idle"]["stored_bytes"] == 0
    assert 100 < rows["edit"]["stored_bytes"] < 20_000
    assert rows["later_restore"]["baseline_ms"] == rows["restore"]["time_ms"]
