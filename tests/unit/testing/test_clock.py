"""Clients and workers read the clock that `coord.testing` can replace."""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).parents[3]
# The keeper is a process of its own, and outages are told to people.
# The load monitor divides CPU time by real time.
# Commands are real processes, which run in real time.
OWN_CLOCKS = {
    "agentnode/base/work/commands.py",
    "agentnode/base/work/trees.py",
    "agentnode/worker/exiting.py",
    "agentnode/workspace/background.py",  # compares with the start of processes
    "agentnode/worker/lease_keeper.py",
    "agentnode/base/outage.py",
    "agentnode/replay/strict/differing.py",  # recognizes the times that a handler has read
    "agentnode/worker/load/monitor.py",
    "agentnode/worker/load/blocking.py",
    "coord/client/files/directory.py",  # waits for git
}


def test_no_client_or_worker_reads_another_clock() -> None:
    found = {
        str(path.relative_to(ROOT))
        for folder in ("coord/client", "agentnode")
        for path in (ROOT / folder).rglob("*.py")
        if re.search(r"(?<!`)\btime\.(monotonic|time)\b", path.read_text("utf-8"))
    }
    assert found == OWN_CLOCKS, "use coord.common.clock.now_s()"
