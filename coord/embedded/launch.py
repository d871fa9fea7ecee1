"""Connects to the node of an embedded store, and starts one if none is running.

Each process that uses the store keeps a connection to the control socket. The node sends one line
on it, READY or an error message, and exits when the last connection closes. The process that gets
the directory's lock creates the socket and passes both to a new node, so others can connect while
that node is still starting.
"""

from __future__ import annotations

import contextlib
import socket
import subprocess
import sys
import time
from io import FileIO
from typing import Final

from coord.embedded.directory import CONTROL, GONE, KEEP_INSIDE, LOCK, LOG, Directory
from coord.embedded.owners import closed_on_fork, try_lock
from coord.embedded.sockets import short_path, socket_directory
from coord.embedded.spawning import NodeProcess, take_preloaded

READY: Final = "ready"

_START_TIMEOUT_S: Final = 120.0
_MISSING_S: Final = 10.0  # a lock's holder lacks sockets only for a moment, as it starts or exits
_RETRY_S: Final = 0.01
_MAX_LINE_BYTES: Final = 8_192

Node = subprocess.Popen[bytes]


def connect(directory: Directory) -> tuple[socket.socket, Node | None]:
    """Block until a node is ready. Return the control connection, and the node if this call
    started it. Raises StoreError, or OSError if a file operation fails."""
    deadline_s = time.monotonic() + _START_TIMEOUT_S
    seen_s = time.monotonic()
    while time.monotonic() < deadline_s:
        if not directory.is_in_place():
            raise directory.error(GONE)
        preloaded = take_preloaded()
        with contextlib.ExitStack() as on_failure:
            link = on_failure.enter_context(closed_on_fork(socket.socket(socket.AF_UNIX)))
            link.settimeout(_START_TIMEOUT_S)
            node, answer = None, None
            # These errors mean that another process's node is just starting or stopping.
            with contextlib.suppress(
                ConnectionError, FileNotFoundError, BlockingIOError, TimeoutError
            ):
                node = _dial(directory, link, preloaded)
                link.settimeout(max(deadline_s - time.monotonic(), _RETRY_S))
                answer = _read_line(link)
            if answer == READY:
                link.settimeout(None)
                on_failure.pop_all()
                return link, node
        if node is not None:
            _end(node)
            if not answer and preloaded is None and directory.is_in_place():
                answer = f"its node exited with code {node.returncode}; see {directory.path / LOG}"
        if answer:
            raise directory.error(answer)
        sockets = socket_directory(directory.path)
        if answer is not None or sockets == directory.path or (sockets / CONTROL).exists():
            seen_s = time.monotonic()
        elif time.monotonic() - seen_s > _MISSING_S:
            why = f"its node is running, but {sockets} has no socket, as in another container"
            raise directory.error(f"{why}. {KEEP_INSIDE}")
        time.sleep(_RETRY_S)
    raise directory.error(
        f"its node did not respond within {_START_TIMEOUT_S:g} s; see {directory.path / LOG}, and "
        f"end the process whose ID is in {LOCK}"
    )


def _dial(directory: Directory, link: socket.socket, preloaded: NodeProcess | None) -> Node | None:
    sockets = socket_directory(directory.path)
    address = str(short_path(directory.path / CONTROL))
    with closed_on_fork(FileIO(directory.path / LOCK, "a")) as lock:
        if not try_lock(lock):
            if preloaded is not None:
                preloaded.discard()
            link.connect(address)
            return None
        if sockets != directory.path:
            sockets.mkdir(0o700, exist_ok=True)
        for stale in sockets.glob("*.sock"):
            stale.unlink()
        with closed_on_fork(socket.socket(socket.AF_UNIX)) as listener:
            listener.bind(address)
            (sockets / CONTROL).chmod(0o600)
            listener.listen(socket.SOMAXCONN)
            link.connect(address)
            return _spawn(directory, preloaded, lock.fileno(), listener.fileno())


def _spawn(directory: Directory, node: NodeProcess | None, lock: int, listener: int) -> Node:
    with FileIO(directory.path / LOG, "a") as log:
        try:
            node = node or NodeProcess(log.fileno())
        except OSError as error:
            raise directory.error(f"cannot run {sys.executable!r}: {error.strerror}") from None
        node.assign(directory.path, lock, listener, log.fileno(), _START_TIMEOUT_S)
    return node.process


def _read_line(link: socket.socket) -> str:
    line = b""
    while not line.endswith(b"\n") and (more := link.recv(_MAX_LINE_BYTES)):
        line += more
    return line.decode(errors="replace").strip()


def _end(node: Node) -> None:
    try:
        node.wait(1)
    except subprocess.TimeoutExpired:
        node.kill()
        node.wait()
