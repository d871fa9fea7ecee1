"""One task for each job. It holds a conversation with a coding agent, and merges the change.

The agent's checkout and home directory are in the task's workspace, so its files and its history
follow the task to any worker. Each turn is a step that starts the agent and stops it again."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import tempfile
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pydantic import ConfigDict, with_config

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
from examples.coding_agents import checkout
from examples.coding_agents.checkout import GitError, branch_tip, git
from examples.coding_agents.process import CACHES
from examples.coding_agents.turns import Turn, quote, take_turn

MAX_REPAIRS = 3
MAX_CONTINUATIONS = 3
TEST_MINUTES = 10
INTERRUPTED = (
    "This call was approved before, and its turn was interrupted. The workspace is as it was before"
    " the call, but the call may have had effects elsewhere."
)
NO_INPUT = (
    "The agent has reported neither input nor diffs for this call. An approval permits any call"
    " with this title, whatever it does."
)
HOW_TO_RESOLVE = (
    "Keep the intent of both sides, and do not abort the merge. To keep a file as it is, mark it as"
    " resolved with `git add`. To delete it, use `git rm`."
)

agent = Agent(queue="coding-agents")


@with_config(ConfigDict(extra="forbid"))  # a misspelled `review` must not let a job push
@dataclass(frozen=True)
class Job:
    prompt: str
    repository: str
    test: str  # the shell command that must pass
    agent: str  # a name that process.py knows, or the command of any ACP agent
    branch: str = "coding-agents"  # receives the change, and starts from the default branch
    review: bool = False  # whether to wait for a person's prompt after each answer


@dataclass(frozen=True)
class Outcome:
    answer: str
    commit: str | None  # None if the agent has changed nothing


@dataclass(frozen=True)
class Problem:
    """Why a change was not merged, as a prompt for the agent."""

    prompt: str
    is_agents_fault: bool = True  # unlike a person's further prompt
    conflicting_tip: str = ""  # the branch's commit, if merging it has caused a conflict


# A lost worker uses up an attempt, and a conversation can last for days.
@agent.task(durable_output=True, retry=Retry(20, backoff_max_ms=minutes(1)))
async def run_job(ctx: Context, job: Job) -> Outcome:
    # `...` stands for the patterns that a workspace ignores by default.
    async with ctx.workspace(ignore=[..., *CACHES]) as root:
        start = await ctx.step(check_out, ctx, root, job)
        turn, prompt, repairs = Turn(), job.prompt, 0
        previous_tip = ""
        while True:
            while prompt:
                turn = await converse(ctx, root, job, turn, prompt)
                prompt = await next_prompt(ctx, waits=job.review)
            result = await ctx.step(commit, ctx, root, job, start)
            if result == start:
                return Outcome(turn.answer, None)
            if not isinstance(result, Problem):
                async with ctx.lock(f"merge/{job.repository}/{job.branch}"):
                    result = await merge(ctx, root, job)
            if not isinstance(result, Problem):
                return Outcome(turn.answer, result)
            # The lock is free during a repair, which may wait days for an approval.
            prompt = result.prompt
            # In a busy fleet, a job can meet any number of conflicts, but each of them only once.
            if result.conflicting_tip and result.conflicting_tip != previous_tip:
                previous_tip = result.conflicting_tip
            elif result.is_agents_fault:
                repairs += 1
            if repairs > MAX_REPAIRS:
                raise PermanentError(f"not merged after {MAX_REPAIRS} repairs. {prompt}")


async def converse(ctx: Context, root: Path, job: Job, turn: Turn, prompt: str) -> Turn:
    """Take turns until the agent answers without asking to use a tool."""
    turn = await ctx.step(take_turn, ctx, root, job.agent, turn, prompt)
    interruptions = continuations = 0
    while turn.wants or turn.is_cut_off:
        if not turn.wants:
            if (continuations := continuations + 1) > MAX_CONTINUATIONS:
                raise PermanentError(f"the answer was cut off {continuations} times: split the job")
            prompt = "Your answer was cut off at a limit. Continue, in smaller pieces."
            turn = await ctx.step(take_turn, ctx, root, job.agent, turn, prompt)
            continue
        warnings = [INTERRUPTED] if interruptions else []
        if not (turn.wants.get("raw_input") or turn.wants.get("diffs")):
            warnings.append(NO_INPUT)
        request: dict[str, Any] = {"call": turn.wants}
        if warnings:
            request["warning"] = " ".join(warnings)
        try:
            # The task suspends here: it has no worker, and the agent has no process.
            call = (await ctx.approve("tool", request))["call"]
            prompt = f"The call is approved. Repeat it exactly, on its own: {quote(call)}"
            # Unlike a step, an effect is not repeated after a crash.
            key = f"call-{turn.number}-{interruptions}"
            turn = await ctx.once(take_turn, ctx, root, job.agent, turn, prompt, call, key=key)
        except ApprovalRejectedError as rejection:
            prompt = f"The call is rejected. {rejection.reason}"
            turn = await ctx.step(take_turn, ctx, root, job.agent, turn, prompt)
        except UnfinishedSideEffectError:
            interruptions += 1
            continue
        interruptions = continuations = 0
    return turn


async def next_prompt(ctx: Context, *, waits: bool) -> str:
    """Return a person's next prompt. An empty one means that the change may be merged."""
    try:
        sent = await ctx.wait("prompt", returns=bytes, timeout_ms=None if waits else 0)
    except WaitTimeoutError:
        return ""
    with suppress(ValueError):
        if isinstance(value := json.loads(sent), str | None):
            return value or ""
    return sent.decode(errors="replace")  # any other value, such as 42, counts as text


