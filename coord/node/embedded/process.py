"""The lifetime of an embedded node, which ends with its last user. `coord.embedded.launch`
describes the control socket."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
from pathlib import Path
from typing import Final, NoReturn

import structlog

from coord.common.processes.file_limit import allow_many_files
from coord.core.base.table import NewerSnapshotError
from coord.embedded.directory import GONE, LOCK, LOG
from coord.embedded.launch import READY
from coord.embedded.sockets import socket_directory
from coord.node.codec.errors import UnknownCommandError
from coord.node.embedded.node import EmbeddedNode
from coord.node.runtime.failed_entry import EntryFailedError
from coord.node.runtime.logs import set_up_logs
from coord.replication.port import WriteBlock, WriteBlockedError

MAX_LOG_BYTES: Final = 1024 * 1024
_CHECK_S: Final = 0.1
_STOP_S: Final = 8.0

log = structlog.get_logger("coord.node")


def run(directory: Path, lock_fd: int, listener: socket.socket, launched_ms: int) -> None:
    """Serve the store in the working directory, and end the process."""
    allow_many_files()
    set_up_logs("info", "console")
    with contextlib.suppress(OSError):  # the disk may be full
        os.ftruncate(lock_fd, 0)
        os.write(lock_fd, b"%d\n" % os.getpid())

    async def serve() -> None:
        await _Process(directory, lock_fd).serve(listener, launched_ms)

    asyncio.run(serve())


class _Process:
    def __init__(self, directory: Path, lock_fd: int) -> None:
        self._directory = directory
        self._lock = os.fstat(lock_fd)
        self._sockets = socket_directory(Path())
        self._node = EmbeddedNode(self._fail)
        self._users: set[asyncio.StreamWriter] = set()
        self._waiting: set[asyncio.StreamWriter] = set()  # users that have no answer yet
        self._joined = asyncio.Event()
        self._unused = asyncio.Event()

    async def serve(self, listener: socket.socket, launched_ms: int) -> NoReturn:
        await asyncio.start_unix_server(self._serve_user, sock=listener)
        await self._joined.wait()  # the launching process, which must learn of a failure
        try:
            self._check_files()
            await self._start(launched_ms)
            log.info("node.serving", pid=os.getpid())
            while not self._unused.is_set():
                await self._check()
            await self._node.stop()
        except Exception as error:
            self._fail(error)
        log.info("node.stopped")
        self._exit(0)

    async def _start(self, launched_ms: int) -> None:
        starting = asyncio.create_task(self._node.start(launched_ms))
        while not starting.done():
            if self._node.is_disk_full:  # the node would wait for space indefinitely
                raise WriteBlockedError(WriteBlock.DISK_FULL)
            await asyncio.wait({starting}, timeout=_CHECK_S)
        starting.result()

    async def _serve_user(self, reader: asyncio.StreamReader, user: asyncio.StreamWriter) -> None:
        self._users.add(user)
        self._waiting.add(user)
        self._joined.set()
        with contextlib.suppress(OSError):
            await reader.read(1)
        self._waiting.discard(user)
        if len(self._users) > 1:
            self._users.remove(user)
            _send(user, "")  # the node stays, so this user need not wait for its exit
            user.close()
        else:
            # The last connection closes with the process. Latecomers then start a new node.
            self._unused.set()
            self._joined.set()
            stuck = TimeoutError(f"the node did not stop within {_STOP_S:g} s")
            asyncio.get_running_loop().call_later(_STOP_S, self._fail, stuck)

    async def _check(self) -> None:
        """Release what dead processes held, and then admit new users."""
        self._joined.clear()
        newcomers = set(self._waiting)
        await asyncio.to_thread(self._check_files)
        await self._node.close_dead_sessions()
        if self._unused.is_set():
            return
        for user in newcomers & self._waiting:
            self._waiting.remove(user)
            _send(user, READY)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_CHECK_S):
                await self._joined.wait()

    def _is_in_place(self) -> bool:
        try:
            return os.path.samestat((self._directory / LOCK).stat(), self._lock)
        except OSError:
            return False

    def _check_files(self) -> None:
        if not self._is_in_place():
            raise OSError(GONE)
        if os.fstat(2).st_size > MAX_LOG_BYTES:
            with contextlib.suppress(OSError):
                os.replace(LOG, f"{LOG}.1")
            with contextlib.suppress(OSError), open(LOG, "ab") as fresh:
                os.dup2(fresh.fileno(), 1)
                os.dup2(fresh.fileno(), 2)

    def _fail(self, error: BaseException) -> NoReturn:
        """Exit without another write. Every acknowledged one is on disk already."""
        try:
            for user in () if self._unused.is_set() else self._waiting:
                _send(user, _explain(error))
            if isinstance(error, EntryFailedError):
                log.error("node.fatal", why=str(error), exception=error.frames)
            else:
                log.error("node.fatal", exc_info=error)
        finally:
            self._exit(1)

    def _exit(self, code: int) -> NoReturn:
        with contextlib.suppress(OSError):
            if self._is_in_place() or not self._directory.exists():
                for path in self._sockets.glob("*.sock"):  # many tools fail to copy sockets
                    path.unlink()
                if self._sockets != Path():
                    self._sockets.rmdir()
        os._exit(code)


def _send(user: asyncio.StreamWriter, line: str) -> None:
    """Write directly, because the process may exit before the event loop flushes a buffer."""
    if not user.is_closing():
        with contextlib.suppress(OSError):
            os.write(user.get_extra_info("socket").fileno(), f"{line}\n".encode(errors="replace"))


_OF_NEWER_VERSIONS = (UnknownCommandError, NewerSnapshotError)


def _explain(error: BaseException) -> str:
    if isinstance(error, WriteBlockedError):
        return "the disk is full; free some space, and try again"
    if isinstance(error, _OF_NEWER_VERSIONS) or isinstance(error.__cause__, _OF_NEWER_VERSIONS):
        return "a newer version of coord wrote it; upgrade coord (the data is intact)"
    return " ".join(str(error).split()) or type(error).__name__
