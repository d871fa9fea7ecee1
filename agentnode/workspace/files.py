"""The workspaces of one execution, and the steps that run in them.

Before a step, each open workspace is made to show its recorded tree. After it, the step's outcome
waits until its changes are stored. If files have changed while other steps are running, it also
waits for those, and new steps wait too. A step does not count as running while one of its own inner
steps is open, or if it cannot have made the changes."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import itertools
import threading
import weakref
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from agentnode.base.outcome import HeldBackError, ReplayAgainError
from agentnode.base.ports import JournalState, JournalWrite
from agentnode.base.work.activity import current_work
from agentnode.errors import PermanentError, ReplayError, TaskCancelledError
from agentnode.interpreter.patches import watch_thread_starts
from agentnode.replay.execution.branches import Origin
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import Scope, current_step
from agentnode.replay.journal.call import Call, name_of
from agentnode.replay.journal.history import aside_key
from agentnode.replay.journal.lease_paths import BASE_VARIABLE, MARK
from agentnode.replay.journal.slots import Slot
from agentnode.workspace import access, groups, step_threads
from agentnode.workspace.access import Use
from agentnode.workspace.blocks import blocks_around
from agentnode.workspace.dependencies import Patterns, ignored
from agentnode.workspace.disk import BYTES_VARIABLE, FILES_VARIABLE, is_full
from agentnode.workspace.groups import Ending
from agentnode.workspace.misuse import check_outer_steps, objection_to
from agentnode.workspace.rebuilding import Setup
from agentnode.workspace.recovery import ConflictError
from agentnode.workspace.step import Step
from agentnode.workspace.workspace import Workspace
from coord.client.files.errors import FilesError, TooLargeError
from coord.client.files.tree import Changes, Tree
from coord.common.causes import ReturnCause

_NO_SPACE: Final = (errno.ENOSPC, errno.EDQUOT)
_FULL_DISK: Final = "full disk"
_FULL_DISKS_TO_PARK: Final = 3
_HELD_S_TO_WARN: Final = 300
_FAILURE_DELAY_S: Final = 1.0
_ENDED: Final = "the attempt has ended"
_creating: Final = threading.Lock()

_STILL_HELD: Final = (
    "{held} has waited {seconds} s for {running}, because steps that overlap while files change are"
    " recorded together. If the second is waiting for the first, neither will end: make one an"
    " inner step of the other, and give a thread its context with contextvars.copy_context().run"
)
_WITHOUT_CONTEXT: Final = (
    "{call} was called in a thread that a step has started without its context. In a workspace, it"
    " would wait for the step that is waiting for it. Pass the context, as in"
    " pool.submit(contextvars.copy_context().run, function)"
)
_RAISE_THE_LIMIT: Final = (
    f". The files of the earlier steps are kept. Add such folders to `ignore`, or raise"
    f" {BYTES_VARIABLE} or {FILES_VARIABLE} on the workers, and retry the task"
)
_DISK_IS_FULL: Final = (
    "the worker's disk is too full for the workspace in {base}: free some space, or set"
    f" {BASE_VARIABLE} to a directory on a larger disk"
)


class _OverlapError(Exception):
    """Another step may have had a part in the changes, so they must wait for it."""


class Files:
    """The methods for workspaces and the audit hook work in any thread, and so does `check_thread`.
    The rest belongs to the event loop, where it does its work in tasks that are no branches of the
    handler."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._workspaces: dict[str, Workspace] = {}
        self._numbers = itertools.count(1)
        self._steps: dict[Slot, Step] = {}
        self._endings: list[Ending] = []
        self._replacing: set[Step] = set()
        self._is_holding = False  # the endings wait for the running steps
        self._is_unexplained = False  # they have a change that no audit event explains
        self._failure: Exception | None = None  # after this, the files match no journal
        self._settling: asyncio.Task[None] | None = None
        self._reminder: asyncio.TimerHandle | None = None  # while the endings wait
        self._lock = asyncio.Lock()  # for the directories
        self._changed = asyncio.Event()
        access.install()
        watch_thread_starts(step_threads.note_start)

    @classmethod
    def of(cls, run: Run) -> Files:
        """Return the files of a run, which has none until it needs them."""
        with _creating:
            if not isinstance(run.files, Files):
                run.files = cls(run)
            return run.files

    # ---- workspaces

    def workspace(self, name: str, ignore: Patterns, setup: Setup | None) -> Workspace:
        """Return a workspace, whose directory is empty until a new step needs it."""
        with _creating:
            if (found := self._workspaces.get(name)) is None:
                try:
                    found = self._workspaces[name] = Workspace(
                        self._run, name, ignore, self._numbers
                    )
                except FilesError as error:
                    raise PermanentError(str(error)) from None
        if ignored(ignore, has_setup=True) != ignored(found.ignore, has_setup=True):
            raise PermanentError("all blocks of one workspace must pass the same `ignore`")
        found.setup = setup or found.setup
        access.current_watcher.set(weakref.ref(self))
        self._run.held.activity.directory = self._run.directories.base + MARK
        return found

    def left_block(self) -> None:
        """Free the path of a named workspace, which the next holder of its lock needs."""

        async def hide() -> None:
            with contextlib.suppress(Exception):  # it is now the run's fatal error
                await self._protected(self._hide_unused)

        with contextlib.suppress(RuntimeError):  # the worker has ended
            self._run.services.loop.call_soon_threadsafe(lambda: self._run.journal.keep(hide()))

    async def _hide_unused(self) -> None:
        for workspace in [*self._workspaces.values()]:
            is_used = any(workspace in one.opened for one in self._steps.values())
            is_used = is_used or bool(workspace.blocks) or self._is_in_use(workspace)
            if self._run.is_recording and not is_used:
                await workspace.hide()

    @property
    def has_directory(self) -> bool:
        return any(one.home.is_occupied for one in [*self._workspaces.values()])

    def find(self, root: object) -> Workspace | None:
        """Return the open workspace with this root."""
        return next((one for one in self._open() if one.root == root), None)

    def _open(self) -> list[Workspace]:
        """A branch that was started inside a block keeps its workspace when the block ends."""
        around = [one.root for one in blocks_around.get()]
        return [one for one in [*self._workspaces.values()] if one.blocks or one.root in around]

    # ---- the audit hook

    def used(self, path: str, use: Use) -> None:
        """Steps that outlast a failed handler are still recorded, so their writes count too."""
        step, workspaces = self._step_of(current_step()), [*self._workspaces.values()]
        workspace = next((one for one in workspaces if f"{path}/".startswith(f"{one.root}/")), None)
        if workspace is not None and (ending := self._awaited_ending(workspace)) is not None:
            ending.footprint.add(path, use)
            return
        text = objection_to(path, workspace, step, self._run.directories)
        if text and self._run.is_recording:
            self._run.break_with(ReplayError(text))
        if workspace is not None and step is not None:
            step.footprint.add(path, use)

    def _awaited_ending(self, workspace: Workspace) -> Ending | None:
        """Return the ending that waits for the calling thread, whose step was interrupted."""
        scope, work = current_step(), current_work.get()
        if scope is None or work is None or work.is_open or not work.is_busy():
            return None
        own = (one for one in [*self._endings] if one.key == scope.slot.key and work.uses_files())
        return next((one for one in own if workspace in one.workspaces), None)

    def started_process(self) -> None:
        if (step := self._step_of(current_step())) is not None:
            step.footprint.is_opaque = step.footprint.has_process = True
        for workspace in [*self._workspaces.values()]:
            workspace.home.had_processes = True
            if step is None or step.refusal:
                workspace.is_suspect = True
            else:
                workspace.background.may_exist = True

    def calls_model(self, is_waiting: Callable[[], bool]) -> None:
        """Note that the running step does nothing but wait for a model, while that is true."""
        if (step := self._step_of(current_step())) is not None and step.awaits_model is None:
            step.awaits_model = is_waiting
            with contextlib.suppress(RuntimeError):  # the worker has ended
                self._run.services.loop.call_soon_threadsafe(self.advance)

    def _step_of(self, scope: Scope | None) -> Step | None:
        while scope is not None and scope.owner is not self._run:  # a task that is called directly
            scope = scope.outer
        return None if scope is None else self._steps.get(scope.slot)

    # ---- before a step

    def check_thread(self, call: Call) -> None:
        """End the attempt if a new call may be an inner step that cannot be recognized as one."""
        if step_threads.lacks_context() and any(one.workspaces for one in [*self._steps.values()]):
            self._run.break_with(ReplayError(_WITHOUT_CONTEXT.format(call=call)))

    def step(self, call: Call, slot: Slot, origin: Origin) -> Step | None:
        """Return the part that files have in a new call. It must `start` next."""
        # Of the SDK's steps, only those that move trees have both marks. `ctx.now` has the first.
        is_of_context = name_of(call.function).startswith("ctx.")
        if call.perform is not None or is_of_context != call.internal:
            return None
        step = self._steps[slot] = Step(self, call, slot, origin, self._step_of(origin.scope))
        if not call.internal:
            inherited = [] if step.outer is None else step.outer.opened
            step.opened = list(dict.fromkeys([*inherited, *self._open()]))
        if step.outer is not None:
            step.outer.inner_steps.add(step)
            self.advance()
        return step

    async def start(self, step: Step) -> None:
        try:
            while not (step.is_running or step.call.internal):
                await self._until(lambda: self._may_start(step))
                await self._protected(partial(self._prepare, step))
        except ConflictError as conflict:
            await self._park(conflict, step.origin)
        except ReplayAgainError:
            if self._run.running_effects and step.origin.scope is None:
                await asyncio.wait(self._run.running_effects)  # or their outcomes would be lost
            raise
        self._run.check()

    def _may_start(self, step: Step) -> bool:
        return not self._is_holding and not (self._replacing and step.outer is None)

    async def _prepare(self, step: Step) -> None:
        if self._endings or not self._may_start(step) or step.slot not in self._steps:
            return  # the lock is fair, so they are recorded before the next try
        await self._hide_unused()
        for workspace in step.opened:  # first, so that no move discards the `setup` of another
            await workspace.occupy()
        for workspace in step.opened:
            if not any(one.is_active for one in self._steps.values() if workspace in one.opened):
                self._check_space()
                workspace.is_suspect |= step.outer is not None and step.outer.footprint.has_written
                if step.outer is not None and step.outer.refusal:
                    await workspace.check(step.outer.refusal)
                await workspace.prepare()
        if step.outer is not None and not self._has_active_steps():
            step.outer.footprint.has_process = False
        step.workspaces, step.is_running = step.opened, True

    async def _park(self, conflict: ConflictError, origin: Origin) -> None:
        self._run.check()
        self._run.rules.parking.note_change(str(conflict), conflict.entry)
        await self._run.park(origin)

    # ---- the steps of the SDK

    async def occupy(self, workspace: Workspace) -> None:
        await self._protected(workspace.occupy)

    async def recorded_tree(self, workspace: Workspace) -> Tree:
        """Return what the recorded steps have left."""

        async def work() -> None:
            await workspace.recover()
            if not self._is_in_use(workspace):
                await workspace.check()

        try:
            await self._protected(work)
        except ConflictError as conflict:
            await self._park(conflict, self._current().origin)
        return workspace.tree

    async def replace(self, workspace: Workspace, tree: Tree) -> None:
        """Make a tree the result of a step, once no other step uses the workspace."""
        self._replacing.add(step := self._current())
        await self.recorded_tree(workspace)  # this also waits for a step that is just starting
        await self._until(lambda: not self._is_in_use(workspace))
        step.replacement = workspace, tree

    def hand_over(self, refusal: str) -> None:
        """See `Step.hand_over`, for the running step."""
        if (step := self._step_of(current_step())) is not None:
            step.hand_over(refusal)

    async def unchanged_trees(self, refusal: str) -> dict[str, str]:
        """Return the recorded tree of each open workspace. Ends the attempt with `refusal` if files
        have changed while no step that may change them was running."""

        async def work() -> None:
            for workspace in self._open():
                users: list[Step | Ending] = [o for o in self._steps.values() if not o.refusal]
                users += self._endings
                if not any(workspace in one.workspaces for one in users):
                    await workspace.check(refusal)

        await self._protected(work)
        self._run.check()
        return {one.name: one.tree.name for one in self._open()}

    def _current(self) -> Step:
        step = self._step_of(current_step())
        assert step is not None
        return step

    def _is_in_use(self, workspace: Workspace) -> bool:
        users: list[Step | Ending] = [*self._steps.values(), *self._endings]
        return any(workspace in one.workspaces for one in users)

    # ---- after a step

    def add(self, ending: Ending) -> None:
        self._endings.append(ending)
        self.advance()

    def remove(self, step: Step) -> None:
        if self._steps.get(step.slot) is step:
            del self._steps[step.slot]
        self._replacing.discard(step)
        self.advance()

    def advance(self) -> None:
        self._changed.set()
        if self._endings and self._settling is None:
            self._settling = self._run.journal.start(self._settle())

    def _has_active_steps(self) -> bool:
        return any(one.is_active for one in self._steps.values())

    def _has_possible_writers(self) -> bool:
        """Return whether a running step may have a part in the changes of the endings, or could be
        disturbed when those are taken back."""
        active = [one for one in self._steps.values() if one.is_active]
        if not all(one.keeps_changes for one in self._endings):
            return bool(active)
        if self._is_unexplained:
            return not all(one.is_model_call for one in active)
        return not all(one.footprint.is_untouched for one in active)

    async def _settle(self) -> None:
        try:
            async with self._lock:
                while self._endings and self._failure is None:
                    if self._is_holding and self._has_possible_writers():
                        return
                    await self._outlast_work()
                    try:
                        await self._record([*self._endings])
                        self._is_holding = self._is_unexplained = False
                    except _OverlapError:
                        self._is_holding = True
        except Exception as error:
            self.fail(error)
        finally:
            self._settling = None
            self._changed.set()
            if self._failure is not None:
                self._drop_endings(self._failure)
            self._set_reminder()

    async def _outlast_work(self) -> None:
        """Wait for the threads and commands of interrupted steps. If that takes long, the handler
        sees their failures first, because it may be about to tell a thread to stop."""

        timer: asyncio.TimerHandle

        def write_failures() -> None:
            nonlocal timer
            for at, one in enumerate(self._endings):
                if one.items and one.items[-1].key != one.key and not one.is_written:
                    self._write(one)
                    self._endings[at] = one._replace(is_written=True, on_written=lambda _: None)
            timer = loop.call_later(_FAILURE_DELAY_S, write_failures)

        loop = asyncio.get_running_loop()
        timer = loop.call_later(_FAILURE_DELAY_S, write_failures)
        try:
            await self._run.wait_for_work(lambda one: not one.is_open and one.uses_files())
        finally:
            timer.cancel()

    def _set_reminder(self) -> None:
        """A step that waits for a held outcome looks like a slow one, so this can only warn."""

        def warn() -> None:
            if self._endings and (running := [o for o in self._steps.values() if o.is_active]):
                calls = {"held": self._endings[0].call, "running": running[0].call}
                text = _STILL_HELD.format(**calls, seconds=_HELD_S_TO_WARN)
                self._run.warn_once("held step", text)

        if self._endings and self._reminder is None:
            self._reminder = asyncio.get_running_loop().call_later(_HELD_S_TO_WARN, warn)
        elif not self._endings and self._reminder is not None:
            self._reminder.cancel()
            self._reminder = None

    def _confirm_alone(self, endings: list[Ending], was_alone: bool) -> None:
        has_others = any(one.workspaces for one in self._endings[len(endings) :])
        if not was_alone or has_others or self._has_possible_writers():
            raise _OverlapError

    async def _changes_of(self, endings: list[Ending]) -> dict[Workspace, Changes]:
        was_alone = not self._has_possible_writers()
        confirm = partial(self._confirm_alone, endings, was_alone)
        dirty: dict[Workspace, Changes] = {}
        try:
            for workspace in groups.workspaces_of(endings):
                if changes := await workspace.scan_after_step(is_alone=was_alone):
                    dirty[workspace] = changes
        except FilesError:
            self._is_unexplained = True
            confirm()  # a running step may yet remove the cause
            raise
        for workspace, changes in dirty.items():
            confirm()
            if any(one.is_running for one in self._steps.values()):
                others = await workspace.background.paths_in(changes)
                paths = [one for one in workspace.changed(changes) if one not in others]
                self._is_unexplained |= not groups.explain(workspace, paths, endings)
                confirm()
                check_outer_steps(workspace, paths, self._steps.values(), self._endings)
        return dirty

    async def _record(self, endings: list[Ending]) -> None:
        dirty = await self._changes_of(endings)
        if any(one.workspaces for one in endings) and not any(one.is_effect for one in endings):
            await self._check_space_after_step(None)
        if dirty and not (self._run.is_recording or any(one.items for one in endings)):
            raise TaskCancelledError(_ENDED)  # no step will need the files again
        for workspace, changes in dirty.items():
            members = [one for one in endings if workspace in one.workspaces]
            await groups.record(
                workspace, changes, members, partial(self._confirm_alone, endings, True)
            )
        for workspace in groups.workspaces_of([one for one in endings if one.keeps_changes]):
            await workspace.note_dependencies(workspace.tree.name)
        for ending in endings:
            if ending.replacement is not None:
                await ending.replacement[0].replace(ending.replacement[1], ending.member())
        del self._endings[: len(endings)]
        for ending in endings:
            self._write(ending)

    def _write(self, ending: Ending) -> None:
        if ending.items and not ending.is_written:
            if (step := self._step_behind(ending)) and step.outer is not None:
                step.outer.inner_steps.discard(step)  # it may resume during the next scan
            self._run.journal.submit(ending.items, ending.on_written)
        else:
            ending.on_written(None)

    def _step_behind(self, ending: Ending) -> Step | None:
        return next((one for one in self._steps.values() if one.slot.key == ending.key), None)

    # ---- failures

    async def check_error(self, error: OSError) -> None:
        await self._protected(partial(self._check_space_after_step, error))

    def _check_space(self) -> None:
        if is_full(self._run.directories.base):
            raise OSError(errno.ENOSPC, "")

    async def _check_space_after_step(self, error: BaseException | None) -> None:
        """A step that has run out of space is not recorded, whatever it has returned. If that keeps
        happening, the step itself is the cause, and repeating it could cost money."""
        run, base = self._run, self._run.directories.base
        if not ((isinstance(error, OSError) and error.errno in _NO_SPACE) or is_full(base)):
            return
        key = aside_key("the workspace", _FULL_DISK, run.held.claim.fencing_token)
        await run.journal.write_in_order(JournalWrite(JournalState.STEP, key, b"null"))
        count = 1 + sum(f": {_FULL_DISK} " in one for one in run.history.asides)
        if count % _FULL_DISKS_TO_PARK == 0:
            problem = _DISK_IS_FULL.format(base=base)
            run.rules.parking.note_change(
                f"{count} steps ran out of space, and {problem}. Then use --keep",
                cause=ReturnCause.DISK_FULL,
            )
        raise OSError(errno.ENOSPC, "")

    def fail(self, error: Exception) -> Exception:
        """End the attempt, even if the handler catches the error."""
        if isinstance(error, TooLargeError):
            error = PermanentError(str(error).rstrip(".") + _RAISE_THE_LIMIT)
        elif isinstance(error, FilesError) or getattr(error, "reason", "") == "LIMIT_EXCEEDED":
            error = PermanentError(str(error))
        elif isinstance(error, OSError) and error.errno in _NO_SPACE:
            error = HeldBackError(_DISK_IS_FULL.format(base=self._run.directories.base))
        self._failure = self._failure or error
        self._is_holding = False
        self._changed.set()
        if not isinstance(error, TaskCancelledError) and not self._run.held.is_cancelled:
            with contextlib.suppress(Exception):
                self._run.break_with(error)
        return self._failure

    def _drop_endings(self, error: Exception) -> None:
        """An effect cannot be repeated, so its outcome is kept unless it may have changed files."""
        endings, self._endings = self._endings, []
        for ending in endings:
            if ending.is_effect and ending.footprint.is_empty:
                self._write(ending)
            else:
                ending.on_written(error)

    async def _protected(self, work: Callable[[], Awaitable[None]]) -> None:
        """Work on the directories. That continues if the caller is cancelled."""

        async def locked() -> Exception | None:
            async with self._lock:
                try:
                    if self._failure is None:
                        await work()
                except ConflictError as conflict:
                    return conflict
                except Exception as error:
                    self.fail(error)
                return self._failure

        if error := await asyncio.shield(self._run.journal.start(locked())):
            raise error

    async def _until(self, is_done: Callable[[], bool]) -> None:
        while self._failure is None and not is_done():
            self._changed.clear()
            await self._changed.wait()

    # ---- the end of the run

    async def check(self) -> None:
        """Fail a run whose files have changed since its last step."""

        async def work() -> None:
            for workspace in [*self._workspaces.values()]:
                if not self._is_in_use(workspace):
                    await workspace.check()

        with contextlib.suppress(Exception):  # it is now the run's fatal error
            await self._protected(work)

    async def settled(self) -> None:
        """Return when no changes are being stored."""
        await self._until(lambda: self._settling is None)

    async def close(self) -> None:
        """Record what can still be recorded, and remove the directories."""
        try:
            await self.settled()
            await self._run.journal.drained()
        finally:
            self.discard()

    def discard(self) -> None:
        """Remove the directories, and record nothing more."""
        self._failure = self._failure or TaskCancelledError(_ENDED)
        self.advance()
        works = self._run.held.activity.unfinished()

        def remove(_: object = None) -> None:
            for workspace in [*self._workspaces.values()]:
                workspace.home.close(lambda: any(one.is_busy() for one in works))

        if self._lock.locked():
            # A callback also runs if the task is cancelled, as when a test kills its worker.
            self._run.journal.keep(self._unlocked()).add_done_callback(remove)
        else:
            remove()

    async def _unlocked(self) -> None:
        async with self._lock:
            return
