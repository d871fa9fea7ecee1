"""Runs a workspace's `setup`, which rebuilds the ignored files after a restore.

`setup` fails if a step has left a manifest that does not match its lock file. So the journal
records the tree for which the dependencies were last installed, and `setup` can run on that."""

from __future__ import annotations

import inspect
import json
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from agentnode.base.ports import JournalState, JournalWrite
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.history import aside_key
from agentnode.workspace import dependencies
from coord.client.blobs.chunks import off_loop

Setup = Callable[[Path], object]


class Builds:
    """`tree` names the tree that the ignored dependencies were installed for, if that is known.
    `trees` are those of the commits that count."""

    def __init__(self, run: Run, leaf: str, trees: set[str], numbers: Iterator[int]) -> None:
        self._run, self._subject, self._numbers = run, f"built {leaf}", numbers
        self._installed = set[object]()
        asides, mark = run.history.asides, f"the workspace: {self._subject} "
        found = [json.loads(one.outcome) for key, one in asides.items() if mark in key]
        self.tree: str = ["", *(built for built, current in found if current in trees)][-1]

    async def run(self, setup: Setup, root: Path) -> None:
        with self._run.held.activity.step("the workspace's setup", bool):
            if inspect.isawaitable(work := await off_loop(partial(setup, root))):
                await work

    async def has_changed(self, root: Path, skipped: set[str]) -> bool:
        """Return whether dependencies were installed or removed since the last call."""
        earlier = self._installed
        self._installed = await off_loop(partial(dependencies.installed, root, skipped))
        return bool(self._installed) and self._installed != earlier

    async def record(self, built: str, current: str) -> None:
        """Set `tree`. The record counts as long as a commit of the `current` tree does."""
        claim = self._run.held.claim
        if built != self.tree:
            self.tree, what = built, f"{self._subject} {next(self._numbers)}"
            key = aside_key("the workspace", what, claim.fencing_token)
            item = JournalWrite(JournalState.STEP, key, json.dumps([built, current]).encode())
            await self._run.journal.write_in_order(item)
