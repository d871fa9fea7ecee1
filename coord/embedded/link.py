"""This process's link to an embedded store: a thread that keeps the node running."""

from __future__ import annotations

import contextlib
import socket
import time
from concurrent.futures import Future
from threading import Thread
from typing import Final

from coord.embedded.directory import DATA, GONE, LOG, Directory, StoreError
from coord.embedded.launch import connect

_MAX_CRASHES: Final = 10
_CRASH_WINDOW_S: Final = 60.0
_STOP_S: Final = 10.0
_REAP_S: Final = 1.0


class Link:
    """`settled` completes when the node is ready or has failed to start. `failure` completes with
    the error message if the store becomes unusable."""

    def __init__(self, directory: Directory) -> None:
        self.directory = directory
        self.settled: Future[None] = Future()
        self.failure: Future[str] = Future()
        # A waiter that is cancelled must not cancel these for the others.
        self.settled.set_running_or_notify_cancel()
        self.failure.set_running_or_notify_cancel()
        self._closing = False
        self._socket: socket.socket | None = None
        self._thread = Thread(target=self._run, name="coord-store", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Disconnect. If this was the last user, block until the node has exited."""
        self._closing = True
        if self._socket is not None:
            with contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_WR)
        self._thread.join(_STOP_S)

    def _run(self) -> None:
        try:
            self._keep_connected()
        except StoreError as error:
            self.failure.set_result(str(error))
        except OSError as error:
            self.failure.set_result(str(self.directory.unusable(error)))
        finally:
            if not self.settled.done():
                self.settled.set_result(None)

    def _keep_connected(self) -> None:
        crashes: list[float] = []
        while not self._closing:
            if len(crashes) >= _MAX_CRASHES:
                raise self.directory.error(
                    f"its node keeps failing; see {self.directory.path / LOG}"
                )
            if crashes and not (self.directory.path / DATA).exists():
                raise self.directory.error(GONE)
            self._use_one_node()
            now_s = time.monotonic()
            crashes = [at_s for at_s in (*crashes, now_s) if now_s - at_s < _CRASH_WINDOW_S]

    def _use_one_node(self) -> None:
        link, node = connect(self.directory)
        self._socket = link
        if not self.settled.done():
            self.settled.set_result(None)
        reaper = Thread(target=node.wait if node else None, name="coord-store-node", daemon=True)
        with contextlib.suppress(RuntimeError):  # the interpreter is shutting down
            reaper.start()
        has_other_users = False
        with link, contextlib.suppress(OSError):
            if self._closing:
                link.shutdown(socket.SHUT_WR)
            has_other_users = bool(link.recv(1))
        if not has_other_users and reaper.is_alive():
            reaper.join(_REAP_S)
