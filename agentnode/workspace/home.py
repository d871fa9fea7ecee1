"""The place of one workspace on this worker's disk.

Its path is the same in every execution, so an earlier one on this host may still write there: a
frozen worker, a process that it has left, or an interrupted thread. No step runs until those are
gone. If they stay, the workspace moves to a new path, and the handler is replayed with that."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import gc
import os
import threading
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final, NoReturn

from agentnode.base.outcome import HeldBackError, ReplayAgainError
from agentnode.base.work.activity import pause
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.lease_paths import BASE_VARIABLE, leaf_of
from agentnode.workspace.disk import LeaseDirectory, neighbour_of, rename
from agentnode.workspace.open_files import OpenFile, open_files
from coord.client.blobs.chunks import off_loop
from coord.common import clock
from coord.common.findings import Move

_WAIT_FOR_LOCK_S: Final = 5.0  # its holder may be stopping its commands
_WAIT_FOR_PROCESSES_S: Final = 1.0
_MOVED: Final = "the workspace moves to a new path, because an earlier execution still uses {root}"


class Home:
    """A *reserved* path is locked and has an empty root. Steps may use an *occupied* one."""

    def __init__(self, run: Run, name: str) -> None:
        self._run, self._leaf = run, leaf_of(name)
        self._disk: LeaseDirectory | None = None
        self._hidden: LeaseDirectory | None = None  # has the files between two blocks
        self._guard = threading.RLock()
        self._is_known = False  # the handler has the path
        self.is_occupied = self.had_processes = False

    @property
    def root(self) -> Path:
        return Path(self._run.directories.path(self._leaf), self._leaf)

    @property
    def is_shown(self) -> bool:
        """True if the root has this execution's files."""
        return self._disk is not None and self._hidden is None

    @property
    def is_private(self) -> bool:
        """True if no earlier execution can write to the root."""
        return self.is_occupied or self._run.directories.is_new(self._leaf)

    def reveal(self) -> None:
        """Prepare to give the path to the handler, in any thread."""
        self._is_known = True
        contextvars.Context().run(self._reserve)  # this is no access by the handler

    def _reserve(self) -> bool:
        with self._guard:
            try:
                self._disk = self._disk or LeaseDirectory(str(self.root.parent))
                self.root.mkdir(exist_ok=True)
            except BlockingIOError:
                with contextlib.suppress(OSError):
                    self.root.mkdir()  # libraries check that it exists
            except OSError as error:
                text = f"cannot create a workspace ({error}): check {BASE_VARIABLE}"
                self._run.break_with(HeldBackError(text))
            return self._disk is not None

    async def occupy(self) -> None:
        if self.is_occupied:
            return
        while not await self._becomes_free():
            if self._is_known:
                await self.move()
            self._vacate()
            self._run.directories.renew(self._leaf)
        if (hidden := self._hidden) is not None:
            await off_loop(partial(rename, hidden.path / self._leaf, self.root))
            self._hidden = None
            hidden.remove()
        if (move := self._run.directories.move_of(self._leaf)) is not None:
            await self.report(move)
        if (item := self._run.directories.record(self._leaf)) is not None:
            await self._run.journal.write_in_order(item)
        self.is_occupied = True

    async def report(self, move: Move) -> None:
        """Log that the path has changed, and note that in the journal for `explain`."""
        text = f"the workspace's path has changed to {self.root} {move.explanation}"
        self._run.warn_once("workspace moved", text)
        if (item := self._run.directories.note_move(move)) is not None:
            await self._run.journal.write_in_order(item)

    async def move(self) -> NoReturn:
        """End this execution, and have the next one use a new path."""
        await self._run.journal.write_in_order(self._run.directories.request_move(self._leaf))
        raise ReplayAgainError(_MOVED.format(root=self.root))

    async def _becomes_free(self) -> bool:
        since_s = clock.now_s()
        while not await off_loop(self._reserve):
            if clock.now_s() - since_s > _WAIT_FOR_LOCK_S:
                return False
            await pause(since_s, is_real=True)
        if self.is_private:
            return True
        since_s = clock.now_s()
        while others := await self._other_users():
            if others == {os.getpid()} or clock.now_s() - since_s > _WAIT_FOR_PROCESSES_S:
                gc.collect()  # this closes the files and connections that steps have dropped
                if await self._other_users():
                    return False
            await pause(since_s, is_real=True)
        return not await off_loop(partial(os.listdir, self.root))

    async def _other_users(self) -> set[int]:
        found, hidden = await off_loop(self.users), self._hidden
        own = {one.pid for one in found if hidden and one.path.startswith(str(hidden.path))}
        return {one.pid for one in found} - own

    def users(self) -> list[OpenFile]:
        """Return who uses the files at this path, or files that once had it. This blocks."""
        return open_files(str(self.root.parent))

    def being_written(self) -> set[str]:
        """Return the relative paths of the files that are open for writing. This blocks."""
        return {one.path.removeprefix(f"{self.root}/") for one in self.users() if one.writes}

    def hide(self) -> None:
        """Move the files away, so that another run can use the path. This blocks."""
        with self._guard:
            if self.is_occupied:
                self._hidden = LeaseDirectory(neighbour_of(self.root.parent), waits=True)
                rename(self.root, self._hidden.path / self._leaf)
            self._vacate()

    def _vacate(self) -> None:
        with self._guard:
            disk, self._disk, self.is_occupied = self._disk, None, False
            if disk is not None:
                disk.remove()

    def close(self, may_write: Callable[[], bool]) -> None:
        """Remove the files, and keep the path locked while a step or its thread `may_write`."""

        def vacate(delay_s: float) -> None:
            if may_write():
                asyncio.get_running_loop().call_later(delay_s, vacate, delay_s * 1.2)
            else:
                self._vacate()

        if self._hidden is not None:
            self._hidden.remove(hangs_up=self.had_processes)
        if self._disk is not None:
            self._disk.clear(hangs_up=self.had_processes)
            vacate(0.01)
