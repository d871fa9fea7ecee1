"""The real `coord` command, as a process or, much more cheaply, in the process of the test."""

from __future__ import annotations

import os
import subprocess
import sys
from functools import cache
from unittest import mock

import pytest
import typer

from coord.cli.app import run

_get_command = cache(typer.main.get_command)  # building the commands takes longer than most calls


def bare_environment(**variables: str) -> dict[str, str]:
    """Return an environment with only these variables, and the tests' places for cached bytecode
    and for the user's configuration."""
    kept = "PYTHONPYCACHEPREFIX", "XDG_CONFIG_HOME"
    return {k: v for k, v in os.environ.items() if k in kept} | variables


def coord_process(*arguments: str, stdin: bytes = b"") -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "coord.cli", *arguments]
    done = subprocess.run(command, input=stdin, capture_output=True, timeout=90, check=False)
    return subprocess.CompletedProcess(
        command, done.returncode, done.stdout.decode(), done.stderr.decode()
    )


def coord_here(
    capsys: pytest.CaptureFixture[str], *arguments: str
) -> subprocess.CompletedProcess[str]:
    """Run the command in this process. No event loop may be running."""
    command = ["coord", *arguments]
    capsys.readouterr()
    with mock.patch("sys.argv", command), mock.patch("typer.main.get_command", _get_command):
        code = run()
    return subprocess.CompletedProcess(command, code, *capsys.readouterr())
