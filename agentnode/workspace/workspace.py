"""One workspace of a run: its recorded tree, and the directory that shows it."""

from __future__ import annotations

import gc
import inspect
import itertools
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

from agentnode.errors import ReplayError
from agentnode.replay.journal import insist
from agentnode.replay.lease_paths import MARK_BYTES
from agentnode.replay.run import Run
from agentnode.workspace.disk import limits
from agentnode.workspace.recovery import Recovery, next_basis, undoing, with_parents
from agentnode.workspace.relocating import relocate
from coord.client.blobs.chunks import off_loop
from coord.client.files.commits import Commit, Member
from coord.client.files.directory import Directory
from coord.client.files.errors import FilesError
from coord.client.files.manifests import derive_tree
from coord.client.files.stored import TaskBlobs
from coord.client.files.tree import EMPTY, Changes, Tree, is_same

_T = TypeVar("_T")

Setup = Callable[[Path], object]

DEPENDENCIES: Final = (".venv", "venv", "node_modules")
_CACHES: Final = ("__pycache__", ".pytest_cache", ".mypy_cache", ".ruff_cache", "*.egg-info")
IGNORED: Final = tuple(f"{one}/" for one in (*DEPENDENCIES, *_CACHES))
_SHOWN_PATHS: Final = 3
_OUTSIDE: Final = (
    "{paths} in the workspace changed outside a step, so a resumed run would not have that change."
    " Make it in a step, which must wait for the processes and threads that it starts, or add the"
    " path to `ignore`. A step that has steps of its own may change files only in those, or after"
    " the last one"
)
_BY_SETUP: Final = (
    "the workspace's setup changed {paths}, so the files no longer match the run's steps. It may"
    " only build what `ignore` covers"
)
_NOT_REBUILT: Final = (
    "{paths} in the workspace is ignored, so a resumed run would not have it. Rebuild it with"
    " ctx.workspace(setup=...), or store it by passing an `ignore` that does not cover it, and"
    " retry the task. The earlier steps and their files are kept"
)
_NOTHING_TO_SET_UP: Final = (
    "{paths} in the workspace is ignored, and `setup` does not run while there are no stored files,"
    " so a resumed run would not have it. Write the project's files first, and retry the task"
)


def described(paths: Sequence[str]) -> str:
    """Return the first paths for a message, leaving out the directories that lead to them."""
    ordered = sorted(paths)
    leaves = [
        one for one, after in itertools.pairwise([*ordered, ""]) if not after.startswith(f"{one}/")
    ]
    more = f" and {len(leaves) - _SHOWN_PATHS} more" if len(leaves) > _SHOWN_PATHS else ""
    return ", ".join(map(repr, leaves[:_SHOWN_PATHS])) + more


