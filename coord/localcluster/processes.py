"""Background processes that outlive the process that started them.

A process is remembered by its id *and* its start time, because ids are used again. A signal is sent
only when both still match, so a foreign process is never touched. On systems with pidfds, the
process cannot end between the check and the signal.
"""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from coord.common.processes import table

POLL_SECONDS = 0.02
REAP_TIMEOUT_MS = 3_000
_IN_NEW_SESSION = (
    sys.executable,
    "-ISc",
    "import os, sys; os.setsid(); os.execv(sys.argv[1], sys.argv[1:])",
)


class ProcessState(StrEnum):
    RUNNING = "running"
    PAUSED = "paused"
    DOWN = "down"


@dataclass(frozen=True, slots=True)
class ProcessRecord:
    """The permanent name of one process. `started` is opaque text that differs from that of any
    other process with the same `pid`."""

    pid: int
    started: str


def spawn_detached(argv: Sequence[str], log: Path, env: Mapping[str, str]) -> ProcessRecord:
    """Start `argv` in its own session. Standard output and standard error are appended to `log`."""
    try:
        pid = _spawn(argv, log, env, setsid=True)
    except NotImplementedError:  # Pythons that are built for old C libraries, such as conda's
        pid = _spawn([*_IN_NEW_SESSION, *argv], log, env, setsid=False)
    return record_of(pid)


def _spawn(argv: Sequence[str], log: Path, env: Mapping[str, str], *, setsid: bool) -> int:
    append = os.O_WRONLY | os.O_CREAT | os.O_APPEND
    return os.posix_spawn(
        argv[0],
        list(argv),
        dict(env),
        file_actions=[
            (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0),
            (os.POSIX_SPAWN_OPEN, 1, str(log), append, 0o644),
            (os.POSIX_SPAWN_DUP2, 1, 2),
        ],
        setsid=setsid,
        setsigmask=[],
        setsigdef=[signal.SIGINT],  # which may be ignored in this process
    )


def record_of(pid: int) -> ProcessRecord:
    """Return the permanent name of the process that has this id now."""
    seen = _look(pid)
    return ProcessRecord(pid, "" if seen is None else seen[0])  # "": it is gone already


def process_state(record: ProcessRecord) -> ProcessState:
    """Return the state of a process. One that has ended but was not reaped yet counts as down."""
    seen = _look(record.pid)
    if seen is None or seen[0] != record.started:
        return ProcessState.DOWN
    match seen[1]:
        case "Z" | "X":
            _reap(record.pid)
            return ProcessState.DOWN
        case "T" | "t":
            return ProcessState.PAUSED
        case _:
            return ProcessState.RUNNING


def send_signal(record: ProcessRecord, number: signal.Signals) -> bool:
    """Signal the process if it is still the same one. Returns False if it is gone."""
    status = table.status_of(record.pid, or_ps=True)
    if status is None or process_state(record) is ProcessState.DOWN:
        return False
    return table.send(record.pid, status, number)


def wait_gone(records: Sequence[ProcessRecord], timeout_ms: int) -> list[ProcessRecord]:
    """Wait until all processes have ended, and return those that have not."""
    deadline = time.monotonic() + timeout_ms / 1000
    left = list(records)
    while True:
        left = [record for record in left if process_state(record) is not ProcessState.DOWN]
        if not left or time.monotonic() >= deadline:
            return left
        time.sleep(POLL_SECONDS)


def terminate(records: Sequence[ProcessRecord], grace_ms: int) -> None:
    """Ask all processes to end, and kill those that have not ended after `grace_ms`. Afterwards
    they are not even in the process table, unless nobody cleans it up."""
    for record in records:
        if process_state(record) is ProcessState.PAUSED:
            send_signal(record, signal.SIGCONT)
        send_signal(record, signal.SIGTERM)
    kill(wait_gone(records, grace_ms))
    _wait_reaped(records)


def kill(records: Sequence[ProcessRecord]) -> None:
    """Kill all processes with SIGKILL, and wait until they are gone."""
    for record in records:
        send_signal(record, signal.SIGKILL)
    wait_gone(records, timeout_ms=10_000)


def _wait_reaped(records: Sequence[ProcessRecord]) -> None:
    """Wait until init has reaped ended processes that are not children of this one. Some init
    processes look only every other second. Without one, the processes stay in the process table."""
    deadline = time.monotonic() + REAP_TIMEOUT_MS / 1000
    while any(_in_table(record) for record in records) and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS / 4)


def _in_table(record: ProcessRecord) -> bool:
    process_state(record)  # reaps the process if it is a child of this one
    seen = _look(record.pid)
    return seen is not None and seen[0] == record.started


def _reap(pid: int) -> None:
    with suppress(ChildProcessError):
        os.waitpid(pid, os.WNOHANG)


def _look(pid: int) -> tuple[str, str] | None:
    """Return (start time, state letter) of a process, or None when there is none with this id."""
    status = table.status_of(pid, or_ps=True)
    if status is None:
        return None
    if table.has_proc():
        return f"{_boot_id()}:{status.started}", status.state.decode()
    return time.asctime(time.gmtime(status.started)), status.state.decode()


def _boot_id() -> str:
    # Start times count from the boot, so the same ones can come again after a reboot.
    return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
