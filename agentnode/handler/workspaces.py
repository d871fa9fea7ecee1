"""`ctx.workspace`, and the steps that move a whole tree: into and out of a named workspace, or from
one run to another. None of them copies any bytes, because tasks and names share stored contents.

Threads run the same code, with calls that block and never yield."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

from agentnode.errors import InsideStepError, NotConnectedError, PermanentError, TaskRestarting
from agentnode.handler.child_handles import blocking
from agentnode.handler.locks import WorkspaceLock
from agentnode.replay.calls.coroutines import DurableCall
from agentnode.replay.calls.threads import BlockingCall, OnLoop
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import current_step
from agentnode.replay.journal.lease_paths import WorkspacePath
from agentnode.replay.strict.dry_run import DryRun
from agentnode.workspace import direct
from agentnode.workspace.blocks import Opened, blocks_around, root_of
from agentnode.workspace.dependencies import Patterns
from agentnode.workspace.files import Files
from agentnode.workspace.named import NamedFiles
from agentnode.workspace.rebuilding import Setup
from agentnode.workspace.recovery import with_parents
from agentnode.workspace.workspace import Workspace, described
from coord.client import NotFoundError
from coord.client.files.manifests import derive_tree, load_tree
from coord.client.files.stored import BorrowedBlobs
from coord.client.files.tree import MAX_BLOBS, Tree, diff, is_same

_TREE: Final = re.compile("([0-9a-f]{64})?")
_GONE: Final = (
    "the files of task {task} no longer exist ({error}). A snapshot lasts as long as the run that"
    " took it: use a named workspace for files that must outlive it"
)
_CHANGED_TWICE: Final = (
    "this run continues the work of task {task}, which did not save its workspace, but both have"
    " changed {paths}. Retry that task first, and then submit this one again"
)


@dataclass(frozen=True)
class FileSnapshot:
    """The files of a workspace at one point of a run. Pass it to a child, or return it to the
    parent. It holds no file contents, and is valid while the task that took it is kept."""

    task_id: str
    tree: str


class _Block:
    """One block. `on_loop` is given in threads."""

    def __init__(
        self,
        run: Run,
        name: str | None,
        ignore: object,
        setup: Setup | None,
        on_loop: OnLoop | None = None,
    ) -> None:
        _check_cluster(run, name)
        if not (setup is None or callable(setup)):
            raise PermanentError(f"setup must be a function that takes the root, not {setup!r:.80}")
        self._run, self._on_loop, self._setup = run, on_loop, setup
        self._name, self._named = name or "", None if name is None else NamedFiles(run, name)
        self._ignore = _patterns(ignore)
        self._lock: WorkspaceLock | None = None
        self._workspace: Workspace | None = None
        self._is_entered = False
        self._around: tuple[Opened, ...] = ()

    async def _enter(self) -> Path:
        run = self._run
        _check_outside_step(run, "ctx.workspace")
        if self._is_entered:
            raise PermanentError("this ctx.workspace() is in use: call it again for each block")
        if run.held.claim.task_id == "local":
            return self._open(direct.root_of(run), "")
        if run.services.hold is None:  # otherwise no step will run
            self._workspace = Files.of(run).workspace(self._name, self._ignore, self._setup)
        loaded = ""
        if self._named is not None:
            self._lock = WorkspaceLock(run, self._named.lock, False, None, None, self._on_loop)
            with self._named.naming_permissions():
                await self._lock._enter()
            try:
                loaded = await _step(
                    run, self._on_loop, "ctx.workspace.load", self._load, self._name
                )
            except BaseException:
                self._lock._exit(has_failed=True)
                raise
        if self._workspace is not None:
            self._workspace.blocks.add(self)
            self._workspace.home.reveal()
        elif isinstance(run, DryRun):
            run.workspaces.append(self._name)
        return self._open(WorkspacePath(root_of(run, self._name)), loaded)

    def _open(self, root: Path, loaded: str) -> Path:
        self._is_entered, self._around = True, blocks_around.get()
        blocks_around.set((*self._around, Opened(self._name, root, loaded)))
        return root

    async def _exit(self, error: BaseException | None) -> None:
        """A durable call after an exception would make that failure final, so a block that raises
        leaves a named workspace as it was."""
        self._is_entered, has_failed = False, True
        try:
            if self._lock is not None and (error is None or type(error) is TaskRestarting):
                await _step(self._run, self._on_loop, "ctx.workspace.save", self._save, self._name)
                has_failed = False
        finally:
            blocks_around.set(self._around)
            if self._workspace is not None:
                self._workspace.blocks.discard(self)
                if self._named is not None:
                    Files.of(self._run).left_block()
            elif isinstance(self._run, DryRun):
                self._run.workspaces.remove(self._name)
            if self._lock is not None:
                self._lock._exit(has_failed=has_failed)

    async def _load(self) -> str:
        workspace, named = self._workspace, self._named
        assert workspace is not None
        assert named is not None
        with named.naming_permissions():
            names = await workspace.insist(named.take)
        tree = await workspace.insist(partial(load_tree, workspace.blobs, (*names, "")[0]))
        await Files.of(self._run).occupy(workspace)
        await workspace.builds.record((*names, "")[len(tree.blobs)], tree.name)
        await Files.of(self._run).replace(workspace, tree)
        return tree.name

    async def _save(self) -> str:
        workspace, named = self._workspace, self._named
        assert workspace is not None
        assert named is not None
        tree = await Files.of(self._run).recorded_tree(workspace)
        names, built_for = tree.blobs, workspace.builds.tree
        if names and built_for:  # the `setup` of the next run may need that tree too
            built = await workspace.insist(partial(load_tree, workspace.blobs, built_for))
            names += built.blobs if len(names + built.blobs) <= MAX_BLOBS else ()
        with named.naming_permissions():
            await workspace.insist(partial(named.publish, names))
        return tree.name


class AsyncWorkspaceBlock(_Block):
    def __aenter__(self) -> Coroutine[Any, Any, Path]:
        return self._enter()

    async def __aexit__(self, kind: object, error: BaseException | None, _: object) -> None:
        await self._exit(error)

    def __enter__(self) -> None:
        raise PermanentError("in an async handler, write `async with ctx.workspace(...)`")

    def __exit__(self, *_: object) -> None:
        """`with` requires this before it calls `__enter__`."""


class BlockingWorkspaceBlock(_Block):
    def __enter__(self) -> Path:
        return blocking(self._enter())

    def __exit__(self, kind: object, error: BaseException | None, _: object) -> None:
        blocking(self._exit(error))


async def snapshot_files(run: Run, root: Path, on_loop: OnLoop | None = None) -> FileSnapshot:
    """See `TaskContext.snapshot_files`."""
    _check_outside_step(run, "ctx.snapshot_files")
    if run.held.claim.task_id == "local":
        return FileSnapshot("local", direct.snapshot(run, root))
    workspace = _workspace_at(run, root)

    async def take() -> list[str]:
        assert workspace is not None
        return [run.held.claim.task_id, (await Files.of(run).recorded_tree(workspace)).name]

    return FileSnapshot(*await _step(run, on_loop, "ctx.snapshot_files", take, str(root)))


async def restore_files(
    run: Run, root: Path, snapshot: FileSnapshot, on_loop: OnLoop | None = None
) -> None:
    """See `TaskContext.restore_files`."""
    _check_outside_step(run, "ctx.restore_files")
    if not (isinstance(snapshot, FileSnapshot) and _TREE.fullmatch(snapshot.tree)):
        raise PermanentError(
            f"ctx.restore_files takes a result of ctx.snapshot_files, not {snapshot!r:.80}."
            " Annotate the parameter or the result that carries it with FileSnapshot"
        )
    if run.held.claim.task_id == "local":
        direct.restore(run, root, snapshot.tree)
        return
    workspace = _workspace_at(run, root)

    async def restore() -> None:
        assert workspace is not None
        await Files.of(run).replace(workspace, await _borrow(workspace, snapshot))

    await _step(run, on_loop, "ctx.restore_files", restore, str(root), snapshot.tree)


async def adopt_files(
    run: Run, block: Opened, find: Callable[[], Awaitable[FileSnapshot | None]]
) -> str:
    """In one step, take over the changes that another task has made to a named workspace without
    saving them, if `find` returns any. Those that this run has made since it loaded it stay.
    Returns the tree that the workspace had before."""
    if run.held.claim.task_id == "local":
        return ""
    workspace = _workspace_at(run, block.root)

    async def adopt() -> str:
        assert workspace is not None
        files = Files.of(run)
        ours = await files.recorded_tree(workspace)
        if (snapshot := await find()) is None:
            return ours.name
        theirs = await _borrow(workspace, snapshot)
        base = await workspace.insist(partial(load_tree, workspace.blobs, block.loaded))
        changes, others = diff(base, ours), diff(base, theirs)
        changes = with_parents(changes, theirs, ours)
        if both := [at for at in changes if not is_same(changes[at], others.get(at, changes[at]))]:
            raise PermanentError(
                _CHANGED_TWICE.format(task=snapshot.task_id, paths=described(both))
            )
        tree = await workspace.insist(partial(derive_tree, workspace.blobs, theirs, changes))
        await files.replace(workspace, tree)
        return ours.name

    before: str = await _step(run, None, "ctx.workspace.adopt", adopt, block.name)
    return before


async def _borrow(workspace: Workspace, snapshot: FileSnapshot) -> Tree:
    blobs = BorrowedBlobs(workspace.blobs, snapshot.task_id)
    try:
        tree = await workspace.insist(partial(load_tree, blobs, snapshot.tree))
        await workspace.insist(partial(blobs.take, tree.blobs))
    except NotFoundError as error:
        raise PermanentError(_GONE.format(task=snapshot.task_id, error=error)) from None
    return tree


async def _step(
    run: Run, on_loop: OnLoop | None, name: str, act: Callable[[], Awaitable[Any]], *data: str
) -> Any:
    """Make a step that its name and `data` identify."""

    def function(*_: object) -> Any:
        return act() if on_loop is None else on_loop(act())  # type: ignore[arg-type]

    function.__name__ = name  # no function of the user has such a name
    origin = run.origin()
    call = run.rules.step_of(function, data, {}, None, origin.inside)._replace(internal=True)
    if on_loop is None:
        return await DurableCall(run, call, origin).step()
    return BlockingCall(run, call, origin, on_loop).step()


def _workspace_at(run: Run, root: Path) -> Workspace | None:
    if run.services.hold is not None:
        return None
    if (found := Files.of(run).find(root)) is None:
        raise PermanentError(f"{root!r:.200} is not the root of an open ctx.workspace block")
    return found


def _check_outside_step(run: Run, what: str) -> None:
    if (step := current_step()) is not None and step.running and step.owner is run:
        raise InsideStepError(f"{what} cannot be used inside {step.call}: use it in the handler")


def _check_cluster(run: Run, name: str | None) -> None:
    if run.held.claim.task_id == "local" and name is not None:
        raise NotConnectedError(
            "a named workspace needs a worker, but this function was called directly: submit it"
            " as a task (coord.testing.LocalCluster runs tasks in tests)"
        )


def _patterns(ignore: object) -> Patterns:
    """`...` stands for the default patterns, also within a list."""
    patterns: list[Any] = [ignore]
    if isinstance(ignore, Iterable) and not isinstance(ignore, str):
        patterns = list(ignore)
    if not all(one is ... or isinstance(one, str) for one in patterns):
        raise PermanentError(f"ignore must be a list of patterns, not {ignore!r:.80}")
    return patterns