async def check_out(ctx: Context, root: Path, job: Job) -> str:
    """Clone the repository, and return the commit that the job starts from."""
    (root / "repo").mkdir()
    (root / "home").mkdir()
    try:
        await git(ctx, root, "clone", "--no-local", "--origin=origin", "--", job.repository, ".")
        start = await branch_tip(ctx, root, job.branch) or "HEAD"
        await git(ctx, root, "checkout", "-B", job.branch, start)
    except GitError as error:  # probably a wrong address, or a missing permission
        raise PermanentError(str(error)) from None
    await git(ctx, root, "config", "user.name", "Coding agent")
    await git(ctx, root, "config", "user.email", "agent@example.invalid")
    return await git(ctx, root, "rev-parse", "HEAD")


async def commit(ctx: Context, root: Path, job: Job, start: str) -> str | Problem:
    """Commit the agent's work, and return the commit."""
    base = await branch_tip(ctx, root, job.branch) or start
    remaining = "Resolve the merge conflicts that remain in:"
    if files := await checkout.untouched_conflicts(ctx, root):  # `git add` would hide them
        return Problem("\n".join([remaining, *files, HOW_TO_RESOLVE]))
    try:
        await git(ctx, root, "add", "--all")
        if files := await checkout.files_with_new_markers(ctx, root, base):
            return Problem("\n".join([remaining, *files]))
        if folders := await checkout.nested_repositories(ctx, root, base):
            await git(ctx, root, "update-index", "--force-remove", "--", *folders)
            advice = "A folder with its own .git cannot be committed. Remove that .git from:"
            return Problem("\n".join([advice, *folders]))
        is_merging = (root / "repo/.git/MERGE_HEAD").exists()
        if is_merging or await git(ctx, root, "status", "--porcelain"):
            message = "--no-edit" if is_merging else f"--message={job.prompt}"
            await git(ctx, root, "commit", "--no-gpg-sign", message)
    except GitError as error:  # usually from a hook
        return Problem(f"Fix this error. If it is about the message, commit yourself. {error}")
    if commits := await checkout.commits_on_side_branches(ctx, root):
        return Problem(f"Merge or delete the branches whose commits would be lost:\n{commits}")
    return await git(ctx, root, "rev-parse", "HEAD")


async def merge(ctx: Context, root: Path, job: Job) -> str | Problem:
    """Test and push the change, and return its commit. The caller holds the branch's lock."""
    while True:
        tested = await ctx.step(update_and_test, ctx, root, job)
        if isinstance(tested, Problem):
            return tested
        if prompt := await next_prompt(ctx, waits=False):  # it was sent during the tests
            return Problem(prompt, is_agents_fault=False)
        if pushed := await ctx.step(push, ctx, root, job, tested):
            return pushed


async def update_and_test(ctx: Context, root: Path, job: Job) -> str | Problem:
    """Merge the branch's newest commit, and return the resulting commit if it passes the tests."""
    await git(ctx, root, "fetch", "origin")
    if tip := await branch_tip(ctx, root, job.branch):
        try:
            await git(ctx, root, "merge", "--ff", "--no-edit", "--no-gpg-sign", tip)
        except GitError as error:
            if not (files := await git(ctx, root, "diff", "--name-only", "--diff-filter=U")):
                return Problem(f"Fix this error. {error}")  # usually from a hook
            prompt = f"Resolve the merge conflicts in:\n{files}\n{HOW_TO_RESOLVE}"
            return Problem(prompt, conflicting_tip=tip)
    # A fresh clone lacks the agent's ignored files, and keeps what the tests write out of its work.
    folder = Path(tempfile.mkdtemp())
    # The tests are the agent's code, so they get none of the worker's secrets either.
    env = {"PATH": os.environ["PATH"], "HOME": str(folder)}
    try:
        await git(ctx, root, "clone", ".", str(folder / "repo"))
        tests = await ctx.exec(
            job.test, cwd=folder / "repo", env=env, timeout_ms=minutes(TEST_MINUTES)
        )
    except TimeoutError:
        return Problem(f"Fix the tests, which timed out after {TEST_MINUTES} minutes: {job.test}")
    finally:
        await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)
    if tests.returncode:
        output = (tests.stdout_excerpt + tests.stderr_excerpt)[-5_000:]
        return Problem(f"Fix the tests, which fail in a fresh clone: {job.test}\n{output}")
    return await git(ctx, root, "rev-parse", "HEAD")


async def push(ctx: Context, root: Path, job: Job, tested: str) -> str | Problem | None:
    """Push the commit and return it, or None if a push from outside the fleet came first."""
    tip = await branch_tip(ctx, root, job.branch)
    try:
        await git(ctx, root, "push", "origin", f"{tested}:refs/heads/{job.branch}")
    except GitError as error:
        await git(ctx, root, "fetch", "origin")
        if await branch_tip(ctx, root, job.branch) != tip:
            return None
        # Git marks a ref that the server refuses with "! [". A failed pre-push hook has no mark.
        if "failed to push some refs" in str(error) and " ! [" not in str(error):
            return Problem(f"Fix this error, but do not push. {error}")
        raise PermanentError(str(error)) from None
    return tested
