"""The cost of a long conversation: `python -m bench.profiling.long_runs [--against CHECKOUT]`.

Each measurement is a process of `bench/apps/long_run_app.py`, with a new node of this checkout."""

from __future__ import annotations

import argparse
import itertools
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from coord.localcluster import LocalCluster, free_base_port

KINDS = ("dicts", "objects", "pydantic_ai", "openai_agents", "langgraph")
_ROOT = Path(__file__).resolve().parents[2]


def measure(kind: str, turns: int, checkout: Path, base_port: int) -> dict[str, float]:
    """Return the figures of one conversation, with the SDK of a checkout."""
    with tempfile.TemporaryDirectory() as folder:
        cluster = LocalCluster(Path(folder) / "node", nodes=1, base_port=base_port)
        try:
            cluster.up()
            env = {
                "PYTHONPATH": str(checkout),
                "COORD_ENDPOINTS": ",".join(cluster.endpoints),
                "LANGSMITH_TRACING": "false",
                "OPENAI_AGENTS_DISABLE_TRACING": "1",
            }
            command = [sys.executable, str(_ROOT / "bench/apps/long_run_app.py"), kind, str(turns)]
            output = subprocess.check_output(command, cwd=folder, env=os.environ | env)
        finally:
            cluster.down(grace_ms=0, wipe=True)
    return dict(json.loads(output.splitlines()[-1]))


def main() -> None:
    """Print the figures for each kind of conversation and number of turns."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--against", type=Path, help="also measure the SDK in this directory")
    parser.add_argument("--kinds", nargs="+", choices=KINDS, default=KINDS)
    parser.add_argument("--turns", nargs="+", type=int, default=[50, 500])
    parser.add_argument("--base-port", type=int)
    given = parser.parse_args()
    if given.against and not (given.against / "agentnode").is_dir():
        parser.error(f"{given.against} is not a checkout of this project")
    port = given.base_port or free_base_port(1)
    for kind, turns in itertools.product(given.kinds, given.turns):
        other = measure(kind, turns, given.against.resolve(), port) if given.against else {}
        print(f"{kind}, {turns} turns")
        for name, value in measure(kind, turns, _ROOT, port).items():
            ratio = f"{value / old:7.2f} of {old:.1f}" if (old := other.get(name)) else ""
            print(f"  {name:18}{value:9.1f}{ratio}", flush=True)


if __name__ == "__main__":
    main()
