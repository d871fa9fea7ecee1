"""Finds the processes of this host that use a directory, and pauses them. This blocks."""

from __future__ import annotations

import contextlib
import os
import signal
import stat
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from agentnode.base.process_groups import own_groups, read_groups
from coord.common.processes.table import descendants, has_proc, running_processes, send

_PAUSE_ROUNDS: Final = 2


class OpenFile(NamedTuple):
    """A file that a process has open, its working directory, or a path on its command line."""

    pid: int
    program: str
    path: str
    reads: bool = False
    writes: bool = False

    @property
    def is_git(self) -> bool:
        return self.program.partition("-")[0] == "git"


def open_files(prefix: str) -> list[OpenFile]:
    """Return the uses of the paths with this prefix, including paths that were deleted. An open
    directory does not count, because workers lock and remove directories that way."""
    return [*(_from_proc(prefix) if has_proc() else _from_lsof(prefix))]


def _from_proc(prefix: str) -> Iterator[OpenFile]:
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
        with contextlib.suppress(OSError):  # it has ended, or belongs to another user
            words = os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes())
            use = partial(OpenFile, pid, os.path.basename(words.partition("\0")[0]))
            if prefix in words:
                yield use(prefix)
            if (path := os.readlink(f"/proc/{pid}/cwd")).startswith(prefix):
                yield use(path)
            for link in [f"/proc/{pid}/fd/{one}" for one in os.listdir(f"/proc/{pid}/fd")]:
                with contextlib.suppress(OSError):
                    if (path := os.readlink(link)).startswith(prefix) and os.path.isfile(link):
                        mode = os.lstat(link).st_mode  # the link shows how the file was opened
                        yield use(path, mode & stat.S_IRUSR > 0, mode & stat.S_IWUSR > 0)


def _from_lsof(prefix: str) -> Iterator[OpenFile]:
    """Each line of the output is a field that begins with its letter, and `n` is a file's last."""
    command = ["lsof", "-nPw", "-Fcfatn", "-u", str(os.getuid())]
    environment = {"PATH": f"{os.defpath}:/usr/sbin", "LC_ALL": "en_US.UTF-8"}
    output = subprocess.run(command, capture_output=True, env=environment, check=False).stdout
    row: dict[str, str] = {}
    for line in os.fsdecode(output).splitlines():
        row[line[:1]] = line[1:]
        if line.startswith(f"n{prefix}") and (row["f"] == "cwd" or row["t"] == "REG"):
            access = row["a"] in ("r", "u"), row["a"] in ("w", "u")
            yield OpenFile(int(row["p"]), row["c"], row["n"], *access)


def takes_commands(pid: int) -> bool:
    """Return whether a process has an input of its own, like a shell session and unlike a job."""
    try:
        source = os.readlink(f"/proc/{pid}/fd/0")
        return source != os.devnull and source != os.readlink("/proc/self/fd/0")
    except OSError:
        return False


def pause_writers(prefix: str, resume: contextlib.ExitStack) -> None:
    """Stop the processes that may be writing to these paths, until `resume` is closed. Git must
    finish instead, and a guard must be able to end its command if the worker dies."""
    seen = {os.getpid(), os.getppid(), *read_groups(own_groups().fd)}
    for _ in range(_PAUSE_ROUNDS):  # one may have started another meanwhile
        found, table = open_files(prefix), running_processes(or_ps=True)
        ours = descendants(os.getpid(), table)
        for one in found:
            status = None if one.pid in seen or one.is_git else table.get(one.pid)
            if status and (one.writes or one.pid in ours or status.group == os.getpgrp()):
                seen.add(one.pid)
                if status.state != b"T" and send(one.pid, status, signal.SIGSTOP):
                    resume.callback(send, one.pid, status, signal.SIGCONT)
