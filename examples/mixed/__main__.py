"""`scripts/example mixed [--chaos [OPTIONS OF chaos run]]`."""

from __future__ import annotations

import asyncio
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from examples.mixed import buyer
from examples.playground import ROOT, playground

SDK = ROOT / "clients/typescript"
PLANNER = "examples.mixed.planner"


def run_quietly(tools: list[str]) -> int:
    with tempfile.TemporaryDirectory() as directory, playground(PLANNER, agents=1):
        with subprocess.Popen(tools, env={**os.environ, "CHAOS_DIR": directory}) as worker:
            try:
                asyncio.run(buyer.load(Path(directory), seconds=2))
            finally:
                worker.terminate()
        print(Path(directory, "results.jsonl").read_text(encoding="utf-8"), end="")
        return buyer.audit(Path(directory))


def run_under_faults(tools: list[str], options: list[str]) -> int:
    python = f"{shlex.quote(sys.executable)} -m"
    command = [
        *(sys.executable, "-m", "chaos", "run"),
        *("--worker", f"{python} agentnode run {PLANNER} --slots 20 --lease-ttl-ms 3000"),
        *("--worker", shlex.join(tools)),
        *("--load", f"{python} examples.mixed.buyer load"),
        *("--check", f"{python} examples.mixed.buyer audit"),
        *("--hold", "4:5", *options),  # each fault outlasts a lease
    ]
    os.execv(sys.executable, command)


def main(arguments: list[str]) -> int:
    if arguments and arguments[0] != "--chaos":
        print("usage: scripts/example mixed [--chaos [OPTIONS OF chaos run]]", file=sys.stderr)
        return 2
    node = shutil.which("node", path=ROOT / ".venv/node/bin") or shutil.which("node")
    if node is None or not (SDK / "dist/index.js").exists():
        print("mixed: the TypeScript SDK is not built; run scripts/setup-node", file=sys.stderr)
        return 2
    tools = [node, str(SDK / "examples/tools.ts")]
    return run_under_faults(tools, arguments[1:]) if arguments else run_quietly(tools)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
