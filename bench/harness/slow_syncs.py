"""Slow syncs for a running server. strace injects the delay, so it works in any language."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from bench.errors import BenchError, NotAvailableError
from bench.harness.workspace import Child

_SYNCS = "fsync,fdatasync"


def find_strace() -> str:
    path = shutil.which("strace")
    if path is None:
        raise NotAvailableError(
            "cannot delay syncs, because strace is not installed: run `apt-get install strace`"
        )
    return path


@contextmanager
def slow_syncs(pid: int, delay_ms: int, log: Path) -> Iterator[None]:
    """Delay each sync of a process that the benchmark has started, in all its threads.

    Raise BenchError if strace cannot attach, exits early or delays nothing."""
    injection = f"inject={_SYNCS}:delay_enter={delay_ms * 1_000}"
    argv = [find_strace(), "-f", "-p", str(pid), "-e", f"trace={_SYNCS}", "-e", injection]
    strace = Child(argv, log)
    try:
        strace.wait_until(
            lambda: b" attached" in log.read_bytes(),
            "attaching to a server, which needs permission to use ptrace",
        )
        yield
        if not strace.running:
            raise BenchError(f"strace or its server exited early:\n{strace.last_words()}")
    finally:
        strace.stop()
    if b"(DELAYED)" not in log.read_bytes():
        raise BenchError(f"strace delayed no sync:\n{strace.last_words()}")
