"""python -m coord.node.embedded LOCK_FD LISTENER_FD DIRECTORY"""

from __future__ import annotations

import os
import socket
import sys
import time
from pathlib import Path

from coord.node.grpc_io import keep_quiet
from coord.terminal.imports import without_collections


def main() -> None:
    launched_ms = time.time_ns() // 1_000_000
    lock_fd, listener_fd, directory = int(sys.argv[1]), int(sys.argv[2]), Path(sys.argv[3])
    os.chdir(directory)  # relative paths keep the socket's address short
    keep_quiet()
    with without_collections():
        from coord.node.embedded.process import run
    run(directory, lock_fd, socket.socket(fileno=listener_fd), launched_ms)


if __name__ == "__main__":
    main()
