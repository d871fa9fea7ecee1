"""The example with a Python planner and TypeScript tools, with and without faults."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from examples.mixed.buyer import audit
from examples.playground import ROOT
from tests.support.nodejs import needs_node
from tests.support.typescript import needs_typescript

pytestmark = pytest.mark.integration


def example(tmp_path: Path, *arguments: str) -> str:
    needs_node()
    done = subprocess.run(
        [sys.executable, "-m", "examples", "mixed", *arguments],
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=230,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@needs_typescript
@pytest.mark.slow
def test_the_planner_buys_with_its_tools(tmp_path: Path) -> None:
    assert "6 purchases, each with one order" in example(tmp_path)


@needs_typescript
@pytest.mark.long
@pytest.mark.parametrize(
    "options",
    [
        pytest.param(
            "--duration 12 --replicas 1 --nemesis agent-partition,agent-kill --quiet 2:2",
            id="short",
        ),
        pytest.param("--duration 60", id="full"),
    ],
)
def test_it_survives_kills_and_partitions(tmp_path: Path, options: str) -> None:
    arguments = f"--chaos --seed 1 --drain 150 -o json {options}".split()
    results = json.loads(example(tmp_path, *arguments))
    assert results["valid"] is True
    assert results["promises"]["faults hit work"]["lost_leases"] > 0
    (history,) = tmp_path.glob("out/chaos/2*/history.jsonl")
    assert "each with one order" in (history.parent / "logs/check.log").read_text()
    faults = {json.loads(line)["f"].partition(":")[0] for line in history.read_text().splitlines()}
    assert {"agent-kill", "agent-partition"} <= faults


OFFER = {"item": "nails", "supplier": "acme", "cents": 100}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("orders", "mails", "status"),
    [
        ([{"key": "a"}, {"key": "a"}], 1, 0),
        ([{"key": "a"}, {"key": "b"}], 1, 1),
        ([{"key": "a", "cents": 200}], 1, 1),
        ([{"key": "a"}, {"key": "b", "item": "screws"}], 1, 1),
        ([], 1, 1),
        ([{"key": "a"}], 2, 1),
        ([{"key": "a"}], 0, 1),
    ],
)
def test_the_audit_notices_a_wrong_order_or_receipt(
    tmp_path: Path, orders: list[dict[str, object]], mails: int, status: int
) -> None:
    logs = {"results": [{"receipt": "sent"}], "orders": orders, "mail": [{}] * mails}
    for name, records in logs.items():
        lines = [f"{json.dumps(OFFER | record)}\n" for record in records]
        (tmp_path / f"{name}.jsonl").write_text("".join(lines))
    assert audit(tmp_path) == status
