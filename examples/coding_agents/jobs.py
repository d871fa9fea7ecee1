"""One task for each job. It holds a conversation with a coding agent, and merges the change.

The agent's checkout and home directory are in the task's workspace, so its files and its history
follow the task to any worker. Each turn is a step that starts the agent and stops it again."""

from __future__ import annotations

import json
import os
from dataclasses import dataclass
from pathlib import Path

from agentnode import (
    Agent,
    ApprovalRejectedError,
    Context,
    PermanentError,
    Retry,
    UnfinishedSideEffectError,
    WaitTimeoutError,
    minutes,
)
from examples.coding_agents.process import CACHES
from examples.coding_agents.turns import Turn, take_turn

MAX_REPAIRS = 3
TEST_MINUTES = 10
INTERRUPTED = (
    "This call was approved before, and its turn was interrupted. The workspace is as it was before"
    " the call, but the call may have had effects elsewhere."
)

agent = Agent(queue="coding-agents", strict=True)


@dataclass(frozen=True)
class Job:
    prompt: str
    repository: str
    test: str  # the shell command that must pass
    branch: str = "coding-agents"  # receives the change, and starts from the default branch
    agent: str = "scripted"  # a name that process.py knows, or the command of any ACP agent
    review: bool = False  # whether to wait for a person's prompt after each answer


@dataclass(frozen=True)
class Outcome:
    answer: str
    commit: str | None  # None if the agent has changed nothing


@dataclass(frozen=True)
class Problem:
    """Why a change was not merged, as a prompt for the agent."""

    prompt: str
    is_new_conflict: bool = False


# A lost worker uses up an attempt, and a conversation can last for days.
@agent.task(durable_output=True, retry=Retry(20, backoff_max_ms=minutes(1)))
async def run_job(ctx: Context, job: Job) -> Outcome:
    async with ctx.workspace(ignore=[..., *CACHES]) as root:
        start = await ctx.step(check_out, ctx, root, job)
        turn, prompt, repairs = Turn(), job.prompt, 0
        while True:
            while prompt:
                turn = await converse(ctx, root, job, turn, prompt)
                prompt = await next_prompt(ctx, job)
            result = await ctx.step(commit, ctx, root, job)
            if result == start:
                return Outcome(turn.answer, None)
            if not isinstance(result, Problem):
                async with ctx.lock(f"merge/{job.repository}/{job.branch}"):
                    result = await ctx.step(merge, ctx, root, job)
            if not isinstance(result, Problem):
                return Outcome(turn.answer, result)
            # The lock is free during a repair, which may wait days for an approval.
            prompt, repairs = result.prompt, repairs + (not result.is_new_conflict)
            if repairs > MAX_REPAIRS:
                raise PermanentError(f"not merged after {MAX_REPAIRS} repairs. {prompt}")


async def converse(ctx: Context, root: Path, job: Job, turn: Turn, prompt: str) -> Turn:
    """Take turns until the agent answers without asking to use a tool."""
    turn = await ctx.step(take_turn, ctx, root, job.agent, turn, prompt)
    interruptions = 0
    while turn.wants:
        request = {"call": turn.wants} | ({"warning": INTERRUPTED} if interruptions else {})
        try:
            # The task suspends here: it has no worker, and the agent has no process.
            call = (await ctx.approve("tool", request))["call"]
            prompt = f"The call is approved. Repeat it exactly, on its own: {json.dumps(call)}"
            # Unlike a step, an effect is not repeated after a crash.
            key = f"call-{turn.number}-{interruptions}"
            turn = await ctx.once(take_turn, ctx, root, job.agent, turn, prompt, call, key=key)
        except ApprovalRejectedError as rejection:
            prompt = f"The call is rejected. {rejection.reason}"
            turn = await ctx.step(take_turn, ctx, root, job.agent, turn, prompt)
        except UnfinishedSideEffectError:
            interruptions += 1
            continue
        interruptions = 0
    return turn


async def next_prompt(ctx: Context, job: Job) -> str:
    """Return a person's next prompt. An empty one means that the change may be merged."""
    try:
        return await ctx.wait("prompt", returns=str, timeout_ms=None if job.review else 0)
    except WaitTimeoutError:
        return ""


