"""Commands under a lock. They run behind a guard (`coord.common.processes.guard`), which stops them
before another client can acquire the lock."""

from __future__ import annotations

import asyncio
import errno
import json
import os
import shutil
import signal
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from coord.cli.exits import CommandError
from coord.cli.output import note
from coord.common.processes.following import wait_for_command, wait_for_guard
from coord.common.processes.guard import set_subreaper
from coord.common.processes.guarded import Guarded, Policy
from coord.common.processes.table import descendants, running_processes
lazy from coord.client import LockGrant

NOT_FOUND, NOT_EXECUTABLE = 127, 126  # as shells report them
MAX_GRACE_S = 10.0
_TELLS_PER_TTL = 10
_MAX_KILL_MARGIN_S = 1.0  # for finding and killing the processes on a busy machine
_SIGNAL_DELAY_S = 0.05


@dataclass(frozen=True, slots=True)
class Ended:
    """The end of the command. `for_the_lease` means that the guard ended it, because the lock was
    not certain."""

    code: int
    for_the_lease: bool


async def run_under(command: Sequence[str], grant: LockGrant, tokens: Mapping[str, int]) -> Ended:
    """Run the command until it ends, or has to end. `tokens` are those of all locks, by name."""
    check_executable(command[0])
    grace_s = min(MAX_GRACE_S, grant.ttl_ms / 3_000)
    with Guarded(command, Policy.LOCK, _environment(grant, tokens)) as guarded:
        lease = _Lease(guarded, grant, grace_s)
        lease.tell()
        telling = asyncio.create_task(lease.keep_telling())
        set_subreaper(True)  # if the guard dies, its children become ours
        try:
            code = await _run(guarded, grace_s)
        finally:
            set_subreaper(False)
            telling.cancel()
    if guarded.errno == errno.ENOENT:
        raise CommandError(f"command not found: {command[0]}", NOT_FOUND)
    if guarded.errno is not None:
        raise CommandError(f"cannot run {command[0]}: {os.strerror(guarded.errno)}", NOT_EXECUTABLE)
    if guarded.guard_died:
        note("The command's guard process died, so the command was killed.")
    if guarded.survivors:
        note(f"No permission to stop these processes of the command: {guarded.survivors}")
    return Ended(128 - code if code < 0 else code, guarded.lease_expired)


async def _run(guarded: Guarded, grace_s: float) -> int:
    """Start the guard, and return the command's exit status once the lock may be released."""
    own = os.getpid()
    earlier = descendants(own, running_processes())  # such as the embedded store
    guarded.options["pass_fds"] += tuple(_inherited_fds())
    with _signals_go_to(guarded) as interrupted:
        process = await asyncio.create_subprocess_exec(*guarded.argv, **guarded.options)
        guarded.spawned()
        code = await wait_for_command(guarded)
        if guarded.left_running:
            # A signal to the whole job can end the command before our handler for it has run.
            await asyncio.sleep(_SIGNAL_DELAY_S)
            if code and interrupted.is_set():
                guarded.stop(grace_s)
            guarded.dismiss()
        await wait_for_guard(guarded)
        await process.wait()
        if guarded.guard_died:
            await asyncio.to_thread(
                guarded.end_leftovers, lambda pid, one: one.parent == own and pid not in earlier
            )
    return code


class _Lease:
    """The lease, as the guard is told of it."""

    def __init__(self, guarded: Guarded, grant: LockGrant, grace_s: float) -> None:
        self._guarded = guarded
        self._grant = grant
        self._grace_s = grace_s
        self._told_s = 0.0

    def tell(self) -> None:
        """Tell the guard up to when the lock is certainly held."""
        until_s = self._grant.lost.until_s
        if self._grant.lost.is_set():
            until_s = min(until_s, time.monotonic() + self._grace_s)
        if until_s != self._told_s:
            self._told_s = until_s
            margin_s = min(_MAX_KILL_MARGIN_S, self._grace_s / 2)
            self._guarded.set_lease(until_s - self._grace_s, until_s - margin_s)

    async def keep_telling(self) -> None:
        pause_s = self._grant.ttl_ms / 1_000 / _TELLS_PER_TTL
        while not self._grant.lost.is_set():
            self.tell()
            with suppress(TimeoutError):
                async with asyncio.timeout(pause_s):
                    await self._grant.lost.wait()
        self.tell()


def check_executable(name: str) -> None:
    """Raise a CommandError with the words of a shell when there is nothing to run."""
    if shutil.which(name) is not None:
        return
    if Path(name).exists() and os.sep in name:
        raise CommandError(f"cannot run {name}: Permission denied", NOT_EXECUTABLE)
    raise CommandError(f"command not found: {name}", NOT_FOUND)


def _inherited_fds() -> Iterator[int]:
    """Yield the descriptors that this process was started with, such as that of `<(...)`."""
    for fd in map(int, os.listdir("/dev/fd")) if os.path.isdir("/dev/fd") else range(256):
        with suppress(OSError):
            if fd > 2 and os.get_inheritable(fd):
                yield fd


def _environment(grant: LockGrant, tokens: Mapping[str, int]) -> dict[str, str]:
    own = {"COORD_FENCING_TOKEN": str(grant.fencing_token), "COORD_LOCK_NAME": grant.name}
    return os.environ | own | {"COORD_FENCING_TOKENS": json.dumps(tokens)}


@contextmanager
def _signals_go_to(guarded: Guarded) -> Iterator[asyncio.Event]:
    """Leave signals to the command, which decides what they mean. Those that are ignored, as under
    `nohup`, stay ignored. Ctrl-C sets the event."""
    loop, interrupted = asyncio.get_running_loop(), asyncio.Event()
    numbers = [signal.SIGINT, signal.SIGTERM, signal.SIGHUP]
    numbers = [one for one in numbers if signal.getsignal(one) is not signal.SIG_IGN]
    for number in numbers:
        if number == signal.SIGINT:  # a terminal sends it to the command as well
            loop.add_signal_handler(number, interrupted.set)
        else:
            loop.add_signal_handler(number, guarded.forward, number)
    try:
        yield interrupted
    finally:
        for number in numbers:
            loop.remove_signal_handler(number)
