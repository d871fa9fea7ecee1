"""A local directory that is saved to stored trees and restored from them."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import aclosing
from functools import partial
from pathlib import Path
from typing import Final

from coord.client.blobs.chunks import off_loop
from coord.client.files import git, jobs, saving
from coord.client.files.disk import Disk, remove_tree
from coord.client.files.errors import ChangedError
from coord.client.files.ignore import Ignore
from coord.client.files.limits import Limits, too_large
from coord.client.files.manifests import store_tree
from coord.client.files.packs import read_frames
from coord.client.files.restoring import Restore, ensure_root
from coord.client.files.scanning import Batch, BatchKey, Index, Walk
from coord.client.files.spool import Spool
from coord.client.files.tree import EMPTY, Blobs, Changes, Tree, is_same

__all__ = ["Directory", "Limits", "remove_tree"]

_MAX_SETTLE_S: Final = 60
_POLL_S: Final = 0.05


class Directory:
    """An existing directory, and the tree that it was last saved to or restored from.

    Concurrent calls run one after the other."""

    def __init__(self, root: Path, ignore: Sequence[str], limits: Limits) -> None:
        self.root = root
        self.limits = limits
        self.tree = EMPTY
        self.skipped: set[str] = set()
        """The ignored paths that the last scan met."""
        self._root = root.resolve()
        self._ignore = Ignore(ignore)
        self._index = Index()
        self._batches: dict[BatchKey, Batch] = {}
        self._matched: Tree | None = None  # the tree that those batches are known to equal
        self._lock = asyncio.Lock()

    def set_ignore(self, patterns: Sequence[str]) -> None:
        """Replace the patterns, while no other call is running. Stored paths stay stored."""
        self._ignore, self._batches, self._matched = Ignore(patterns), {}, None

    async def scan(self) -> Changes:
        """Return how the disk differs from `tree`. A new time alone counts only for a file."""
        async with self._lock:
            return await jobs.run(self._scan())

    async def settled_scan(self, is_busy: Callable[[], bool]) -> Changes:
        """Scan until two scans agree on git's files, or raise `ChangedError` after a minute.

        Within that time, also wait for git's new lock files to go while `is_busy`, which may block,
        reports that a process uses the directory."""
        async with self._lock:
            return await jobs.run(self._settle(is_busy))

    def _settle(self, is_busy: Callable[[], bool]) -> jobs.Job[Changes]:
        changes = yield from self._scan()
        deadline = time.monotonic() + _MAX_SETTLE_S
        while before := _of_git(changes):
            is_late = time.monotonic() > deadline
            has_lock = any(before[path] and path.endswith((".lock", "/gc.pid")) for path in before)
            if must_wait := has_lock and not is_late and is_busy():
                time.sleep(_POLL_S)
            changes = yield from self._scan()
            if _of_git(changes) == before and not must_wait:
                break
            if is_late:
                raise ChangedError(
                    f"the git repository with {min(before)!r} kept changing for {_MAX_SETTLE_S} s, "
                    "so it cannot be saved. Wait for git before the step returns"
                )
        return changes

    def _scan(self) -> jobs.Job[Changes]:
        tracked = self.tree.entries
        with Disk(self._root) as disk:
            walk = Walk(disk, self._ignore, tracked, limits=self.limits)
            yield from walk.run(self._batches)
            if self._matched is self.tree and walk.batches.keys() == self._batches.keys():
                return {}
            self._matched = None
            yield from walk.add_git_files()
            yield from self._index.refresh(disk, found := walk.found(), strict=True)
        self.skipped, self._batches = walk.ignored, walk.batches
        present = self._index.entries
        changes: Changes = {path: None for path in tracked if path not in present}
        for path, entry in present.items():
            if entry is not (old := tracked.get(path)):
                if old and old.mtime_ns == entry.mtime_ns and is_same(old, entry):
                    present[path] = old  # The next scan then compares by identity.
                elif entry.kind != "directory" or not is_same(old, entry):
                    changes[path] = entry
        if not changes and len(self._index.signatures) == len(found):
            self._matched = self.tree
        return changes

    async def save(self, blobs: Blobs, changes: Changes) -> Tree:
        """Store some or all changes of the last scan, and make the result `tree`.

        After a `ChangedError`, scans copy what they read, so the next scan and save succeed."""
        async with self._lock:
            if not changes:
                return self.tree
            located, missing = await off_loop(
                lambda: saving.reuse_stored(self.tree, self._directory_times() | changes)
            )
            try:
                with Disk(self._root) as disk:
                    contents = saving.read_missing(disk, missing, self._index.spool)
                    tree = await store_tree(blobs, self.tree, located, contents)
            except ChangedError:
                for path in changes:
                    self._index.discard(path)
                self._index.spool = await off_loop(partial(Spool, self._root.parent))
                raise
            self._check_limits(tree)  # Files may have grown since the walk.
            self.tree, self._index.spool = tree, None
            return tree

    def _directory_times(self) -> Changes:
        """Any temporary file changes its directory's time, so that only joins other changes."""
        return {
            path: entry
            for path, entry in self._index.entries.items()
            if entry.kind == "directory" and is_same(entry, self.tree.entries.get(path))
        }

    def _check_limits(self, tree: Tree) -> None:
        if tree.size > self.limits.max_bytes or len(tree.entries) > self.limits.max_files:
            sizes = {path: entry.size for path, entry in tree.entries.items()}
            raise too_large(self.limits, sizes, is_complete=True)

    async def restore(
        self,
        blobs: Blobs,
        tree: Tree,
        mark: bytes = b"",
        rewrite: Callable[[set[str]], set[str]] | None = None,
        keep: Collection[str] = (),
    ) -> set[str]:
        """Make the disk equal to a tree. After an error, it may be anywhere in between. Return the
        paths that it has written and that contain `mark`.

        `rewrite` gets those paths in a thread, and returns the ones that it has changed. The paths
        in `keep` stay as they are, present or absent, with the directories that they need."""
        self._check_limits(tree)
        async with self._lock:
            self._batches, self._matched = {}, None  # What is ignored depends on the tree.
            ensure_root(self._root)
            with Disk(self._root, unlock=True) as disk:
                restore = Restore(disk, self._index, tree, mark)
                await jobs.run(restore.prepare(self._ignore, self.tree, keep))
                async with aclosing(read_frames(blobs, sorted(restore.frames))) as batches:
                    async for batch in batches:
                        disk.close()  # Directories may have been moved during the wait.
                        await jobs.run(restore.write(batch))
                await jobs.run(restore.finish(rewrite))
            self.tree = tree
            return restore.marked


def _of_git(changes: Changes) -> Changes:
    return {path: entry for path, entry in changes.items() if git.is_inside(path)}