class Workspace:
    """`name` is "" for the run's own. Only one of its coroutines may run at a time."""

    def __init__(
        self, run: Run, name: str, root: Path, ignore: Sequence[str], numbers: Iterator[int]
    ) -> None:
        self.name, self.root, self.ignore = name, root, ignore
        self.setup: Setup | None = None
        self.blocks: set[object] = set()  # that are open
        self.tree = EMPTY  # what the recorded steps have left, once it is recovered
        self._run, self._numbers = run, numbers
        self._directory = Directory(root, ignore, limits())
        self.recovery = Recovery(run, name)
        self._basis = self.recovery.basis
        self._is_recovered = self._is_hidden = self._needs_setup = False
        self.blobs = TaskBlobs(run.services.client()._core, *run.held.key)

    async def insist(self, request: Callable[[], Awaitable[_T]]) -> _T:
        """Repeat requests through an outage of the cluster."""
        return await insist(self._run.held, request)

    async def recover(self) -> None:
        """Find the recorded tree, without writing it to disk."""
        if self._is_recovered:
            return
        self.tree = await self.insist(partial(self.recovery.tree, self.blobs))
        if self.tree.name != self.recovery.last_tree:
            await self.commit(self.tree, [])
        self._is_recovered = True

    async def prepare(self) -> None:
        """Make the directory show the recorded tree. No step may be changing it."""
        if self._is_hidden:
            await off_loop(partial(self._hidden.rename, self.root))
            self._is_hidden = False
        await self.check()
        await self.recover()
        is_shown = self._directory.tree.name == self.tree.name
        if not is_shown and (marked := await self._restore(self.tree)):
            await self._relocate(marked)
        needs_setup, self._needs_setup = self._needs_setup, False
        if needs_setup and self.setup is not None and self.tree.entries:
            with self._run.held.activity.step("the workspace's setup", bool):
                if inspect.isawaitable(work := await off_loop(partial(self.setup, self.root))):
                    await work
            await self.check(_BY_SETUP)

    async def _relocate(self, paths: set[str]) -> None:
        own = {
            self._run.held.claim.fencing_token,
            *(one.fencing_token for one in self._run.entries),
        }
        await off_loop(partial(relocate, self.root, paths, own))
        if changes := await self.scan():
            await self.save(changes, set(), [])

    async def check(self, message: str = _OUTSIDE) -> None:
        """Raise ReplayError if the directory has changed since the last step."""
        if not self._is_hidden and (paths := self.changed(await self.scan())):
            raise ReplayError(message.format(paths=described(paths)))

    async def hide(self) -> None:
        """Move the directory away, so that a step after the block fails in every execution."""
        if not self._is_hidden:
            await self.check()
            await off_loop(partial(self.root.rename, self._hidden))
            self._is_hidden = True

    @property
    def _hidden(self) -> Path:
        return self.root.with_name(f"{self.root.name}.closed")

    async def scan(self) -> Changes:
        return await self._directory.scan()

    async def scan_after_step(self) -> Changes:
        """`with sqlite3.connect()` leaves its connection to the garbage collector, which would
        merge the write-ahead log into the database at some later time."""
        changes = await self.scan()
        if any(entry and path.endswith("-wal") for path, entry in changes.items()):
            gc.collect()
            changes = await self.scan()
        self._check_dependencies(changes)
        return changes

    def _check_dependencies(self, changes: Changes) -> None:
        """Raise FilesError if a step has left dependencies that no restore would rebuild. The step
        is then not recorded, so a retry of the same code cannot continue without them."""
        paths = [one for one in self._directory.skipped if one.rpartition("/")[2] in DEPENDENCIES]
        if not paths:
            return
        if self.setup is None:
            raise FilesError(_NOT_REBUILT.format(paths=described(paths)))
        if not any(changes.values()) and len(changes) == len(self._directory.tree.entries):
            raise FilesError(_NOTHING_TO_SET_UP.format(paths=described(paths)))

    def changed(self, changes: Changes) -> list[str]:
        """Return the paths that differ in more than their time."""
        known = self._directory.tree.entries
        return [path for path, entry in changes.items() if not is_same(entry, known.get(path))]

    async def save(self, changes: Changes, undone: set[str], members: list[Member]) -> None:
        """Store the changes of the last scan, except that the `undone` paths are taken back."""
        tree = await self.insist(partial(self._directory.save, self.blobs, changes))
        if undone:
            back = with_parents(undoing(self.tree, tree, undone.__contains__), tree, self.tree)
            tree = await self.insist(partial(derive_tree, self.blobs, tree, back))
            await self._restore(tree)
        await self.commit(tree, members)

    async def roll_back(self) -> None:
        await self._restore(self.tree)

    async def commit(self, tree: Tree, members: list[Member]) -> None:
        """Record a tree. The caller must write the outcomes of the members next."""
        token = self._run.held.claim.fencing_token
        commit = Commit(self.name, tree.name, self.tree.name, self._basis, members, token)
        await self._run.journal.write_in_order(commit.item(next(self._numbers)))
        self.tree = tree
        self._basis = next_basis(self._basis, commit) if members else self._basis

    def _restore(self, tree: Tree) -> Awaitable[set[str]]:
        self._needs_setup = True
        return self.insist(partial(self._directory.restore, self.blobs, tree, MARK_BYTES))
