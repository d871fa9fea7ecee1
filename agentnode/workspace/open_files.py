"""Finds the processes of this host that use a directory. This blocks."""

from __future__ import annotations

import contextlib
import os
import stat
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from coord.common.processes.table import has_proc


class OpenFile(NamedTuple):
    """A file that a process has open, its working directory, or a path on its command line."""

    pid: int
    path: str
    reads: bool = False
    writes: bool = False


def open_files(prefix: str) -> list[OpenFile]:
    """Return the uses of the paths with this prefix, including paths that were deleted. An open
    directory does not count, because workers lock and remove directories that way."""
    return [*(_from_proc(prefix) if has_proc() else _from_lsof(prefix))]


def _from_proc(prefix: str) -> Iterator[OpenFile]:
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
        with contextlib.suppress(OSError):  # it has ended, or belongs to another user
            if prefix.encode() in Path(f"/proc/{pid}/cmdline").read_bytes():
                yield OpenFile(pid, prefix)
            if (path := os.readlink(f"/proc/{pid}/cwd")).startswith(prefix):
                yield OpenFile(pid, path)
            for link in [f"/proc/{pid}/fd/{one}" for one in os.listdir(f"/proc/{pid}/fd")]:
                with contextlib.suppress(OSError):
                    if (path := os.readlink(link)).startswith(prefix) and os.path.isfile(link):
                        mode = os.lstat(link).st_mode  # the link shows how the file was opened
                        yield OpenFile(pid, path, mode & stat.S_IRUSR > 0, mode & stat.S_IWUSR > 0)


def _from_lsof(prefix: str) -> Iterator[OpenFile]:
    """Each line of the output is a field that begins with its letter, and `n` is a file's last."""
    command = ["lsof", "-nPw", "-Ffatn", "-u", str(os.getuid())]
    environment = {"PATH": f"{os.defpath}:/usr/sbin", "LC_ALL": "en_US.UTF-8"}
    output = subprocess.run(command, capture_output=True, env=environment, check=False).stdout
    row: dict[str, str] = {}
    for line in os.fsdecode(output).splitlines():
        row[line[:1]] = line[1:]
        if line.startswith(f"n{prefix}") and (row["f"] == "cwd" or row["t"] == "REG"):
            yield OpenFile(int(row["p"]), row["n"], row["a"] in ("r", "u"), row["a"] in ("w", "u"))
