"""The ends of processes, in words."""

from __future__ import annotations

import signal

# Set by a program that manages a worker: the file in which the worker says why it has failed.
REASON_FILE_VARIABLE = "AGENTNODE_REASON_FILE"


def how_it_ended(code: int) -> str:
    """Return what an exit code says, as `Process.returncode` has it: negative for a signal."""
    if code >= 0:
        return f"exited with code {code}"
    try:
        name = f" ({signal.Signals(-code).name})"
    except ValueError:
        name = ""
    hint = ", possibly because it ran out of memory" if code == -signal.SIGKILL else ""
    return f"was killed by signal {-code}{name}{hint}"
