"""The supervisor of worker processes. It says why one has crashed, and starts it again.

The children do the work, and this process only watches them, so there is little that could make it
crash. A child that fails again and again is started after a longer and longer wait. Once it has run
well for a while, the wait is short again.

In development, the supervisor also starts them again when their sources have changed.
"""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence

import structlog

from agentnode.base.exit_status import how_it_ended
from agentnode.base.process_groups import new_file, variables_for
from coord.common.durations import backoff

EXIT_OK = 0
EXIT_USAGE = 2
_LAST_RELEASES_S = 2.0


class Supervisor:
    """A supervisor that keeps one process running for each command line. `run` returns the exit
    code. `changes` yields the names of changed sources. `release` receives the ID of a process
    that has ended, and the file with its process groups. With `may_finish`, a process that exits
    with 0 is not restarted."""

    def __init__(
        self,
        commands: Sequence[Sequence[str]],
        *,
        changes: AsyncGenerator[str] | None = None,
        release: Callable[[int, int], Awaitable[None]] | None = None,
        may_finish: bool = False,
        backoff_first_ms: int = 500,
        backoff_max_ms: int = 30_000,
        healthy_after_ms: int = 60_000,
    ) -> None:
        self._commands = commands
        self._may_finish = may_finish
        self._backoff_first_s = backoff_first_ms / 1000
        self._backoff_max_s = backoff_max_ms / 1000
        self._healthy_after_s = healthy_after_ms / 1000
        self._changes = changes
        self._release = release
        self._releases: set[asyncio.Task[None]] = set()
        self._changed = asyncio.Event()  # by then, another one has taken its place
        self._stopping = asyncio.Event()
        self._children: dict[int, asyncio.subprocess.Process] = {}
        self._usage_error = False
        self._log = structlog.get_logger("agentnode.supervisor")

    def stop(self) -> None:
        """Pass the signal on. The first call drains the children, the second one ends them at
        once."""
        self._stopping.set()
        for child in self._children.values():
            if child.returncode is None:
                child.send_signal(signal.SIGTERM)

    async def run(self) -> int:
        """Run until stopped and all children have ended. Return 2 if a child reports wrong
        usage."""
        loop = asyncio.get_running_loop()
        numbers = (signal.SIGTERM, signal.SIGINT)
        for number in numbers:
            loop.add_signal_handler(number, self.stop)
        reloading = asyncio.ensure_future(self._reload_when_changed())
        try:
            async with asyncio.TaskGroup() as group:
                for index, command in enumerate(self._commands):
                    group.create_task(self._keep(index, command))
            if self._releases:  # a container ends with this process, and its keepers with it
                await asyncio.wait(self._releases, timeout=_LAST_RELEASES_S)
        finally:
            for task in (reloading, *self._releases):
                task.cancel()
            for number in numbers:
                loop.remove_signal_handler(number)
        return EXIT_USAGE if self._usage_error else EXIT_OK

    async def _keep(self, index: int, command: Sequence[str]) -> None:
        loop = asyncio.get_running_loop()
        backoff_s = self._backoff_first_s
        while not self._stopping.is_set():
            started, changed = loop.time(), self._changed
            code = await self._run_once(index, command, changed)
            if self._stopping.is_set() or (self._may_finish and code == EXIT_OK):
                return
            if changed.is_set():
                continue
            if code == EXIT_USAGE:
                if self._changes is None:
                    self._usage_error = True
                    self.stop()
                    return
                self._log.warning("waiting for source changes")
                await self._pause(changed)
                continue
            if loop.time() - started >= self._healthy_after_s:
                backoff_s = self._backoff_first_s
            self._log.warning(
                "worker process ended", reason=f"it {how_it_ended(code)}", restart_in_s=backoff_s
            )
            await self._pause(changed, backoff_s)
            backoff_s = backoff(backoff_s, self._backoff_max_s)

    async def _run_once(self, index: int, command: Sequence[str], changed: asyncio.Event) -> int:
        groups_fd = new_file()
        # The child gets its own group, so that Ctrl-C in a terminal reaches it through this process
        # only.
        child = await asyncio.create_subprocess_exec(
            *command,
            stdin=asyncio.subprocess.DEVNULL,
            start_new_session=True,
            pass_fds=[groups_fd],
            env={**os.environ, **variables_for(groups_fd)},
        )
        self._children[index] = child
        self._log.info("worker process started", pid=child.pid)
        if self._stopping.is_set():
            child.send_signal(signal.SIGTERM)
        elif changed.is_set():  # while it was being started, so it may have read the old sources
            _end_at_once(child)
        code = await child.wait()
        releasing = asyncio.create_task(self._clean_up(child.pid, groups_fd))
        self._releases.add(releasing)
        releasing.add_done_callback(self._releases.discard)
        return code

    async def _clean_up(self, pid: int, groups_fd: int) -> None:
        try:
            if self._release is not None:
                await self._release(pid, groups_fd)
        finally:
            os.close(groups_fd)

    async def _pause(self, changed: asyncio.Event, seconds: float | None = None) -> None:
        """Wait for so long, or until the sources have changed or the supervisor is stopped."""
        waits = [asyncio.ensure_future(one.wait()) for one in (changed, self._stopping)]
        await asyncio.wait(waits, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        for wait in waits:
            wait.cancel()

    async def _reload_when_changed(self) -> None:
        if self._changes is None:
            return
        async for name in self._changes:
            self._log.info("sources changed; restarting", changed=name)
            changed, self._changed = self._changed, asyncio.Event()
            changed.set()
            for child in self._children.values():
                _end_at_once(child)


def _end_at_once(child: asyncio.subprocess.Process) -> None:
    if child.returncode is None:
        # Two signals end a worker at once, and its tasks are given back. Two of a kind could arrive
        # as one.
        child.send_signal(signal.SIGTERM)
        child.send_signal(signal.SIGINT)
