"""The owner's side of a guard (`coord.common.processes.guard`). It needs no event loop.

with Guarded(command, Policy.STEP, env) as guarded:
    process = subprocess.Popen(guarded.argv, cwd=..., stdout=..., **guarded.options)
    guarded.spawned()
    while guarded.read():  # updates `errno`, `returncode` and `left_running`
        ...  # wait until `guarded` is readable
    process.wait()
    guarded.end_leftovers()
"""

from __future__ import annotations

import errno
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from enum import StrEnum
from pathlib import Path
from typing import Any, Final, Self

from coord.common.processes import guard
from coord.common.processes.file_limit import original_file_limit
from coord.common.processes.table import Status, status_of
from coord.common.processes.tree import Tree

# Unlike a script, an imported module has cached bytecode.
_PROGRAM: Final = (
    "import sys; sys.path.append(sys.argv.pop(1));"
    " from processes.guard import main; main(*sys.argv[1:])"
)
_DIRECTORY: Final = str(Path(__file__).resolve().parents[1])
_NO_SIGPIPE: Final = getattr(socket, "MSG_NOSIGNAL", 0)


class Policy(StrEnum):
    """What a guard does without an order. It always exits once the whole tree is gone."""

    STEP = guard.STEP
    """`ctx.exec`: the command has its own process group, in the guard's session. The owner's death
    kills the tree immediately."""
    TASK = guard.TASK
    """`agentnode exec`: the command has its own session, and starts after `proceed`. If the owner
    dies, the guard exits and the command keeps running."""
    LOCK = guard.LOCK
    """`coord lock acquire`: the command stays in the owner's job. The tree is stopped when the
    lease ends, when the owner dies, and when the command exits after a signal."""


class Guarded:
    """One command under a guard. One thread reads the reports, and any thread may give orders.

    `env` is the command's whole environment, by default that of this process. Start `argv` with
    `options`, which has `env`, `pass_fds` and `start_new_session`. The command inherits the guard's
    working directory and descriptors, and gets this process's original limit on open files."""

    def __init__(
        self, command: Sequence[str], policy: Policy, env: Mapping[str, str] | None = None
    ) -> None:
        if not sys.executable or getattr(sys, "frozen", False):
            raise OSError(errno.ENOEXEC, "there is no Python interpreter to run its guard")
        variables = _environment(command, os.environ if env is None else env)
        self._link, self._theirs = socket.socketpair()
        self._link.setblocking(False)
        self._lock = threading.Lock()
        self._unread = b""
        self._guard = self._guard_started = 0
        fd = self._theirs.fileno()
        self.argv = [sys.executable, "-ISXutf8", "-c", _PROGRAM, _DIRECTORY]
        self.argv += [policy.value, str(fd), str(os.getpid()), str(original_file_limit() or "")]
        self.options: dict[str, Any] = {
            "env": variables,
            "pass_fds": (fd,),
            "start_new_session": policy is not Policy.LOCK,
        }
        self.pid = 0  # of the command
        self.errno: int | None = None  # why it could not start; `returncode` is then 127
        self.returncode: int | None = None  # negative for a signal; -9 if the guard died first
        self.left_running = False  # whether other processes were running when it exited
        self.lease_expired = False  # whether the guard stopped it for that reason
        self.survivors: list[int] = []  # processes that could not be stopped: another user's
        self.guard_died = False
        self._is_finished = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def spawned(self) -> None:
        """Call this once the guard's process exists."""
        self._theirs.close()

    def fileno(self) -> int:
        return self._link.fileno()

    def read(self) -> bool:
        """Read the guard's reports without blocking. Return False at EOF: the guard has finished
        or died, and `returncode` is set."""
        is_open = False
        try:
            while data := self._link.recv(4_096):
                self._unread += data
        except OSError as error:
            is_open = isinstance(error, BlockingIOError)
        *lines, self._unread = self._unread.split(b"\n")
        for word, *numbers in map(bytes.split, lines):
            self._take(word, list(map(int, numbers)))
        self.guard_died = not is_open and not self._is_finished
        if self.guard_died and self.returncode is None:
            self.returncode = -signal.SIGKILL
        return is_open and not self._is_finished

    def _take(self, word: bytes, numbers: list[int]) -> None:
        match word:
            case b"started":
                self.pid, self._guard, self._guard_started = numbers
            case b"failed":
                self.errno = numbers[0]
            case b"exited":
                self.left_running, self.returncode = bool(numbers[1]), numbers[0]
            case b"expired":
                self.lease_expired = True
            case b"survivors":
                self.survivors = numbers
            case b"finished":
                self._is_finished = True

    def proceed(self) -> None:
        """Start the command of `Policy.TASK`, once the owner has recorded its `pid`."""
        self._order("proceed")

    def stop(self, grace_s: float) -> None:
        """Send the tree SIGTERM, and SIGKILL after `grace_s`; with 0, only SIGKILL. A later call
        can shorten the time. Any order is harmless before the start and after `close`."""
        self._order(f"stop {grace_s}")

    def set_lease(self, term_at_s: float, kill_at_s: float) -> None:
        """Replace the monotonic times at which the tree is stopped. `Policy.LOCK` needs them
        before the start."""
        self._order(f"lease {term_at_s} {kill_at_s}")

    def forward(self, number: int) -> None:
        """Send a signal to the command's own process group or, without one, to the command."""
        self._order(f"forward {number:d}")

    def dismiss(self) -> None:
        """Let the guard finish after the command's exit, unless it is stopping the tree. Daemons
        keep running, but `Policy.TASK` kills the command's process group."""
        self._order("dismiss")

    def _order(self, line: str) -> None:
        with self._lock, suppress(OSError):
            self._link.send(f"{line}\n".encode(), _NO_SIGPIPE)

    def end_leftovers(self, is_adopted: Callable[[int, Status], bool] = lambda *_: False) -> None:
        """If the guard has died, kill what is left in its session and the command's, and block
        until that is gone. An owner that is a subreaper can identify the daemons too."""
        if not self.guard_died or not self.pid:
            return
        leaders = {self._guard, self.pid}
        if (now := status_of(self._guard)) and now.started != self._guard_started:
            leaders.clear()  # the IDs have been reused

        def is_root(pid: int, one: Status) -> bool:
            is_ours = not leaders.isdisjoint((pid, one.group, one.session)) or is_adopted(pid, one)
            return is_ours and one.started >= self._guard_started

        tree, pause_s = Tree(is_root), 0.005
        # One scan can miss a process whose parent exits meanwhile.
        while tree.send(signal.SIGKILL) or tree.send(signal.SIGKILL):
            time.sleep(pause_s := min(2 * pause_s, 1))
        self.survivors = list(tree.scan())

    def close(self) -> None:
        """Close the socket. A guard that still runs treats this as its owner's death."""
        with self._lock, self._link, self._theirs, suppress(OSError):
            self._link.shutdown(socket.SHUT_RDWR)  # forked children may have copies of it


def _environment(command: Sequence[str], env: Mapping[str, str]) -> dict[str, str]:
    """Return the guard's environment. Its interpreter may need our dynamic linker's settings."""
    return (
        {name: os.environ[name] for name in os.environ if name.startswith(("LD_", "DYLD_"))}
        | {f"{guard.ARGUMENT}{index}": word for index, word in enumerate(command)}
        | {guard.VARIABLE + name: value for name, value in env.items()}
    )
