"""The guard: a process between a command and the program that runs it, its owner. It stops the
command's whole process tree, even if the owner is suspended or dead. See `guarded` for the owner.

On Linux it is a subreaper, so orphans become its children and no process can leave the tree.
Elsewhere, the tree is the command's process group and the descendants of its members. If `ps` is
forbidden too, only that group can be signalled, or the command if it has no group of its own.

Orders and reports are lines on a socket, each a word followed by numbers. Every command pays for
the guard's start, so it imports little, and is loaded without the `coord` package.
"""

from __future__ import annotations

import errno
import os
import select
import sys
import time

from . import table
from .tree import Tree

TYPE_CHECKING = False
if TYPE_CHECKING:
    import signal
else:
    import _signal as signal

# The policies, which `guarded.Policy` describes.
STEP, TASK, LOCK = "step", "task", "lock"
# The command and its variables arrive in the environment, with these prefixes. So the variables
# and this interpreter cannot affect each other, and `pgrep -f COMMAND` does not find the guard.
ARGUMENT, VARIABLE = "ARG_", "ENV_"

_PR_SET_PDEATHSIG, _PR_SET_CHILD_SUBREAPER = 1, 36
_NEVER = float("inf")
_POLL_S = 0.1
_MAX_REPORTED_PIDS = 100
_MAX_SLEEP_S = 3_600.0


