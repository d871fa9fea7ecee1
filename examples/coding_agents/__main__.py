"""Run one coding agent for each job, and merge their changes into a branch. Without arguments, a
scripted agent works on a sample."""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path

from agentnode import OutputChunk, TaskFailedError
from coord.client import Client, FailedPreconditionError, LimitBudget, NotFoundError, TaskApproval
from examples.coding_agents import sample
from examples.coding_agents.checks import problems
from examples.coding_agents.jobs import Job, agent, run_job
from examples.coding_agents.proxy import BUDGET
from examples.playground import playground
from examples.terminal import show

WORKER = "examples.coding_agents.jobs"
EXPLAIN_EVERY_S = 5.0


def parse(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/example coding-agents", description=__doc__)
    add = parser.add_argument
    add("repository", nargs="?", help="a git URL or a local repository")
    add("jobs", nargs="*", metavar="job", help="a prompt")
    add("--agent", help="claude, codex, opencode, or the command of any ACP agent")
    add("--test", help="the shell command that must pass before a merge")
    add("--branch", default=Job.branch, help="the branch to merge into (default: %(default)s)")
    add("--budget", type=int, default=2_000_000, help="tokens for all jobs (default: %(default)s)")
    add("--review", action="store_true", help="wait for your next prompt after each answer")
    add("--yes", action="store_true", help="approve every tool call; there is no sandbox")
    options = parser.parse_intermixed_args(arguments)
    own = options.repository, options.jobs, options.agent, options.test
    if any(own) and not (all(own) and all(options.jobs)):
        parser.error("pass a repository, at least one job, --agent and --test, or none of them")
    if options.budget < 1:
        parser.error("--budget must be at least 1")
    if options.repository and os.path.exists(options.repository):
        options.repository = os.path.abspath(options.repository)
    if options.repository:
        for problem in problems(options.agent, options.repository, options.branch):
            parser.exit(2, f"error: {problem}\n")
    return options


async def follow(client: Client, task_id: str, unsaved: list[str]) -> bool:
    """Print a job's output and its outcome. Return whether it was merged. The job leaves `unsaved`
    once its work is safe."""
    handle, line = run_job.handle(task_id), ""
    async with asyncio.TaskGroup() as tasks:
        explaining = tasks.create_task(explain_changes(client, task_id))
        async for event in handle.stream():
            if isinstance(event, OutputChunk):
                *complete, line = (line + event.value).split("\n")
                for one in complete:
                    show(f"{task_id}  {one}")
        explaining.cancel()
    try:
        commit = (await handle.result()).commit
    except TaskFailedError as error:
        cause = "cancelled" if error.state == "CANCELLED" else error.last_error
        show(f"{task_id}  not merged: {cause}")
        show(f"{task_id}  {await asyncio.to_thread(save_files, task_id)}")
        unsaved.remove(task_id)
        return False
    unsaved.remove(task_id)
    show(f"{task_id}  merged as {commit}" if commit else f"{task_id}  has changed nothing")
    return commit is not None


async def explain_changes(client: Client, task_id: str) -> None:
    """Print what a job is doing whenever that changes, such as that it waits for the budget."""
    shown = None
    while True:
        await asyncio.sleep(EXPLAIN_EVERY_S)
        found, task = await client.tasks.explain(task_id), await client.tasks.get(task_id)
        # The summary itself contains times, so it changes constantly.
        if (found.reasons, task.last_error) != shown and not task.finished:
            shown = found.reasons, task.last_error
            error = "" if task.last_error in found.summary else f" Last error: {task.last_error}"
            show(f"{task_id}  {found.summary}{error}")


def save_files(task_id: str) -> str:
    """Copy a job's workspace out of the temporary cluster, and say where it is."""
    folder = tempfile.mkdtemp(prefix=f"coding-agents-{task_id}-")
    command = [sys.executable, "-m", "coord.cli", "task", "files", task_id, folder]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        with suppress(OSError):
            os.rmdir(folder)
        return f"no files were saved: {done.stderr.strip()}"
    return f"its checkout is saved in {folder}/repo"


def save_unmerged(unsaved: list[str]) -> None:
    """Save the work of interrupted jobs. A second Ctrl-C does not stop this."""
    previous = signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        # A closed terminal fails the first line, so all the files are saved before it.
        for line in [f"{task_id}  {save_files(task_id)}" for task_id in unsaved]:
            show(line)
    finally:
        signal.signal(signal.SIGINT, previous)


async def watch_approvals(client: Client, *, approves: bool) -> None:
    seen: list[TaskApproval] = []
    while True:
        pending = await client.tasks.approvals()
        for one in pending:
            if one in seen:
                continue
            with suppress(FailedPreconditionError, NotFoundError):  # a person was faster
                content = json.dumps(await client.tasks.approval_content(one))
                show(f"{one.task_id}  asks for approval: {content}")
                if approves:
                    handle = run_job.handle(one.task_id)
                    await handle.decide(one.name, request_id=one.request_id)
        seen = pending
        await asyncio.sleep(0.2)


async def run(options: argparse.Namespace, unsaved: list[str]) -> bool:
    async with agent.connect() as client:
        await client.limits.set(BUDGET, budget=LimitBudget(options.budget))
        terms = options.repository, options.test, options.agent, options.branch, options.review
        for prompt in options.jobs:
            handle = await run_job.submit(Job(prompt, *terms))
            unsaved.append(handle.task_id)
        async with asyncio.TaskGroup() as tasks:
            watcher = tasks.create_task(watch_approvals(client, approves=options.yes))
            merged = await asyncio.gather(*[follow(client, one, unsaved) for one in unsaved])
            watcher.cancel()
        spent = (await client.limits.get(BUDGET)).spent
        print(f"merged {sum(merged)} of {len(merged)} jobs into {options.branch}: {spent} tokens")
        return all(merged)


def main(arguments: list[str]) -> int:
    options = parse(arguments)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        os.environ["AGENTNODE_WORKSPACE_DIR"] = str(folder / "workspaces")  # workers inherit it
        if not options.repository:
            sample.create_repository(folder / "repository")
            options.repository, options.jobs = str(folder / "repository"), sample.PROMPTS
            options.agent, options.test, options.yes = "scripted", sample.TEST, True
            url = stack.enter_context(sample.model_server())
            os.environ.update(OPENAI_BASE_URL=url, OPENAI_API_KEY="unused")
        place = stack.enter_context(playground(WORKER, "--slots", "4", agents=1))
        if options.review or not options.yes:
            place.cluster.start_web()
            show(f"the dashboard is at {place.cluster.web_url}")
        show(f"for `coord` commands: export COORD_ENDPOINTS={os.environ['COORD_ENDPOINTS']}")
        unsaved: list[str] = []
        stack.callback(save_unmerged, unsaved)  # before the cluster is removed
        return 0 if asyncio.run(run(options, unsaved)) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
