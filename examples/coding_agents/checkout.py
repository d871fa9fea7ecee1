"""Git commands in a job's checkout, and the checks that keep a commit from losing work."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path

from agentnode import Context

MARKER = "(<{7}|>{7}) "  # begins or ends a merge conflict
SUBMODULE = "160000"  # git's file mode for a link to another repository


class GitError(Exception):
    pass


async def git(ctx: Context, root: Path, *arguments: str) -> str:
    """Run git without the model's key, because the agent can write hooks."""
    env = {
        name: os.environ[name] for name in ("PATH", "HOME", "SSH_AUTH_SOCK") if name in os.environ
    }
    done = await ctx.exec(["git", *arguments], cwd=root / "repo", env=env)
    if done.returncode:
        output = (done.stdout_excerpt + done.stderr_excerpt).strip()[-5_000:]
        raise GitError(f"git {arguments[0]} failed: {output}")
    return done.stdout.strip()


async def branch_tip(ctx: Context, root: Path, branch: str) -> str:
    """Return the newest fetched commit of a branch, or "" if it does not exist yet."""
    name = f"refs/remotes/origin/{branch}"
    return await git(ctx, root, "rev-list", "--max-count=1", "--ignore-missing", name, "--")


async def untouched_conflicts(ctx: Context, root: Path) -> list[str]:
    """Return the conflicting files that were neither changed nor staged since the merge.

    A conflict in a binary or deleted file has no markers, so only this check finds it."""
    names = "diff", "--name-only", "--no-renames"
    files = (await git(ctx, root, *names, "--diff-filter=U")).splitlines()
    if files:
        # AUTO_MERGE has the files as the merge left them. Before git 2.34, only staging counts.
        with suppress(GitError):
            changed = (await git(ctx, root, *names, "AUTO_MERGE", "--")).splitlines()
            return [one for one in files if one not in changed]
    return files


async def files_with_new_markers(ctx: Context, root: Path, base: str) -> list[str]:
    """Return the files that have gained a conflict marker since `base`, committed or staged."""
    plain = "--unified=0", "--no-prefix", "--no-color", "--no-ext-diff"
    diff = await git(ctx, root, "diff", "--cached", *plain, f"-G^{MARKER}", base, "--")
    files = re.split(r"(?m)^\+\+\+ ", diff)[1:]  # each begins with a line that has its name
    return [one.partition("\n")[0] for one in files if re.search(rf"\n\+{MARKER}", one)]


async def nested_repositories(ctx: Context, root: Path, base: str) -> list[str]:
    """Return the folders that are staged as links since `base`, but are no declared submodules."""
    diff = await git(ctx, root, "diff", "--cached", "--raw", "-z", "--no-renames", base, "--")
    links = re.findall(rf":(?!{SUBMODULE})\d+ {SUBMODULE} [^\0]+\0([^\0]+)", diff)
    modules = root / "repo/.gitmodules"
    declared = modules.read_text("utf-8") if links and modules.exists() else ""
    return [one for one in links if f"path = {one}\n" not in declared]


async def commits_on_side_branches(ctx: Context, root: Path) -> str:
    """Return a line for each commit that is on a local branch, but neither in HEAD nor pushed."""
    return await git(ctx, root, "log", "--format=%S %s", "--branches", "--not", "HEAD", "--remotes")