class Guard:
    """The guard of one command. Times are on the monotonic clock, which all processes share."""

    def __init__(self, policy: str, link: int, owner: int) -> None:
        self._policy, self._link, self._owner = policy, link, owner
        self._is_subreaper = set_subreaper(True)
        self._tree = Tree(self._is_root)
        self._unread = b""
        self._command = self._group = 0  # the group is 0 if it is shared, or has ended
        self._code: int | None = None
        self._to_forward: list[int] = []
        self._lease_term_s = self._lease_kill_s = self._kill_s = _NEVER
        self._lease_grace_s = 0.0
        self._owner_is_gone = self._is_dismissed = self._is_interrupted = self._sent_term = False
        self._alarm: tuple[int, ...] = ()

    def run(self) -> None:
        while (null := os.open(os.devnull, os.O_RDWR)) <= 2:
            pass  # no pipe may take the number of a closed standard stream
        woken = self._take_signals()
        self._read_orders()
        self._apply_policy()
        if self._kill_s < _NEVER:
            self._report("exited", -signal.SIGTERM, 0)
        else:
            self._start()
            for fd in (0, 1, 2):
                os.dup2(null, fd)
            while not self._advance():
                watched = [woken] if self._owner_is_gone else [woken, self._link]
                if woken in select.select(watched, [], [], self._sleep_s())[0]:
                    os.read(woken, 4_096)
        _set_alarm(self._alarm, 0, 0)
        self._report("finished")

    def _take_signals(self) -> int:
        """Block all signals, and return a pipe that will be readable after those of interest."""
        self._mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        woken, wake = os.pipe()
        os.set_blocking(wake, False)
        signal.set_wakeup_fd(wake, warn_on_full_buffer=False)
        self._handlers = {
            one: signal.signal(one, lambda *_: None) for one in (signal.SIGCHLD, signal.SIGCONT)
        }
        for one in (signal.SIGTERM, signal.SIGHUP) if self._policy == LOCK else ():
            if signal.getsignal(one) != signal.SIG_IGN:
                self._handlers[one] = signal.signal(one, lambda n, _: self._to_forward.append(n))
        # This only wakes the guard, because it is also sent when the starting thread exits.
        _prctl(_PR_SET_PDEATHSIG, signal.SIGCONT)
        return woken

    def _start(self) -> None:
        """Fork the command. It waits for a byte on a pipe, so that it never runs unreported."""
        guard, (gate, self._opener) = os.getpid(), os.pipe()
        self._command = os.fork()
        if not self._command:
            try:
                os.close(self._opener)
                if self._policy == TASK:
                    os.setsid()
                else:
                    _prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
                if os.read(gate, 1) and os.getppid() == guard:
                    self._execute()
            except (OSError, ValueError) as error:  # ValueError: the name is empty
                self._report("failed", getattr(error, "errno", errno.ENOENT))
            finally:
                os._exit(127)
        self._alarm = os.pipe() if self._is_subreaper else ()
        if self._policy == LOCK:
            self._group = self._owner if os.getpgrp() == self._owner else 0
            os.setsid()  # a signal that suspends or kills the whole job must spare the guard
            _set_alarm(self._alarm, self._owner, signal.SIGCONT)  # so that it can take over
        else:
            self._group = self._command
            _set_alarm(self._alarm, -self._group, signal.SIGKILL)
        own = table.status_of(guard)
        self._report("started", self._command, guard, own.started if own else 0)
        if self._policy != TASK:
            os.write(self._opener, b".")
        signal.pthread_sigmask(signal.SIG_UNBLOCK, self._handlers)

    def _execute(self) -> None:
        """Replace the forked process with the command, undoing the guard's and Python's setup."""
        if self._policy == STEP:
            os.setpgid(0, 0)
        for number, handler in self._handlers.items():
            signal.signal(number, handler)
        for number in (signal.SIGPIPE, signal.SIGXFSZ, signal.SIGINT):
            if number != signal.SIGINT or callable(signal.getsignal(number)):
                signal.signal(number, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_SETMASK, self._mask)
        words, variables = _with_prefix(ARGUMENT), _with_prefix(VARIABLE)
        command = [words[str(index)] for index in range(len(words))] or [""]
        try:
            os.execvpe(command[0], command, variables)
        except OSError as error:
            if error.errno == errno.ENOEXEC and self._policy == TASK:  # a script without "#!"
                os.execve("/bin/sh", ["sh", "-c", 'exec "$@"', "sh", *command], variables)
            raise

    def _advance(self) -> bool:
        """Handle what has happened, and return whether the guard's work is finished."""
        self._read_orders()
        while self._to_forward:
            self._is_interrupted, number = True, self._to_forward.pop(0)
            self._signal_command(number)
        if not self._reap():
            return True
        self._apply_policy()
        if self._kill_s < _NEVER:
            return self._stop()
        if self._code is not None and self._is_dismissed:
            if self._policy == TASK:
                self._signal_group(signal.SIGKILL)
            return True
        return self._policy == TASK and self._owner_is_gone

    def _apply_policy(self) -> None:
        """Set the time for SIGKILL if the tree must stop."""
        now_s = time.monotonic()
        if self._policy == STEP and self._owner_is_gone:
            self._kill_s = min(self._kill_s, now_s)
        elif self._policy == LOCK:
            if self._code is not None and (self._is_interrupted or self._code < 0):
                self._kill_s = min(self._kill_s, now_s + self._lease_grace_s)
            if self._owner_is_gone or now_s >= self._lease_term_s:
                self._lease_term_s = _NEVER
                if self._code is None or self._kill_s < _NEVER:
                    self._kill_s = min(self._kill_s, self._lease_kill_s)
                    self._report("expired")
                self._is_dismissed = True

    def _stop(self) -> bool:
        """Signal the tree. Return True if the guard may not signal any process that is left."""
        if time.monotonic() < self._kill_s:
            if not self._sent_term:  # only once, so that a trap can run commands to clean up
                self._sent_term = True
                if not self._tree.send(signal.SIGTERM):
                    self._signal_command(signal.SIGTERM)
            return False
        self._signal_group(signal.SIGSTOP)  # unlike a scan, this cannot be outrun by forking
        was_sent = self._tree.send(signal.SIGKILL)
        self._signal_command(signal.SIGKILL)
        left = {} if was_sent or self._code is None else self._tree.scan()
        if not left or any(table.send(pid, one, 0) for pid, one in left.items()):
            return False
        if left.keys() != self._tree.scan().keys():  # they have merely exited
            return False
        self._report("survivors", *list(left)[:_MAX_REPORTED_PIDS])
        return True

    def _sleep_s(self) -> float:
        now_s = time.monotonic()
        if now_s >= self._kill_s:  # back off from a process that does not die
            return min(now_s - self._kill_s, 10 * _POLL_S)
        longest_s = _MAX_SLEEP_S if self._is_subreaper else _POLL_S
        return max(0, min(longest_s, self._kill_s - now_s, self._lease_term_s - now_s))

    def _reap(self) -> bool:
        """Reap children, report the command's exit, and return whether any process is left."""
        code, is_left = None, True
        try:
            while (child := os.waitpid(-1, os.WNOHANG))[0]:
                if child[0] == self._command and self._code is None:
                    code = self._code = os.waitstatus_to_exitcode(child[1])
        except ChildProcessError:
            is_left = not self._is_subreaper and (self._signal_group(0) or bool(self._tree.scan()))
        if code is not None:
            self._report("exited", code, is_left)
        return is_left

    def _is_root(self, pid: int, one: table.Status) -> bool:
        if one.parent == os.getpid():
            return True
        if self._is_subreaper or not self._group or one.group != self._group:
            return False
        # The group of a lock's owner also has the rest of its pipeline, so only orphans count.
        return self._policy != LOCK or (one.parent == 1 and pid != self._owner)

    def _signal_command(self, number: int) -> None:
        """Signal the command's own process group or, without one, the command."""
        if not self._signal_group(number) and self._code is None:
            if not self._is_subreaper:
                self._tree.scan()  # while the command's children can still be found
            _kill(self._command, number)

    def _signal_group(self, number: int) -> bool:
        """Signal the command's own process group, and return whether it has any members."""
        if self._policy == LOCK or not self._group:
            return False
        if self._is_subreaper:
            try:  # an unreaped child in the group proves that its ID has not been reused
                os.waitid(os.P_PGID, self._group, os.WEXITED | os.WNOHANG | os.WNOWAIT)
            except ChildProcessError:
                return False
        exists = _kill(-self._group, number)
        if not exists and self._code is not None:
            self._group = 0
        return exists

    def _read_orders(self) -> None:
        # A fork of the owner may keep the socket open after the owner's death.
        self._owner_is_gone |= os.getppid() != self._owner
        try:
            while data := os.read(self._link, 4_096):
                self._unread += data
            self._owner_is_gone = True
        except OSError as error:
            self._owner_is_gone |= not isinstance(error, BlockingIOError)
        *lines, self._unread = self._unread.split(b"\n")
        for line in lines:
            match line.split():
                case b"stop", grace_s:
                    self._kill_s = min(self._kill_s, time.monotonic() + float(grace_s))
                case b"lease", term_s, kill_s:
                    self._lease_term_s, self._lease_kill_s = float(term_s), float(kill_s)
                    self._lease_grace_s = self._lease_kill_s - self._lease_term_s
                case b"forward", number:
                    self._to_forward.append(int(number))
                case [b"proceed"]:
                    os.write(self._opener, b".")
                case [b"dismiss"]:
                    self._is_dismissed = True

    def _report(self, word: str, *numbers: int) -> None:
        try:
            os.write(self._link, " ".join([word, *(f"{one:d}" for one in numbers), "\n"]).encode())
        except OSError:
            return  # the owner is gone


