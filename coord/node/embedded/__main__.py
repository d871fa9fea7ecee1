"""The entry point of the process that `coord.embedded.spawning` starts."""

from __future__ import annotations

import contextlib
import os
import socket
import time
from pathlib import Path
from typing import Final

from coord.common.terminal.imports import without_collections

_ASSIGNMENT_TIMEOUT_S: Final = 10.0
_MAX_PATH_BYTES: Final = 8_192


def main() -> None:
    launched_ms = time.time_ns() // 1_000_000
    with without_collections():
        from coord.node.embedded.process import run

    with socket.socket(fileno=os.dup(0)) as parent:
        parent.settimeout(_ASSIGNMENT_TIMEOUT_S)
        try:
            path, (lock, listener, log), _, _ = socket.recv_fds(parent, _MAX_PATH_BYTES, 3)
        except TimeoutError, ValueError:  # the parent did not need a node after all
            return
        with contextlib.suppress(OSError):  # the parent may have exited
            parent.shutdown(socket.SHUT_WR)  # the parent can now close its copies
    os.dup2(log, 1)
    os.dup2(log, 2)
    os.close(log)
    os.chdir(path)  # relative paths keep the socket's address short
    run(Path(os.fsdecode(path)), lock, socket.socket(fileno=listener), launched_ms)


if __name__ == "__main__":
    main()
