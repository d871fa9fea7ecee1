"""The disaster scenario of `chaos restore`, and the planted bugs that it catches."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from chaos.checkers.restore import Ledger, Observed, check_restore
from chaos.checkers.result import CheckResult
from chaos.run.disaster import run_disaster
from coord.node.recovery import seed
from tests.support.backup_files import restore_into
from tests.support.disk_nodes import DiskNodes


class InProcess:
    """A `Site` in this process."""

    def __init__(self, nodes: DiskNodes) -> None:
        self._nodes = nodes
        self.endpoints = nodes.endpoints()

    async def destroy(self) -> None:
        await self._nodes.stop()

    async def restore(self, file: str) -> None:
        restore_into(self._nodes, file)
        await self._nodes.serving()


async def results_of(folder: Path, rounds: int) -> list[CheckResult]:
    async with DiskNodes(folder, election_timeout_ms=160) as nodes:
        await nodes.serving()
        run = run_disaster(InProcess(nodes), folder / "backups", rounds=rounds, steps=6, seed=1)
        return [result async for result in run]


@pytest.mark.slow
async def test_a_restore_keeps_its_promises(tmp_path: Path) -> None:
    results = await results_of(tmp_path, rounds=2)
    assert [(result.valid, result.anomalies) for result in results] == [(True, ())] * 4


@pytest.mark.slow
async def test_a_restore_that_only_copies_the_state_is_caught(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(seed, "with_row", lambda chunks, row: chunks)
    first, _ = await results_of(tmp_path, rounds=1)
    assert first.valid is False
    for words in ("old fencing tokens accepted", "numbers issued that are not above"):
        assert words in " ".join(first.anomalies)


def test_the_checker_reports_every_kind_of_loss() -> None:
    promised = Ledger({"k": b"v"}, {"t1": b"p", "t2": b"q"}, {"t2": b"r"})
    old = Ledger(leases=[("t1", 3)], issued=[3])
    kept = Ledger({"k": b"v"}, {"t1": b"p"}, {"t2": b"r"}, issued=[4])
    assert check_restore(promised, old, Observed(kept)).valid is True
    assert check_restore(Ledger(), Ledger(), Observed()).valid == "unknown"
    lost = Observed(Ledger({"k": b"?"}, issued=[3]), [("t1", 3)], ["t1"], ["t1"])
    assert len(check_restore(promised, old, lost).anomalies) == 7


@pytest.mark.long
def test_the_command_with_three_processes() -> None:
    command = [sys.executable, "-m", "chaos", "restore", "--rounds", "1", "--steps", "20"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout.count(": valid")) == (0, 2), done.stdout + done.stderr
