"""`scripts/example fixer [--chaos [OPTIONS OF chaos run]]`."""

from __future__ import annotations

import asyncio
import os
import shlex
import sys
import tempfile
from pathlib import Path

from examples.fixer.coder import agent, fix_tests
from examples.fixer.scripted import create_repository
from examples.playground import Playground, playground

CODER = "examples.fixer.coder"


async def demonstrate(place: Playground, folder: Path) -> None:
    repository, fixed = folder / "repository", folder / "fixed"
    create_repository(repository)
    async with agent.connect() as client:
        handle = await fix_tests.submit(str(repository), str(fixed))
        request = await handle.wait_for_approval("diff")
        print(await client.tasks.approval_content(request))
        print("replacing the worker, and approving this diff")
        place.fleet.kill("a1")
        place.fleet.start("a2")
        await handle.decide("diff", request_id=request.request_id)
        print(await handle.result())
    tests = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "unittest", cwd=fixed, stderr=asyncio.subprocess.PIPE
    )
    _, report = await tests.communicate()
    print(
        f"the tests of the delivered copy: exit code {tests.returncode}\n{report.decode()}", end=""
    )


def run_under_faults(options: list[str]) -> int:
    python = f"{shlex.quote(sys.executable)} -m"
    command = [
        *(sys.executable, "-m", "chaos", "run"),
        *("--worker", f"{python} agentnode run {CODER} --slots 4 --lease-ttl-ms 3000"),
        *("--load", f"{python} examples.fixer.under_faults load"),
        *("--check", f"{python} examples.fixer.under_faults check"),
        *("--hold", "4:5", *options),  # each fault outlasts a lease
    ]
    os.execv(sys.executable, command)


def main(arguments: list[str]) -> int:
    if arguments[:1] == ["--chaos"]:
        return run_under_faults(arguments[1:])
    if arguments:
        print("usage: scripts/example fixer [--chaos [OPTIONS OF chaos run]]", file=sys.stderr)
        return 2
    with tempfile.TemporaryDirectory() as folder:
        os.environ["AGENTNODE_WORKSPACE_DIR"] = os.path.join(folder, "workspaces")
        with playground(CODER, agents=1) as place:
            asyncio.run(demonstrate(place, Path(folder)))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
