"""Signals for a whole process tree, which may be forking at that moment."""

from __future__ import annotations

from . import table

TYPE_CHECKING = False  # `typing` and `signal` would double the time that a guard takes to start
if TYPE_CHECKING:
    import signal
    from collections.abc import Callable
else:
    import _signal as signal

_MAX_SCANS = 10


class Tree:
    """The processes that `is_root` selects, and all below them. A process that was found once
    remains a member after its parent has exited."""

    def __init__(self, is_root: Callable[[int, table.Status], bool]) -> None:
        self._is_root = is_root
        self._members: dict[int, table.Status] = {}

    def scan(self) -> dict[int, table.Status]:
        """Return the running members, parents before their children."""
        known = {(pid, one.started) for pid, one in self._members.items()}
        rows = table.running_processes(or_ps=True)
        roots = {p for p, one in rows.items() if (p, one.started) in known or self._is_root(p, one)}
        self._members = table.trees(roots, rows)
        return self._members

    def send(self, number: int) -> bool:
        """Signal every member, and return whether any could be signalled.

        All are suspended first, parents before children. Otherwise a script could react to the
        death of another member by running its next line, or start a process that is missed."""
        suspended: dict[int, table.Status] = {}
        members = self._members  # these need not wait for a scan, which is slow on a busy machine
        for _ in range(_MAX_SCANS):
            for pid, one in members.items():
                if pid not in suspended and table.send(pid, one, signal.SIGSTOP):
                    suspended[pid] = one
            before, members = members, self.scan()
            if members.keys() <= before.keys():
                break
        for pid, one in suspended.items():
            table.send(pid, one, number)
        if number != signal.SIGKILL:
            for pid, one in reversed(suspended.items()):
                table.send(pid, one, signal.SIGCONT)
        return bool(suspended)
