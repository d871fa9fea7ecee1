"""One workspace of a run: its recorded tree, and the directory that shows it."""

from __future__ import annotations

import contextlib
import gc
import itertools
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from functools import partial
from typing import Final, TypeVar

from agentnode.base.outcome import ReplayAgainError
from agentnode.errors import ReplayError, RetryLater
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.lease_paths import MARK_BYTES
from agentnode.replay.journal.store import insist
from agentnode.workspace import dependencies
from agentnode.workspace.background import Background
from agentnode.workspace.dependencies import Patterns
from agentnode.workspace.disk import limits
from agentnode.workspace.home import Home
from agentnode.workspace.open_files import pause_writers
from agentnode.workspace.rebuilding import Builds, Setup
from agentnode.workspace.recovery import (
    ConflictError,
    Recovery,
    is_directory,
    next_basis,
    undoing,
    with_parents,
)
from agentnode.workspace.relocating import relocate
from agentnode.workspace.stored_secrets import without_secrets
from coord.client.blobs.chunks import off_loop
from coord.client.files.commits import Commit, Member
from coord.client.files.directory import Directory
from coord.client.files.errors import ChangedError, FilesError
from coord.client.files.manifests import derive_tree, load_tree
from coord.client.files.stored import TaskBlobs
from coord.client.files.tree import EMPTY, Changes, Tree, diff, is_same, parents_of
from coord.client.runs.restores import restore_item
from coord.common import clock
from coord.common.findings import Move

_T = TypeVar("_T")

