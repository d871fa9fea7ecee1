"""Stalls of a test process, as an overloaded machine causes them. They show which tests leave too
little time: see `--stall-ms`."""

from __future__ import annotations

import os
import random
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

_RUNS_TIMES_AS_LONG = 3  # as it stalls, on average


@contextmanager
def stalled(stall_ms: int) -> Iterator[None]:
    """Freeze this process for `stall_ms` again and again while the block runs."""
    command = [sys.executable, "-P", __file__, str(stall_ms)]
    with subprocess.Popen(command, start_new_session=True) as staller:
        try:
            yield
        finally:
            staller.kill()  # this process runs, so it is not left frozen


def _stall(parent: int, stall_s: float) -> None:
    with suppress(ProcessLookupError):
        while os.getppid() == parent:
            os.kill(parent, signal.SIGSTOP)
            time.sleep(stall_s)
            os.kill(parent, signal.SIGCONT)
            time.sleep(stall_s * _RUNS_TIMES_AS_LONG * random.uniform(0.5, 1.5))


if __name__ == "__main__":
    _stall(os.getppid(), int(sys.argv[1]) / 1_000)
