"""Detects a pre-commit hook with `coord lock check` that git does not run."""

from __future__ import annotations

import os
import subprocess
from contextlib import suppress
from pathlib import Path

from coord.common.textfiles import read_bytes
from coord.embedded.repository import Worktree


def hook_warning(worktree: Worktree | None) -> str:
    """Return a warning if the hook is installed but inactive in this worktree, or else ""."""
    if worktree is None:
        return ""
    plain, husky = worktree.common / "hooks/pre-commit", worktree.root / ".husky/pre-commit"
    with suppress(OSError, subprocess.CalledProcessError):  # without git, there are no commits
        if _checks_locks(plain) or _checks_locks(husky):
            command = ["git", "rev-parse", "--git-path", "hooks/pre-commit"]
            found = subprocess.check_output(command, cwd=worktree.root, stdin=subprocess.DEVNULL)
            if remedy := _remedy(worktree.root / os.fsdecode(found).rstrip("\r\n")):
                return f"git does not check locks before a commit in this worktree: {remedy}"
    return ""


def _remedy(hook: Path) -> str:
    is_husky = hook.parent.name == "_"  # its untracked wrappers run the scripts one level up
    script = hook.parent.parent / hook.name if is_husky else hook
    if not _checks_locks(script):
        return f"add `coord lock check` to {script}, or change core.hooksPath"
    if os.access(hook, os.X_OK):
        return ""
    return "run `npx husky` in it" if is_husky else f"make {hook} executable"


def _checks_locks(script: Path) -> bool:
    return script.is_file() and b"lock check" in read_bytes(script)
