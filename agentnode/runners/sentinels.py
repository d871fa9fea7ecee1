"""Detection of signals that reach the handlers' subprocesses together with the worker.

Ctrl-C goes to a whole process group, and systemd sends SIGTERM to every process of a service. A
step whose subprocess dies that way returns half its output or raises an error, and neither may be
recorded. A signal does not say who else has received it, so the worker keeps two idle processes,
the sentinels: one in its own process group, and one outside. Each echoes what it is sent. A process
with a pending fatal signal cannot do that, so an echo proves that the signal had not been sent yet.

The outer sentinel is the parent of the inner one. So every child that the worker has in its own
group belongs to the application, and a worker without any never has to wait for an echo.

The inner sentinel leaves the worker's group before it ends. Otherwise its exit could orphan that
group, and if any member is stopped, the kernel would then send SIGHUP and SIGCONT to all."""

from __future__ import annotations

import os
import select
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from agentnode.base.work.commands import running_commands
from coord.client.transport.preconditions import Unchanged

_ECHO_TIMEOUT_S: Final = 5.0
_NO_SIGPIPE: Final = getattr(socket, "MSG_NOSIGNAL", 0)  # in case SIGPIPE is not ignored
_PROGRAM: Final = """# agentnode signal sentinel
import _signal, os, sys
outer, inner, group = map(int, sys.argv[1:])
if callable(_signal.getsignal(_signal.SIGINT)):
    _signal.signal(_signal.SIGINT, _signal.SIG_DFL)
child = os.fork()
own, other = (outer, inner) if child else (inner, outer)
os.close(other)
if not child:
    os.setpgid(0, group)
try:
    while os.write(own, b".") and os.read(own, 1):
        pass
finally:
    try:
        os.setpgid(child, child)
    except OSError:
        pass
    if child:
        os.kill(child, _signal.SIGKILL)
        os.waitpid(child, 0)
"""


class _Sentinel:
    """The worker's end of the socket to one sentinel, which sends a first byte when it is ready."""

    def __init__(self, link: socket.socket) -> None:
        link.settimeout(_ECHO_TIMEOUT_S)
        self.link = link
        self._is_ready = self._has_failed = False
        self._poll = select.poll()
        self._poll.register(link, select.POLLIN)

    def wait_until_ready(self) -> bool:
        """Wait until the sentinel has started or failed. Return False if it is too slow; it then
        takes up its work later."""
        return bool(self._poll.poll(_ECHO_TIMEOUT_S * 1_000))

    def was_signalled(self, *, ask: bool) -> bool:
        """Return whether the sentinel has died or, with `ask`, is about to. One that has not
        started knows nothing."""
        if self._has_failed or not ((ask and self._is_ready) or self._poll.poll(0)):
            return False
        try:
            if not self._is_ready:
                self._is_ready = bool(self.link.recv(1))
            self.link.sendall(b".", _NO_SIGPIPE)
            if self.link.recv(1):
                return False
        except OSError:
            pass
        self._has_failed = not self._is_ready
        return self._is_ready


class _Sentinels:
    """The sentinels of this process, which its workers share. Any thread may use them."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.workers = 0
        self._process: subprocess.Popen[bytes] | None = None
        self._group_hits = 0  # signals that have reached subprocesses in the worker's group
        self._service_hits = 0  # signals that have reached other groups too

    def start(self) -> None:
        (outer, their_outer), (inner, their_inner) = socket.socketpair(), socket.socketpair()
        self._outer, self._inner = _Sentinel(outer), _Sentinel(inner)
        # A frozen application has no interpreter to start, and a sandbox may allow no processes.
        with their_outer, their_inner, suppress(OSError):
            fds = their_outer.fileno(), their_inner.fileno()
            if sys.executable and not getattr(sys, "frozen", False):
                self._process = subprocess.Popen(
                    [sys.executable, "-I", "-S", "-c", _PROGRAM, *map(str, (*fds, os.getpgrp()))],
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                    pass_fds=fds,
                    process_group=0,
                )
        if self._inner.wait_until_ready():  # or it would miss a signal to the worker's group
            self._outer.wait_until_ready()
        self._reaped = _usage_of_reaped_children()

    def stop(self) -> None:
        for one in self._outer, self._inner:
            with one.link, suppress(OSError):
                one.link.shutdown(socket.SHUT_RDWR)  # forked children may have copies of it
        process, self._process = self._process, None
        if process is not None:
            try:
                process.wait(_ECHO_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()

    def hits(self, apart: bool) -> int:
        """Return how many signals have reached subprocesses so far. See `watch` for `apart`."""
        with self.lock:
            if self._process is not None:
                self._look(apart)
            return self._service_hits if apart else self._group_hits

    def _look(self, apart: bool) -> None:
        # In this order, a child that is reaped in between is noticed.
        has_children, reaped = _has_children_in_group(), _usage_of_reaped_children()
        is_exposed = has_children or reaped != self._reaped
        has_commands = bool(running_commands)  # of `ctx.exec`, each in its own group
        is_service = (apart or has_commands) and self._outer.was_signalled(ask=True)
        if is_service or self._inner.was_signalled(ask=is_exposed):
            self._group_hits += is_exposed or (is_service and has_commands)
            self._service_hits += is_service or self._outer.was_signalled(ask=True)
            self.stop()  # a notebook or a server may continue after the signal
            self.start()
        else:
            self._reaped = reaped


def _has_children_in_group() -> bool:
    try:
        os.waitid(os.P_PGID, os.getpgrp(), os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True


def _usage_of_reaped_children() -> object:
    """Return a value that changes whenever a child of this process has ended and was waited for."""
    import resource  # Windows has no such module

    return resource.getrusage(resource.RUSAGE_CHILDREN)


_sentinels = _Sentinels()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=lambda: _Sentinels.__init__(_sentinels))


@contextmanager
def sentinels() -> Iterator[None]:
    """Keep the sentinels running during the block."""
    process = os.getpid()
    with _sentinels.lock:
        if not _sentinels.workers:
            _sentinels.start()
        _sentinels.workers += 1
    try:
        yield
    finally:
        if os.getpid() == process:
            with _sentinels.lock:
                _sentinels.workers -= 1
                if not _sentinels.workers:
                    _sentinels.stop()


def _group_hits() -> int:
    return _sentinels.hits(apart=False)


def _service_hits() -> int:
    return _sentinels.hits(apart=True)


def watch(*, apart: bool = False) -> Unchanged:
    """Return the condition that no signal has reached the subprocesses since this call. With
    `apart`, it is about a handler process or a command, which has a group of its own."""
    hits = _service_hits if apart else _group_hits
    return Unchanged(hits, hits())
