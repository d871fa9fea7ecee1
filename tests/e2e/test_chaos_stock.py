"""Stock PySyncObj in real processes: an isolated leader serves a stale read, and the checker
detects it."""

from __future__ import annotations

import tempfile
from pathlib import Path

import pytest

from chaos.checkers import CHECKERS
from chaos.checkers.result import CheckBounds
from chaos.stock.trial import record_stale_read
from tests.support.chaos_clusters import node_processes

pytestmark = [pytest.mark.integration, pytest.mark.slow]


async def test_stale_reads_of_a_leader_that_was_cut_off_are_seen(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    history = await record_stale_read(seed=1)
    assert (history[-1].f, history[-1].type) == ("read", "ok")
    before_the_read = CHECKERS["register"](history[:-2], CheckBounds())
    assert (before_the_read.valid, before_the_read.facts["keys"]) == (True, 1)
    result = CHECKERS["register"](history, CheckBounds())
    assert result.valid is False
    assert "no order agrees with real time" in result.anomalies[0]
    assert not node_processes(str(tmp_path))
