"""Fix the failing tests of a repository. By default, a scripted model fixes a sample."""

from __future__ import annotations

import argparse
import asyncio
import os
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

from agentnode import FailedPreconditionError, TaskFailedError
from examples.fixer.coder import TEST_COMMAND, agent, fix_tests
from examples.fixer.model import is_reachable
from examples.fixer.scripted import create_repository
from examples.playground import Playground, playground
from examples.terminal import show

CODER = "examples.fixer.coder"


def parse(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/example fixer", description=__doc__)
    add = parser.add_argument
    add("repository", nargs="?", help="a git URL, a local repository or a plain folder")
    add("--test", default=TEST_COMMAND, help="the command that must pass (default: %(default)s)")
    add("--out", type=Path, help="a new folder for the fixed files")
    add("--base-url", help="an OpenAI-compatible API, whose key is read from OPENAI_API_KEY")
    add("--model", help="a model at --base-url; its commands run as you, without a sandbox")
    add("--chaos", nargs=argparse.REMAINDER, help="test it with `chaos run`, whose options follow")
    options = parser.parse_args(arguments)
    if options.chaos is not None and arguments[0] != "--chaos":
        parser.error("--chaos must come first: it uses only the sample and the scripted model")
    if bool(options.base_url) != bool(options.model):
        parser.error("--base-url and --model must be given together")
    if options.repository and not options.model:
        parser.error("the scripted model can fix only the sample: pass --base-url and --model")
    if options.repository and not options.out:
        parser.error("a repository needs --out, a new folder for the fixed files")
    if options.out and (os.path.lexists(options.out) or not options.out.parent.is_dir()):
        parser.error("--out must name a new folder in an existing one")
    if options.repository and os.path.exists(options.repository):
        options.repository = os.path.abspath(options.repository)
    return options


async def propose(repository: str, fixed: Path, test_command: str) -> tuple[str, int]:
    async with agent.connect() as client:
        handle = await fix_tests.submit(repository, str(fixed), test_command)
        try:
            request = await handle.wait_for_approval("diff")
        except FailedPreconditionError:
            await handle.result()  # raises the reason why the run has ended
            raise
        show(await client.tasks.approval_content(request))
        return handle.task_id, request.request_id


async def approve(task_id: str, request_id: int) -> None:
    async with agent.connect():
        handle = fix_tests.handle(task_id)
        await handle.decide("diff", request_id=request_id)
        show(await handle.result())


def demonstrate(place: Playground, folder: Path, options: argparse.Namespace) -> int:
    create_repository(sample := folder / "repository")
    fixed = (options.out or folder / "fixed").absolute()
    task_id, request_id = asyncio.run(
        propose(options.repository or str(sample), fixed, options.test)
    )
    if options.repository:
        print("Approve this diff? [y/N] ", end="", flush=True)
        if sys.stdin.readline().strip().lower() not in ("y", "yes"):
            print("not approved, so nothing was delivered")
            return 1
    print("replacing the worker, and approving this diff")
    place.fleet.kill("a1")
    place.fleet.start("a2")
    asyncio.run(approve(task_id, request_id))
    if options.out:
        show(f"the fixed files are in {fixed}")
    if not options.model:
        command = [sys.executable, "-Bm", "unittest"]
        tests = subprocess.run(command, cwd=fixed, capture_output=True, text=True, check=False)
        show(f"the tests of the delivered copy: exit code {tests.returncode}\n{tests.stderr}")
    return 0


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
    options = parse(arguments)
    os.environ["FIXER_MODEL"] = options.model or ""  # the workers inherit the environment
    if options.chaos is not None:
        return run_under_faults(options.chaos)
    if options.model:
        key = os.environ.get("OPENAI_API_KEY") or "unused"
        os.environ.update(OPENAI_BASE_URL=options.base_url, OPENAI_API_KEY=key)
        if not is_reachable():
            sys.exit(f"fixer: cannot connect to {options.base_url!r}: check --base-url")
    with tempfile.TemporaryDirectory() as folder:
        os.environ["AGENTNODE_WORKSPACE_DIR"] = os.path.join(folder, "workspaces")
        with playground(CODER, agents=1) as place:
            try:
                return demonstrate(place, Path(folder), options)
            except TaskFailedError as error:
                show(f"fixer: {error}", sys.stderr)
                return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