_SHOWN_PATHS: Final = 3
_OUTSIDE: Final = (
    "{paths} in the workspace changed outside a step, so a resumed run would not have that change."
    " Make it in a step, which must wait for the threads that it starts, or add the"
    " path to `ignore`. A step that has steps of its own may change files only in those, or after"
    " the last one"
)
_STILL_OPEN: Final = (
    "{paths} in the workspace is open for writing, so its changes cannot be taken back in place."
    " The run continues from its recorded files. To avoid that, close it at the end of each step"
)
_NOT_RELOCATED: Final = (
    "the workspace has a new path, but {paths} is binary and still has the old one. Store paths"
    " relative to the root"
)
_SET_UP_EARLIER: Final = (
    "the workspace's setup failed twice, so it ran on the files for which the dependencies were"
    " last installed. Anything else that it builds is from those files too"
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

    def __init__(self, run: Run, name: str, ignore: Patterns, numbers: Iterator[int]) -> None:
        self.name, self.ignore, self.home = name, ignore, Home(run, name)
        self.root = self.home.root
        self.setup: Setup | None = None
        self.blocks: set[object] = set()  # that are open
        self.tree = EMPTY  # what the recorded steps have left, once it is recovered
        self.background = Background(self.home)
        self.is_suspect = False  # the handler or an outer step may have changed files
        self.recovery = Recovery(run, name)
        self.blobs = TaskBlobs(run.services.client()._core, *run.held.key)
        self._run, self._numbers = run, numbers
        self._patterns: list[str] = []
        self._directory = Directory(self.root, self._patterns, limits())
        self._basis = self.recovery.basis
        self._is_recovered = self._needs_setup = self._is_restoring = False
        self._is_imported = self.recovery.is_imported or self.recovery.is_rebuilt
        self._misfit = ""  # why this worker cannot run the stored dependencies
        self.builds = Builds(run, self.root.name, self.recovery.trees, numbers)
        self._update_patterns()

    @property
    def is_ready(self) -> bool:
        """True if a step can start without a restore."""
        is_shown = self.home.is_occupied and self._directory.tree.name == self.tree.name
        return is_shown and self._is_recovered and not (self._needs_setup or self._is_restoring)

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

    async def occupy(self) -> None:
        await self.home.occupy()
        if self.root != self.home.root:  # it has moved before the handler got the path
            self.root = self.home.root
            self._directory = Directory(self.root, self._patterns, limits())

    # ---- between steps

    async def prepare(self) -> None:
        """Make the occupied directory show the recorded tree. No step may be changing it."""
        if self._misfit:
            raise ConflictError(self._misfit)
        began_s, self._is_restoring = clock.now_s(), not self.is_ready
        await self.check()
        await self.recover()
        self._update_patterns()
        if restores := self._directory.tree.name != self.tree.name:
            await self._restore()
        if self._needs_setup and self.setup is not None and self.tree.entries:
            await self._set_up(self.setup)
            restores = True
        if restores:
            token = self._run.held.claim.fencing_token
            item = restore_item(clock.now_s() - began_s, next(self._numbers), token)
            await self._run.journal.write_in_order(item)
        self._needs_setup = self._is_restoring = False
        self.background.begin_steps()

    def _update_patterns(self) -> None:
        lines = dependencies.ignored(self.ignore, has_setup=self.setup is not None)
        if (patterns := dependencies.keeping_packages(lines, self.tree.entries)) != self._patterns:
            self._patterns = patterns
            self._directory.set_ignore(patterns)

    async def _restore(self) -> None:
        shown = self._directory.tree
        replaced = {*diff(shown, self.tree), *self.background.changes} if shown.entries else ()
        self.background.begin_steps()
        self.background.changes = {}
        has_changed = await self.switch(self.tree, replaced)
        marks = await off_loop(partial(dependencies.foreign_marks, self.root, self.tree.entries))
        if marks and not self._run.is_kept(reason := min(marks.values())):
            self._misfit = reason
            raise ConflictError(reason)
        for mark in marks:
            await off_loop((self.root / mark).rmdir)
        if has_changed or marks:
            await self.save(await self._directory.scan(), [])

    async def check(self, message: str = _OUTSIDE) -> None:
        """Raise ReplayError if the directory has changed since the last step, unless background
        processes explain that. Their changes join the next commit."""
        if not self.home.is_shown:
            return
        is_suspect, self.is_suspect = self.is_suspect, False
        self.background.changes = await self._directory.scan()
        paths = set(self.changed(self.background.changes))
        paths = await self.background.adopt(paths, needs_proof=is_suspect)
        if paths and not self.home.is_private:
            await self.home.move()  # at a new path, only the handler can be the cause
        if paths:
            raise ReplayError(message.format(paths=described([*paths])))

    async def hide(self) -> None:
        """Move the directory away, so that a step after the block fails in every execution."""
        await self.check()
        await off_loop(self.home.hide)

    async def _set_up(self, setup: Setup) -> None:
        """Keep the new files of `setup`, such as a generated module. Undo its other changes,
        because a person may have approved the files as they were."""
        built = await self._install(setup)
        if await off_loop(self.home.users):
            self.background.may_exist = self.home.had_processes = True
        self.background.changes, stored = {}, self.tree.entries
        if changes := await self._settled_scan():
            files = {path for path, entry in stored.items() if not is_directory(entry)}
            new = {p for p in changes if p not in stored and files.isdisjoint(parents_of(p))}
            if new:
                await self.save(changes, [], only=new)
            of_servers = {one for one in changes if one.endswith(".pid")}
            await self.switch(self.tree, keep=of_servers | await off_loop(self.home.being_written))
            self.background.may_exist |= bool(of_servers)
        await self.note_dependencies(built.name)

    async def _install(self, setup: Setup) -> Tree:
        """Run `setup`, and return the tree on which it has succeeded."""
        for _ in range(2):  # a registry's brief failure is no reason to use older files
            try:
                await self.builds.run(setup, self.root)
            except Exception:
                if self.builds.tree in ("", self.tree.name):
                    raise
            else:
                return self.tree
        built = await self.insist(partial(load_tree, self.blobs, self.builds.tree))
        await self.switch(built)
        await self.builds.run(setup, self.root)
        await self.switch(self.tree)
        self._run.warn_once("setup", _SET_UP_EARLIER)
        return built

    async def note_dependencies(self, tree: str) -> None:
        """If the ignored dependencies have changed, record that they are for this tree."""
        if self.setup and await self.builds.has_changed(self.root, self._directory.skipped):
            await self.builds.record(tree, self.tree.name)

    # ---- after a step

    async def scan_after_step(self, *, is_alone: bool) -> Changes:
        """`with sqlite3.connect()` leaves its connection to the garbage collector, which would
        merge the write-ahead log into the database at some later time."""
        scan = self._settled_scan if is_alone else self._directory.scan
        changes = await scan()
        written = [path for path, entry in changes.items() if entry]
        if must_repeat := any(path.endswith("-wal") for path in written):
            gc.collect()
        if is_alone and ... in self.ignore and (folders := dependencies.installed_in(written)):
            await off_loop(partial(dependencies.mark_platform, self.root, folders))
            must_repeat = True
        changes = await scan() if must_repeat else changes
        self._check_dependencies(changes)
        return changes

    def _settled_scan(self) -> Awaitable[Changes]:
        return self._directory.settled_scan(lambda: any(one.is_git for one in self.home.users()))

    def _check_dependencies(self, changes: Changes) -> None:
        """Raise FilesError if a step has left dependencies that no restore would rebuild. The step
        is then not recorded, so a retry of the same code cannot continue without them."""
        paths = dependencies.folders_in(self._directory.skipped)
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

    async def _is_stable(self, changes: Changes) -> bool:
        """A scan takes time, so it may have seen half of a transaction of a server's database."""
        if not (uses := await self.background.uses(or_new=True)):
            return True
        again = await self._directory.scan()
        return self.background.logs_in(uses).issuperset(dict(again.items() ^ changes.items()))

    async def save(
        self,
        changes: Changes,
        members: list[Member],
        undone: Collection[str] = (),
        confirm: Callable[[], object] = bool,
        only: Collection[str] | None = None,
    ) -> None:
        """Store the changes of the last scan, or `only` some, and take back the `undone` paths.
        If `confirm` raises, the next scan finds the changes again."""

        async def store() -> Tree:
            chosen = {path: one for path, one in changes.items() if only is None or path in only}
            try:
                chosen = await without_secrets(self._run, self.root, self.tree, chosen, undone)
            except FilesError:
                confirm()  # a running step may yet remove the secret
                raise
            return await self._directory.save(self.blobs, chosen)

        shown, tree = self._directory.tree, None
        try:
            tree = await self.insist(store) if await self._is_stable(changes) else None
        except ChangedError:
            confirm()
            if not self.background.may_exist:
                raise
        if tree is None:
            confirm()
            with contextlib.ExitStack() as resume:
                await off_loop(partial(pause_writers, str(self.root), resume))
                changes = await self._settled_scan()
                try:
                    tree = await self.insist(store)
                except ChangedError:  # the next scan keeps a copy of what it reads
                    changes = await self._settled_scan()
                    tree = await self.insist(store)
        self._directory.tree = shown
        confirm()
        self._directory.tree, self.background.changes = tree, {}
        if undone:
            back = with_parents(undoing(self.tree, tree, undone.__contains__), tree, self.tree)
            tree = await self.insist(partial(derive_tree, self.blobs, tree, back))
            await self.switch(tree, undone)
        await self.commit(tree, members)
        self._is_imported &= not members

    async def replace(self, tree: Tree, member: Member) -> None:
        """Record a tree that may come from another run. The next step restores it."""
        self._is_imported = True
        await self.commit(tree, [member])

    async def commit(self, tree: Tree, members: list[Member]) -> None:
        """Record a tree. The caller must write the outcomes of the members next."""
        token = self._run.held.claim.fencing_token
        commit = Commit(self.name, tree.name, self.tree.name, self._basis, members, token)
        await self._run.journal.write_in_order(commit.item(next(self._numbers)))
        self.tree = tree
        self._basis = next_basis(self._basis, commit) if members else self._basis

    async def switch(
        self, tree: Tree, replaced: Collection[str] = (), keep: Collection[str] = ()
    ) -> bool:
        """Put a tree on disk, and return whether paths in its files were corrected. Ends the
        execution if a `replaced` file is open, because later writes to it would be lost."""
        keep = {*keep, *await self.background.logs()}
        if (paths := {*replaced} - keep) and paths & await off_loop(self.home.being_written):
            gc.collect()  # the failed step may have dropped it
            if paths := paths & await off_loop(self.home.being_written):
                raise ReplayAgainError(_STILL_OPEN.format(paths=described([*paths])))
        leaf = self.root.name if self._is_imported else ""
        rewritten, stale = set[str](), list[str]()

        def rewrite(marked: set[str]) -> set[str]:
            relocated = partial(self._run.directories.relocated, imported_into=leaf)
            rewritten.update(relocate(self.root, marked, relocated, stale))
            return rewritten

        self._needs_setup = True
        restore = partial(self._directory.restore, self.blobs, tree, MARK_BYTES, rewrite, keep)
        try:
            await self.insist(restore)
        except ChangedError as error:  # the process that is in the way ends with the attempt
            raise RetryLater(0, str(error)) from None
        if stale:
            self._run.warn_once("binary paths", _NOT_RELOCATED.format(paths=described(stale)))
        # No journal has the path that a named workspace had in its previous run, but its files may.
        if self.name and (rewritten or stale) and not self._run.directories.has_moved:
            await self.home.report(Move.COPIED)
        return bool(rewritten)
