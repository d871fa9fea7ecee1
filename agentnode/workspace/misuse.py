"""Uses of a workspace that a replay could not repeat, which therefore end the first execution."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Final

from agentnode.errors import ReplayError
from agentnode.replay.journal.lease_paths import Directories
from agentnode.workspace.groups import Ending
from agentnode.workspace.step import Step
from agentnode.workspace.workspace import Workspace, described

_OUTSIDE_A_STEP: Final = (
    "the handler uses {path!r} in its workspace outside a step. A replay restores the files only"
    " for new steps, so read and write them in ctx.step or ctx.once, outside a transaction"
)
_OUTSIDE_THE_BLOCK: Final = (
    "{call} uses {path!r} in a workspace, but was called outside its `with ctx.workspace()` block."
    " Move the call into the block, or open the workspace again"
)
_OF_ANOTHER_LEASE: Final = (
    "{call} uses {path!r}, which is the path that a workspace had in another execution. Store and"
    " pass on paths relative to the root, because that can change when a run resumes"
)
_BEFORE_INNER_STEP: Final = (
    "{call} changed {paths} in the workspace, and then made a step of its own. After a crash it"
    " would make that change again on top of the recorded files. Move it into an inner step"
)
_PROCESS_BEFORE_INNER_STEP: Final = (
    "{call} started a process, and then made a step of its own while other steps were running. That"
    " process may have changed {paths}, and would do so again after a crash. Move it into an inner"
    " step"
)
_READ_BEFORE_INNER_STEP: Final = (
    "{call} looked at {paths} in the workspace, and then one of its own steps changed that. After a"
    " crash it would find the changed files. Move the read into an inner step too"
)


def objection_to(
    path: str, workspace: Workspace | None, step: Step | None, directories: Directories
) -> str:
    """Return why a step, or else the handler, may not use a path in this workspace, or ""."""
    if workspace is None:
        if step is not None and directories.is_foreign(path):
            return _OF_ANOTHER_LEASE.format(call=step.call, path=path)
        return ""
    relative = path.removeprefix(str(workspace.root)).lstrip("/") or "."
    if step is not None and workspace not in step.opened:
        return _OUTSIDE_THE_BLOCK.format(call=step.call, path=relative)
    if step is None or workspace not in step.workspaces:
        return _OUTSIDE_A_STEP.format(path=relative)
    return step.refusal.format(paths=repr(relative))


def check_outer_steps(
    workspace: Workspace, changed: Sequence[str], steps: Collection[Step], endings: Sequence[Ending]
) -> None:
    """An outer step that runs again finds the changes of its recorded inner steps. Raise
    ReplayError if that could make a difference to it."""

    def check(step: Step, has_used: Callable[[str], bool], text: str) -> None:
        if paths := [one for one in changed if has_used(f"{workspace.root}/{one}")]:
            raise ReplayError(text.format(call=step.call, paths=described(paths)))

    def is_unexplained(path: str) -> bool:
        return not any(one.footprint.covers(path) for one in endings)

    for step in [one for one in steps if one.is_running]:
        check(step, step.footprint.covers, _BEFORE_INNER_STEP)
        if step.footprint.has_process:
            check(step, is_unexplained, _PROCESS_BEFORE_INNER_STEP)
    ended = {one.key for one in endings if one.items}
    for outer in [one.outer for one in steps if one.slot.key in ended]:
        while outer is not None:
            check(outer, outer.footprint.has_read, _READ_BEFORE_INNER_STEP)
            outer = outer.outer  # noqa: PLW2901
