"""A command of `ctx.exec` under its guard. A thread serves it until its whole process tree has
ended, so it works with any event loop and without one."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import errno
import math
import os
import selectors
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from subprocess import DEVNULL, PIPE, Popen
from typing import Any, Final

from agentnode.base.held import HeldTask
from agentnode.base.process_groups import Kind, own_groups
from agentnode.base.work.activity import STOP_GRACE_S
from agentnode.base.work.threads import LimitedExecutor
from coord.common.processes.guarded import Guarded, Policy
from coord.common.processes.tree import Tree

MAX_OUTPUT_BYTES: Final = 1024**2
_CHUNK_BYTES: Final = 65_536
_LAST_OUTPUT_S: Final = 1.0  # for background processes that share the pipes, such as `tee`
_UNKILLABLE_S: Final = 10.0  # after this, only locks and workspaces wait for a stopped command
_POLL_S: Final = 0.5

running_commands: Final[set[Command]] = set()  # in this process


class Output:
    """The first and the last bytes of a stream, `limit` in total."""

    def __init__(self, limit: int) -> None:
        self._data, self._limit = bytearray(), limit
        self.total = self.omitted = 0

    def add(self, data: bytes) -> None:
        self._data += data
        self.total += len(data)
        if (excess := len(self._data) - self._limit) > 0:
            del self._data[self._limit // 2 : self._limit // 2 + excess]
            self.omitted += excess

    def __bytes__(self) -> bytes:
        return bytes(self._data)

    def __str__(self) -> str:
        return "".join(self.parts())

    def parts(self) -> list[str]:
        """Return the whole text, or its beginning, a note on what was omitted, and its end."""
        data, half = self._data, self._limit // 2
        gap = b"\n[... %d bytes omitted ...]\n" % self.omitted
        parts = (data[:half], gap, data[half:]) if self.omitted else (data,)
        return [one.decode(errors="replace") for one in parts]


class Command:
    """Starts a command for an attempt. After `wait` or `finished`, the attributes have its result.
    Both raise OSError if it could not start, and TaskCancelledError if the attempt stopped it.

    More output than `fatal_bytes` stops the command. After its exit, the output of background
    processes is read for `linger_s`; if that is infinite, the timeout covers them too."""

    def __init__(
        self,
        held: HeldTask,
        words: Sequence[str],
        *,
        cwd: str | None = None,
        env: Mapping[str, str] | None = None,
        stdin: bytes = b"",
        timeout_s: float | None = None,
        max_bytes: int = MAX_OUTPUT_BYTES,
        fatal_bytes: float = math.inf,
        linger_s: float = _LAST_OUTPUT_S,
        grace_s: float = STOP_GRACE_S,
    ) -> None:
        held.check_cancelled()
        sys.audit("subprocess.Popen", words[0], words, cwd, env)  # the guard hides its command
        self.stdout, self.stderr = Output(max_bytes), Output(max_bytes)
        self.returncode, self.timed_out, self._overflowed = 0, False, False
        self._fatal_bytes, self._linger_s, self._grace_s = fatal_bytes, linger_s, grace_s
        self._held, self._program, self._cwd, self._input = held, words[0], cwd, memoryview(stdin)
        self._timeout_at_s = math.inf if timeout_s is None else time.monotonic() + timeout_s
        self._return_at_s = math.inf
        self._was_stopped = False  # before it had a result
        self._result: Future[None] = Future()
        self._guard = Guarded(words, Policy.STEP, env)
        held.activity.commands.add(self)
        running_commands.add(self)
        self._work = held.activity.caller()
        if self._work is not None:
            held.activity.add(self._work, self)
        if held.activity.is_closed:
            self.stop(0)  # the guard then starts nothing
        try:
            # Under this name, a plain handler's suspension does not wait for the thread.
            name, run = f"task-{held.claim.task_id}-command", contextvars.copy_context().run
            threading.Thread(target=run, args=[self._run], name=name, daemon=True).start()
        except BaseException:
            self._close()
            raise

    def wait(self) -> None:
        """Block until there is a result."""
        try:
            self._result.result()
        finally:
            self.interrupt()
        if self._was_stopped and not (self.timed_out or self._overflowed):
            raise self._held.cancellation()

    async def finished(self) -> None:
        """Wait for the result. A cancellation takes effect once the process tree has ended."""
        loop = asyncio.get_running_loop()
        done = loop.run_in_executor(LimitedExecutor(1), self._result.exception)
        try:
            await asyncio.wait([done])
        except asyncio.CancelledError:
            self.interrupt()
            while not done.done():
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.wait([done])
            raise
        self.wait()

    def stop(self, grace_s: float) -> None:
        """Stop the process tree, including what runs in the background."""
        if not self._result.done() and not self._was_stopped:
            self._was_stopped, self._return_at_s = True, time.monotonic() + _UNKILLABLE_S
        self._guard.stop(grace_s)

    # ---- as a job of its step

    may_be_server = has_escaped = False

    def is_running(self) -> bool:
        return self in running_commands and (self._was_stopped or not self._result.done())

    def is_abandoned(self) -> bool:
        return self._was_stopped

    def interrupt(self) -> None:
        if not self._result.done():
            self.stop(self._grace_s)

    # ---- the thread

    def _run(self) -> None:
        failure = None
        try:
            self._supervise()
        except BaseException as error:
            failure = error
            if isinstance(error, OSError):
                error.__traceback__ = None  # error trackers would send the secrets in its frames
                if error.errno == errno.E2BIG:
                    error.filename = self._program  # and not its guard
        self._close()
        self._publish(failure)

    def _supervise(self) -> None:
        guard, groups = self._guard, own_groups()
        record = groups.add(Kind.COMMAND)  # after a crash, the keeper waits for the guard
        stdin = PIPE if self._input else DEVNULL  # ripgrep, for one, would search an empty pipe
        pipes: dict[str, Any] = {"stdin": stdin, "stdout": PIPE, "stderr": PIPE}
        try:
            with Popen(guard.argv, cwd=self._cwd, **pipes, **guard.options) as process, guard:
                guard.spawned()
                groups.update(record, Kind.COMMAND, process.pid)
                self._serve(process)
            guard.end_leftovers()
        finally:
            groups.remove(record)
        if guard.errno is not None:
            raise OSError(guard.errno, os.strerror(guard.errno), self._program)
        survivors = Tree(lambda pid, _: pid in guard.survivors)
        while self._was_stopped and guard.survivors and (left := survivors.scan()):
            guard.survivors = list(left)
            self._publish()
            time.sleep(_POLL_S)

    def _serve(self, process: Any) -> None:
        """Move input and output until the guard has finished. Output that follows the result is
        discarded, so that a server neither blocks nor gets SIGPIPE."""
        guard, outputs = self._guard, {process.stdout: self.stdout, process.stderr: self.stderr}
        with selectors.PollSelector() as selector:
            for source in (guard, *outputs):
                selector.register(source, selectors.EVENT_READ)
            if process.stdin:
                selector.register(process.stdin, selectors.EVENT_WRITE)
            for stream in filter(None, (process.stdin, *outputs)):
                os.set_blocking(stream.fileno(), False)
            while True:
                is_guarded = guard.read()  # first, so that no output of the command is missed
                for key, _ in selector.select(0):
                    pipe: Any = key.fileobj
                    if pipe is not guard and not self._transfer(key.fd, outputs.get(pipe)):
                        selector.unregister(pipe)
                        outputs.pop(pipe, None)
                        pipe.close()
                if not is_guarded:
                    return
                selector.select(self._advance(has_output=bool(outputs)))

    def _transfer(self, fd: int, output: Output | None) -> bool:
        """Return False once the pipe has no further use."""
        if output is not None:
            data = os.read(fd, MAX_OUTPUT_BYTES)  # no pipe holds more
            if not self._result.done():
                output.add(data)
            return bool(data)
        try:
            self._input = self._input[os.write(fd, self._input[:_CHUNK_BYTES]) :]
        except OSError as error:
            return isinstance(error, BlockingIOError)
        return bool(self._input)

    def _advance(self, *, has_output: bool) -> float | None:
        """Act on the deadlines, and return the time until the next one."""
        now_s = time.monotonic()
        linger_s = self._linger_s if has_output else 0
        if not self._was_stopped and self.stdout.total + self.stderr.total > self._fatal_bytes:
            self._overflowed = True
            self.interrupt()
        if self._was_stopped or (self._guard.returncode is not None and linger_s < math.inf):
            self._timeout_at_s = math.inf
        elif now_s >= self._timeout_at_s:
            self.timed_out = True
            self.interrupt()
        if self._guard.left_running and not self._was_stopped:
            self._return_at_s = min(self._return_at_s, now_s + linger_s)
        if now_s >= self._return_at_s:
            self._publish()
        due_s = min(self._timeout_at_s, self._return_at_s, now_s + _UNKILLABLE_S)
        return None if self._result.done() else due_s - now_s

    def _publish(self, failure: BaseException | None = None) -> None:
        if not self._result.done():
            self.returncode = self._guard.returncode or 0
            self._result.set_exception(failure) if failure else self._result.set_result(None)

    def _close(self) -> None:
        self._guard.close()
        running_commands.discard(self)
        if self._work is not None:
            self._work.jobs.discard(self)
        self._held.activity.commands.discard(self)
