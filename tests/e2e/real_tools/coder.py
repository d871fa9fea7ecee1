"""A coding agent that follows a script. Its shell writes the ledger, outside the workspace."""

from __future__ import annotations

import os
import subprocess
import time
from pathlib import Path

from agentnode import Agent, Retry, TaskContext

_WITH_LEDGER = """
unset PYTHONPATH PYTHONPYCACHEPREFIX
echo "== $1" >> "$LEDGER/output"
sh -ec "$PLANTED_BUG
$2" >> "$LEDGER/output" 2>&1
code=$?
echo "$1 $code $(id -u) $(pwd -P)" >> "$LEDGER/steps"
exit $code
"""

agent = Agent(queue="coder")


def run_subprocess(root: Path, command: list[str]) -> int:
    return subprocess.run(command, cwd=root, check=False).returncode


def await_kill(step: str) -> None:
    if os.environ["KILL_AFTER"] == step:
        Path(os.environ["LEDGER"], f"{step}.recorded").touch()
        time.sleep(3_600)


@agent.task(
    retry=Retry(max_attempts=1, backoff_initial_ms=1, backoff_max_ms=1, max_lost_leases=100)
)
def follow_script(
    ctx: TaskContext, steps: list[tuple[str, str]], use_exec: bool, setup: str, ignore: list[str]
) -> list[int]:
    def install(root: Path) -> None:
        ctx.exec(["sh", "-ec", setup], cwd=root, check=True)

    codes = []
    with ctx.workspace(ignore=ignore, setup=install) if setup else ctx.workspace() as root:
        for name, lines in steps:
            command = ["sh", "-c", _WITH_LEDGER, "sh", name, lines]
            if use_exec:
                codes.append(ctx.exec(command, cwd=root).returncode)
            else:
                codes.append(ctx.step(run_subprocess, root, command))
            await_kill(name)
    return codes
