"""Follows docs/operations/undo-deletion.md in a real shell. All methods block.

with UndoDeletion(directory, COORD_CREDENTIALS=file, DESTINATION=backups) as operator:
    operator.delete("queue", "delete", "emails", "--force")
    wait_for_backup(client)
    operator.start_copy()
    operator.restore_queue("emails")
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
import time
from pathlib import Path
from typing import Self

from coord.client.sync import Client
from coord.localcluster.ports import free_base_port
from tests.support.coord_command import bare_environment
from tests.support.pages import Page

PAGE = Page("operations/undo-deletion.md")


def wait_for_backup(client: Client) -> None:
    """Wait until the continuous backup includes everything that was written so far."""
    now_ms, end_s = time.time() * 1_000, time.monotonic() + 60
    while (status := client.cluster.status().backup).restorable_until_unix_ms <= now_ms:
        assert time.monotonic() < end_s, status
        client.kv.put("wait-for-backup", "")
        time.sleep(0.05)


class UndoDeletion:
    """An operator in a new directory. Only the copy's port differs from the page."""

    def __init__(self, directory: Path, **variables: str) -> None:
        self.directory = directory
        path = os.pathsep.join([str(Path(sys.executable).parent), os.defpath])
        self.variables = bare_environment(PATH=path, HOME=str(directory), **variables)
        self._port = free_base_port(1)
        directory.mkdir()
        for block in PAGE.blocks("python"):
            (directory / block.split()[1]).write_text(block, encoding="utf-8")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if (self.directory / "copy").exists():
            self.run(PAGE.block("coord local down"))

    def run(self, script: str, **variables: str) -> str:
        """Run commands, which may use `on_copy`, and return both output streams."""
        whole = (PAGE.block("on_copy()") + script).replace("17400", str(self._port))
        done = subprocess.run(
            ["bash", "-euc", whole],
            cwd=self.directory,
            env=self.variables | variables,
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )
        assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def delete(self, *arguments: str) -> int:
        """Run a `coord` command, and keep the revision that it prints."""
        printed = self.run(shlex.join(["coord", *arguments]))
        (self.variables["REVISION"],) = re.findall(r"began at revision (\d+)", printed)
        return int(self.variables["REVISION"])

    def start_copy(self) -> None:
        """Start the copy. Call `wait_for_backup` first."""
        self.run(PAGE.block("coord local up"))

    def restore_keys(self, prefix: str, *, from_copy: bool = False) -> str:
        """Save the keys and write them back. Return what the script prints."""
        self.run(PAGE.block("on_copy kv get" if from_copy else "coord kv get"), PREFIX=prefix)
        return self.run(PAGE.block("python restore_keys.py"))

    def restore_queue(self, queue: str) -> str:
        """Restore a queue from the copy. Return what the script prints."""
        return self.run(PAGE.block("python restore_queue.py"), QUEUE=queue)

    def new_ids(self) -> dict[str, str]:
        """Return the IDs of the restored tasks, by their old IDs."""
        lines = (self.directory / "restored.txt").read_text().splitlines()
        return dict(line.split() for line in lines)
