"""Runs functions in a child process with hard limits on CPU time and memory.

JSON Schemas and regular expressions come from users, and a few bytes of either can demand any
amount of work. No limit inside the process is enough: `regex` expands `a{10000000}` while
compiling, and ignores its timeout while it prepares to search for a long literal.

A process has at most one such child. It starts on first use, serves one call at a time, and exits
when it exceeds a limit, has been idle for a while, or loses its parent. It limits resources only:
it is not a security boundary for untrusted code."""

from __future__ import annotations

import atexit
import contextlib
import faulthandler
import importlib
import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

MAX_MEMORY_BYTES: Final = 512 * 1024 * 1024  # of address space; macOS and Windows do not enforce it
_RETIRE_ABOVE_BYTES: Final = 160 * 1024 * 1024  # so that one call's caches do not starve the next
_IDLE_S: Final = 300
# A stopped or blocked child uses no CPU time, so it is killed after this much wall time.
_HUNG_S: Final = 30
_HUNG_PER_CPU_S: Final = 5
# The CPU timer, and the ways in which C code fails without memory.
_LIMIT_SIGNALS: Final = frozenset(
    getattr(signal, name, 0) for name in ("SIGPROF", "SIGSEGV", "SIGBUS", "SIGABRT")
)
_STARTED: Final = b"started\n"
_HAS_TIMERS: Final = hasattr(signal, "setitimer")


class OverLimitError(Exception):
    """The call needed more CPU time or memory than it may use."""


class SandboxError(Exception):
    """The child process could not be started, hung, or was terminated from outside."""


def call(
    function: Callable[..., Any], *args: Any, cpu_s: float, data: Sequence[bytes] | None = None
) -> Any:
    """Return the result of a module-level function. Arguments and result travel as JSON. The pieces
    of `data` travel unchanged, which does not hold the GIL, and are joined into a last argument.
    Blocks, and raises OverLimitError or SandboxError."""
    size = None if data is None else sum(map(len, data))
    line = json.dumps([function.__module__, function.__name__, args, cpu_s, size])
    parent = _parents.setdefault(os.getpid(), _Parent())
    return parent.call([line.encode() + b"\n", *(data or ())], _HUNG_S + _HUNG_PER_CPU_S * cpu_s)


class _Parent:
    """The calling side."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._child: subprocess.Popen[bytes] | None = None

    def call(self, request: list[bytes], wall_s: float) -> Any:
        with self._lock:
            try:
                reply = self._exchange(request, wall_s)
            except BaseException:  # after Ctrl-C, too, the next call must not get this reply
                self.stop()
                raise
            result, retires = json.loads(reply)
            if retires:
                self.stop()
            return result

    def _exchange(self, request: list[bytes], wall_s: float) -> bytes:
        if self._child is not None and (reply := _ask(self._child, request, wall_s)):
            return reply
        self.stop()  # it exits when idle
        child = self._child = _start()
        if reply := _ask(child, request, wall_s):
            return reply
        raise SandboxError(f"{sys.executable} exited with status {child.wait()} while starting")

    def stop(self) -> None:
        child, self._child = self._child, None
        if child is not None:
            with contextlib.suppress(OSError), child:  # closes the pipes, and waits
                child.kill()


_parents: Final[dict[int, _Parent]] = {}  # by process id: a fork must not share the child


@atexit.register
def stop() -> None:
    """Stop the child of this process, if it has one."""
    if parent := _parents.get(os.getpid()):
        parent.stop()


def _start() -> subprocess.Popen[bytes]:
    if not sys.executable or getattr(sys, "frozen", False):
        raise SandboxError("this program has no Python interpreter to start")
    # The working directory is left out of the child's path, but `coord` may have come from there.
    paths = [*filter(None, map(str, sys.path)), str(Path(__file__).parents[2])]
    try:
        return subprocess.Popen(
            [sys.executable, "-P", "-m", __name__],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            env={**os.environ, "PYTHONPATH": os.pathsep.join(paths)},
        )
    except OSError as error:
        raise SandboxError(f"it cannot be started: {error}") from error


def _ask(child: subprocess.Popen[bytes], request: list[bytes], wall_s: float) -> bytes:
    """Return the reply to a request, or nothing if the child exited before it started on it."""
    assert child.stdout is not None
    watchdog = threading.Timer(wall_s, child.kill)
    watchdog.daemon = True
    watchdog.start()
    try:
        if not _submit(child, request):
            child.wait()
            return b""
        reply = child.stdout.readline()
        if reply.endswith(b"\n"):
            return reply
        status = child.wait()
    finally:
        watchdog.cancel()
    if status < 0 and -status not in _LIMIT_SIGNALS:
        raise SandboxError(f"it was terminated by signal {-status}")
    raise OverLimitError


def _submit(child: subprocess.Popen[bytes], request: list[bytes]) -> bool:
    """Send a request, and return whether the child has started to work on it."""
    assert child.stdin is not None
    assert child.stdout is not None
    try:
        child.stdin.writelines(request)
        child.stdin.flush()
    except OSError:
        return False
    return any(line.endswith(_STARTED) for line in child.stdout)  # site hooks may print first


# ---- the child


def _serve() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C is for the parent
    if _HAS_TIMERS:
        _set_up_limits()
    replies = sys.stdout.buffer
    for request in sys.stdin.buffer:
        if _HAS_TIMERS:
            signal.alarm(0)
        module, name, args, cpu_s, size = json.loads(request)
        if size is not None:
            args.append(sys.stdin.buffer.read(size))
        function = getattr(importlib.import_module(module), name)
        replies.write(_STARTED)
        replies.flush()
        _exit_after(cpu_s)
        result = function(*args)  # a MemoryError ends the process
        _exit_after(0)
        del args
        replies.write(json.dumps([result, _has_grown()]).encode() + b"\n")
        replies.flush()
        if _HAS_TIMERS:
            signal.alarm(_IDLE_S)


def _set_up_limits() -> None:
    import resource

    timers = (signal.SIGPROF, signal.SIGALRM)
    for number in timers:
        signal.signal(number, signal.SIG_DFL)  # terminates the process, even inside C code
    signal.pthread_sigmask(signal.SIG_UNBLOCK, timers)
    for kind, limit in ((resource.RLIMIT_AS, MAX_MEMORY_BYTES), (resource.RLIMIT_CORE, 0)):
        with contextlib.suppress(ValueError, OSError):  # it is lower already, or unsupported
            resource.setrlimit(kind, (limit, limit))


def _exit_after(cpu_s: float) -> None:
    """Set the time limit; 0 removes it. CPU time does not depend on how busy the machine is."""
    if _HAS_TIMERS:
        signal.setitimer(signal.ITIMER_PROF, cpu_s)
    elif cpu_s:
        faulthandler.dump_traceback_later(2 * cpu_s, exit=True)  # Windows: wall time
    else:
        faulthandler.cancel_dump_traceback_later()


def _has_grown() -> bool:
    if not _HAS_TIMERS:
        return False
    import resource

    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    if sys.platform == "linux":  # there, the peak includes the parent's size before exec
        with contextlib.suppress(OSError), open("/proc/self/statm", "rb") as pages:
            return int(pages.read().split()[0]) * resource.getpagesize() > _RETIRE_ABOVE_BYTES
    return peak * (1 if sys.platform == "darwin" else 1024) > _RETIRE_ABOVE_BYTES


if __name__ == "__main__":
    _serve()
