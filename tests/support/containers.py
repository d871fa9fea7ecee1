"""Runs what deployment files describe as local processes, for tests without a container engine.

A container's mount points become temporary directories, and its addresses become loopback ports.
Commands, variables, file contents and file modes are otherwise unchanged."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from tests.support.coord_command import bare_environment

ROOT = Path(__file__).parents[2]
DEPLOY = ROOT / "deploy"


def tool(name: str) -> str:
    """Return the path of a program, or skip the test."""
    return shutil.which(name) or pytest.skip(f"{name} is not installed")


def output_of(*command: str | Path, **options: Any) -> str:
    """Run a program that must succeed, and return its output."""
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, f"{command} exited with {done.returncode}\n{done.stderr}"
    return done.stdout


@dataclass
class Container:
    """`replacements` maps the container's paths and addresses to local ones."""

    log: Path
    replacements: Mapping[str, str | Path]
    variables: Mapping[str, str] = field(default_factory=dict)
    directory: str = "/"
    process: subprocess.Popen[bytes] | None = None

    def local(self, text: str) -> str:
        longest_first = sorted(self.replacements, key=len, reverse=True)
        pattern = rf"(?<![\w/])({'|'.join(map(re.escape, longest_first))})(?![\w-])"
        return re.sub(pattern, lambda found: str(self.replacements[found[0]]), text)

    def start(self, command: Sequence[str]) -> None:
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                [self.local(word) for word in command], stdout=log, stderr=log, **self._options()
            )

    def run_blocking(self, command: Sequence[str]) -> str:
        return output_of(*[self.local(word) for word in command], **self._options())

    def _options(self) -> dict[str, Any]:
        variables = {name: self.local(value) for name, value in self.variables.items()}
        path = f"{Path(sys.executable).parent}:{os.defpath}"
        return {
            "env": bare_environment(PATH=path, HOME=str(self.log.parent), **variables),
            "cwd": self.local(self.directory),
            "stdin": subprocess.DEVNULL,
        }


async def stop_all(containers: Iterable[Container]) -> list[int]:
    """Send SIGTERM to the running containers, print their logs, and return their exit codes."""
    running = [(one, one.process) for one in containers if one.process is not None]
    for one, process in running:
        one.process = None
        process.terminate()
    codes = []
    for one, process in running:
        try:
            codes.append(await asyncio.to_thread(process.wait, 45))
        except subprocess.TimeoutExpired:
            process.kill()
            codes.append(process.wait())
        print(f"--- {one.log.name}\n{one.log.read_text()[-3_000:]}", file=sys.stderr)
    return codes
