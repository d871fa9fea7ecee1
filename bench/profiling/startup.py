"""The CPU time that each kind of process needs to load its code and exit. None uses a cluster.

python -m bench.profiling.startup [OTHER_CHECKOUT] [--runs N]
"""

from __future__ import annotations

import argparse
import os
import resource
import statistics
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[2]
_APPLICATION: Final = """
from agentnode import Agent

@Agent().task()
async def double(number: int) -> int:
    return 2 * number
"""
_NODE: Final = """
from coord.common.terminal.imports import without_collections

with without_collections():
    import coord.cli.app, coord.cli.cluster.node, coord.node.serve
"""
PROGRAMS: Final = {
    "coord --help": ("-m", "coord.cli", "--help"),
    "import agentnode": ("-c", "import agentnode"),
    "application": ("-c", _APPLICATION),
    "coord task": ("-m", "coord.cli", "task", "list", "--help"),
    "coord workflow": ("-m", "coord.cli", "workflow", "list", "--help"),
    "worker": ("-m", "agentnode", "run", "--help"),
    "lease keeper": ("-c", "import agentnode.worker.lease_keeper"),
    "node": ("-c", _NODE),
}


def cpu_ms(arguments: Sequence[str], checkout: Path) -> float:
    """Run Python in a checkout, and return its CPU time."""
    env = {**os.environ, "PYTHONPATH": str(checkout.resolve()), "PYTHONDONTWRITEBYTECODE": ""}
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    command = [sys.executable, *arguments]
    subprocess.run(command, cwd=checkout, env=env, stdout=subprocess.DEVNULL, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return 1000 * (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("other", nargs="?", type=Path, help="a checkout to compare with")
    parser.add_argument("--runs", type=int, default=9, help="runs per median")
    options = parser.parse_args()
    if options.runs < 1:
        parser.error("--runs must be at least 1")
    if options.other and not (options.other / "agentnode").is_dir():
        parser.error(f"{options.other} is not a checkout of coord")
    checkouts = [ROOT, options.other] if options.other else [ROOT]
    for name, arguments in PROGRAMS.items():
        rounds = [[cpu_ms(arguments, one) for one in checkouts] for _ in range(options.runs + 1)]
        # The first round compiles bytecode.
        own, *others = map(statistics.median, zip(*rounds[1:], strict=True))
        compared = "".join(f"  {own / other:4.0%} of {other:.0f} ms" for other in others)
        print(f"{name:17}{own:6.0f} ms{compared}", flush=True)


if __name__ == "__main__":
    main()
