"""Records an embedded store whose scripts were killed in the middle of `agent.run`.

python -m tests.compat.in_flight_embedded COMMIT PYTHON"""

from __future__ import annotations

import fcntl
import json
import os
import signal
import subprocess
import sys
import tempfile
from dataclasses import replace
from pathlib import Path

from coord.embedded.directory import LOCK
from tests.compat.in_flight import archive
from tests.support.old_build import Build, extract

RULES = ("default", "strict")
CALLS = ("unnamed", "named", "workflow")

SCRIPT = """
import asyncio, json, os, signal, sys
from typing import Optional

from agentnode import Agent, Context, Node

rules, call = sys.argv[1:]
agent = Agent(queue=f"{rules}-{call}", **({"strict": True} if rules == "strict" else {}))

def pay(what: str, schema: object = None) -> str:
    with open("ledger", "a") as ledger:
        print(rules, call, what, file=ledger)
    return what

async def interrupt() -> None:
    if os.environ.get("RECORDING"):
        os.kill(os.getpid(), signal.SIGKILL)

@agent.task()
async def price(item: str) -> str:
    return pay(f"price of {item}")

@agent.task()
async def order(ctx: Context, item: str) -> list[str]:
    found = [await ctx.step(pay, "quote", Optional[int], key="quote"), await ctx.call(price, "jam")]
    found.append(await ctx.once(pay, "debit", key="debit"))
    await ctx.step(interrupt)
    return [item, *found, await ctx.step(pay, "receipt")]

@agent.workflow(name=f"shop-{rules}-{call}")
def shop(item: str) -> Node[list[str]]:
    return order.node(price.node(item))

options = {} if call == "unnamed" else {"id": f"{rules}-{call}"}
print(json.dumps(agent.run(shop if call == "workflow" else order, "tea", **options)))
"""


def run_script(
    build: Build, folder: Path, rules: str, call: str, **variables: str
) -> subprocess.CompletedProcess[str]:
    """Run the script in `folder`, on the embedded store there."""
    inherited = {name: one for name, one in os.environ.items() if not name.startswith("COORD_")}
    return subprocess.run(
        [build.python, "shop.py", rules, call],
        cwd=folder,
        env=inherited | build.variables | variables,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )


def wait_for_exit_of_node(folder: Path) -> None:
    with (folder / ".coord" / LOCK).open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)


def main(commit: str, python: str) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        build = replace(extract(commit, Path(temporary, "build")), python=python)
        out = Path(temporary, "out")
        out.mkdir()
        (out / "shop.py").write_text(SCRIPT)
        for rules in RULES:
            for call in CALLS:
                ended = run_script(build, out, rules, call, RECORDING="1")
                assert ended.returncode == -signal.SIGKILL, ended.stderr
        wait_for_exit_of_node(out)
        facts = {"python": build.run("-c", "import sys; print(sys.version)").strip()}
        (out / "facts.json").write_text(json.dumps(facts))
        archive(out, f"{build.version}-embedded", ".coord", "shop.py", "ledger", "facts.json")


if __name__ == "__main__":
    main(*sys.argv[1:])
