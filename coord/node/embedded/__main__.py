"""python -m coord.node.embedded LOCK_FD LISTENER_FD DIRECTORY"""

from __future__ import annotations

import os
import socket
import sys
import time
from pathlib import Path

from coord.node.grpc_io import keep_quiet
from coord.terminal.imports import without_collections

# structlog and PySyncObj import these if they can, for features that this node never uses.
_UNUSED = ("rich", "cryptography")


def main() -> None:
    launched_ms = time.time_ns() // 1_000_000
    lock_fd, listener_fd, directory = int(sys.argv[1]), int(sys.argv[2]), Path(sys.argv[3])
    os.chdir(directory)  # relative paths keep the socket's address short
    keep_quiet()
    sys.modules.update(dict.fromkeys(_UNUSED))  # type: ignore[arg-type]
    with without_collections():
        import coord.replication.engine.pysyncobj
        import coord.runtime.logs  # noqa: F401

        for name in _UNUSED:
            del sys.modules[name]
        from coord.node.embedded.process import run
    run(directory, lock_fd, socket.socket(fileno=listener_fd), launched_ms)


if __name__ == "__main__":
    main()
