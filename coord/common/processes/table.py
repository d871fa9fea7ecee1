"""The process table, from /proc or else from `ps`, and signals that cannot reach a reused ID.

Every guard imports this module, so it avoids slow imports such as `typing` and `contextlib`.
"""

from __future__ import annotations

import os
import time

_SYS_PIDFD_SEND_SIGNAL = 424  # many builds of Python lack `signal.pidfd_send_signal`


class Status:
    """A row of the process table."""

    __slots__ = ("group", "parent", "session", "started", "state")

    def __init__(self, state: bytes, parent: int, group: int, session: int, started: int) -> None:
        self.state = state  # the letter that `ps` shows
        self.parent = parent
        self.group = group
        self.session = session  # 0 from `ps`
        self.started = started  # clock ticks since boot; from `ps`, seconds since 1970


def has_proc() -> bool:
    return os.path.exists("/proc/self/stat")


def status_of(pid: int, *, or_ps: bool = False) -> Status | None:
    """Return None if the process does not exist, or if this system has no /proc. With `or_ps`,
    such a system runs `ps` instead, which is too slow for an event loop."""
    if or_ps and not has_proc():
        return _from_ps("-p", str(pid)).get(pid)
    try:
        with open(f"/proc/{pid}/stat", "rb", buffering=0) as stat:
            fields = stat.read().rpartition(b")")[2].split()  # the name may contain anything
        # A process whose first thread has exited looks like a zombie while its other threads run.
        state = b"R" if fields[0] == b"Z" and int(fields[17]) > 1 else fields[0]
        return Status(state, int(fields[1]), int(fields[2]), int(fields[3]), int(fields[19]))
    except OSError, IndexError:
        return None


def running_processes(*, or_ps: bool = False) -> dict[int, Status]:
    """Return all processes except zombies, which a container may never reap. See `status_of`."""
    found: dict[int, Status | None] = {}
    if has_proc():
        found = {pid: status_of(pid) for pid in map(int, filter(str.isdigit, os.listdir("/proc")))}
    elif or_ps:
        try:
            found.update(_from_ps("-A"))
        except PermissionError, FileNotFoundError:  # sandboxes on macOS forbid setuid programs
            return {}
    return {pid: one for pid, one in found.items() if one and one.state not in {b"Z", b"X"}}


def descendants(pid: int, table: dict[int, Status] | None = None) -> dict[int, Status]:
    """Return the running processes below this one, parents before their children."""
    table = running_processes(or_ps=True) if table is None else table
    return trees({child for child, one in table.items() if one.parent == pid}, table)


def trees(roots: set[int], table: dict[int, Status]) -> dict[int, Status]:
    """Return these processes of the table and all below them, parents before their children."""
    children: dict[int, list[int]] = {}
    for pid, one in table.items():
        children.setdefault(one.parent, []).append(pid)

    def walk(pids: list[int]) -> list[int]:
        unvisited = dict(children)
        for pid in pids:
            pids.extend(unvisited.pop(pid, ()))
        return pids

    members = set(walk(list(roots)))
    tops = [pid for pid in roots if table[pid].parent not in members]
    return {pid: table[pid] for pid in walk(sorted(tops, key=lambda pid: table[pid].started))}


def send(pid: int, status: Status, number: int) -> bool:
    """Signal a process if it is still the one that `status` described. Return False if it is gone,
    or if this process may not signal it.

    On Linux, the signal goes through a descriptor that is opened before the check. Elsewhere, and
    in sandboxes that lack this system call, the check comes immediately before the signal."""

    def is_the_same() -> bool:
        now = status_of(pid, or_ps=True)
        return now is not None and now.started == status.started

    try:
        if has_proc():
            import ctypes  # most importers never send a signal

            fd = os.open(f"/proc/{pid}", os.O_RDONLY | os.O_DIRECTORY)
            try:
                arguments = map(ctypes.c_long, (_SYS_PIDFD_SEND_SIGNAL, fd, number, 0, 0))
                if is_the_same() and ctypes.CDLL(None).syscall(*arguments) == 0:
                    return True
            finally:
                os.close(fd)
        if not is_the_same():
            return False
        os.kill(pid, number)
    except OSError:
        return False
    return True


def _from_ps(*selection: str) -> dict[int, Status]:
    import calendar
    import subprocess

    columns = [f"-o{name}=" for name in ("pid", "ppid", "pgid", "stat", "lstart")]
    environment = {"PATH": os.defpath, "LC_ALL": "C", "TZ": "UTC"}
    command = ["ps", *selection, *columns]
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=environment) as ps:
        rows = [line.split(maxsplit=4) for line in ps.communicate()[0].splitlines()]
    found = {}
    for pid, parent, group, state, date in rows:
        if int(pid) not in {0, ps.pid}:
            started = calendar.timegm(time.strptime(date.decode().strip()))
            found[int(pid)] = Status(state[:1], int(parent), int(group), 0, started)
    return found
