"""What processes that steps have left running, such as servers and watchers, do in a workspace."""

from __future__ import annotations

import math
import os
import time
from functools import partial

from agentnode.base.work.trees import start_time
from agentnode.workspace.home import Home
from agentnode.workspace.open_files import OpenFile, takes_commands
from coord.client.blobs.chunks import off_loop
from coord.client.files import git
from coord.client.files.tree import Changes
from coord.common.processes.table import status_of


class Background:
    """A *log* is a file that such a process has open only for writing. All paths are relative."""

    def __init__(self, home: Home) -> None:
        self.may_exist = False  # a step or `setup` has started a process
        self.changes: Changes = {}  # from before the running steps, and not stored yet
        self._home = home
        self._written: set[str] = set()  # between steps, in this whole execution
        self._steps_began_s = 0.0

    def begin_steps(self) -> None:
        """Attribute the processes that start from now on to the running steps."""
        self._steps_began_s = time.monotonic()

    async def adopt(self, paths: set[str], *, needs_proof: bool) -> set[str]:
        """Take these changes between steps for those of such processes, and return the rest."""
        if not (paths and self.may_exist and self._home.is_occupied):
            return paths
        self._written |= await off_loop(self._home.being_written) if needs_proof else paths
        return paths - self._written

    async def paths_in(self, changes: Changes) -> set[str]:
        """Return the changes that the running steps have not made. A repository is left out,
        because it can be taken back only as a whole."""
        paths = {one for one, entry in self.changes.items() if changes.get(one, ...) == entry}
        return {one for one in paths | await self.logs() if not git.is_inside(one)}

    async def logs(self) -> set[str]:
        return self.logs_in(await self.uses())

    def logs_in(self, uses: list[OpenFile]) -> set[str]:
        paths = [one.path for one in uses if one.writes and not one.reads]
        return {one.removeprefix(f"{self._home.root}/") for one in paths}

    async def may_be_writing(self, *, is_only_suspect: bool) -> bool:
        """Return whether a process may be writing more than its log: it has done so before, or
        nothing else explains a change."""
        uses = await self.uses()
        if uses and self._written - self.logs_in(uses):
            return True
        has_job = await off_loop(lambda: not all(takes_commands(one.pid) for one in uses))
        return is_only_suspect and has_job

    async def uses(self, *, or_new: bool = False) -> list[OpenFile]:
        """Return the uses by processes that are older than the running steps, or by all."""
        before = math.inf if or_new else start_time(self._steps_began_s)
        return await off_loop(partial(self._find, before)) if self.may_exist else []

    def _find(self, started_before: float) -> list[OpenFile]:
        found = [one for one in self._home.users() if one.pid != os.getpid()]
        others = {pid: status_of(pid, or_ps=True) for pid in {one.pid for one in found}}
        older = {pid for pid, one in others.items() if one and one.started < started_before}
        return [one for one in found if one.pid in older]
