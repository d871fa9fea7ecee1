"""A task whose step writes to its workspace until a test releases it."""

import os
import time
from pathlib import Path

from agentnode import Agent, TaskContext

agent = Agent(queue="writer")


def begin(root: Path) -> None:
    (root / "log").write_text("begun\n")


def write_when_released(root: Path, gates: str) -> None:
    name = os.environ["CHAOS_WORKER"]
    Path(gates, f"{name}.waits").touch()
    while not Path(gates, f"{name}.released").exists():
        time.sleep(0.05)
    try:
        with (root / "log").open("a") as log:
            log.write(f"{name}\n")
    finally:
        Path(gates, f"{name}.wrote").touch()


def read(root: Path) -> str:
    return (root / "log").read_text()


@agent.task()
def write(ctx: TaskContext, gates: str) -> str:
    with ctx.workspace() as root:
        ctx.step(begin, root)
        ctx.step(write_when_released, root, gates)
        return ctx.step(read, root)