def set_subreaper(enabled: bool) -> bool:
    """Make this process adopt the orphans below it. Return False if the system cannot do that."""
    return _prctl(_PR_SET_CHILD_SUBREAPER, enabled)


def _prctl(option: int, value: int) -> bool:
    if sys.platform != "linux" or not table.has_proc():
        return False
    import ctypes

    return not ctypes.CDLL(None).prctl(option, *map(ctypes.c_ulong, (value, 0, 0, 0)))


def _set_alarm(pipe: tuple[int, ...], target: int, number: int) -> None:
    """Have Linux signal a process, or a group if `target` is negative, when this process dies.
    Whichever end of the pipe closes first is an I/O event for the other. Target 0 cancels it."""
    import fcntl  # Windows has no such module

    try:
        for fd in pipe:
            fcntl.fcntl(fd, fcntl.F_SETSIG, number)
            fcntl.fcntl(fd, fcntl.F_SETOWN, target)
            fcntl.fcntl(fd, fcntl.F_SETFL, os.O_ASYNC)
    except OSError:
        return  # the target is gone, or a sandbox lacks these calls


def _kill(pid: int, number: int) -> bool:
    try:
        os.kill(pid, number)
    except OSError:
        return False
    return True


def _with_prefix(prefix: str) -> dict[str, str]:
    return {name[len(prefix) :]: os.environ[name] for name in os.environ if name.startswith(prefix)}


def main(policy: str, inherited: str, owner: str, file_limit: str = "") -> None:
    import fcntl

    link = fcntl.fcntl(int(inherited), fcntl.F_DUPFD_CLOEXEC, 3)  # `select` needs a low number
    os.close(int(inherited))
    os.set_blocking(link, False)
    if file_limit:
        import resource

        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (int(file_limit), hard))
    Guard(policy, link, int(owner)).run()
    os._exit(0)
