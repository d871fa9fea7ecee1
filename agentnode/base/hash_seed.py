"""The hash seed, which decides the order of a set of strings. A run may resume in any process, so
the commands that run or replay handlers all use the same one.

It is a constant. Python needs it before it starts, when no cluster has been asked, and a replay of
a file has neither a cluster nor a key from which it could derive a secret one."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

_VARIABLE: Final = "PYTHONHASHSEED"
_SEED: Final = "1668247410"  # runs in flight depend on it, so it must never change
_COMMANDS: Final = (["run"], ["check"], ["replay"])


def has_fixed_hash_seed() -> bool:
    """Return whether another process with this environment orders its sets as this one does."""
    return os.environ.get(_VARIABLE, "").isdecimal() and _reads_variable()


def fix_hash_seed() -> None:
    """Start the `agentnode` command again in this process, with the seed in its environment, unless
    the user has chosen one. Call this before anything slow is imported."""
    if sys.argv[1:2] not in _COMMANDS or os.environ.get(_VARIABLE) or sys.platform == "win32":
        return
    if _reads_variable() and not _names_program(_interpreter_arguments()):
        arguments = [sys.executable, *sys.orig_argv[1:]]
        os.execve(sys.executable, arguments, {**os.environ, _VARIABLE: _SEED})


def _interpreter_arguments() -> list[str]:
    """Return the arguments that precede the name of the running script or module."""
    return sys.orig_argv[1 : -len(sys.argv)]


def _reads_variable() -> bool:
    return not sys.flags.ignore_environment and "-R" not in _interpreter_arguments()


def _names_program(arguments: Sequence[str]) -> bool:
    """Return whether a program such as a debugger hosts the command. It must not start twice."""
    return any(
        not one.startswith("-") and option not in ("-X", "-W")
        for option, one in pairwise(["", *arguments])
    )
