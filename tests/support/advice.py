"""Reads proposed commands as a shell does, and then as the real command line does."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from functools import cache
from typing import Any

import typer

import agentnode.cli
import chaos.cli
from coord.cli.app import whole_app

# The programs only print their arguments. Bash expands `!` as it does in a terminal.
_PRELUDE = r"""
show() { printf '%s\0' "$#" "$COORD_NAMESPACE" "$@"; }
coord() { show coord "$@"; }
agentnode() { show agentnode "$@"; }
chaos() { show chaos "$@"; }
[ -z "$BASH_VERSION" ] || set -o history -o histexpand
"""


@cache
def programs() -> dict[str, Any]:
    apps = {"coord": whole_app(), "agentnode": agentnode.cli.app, "chaos": chaos.cli.app}
    return {name: typer.main.get_group(app) for name, app in apps.items()}


def pasted(lines: Sequence[str], shell: str = "bash") -> list[list[str]]:
    """Return the words with which each line starts its program. COORD_NAMESPACE is returned as
    `--namespace`. Fail if a line does anything else."""
    with tempfile.TemporaryDirectory() as folder:
        done = subprocess.run(
            [shutil.which(shell) or shell],
            input=os.fsencode(_PRELUDE + "\n".join(lines) + "\n"),
            cwd=folder,
            env={"PATH": folder, "HOME": folder, "HISTFILE": "", "LC_ALL": "C.UTF-8"},
            capture_output=True,
            check=False,
            timeout=120,
        )
        assert not os.listdir(folder), "a name has run a command"
    assert not done.stderr, done.stderr
    fields, found = iter(os.fsdecode(done.stdout).split("\0")[:-1]), []
    for count in fields:
        namespace, *words = [next(fields) for _ in range(int(count) + 1)]
        found.append([*words, f"--namespace={namespace}"] if namespace else words)
    assert len(found) == len(lines)
    return found


def parsed(words: Sequence[str]) -> tuple[str, dict[str, Any]]:
    """Return the name of a command, and its given parameters by their first spelling or metavar.
    Fail if the command line would reject the words, or take a name for a file."""
    path, command, rest, found = [words[0]], programs()[words[0]], list(words[1:]), {}
    while True:
        context = command.context_class(command, **command.context_settings)
        try:
            values, rest, _ = command.make_parser(context).parse_args(rest)
        except typer.BadParameter.__mro__[2] as error:
            raise AssertionError(f"{words}: {error.format_message()}") from None
        for one in command.params:
            value = values.get(one.name)
            if isinstance(value, str | list | tuple | bool):
                name = one.metavar if one.param_type_name == "argument" else one.opts[0]
                found[name or one.name.upper()] = value
                is_file = isinstance(value, str) and (value == "-" or value.startswith("@"))
                assert not (is_file and "@FILE" in (one.metavar or "")), f"{words} reads a file"
        if not rest:
            return " ".join(path), found
        assert rest[0] in getattr(command, "commands", ()), f"{words}: unexpected {rest[0]!r}"
        path.append(rest.pop(0))
        command = command.commands[path[-1]]
