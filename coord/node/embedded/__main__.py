"""The entry point of the process that `coord.embedded.spawning` starts."""

from __future__ import annotations

import os
import socket
import sys
import time
from pathlib import Path
from typing import Final

from coord.terminal.imports import without_collections

_ASSIGNMENT_TIMEOUT_S: Final = 10.0
_MAX_PATH_BYTES: Final = 8_192
# structlog and PySyncObj import these if they can, for features that this node never uses.
_UNUSED: Final = ("rich", "greenlet", "cryptography")


def main() -> None:
    launched_ms = time.time_ns() // 1_000_000
    with without_collections():
        sys.modules.update(dict.fromkeys(_UNUSED))  # type: ignore[arg-type]
        import coord.replication.engine.pysyncobj
        import coord.runtime.logs  # noqa: F401

        for name in _UNUSED:
            del sys.modules[name]
        from coord.node.embedded.process import run
    with socket.socket(fileno=os.dup(0)) as parent:
        parent.settimeout(_ASSIGNMENT_TIMEOUT_S)
        try:
            path, (lock, listener, log), _, _ = socket.recv_fds(parent, _MAX_PATH_BYTES, 3)
        except (TimeoutError, ValueError):  # the parent did not need a node after all
            return
    os.dup2(log, 1)
    os.dup2(log, 2)
    os.close(log)
    os.chdir(path)  # relative paths keep the socket's address short
    run(Path(os.fsdecode(path)), lock, socket.socket(fileno=listener), launched_ms)


if __name__ == "__main__":
    main()
