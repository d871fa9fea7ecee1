"""Removes from Python on Linux what macOS or Windows lacks.

Python imports this module at startup when its directory is in PYTHONPATH, so it also applies to
child processes. SIMULATED_SYSTEM is `macos` or `windows`. `sys.platform` stays `linux`, because
the standard library and compiled dependencies would otherwise look for parts that are not here.
"""

from __future__ import annotations

import errno
import fcntl
import importlib
import os
import sys

LINUX_ONLY = {
    "os": "fdatasync posix_fallocate posix_fadvise sched_getaffinity sched_setaffinity pidfd_open"
    " pipe2 eventfd memfd_create sendfile splice getrandom getxattr setxattr listxattr O_DIRECT"
    " O_TMPFILE O_PATH O_NOATIME",
    "signal": "pidfd_send_signal sigwaitinfo sigtimedwait SIGRTMIN SIGRTMAX SIGPWR",
    "select": "epoll",
    "socket": "AF_NETLINK AF_PACKET SO_PEERCRED TCP_CORK TCP_KEEPIDLE TCP_QUICKACK"
    " TCP_USER_TIMEOUT",
    "time": "CLOCK_BOOTTIME",
    "resource": "prlimit",
}
POSIX_ONLY = {
    "os": "fork forkpty register_at_fork getuid geteuid getgid getegid getgroups getpgid killpg"
    " setsid setpgid nice uname sysconf getloadavg statvfs chown fchown fchmod mkfifo pread pwrite"
    " readv writev posix_spawn wait wait3 wait4 waitid WNOHANG O_CLOEXEC O_DIRECTORY O_NOFOLLOW"
    " O_NONBLOCK O_SYNC",
    "signal": "SIGKILL SIGHUP SIGSTOP SIGCONT SIGCHLD SIGALRM SIGPIPE SIGQUIT SIGUSR1 SIGUSR2"
    " SIGWINCH alarm setitimer pthread_kill pthread_sigmask",
    "select": "poll",
    "socket": "SO_REUSEPORT",
    "time": "clock_gettime CLOCK_MONOTONIC CLOCK_MONOTONIC_RAW tzset",
}
POSIX_MODULES = ("fcntl", "resource", "pwd", "grp", "termios", "tty", "pty", "uvloop")
F_FULLFSYNC = 51


def remove(names_by_module: dict[str, str]) -> None:
    for module, names in names_by_module.items():
        for name in names.split():
            vars(importlib.import_module(module)).pop(name, None)


def hide_proc() -> None:
    def check(path: object) -> None:
        if isinstance(path, str | os.PathLike) and str(path).startswith(("/proc", "/sys")):
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), str(path))

    def audit(event: str, arguments: tuple[object, ...]) -> None:
        if event in {"open", "os.listdir", "os.scandir"}:
            check(arguments[0])

    def stat(path, *, real=os.stat, **options):
        check(path)
        return real(path, **options)

    sys.addaudithook(audit)
    os.stat = stat


def like_macos() -> None:
    def control(descriptor, command, *rest, real=fcntl.fcntl):
        return os.fsync(descriptor) if command == F_FULLFSYNC else real(descriptor, command, *rest)

    fcntl.F_FULLFSYNC, fcntl.fcntl = F_FULLFSYNC, control


def like_windows() -> None:
    # On Linux, these modules of the standard library need what is about to be removed.
    for module in ("asyncio", "concurrent.futures.thread", "getpass", "platform", "uuid"):
        importlib.import_module(module)
    import asyncio

    del asyncio.SelectorEventLoop.add_signal_handler  # the base class raises NotImplementedError
    remove(POSIX_ONLY)
    sys.modules.update(dict.fromkeys(POSIX_MODULES))


if system := os.environ.get("SIMULATED_SYSTEM"):
    remove(LINUX_ONLY)
    os.process_cpu_count = os.cpu_count  # as `os` defines it without `sched_getaffinity`
    hide_proc()
    {"macos": like_macos, "windows": like_windows}[system]()