async def check_out(ctx: Context, root: Path, job: Job) -> str:
    """Clone the repository, and return the commit that the job starts from."""
    (root / "repo").mkdir()
    (root / "home").mkdir()
    try:
        await git(ctx, root, "clone", "--no-local", "--origin=origin", "--", job.repository, ".")
        start = await branch_tip(ctx, root, job) or "HEAD"
        await git(ctx, root, "checkout", "-B", job.branch, start)
    except GitError as error:  # probably a wrong address, or a missing permission
        raise PermanentError(str(error)) from None
    await git(ctx, root, "config", "user.name", "Coding agent")
    await git(ctx, root, "config", "user.email", "agent@example.invalid")
    return await git(ctx, root, "rev-parse", "HEAD")


async def commit(ctx: Context, root: Path, job: Job) -> str | Problem:
    """Commit the agent's work, and return the commit."""
    await git(ctx, root, "add", "--all")
    if marked := await git(ctx, root, "diff", "--cached", "--name-only", "-G^(<{7}|>{7}) "):
        return Problem(f"Resolve the merge conflicts that remain in:\n{marked}")
    is_merging = (root / "repo/.git/MERGE_HEAD").exists()
    if is_merging or await git(ctx, root, "status", "--porcelain"):
        message = "--no-edit" if is_merging else f"--message={job.prompt}"
        await git(ctx, root, "commit", "--no-gpg-sign", message)
    return await git(ctx, root, "rev-parse", "HEAD")


async def merge(ctx: Context, root: Path, job: Job) -> str | Problem:
    """Merge the branch's newest commit, test the result and push it. This is safe to repeat, and
    git refuses the push if the branch has moved since the test."""
    await git(ctx, root, "fetch", "origin")
    if tip := await branch_tip(ctx, root, job):
        try:
            await git(ctx, root, "merge", "--ff", "--no-edit", "--no-gpg-sign", tip)
        except GitError:
            if not (files := await git(ctx, root, "diff", "--name-only", "--diff-filter=U")):
                raise
            return Problem(f"Resolve the merge conflicts in:\n{files}", is_new_conflict=True)
    # The tests are the agent's code, so they get none of the worker's secrets either.
    env = {"PATH": os.environ["PATH"], "HOME": str(root / "home")}
    try:
        tests = await ctx.exec(
            job.test, cwd=root / "repo", env=env, timeout_ms=minutes(TEST_MINUTES)
        )
    except TimeoutError:
        return Problem(f"Fix the tests, which timed out after {TEST_MINUTES} minutes: {job.test}")
    if tests.returncode:
        return Problem(f"Fix the tests: {job.test}\n{(tests.stdout + tests.stderr)[-5_000:]}")
    try:
        await git(ctx, root, "push", "origin", f"HEAD:refs/heads/{job.branch}")
    except GitError as error:
        await git(ctx, root, "fetch", "origin")
        if await branch_tip(ctx, root, job) != tip:
            raise  # a push from outside the fleet came first, so the next attempt merges again
        raise PermanentError(str(error)) from None
    return await git(ctx, root, "rev-parse", "HEAD")


async def branch_tip(ctx: Context, root: Path, job: Job) -> str:
    """Return the newest fetched commit of the job's branch, or "" before the first merge."""
    name = f"refs/remotes/origin/{job.branch}"
    return await git(ctx, root, "rev-list", "--max-count=1", "--ignore-missing", name, "--")


class GitError(Exception):
    pass


async def git(ctx: Context, root: Path, *arguments: str) -> str:
    """Run git without the model's key, because the agent can write hooks."""
    env = {
        name: os.environ[name] for name in ("PATH", "HOME", "SSH_AUTH_SOCK") if name in os.environ
    }
    done = await ctx.exec(["git", *arguments], cwd=root / "repo", env=env)
    if done.returncode:
        raise GitError(f"git {arguments[0]} failed: {(done.stderr or done.stdout).strip()}")
    return done.stdout.strip()
