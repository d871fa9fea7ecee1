"""Steps whose outcomes are recorded together, because files changed while they overlapped."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from agentnode.base.outcome import ReplayAgainError
from agentnode.base.ports import JournalWrite
from agentnode.errors import RetryLater
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.store import Written
from agentnode.workspace.access import Footprint
from agentnode.workspace.recovery import is_directory
from agentnode.workspace.workspace import Workspace
from coord.client.files.commits import Member
from coord.client.files.tree import Changes, Tree

_MAX_LISTED_PATHS: Final = 1_000
_INSEPARABLE: Final = (
    "the changes of {call} cannot be taken back, because they cannot be told from those of the"
    " steps that ran at the same time. All of these steps are repeated. To retry one of"
    " them alone, run them one after another or as children"
)
_IN_BACKGROUND: Final = (
    "the changes of {call} cannot be taken back, because they cannot be told from those of a"
    " background process. The run continues from its recorded files"
)


class Ending(NamedTuple):
    """The end of a step or of one try. Without `items`, its changes are to be taken back."""

    call: Call
    key: str  # of its successful outcome
    is_nested: bool
    workspaces: Sequence[Workspace]
    footprint: Footprint
    items: Sequence[JournalWrite]
    on_written: Callable[[Written | Exception | None], None]
    replacement: tuple[Workspace, Tree] | None = None
    is_in_graph: bool = False  # see `Step.hand_over`
    is_cleanup: bool = False
    is_model_call: bool = False
    is_retried: bool = False  # another try follows, and this one is counted in the journal
    is_written: bool = False  # ahead of its changes

    @property
    def is_success(self) -> bool:
        return bool(self.items) and self.items[-1].key == self.key

    @property
    def keeps_changes(self) -> bool:
        is_final = self.is_effect or not self.is_in_graph
        return bool(self.items) and (is_final or self.is_success)

    @property
    def is_effect(self) -> bool:
        return self.call.kind is Kind.EFFECT

    def member(self, changed: list[str] | None = None) -> Member:
        key = self.items[-1].key
        context = self.is_in_graph, self.is_cleanup
        return Member(key, self.is_effect, key != self.key, self.is_nested, changed, *context)


def workspaces_of(endings: Sequence[Ending]) -> list[Workspace]:
    return list(dict.fromkeys(one for each in endings for one in each.workspaces))


def explain(workspace: Workspace, paths: Sequence[str], endings: Sequence[Ending]) -> bool:
    """Return whether Python has seen these steps write all of these paths."""
    return all(any(o.footprint.covers(f"{workspace.root}/{p}") for o in endings) for p in paths)


async def _own_changes(
    workspace: Workspace, changes: Changes, endings: Sequence[Ending]
) -> Changes:
    """Return the changes without those that are known to come from background processes."""
    if workspace.background.may_exist and all(one.is_model_call for one in endings):
        return {}
    others = await workspace.background.paths_in(changes)
    others = {one for one in others if not explain(workspace, [one], endings)}
    return {path: entry for path, entry in changes.items() if path not in others}


async def record(
    workspace: Workspace, changes: Changes, endings: Sequence[Ending], confirm: Callable[[], None]
) -> None:
    """Store the changes of these steps, and write their commit unless `confirm` raises."""
    if all(one.is_success for one in endings):
        await workspace.save(changes, [one.member() for one in endings], confirm=confirm)
    elif own := await _own_changes(workspace, changes, endings):  # the others can wait
        try:
            await _record_failures(workspace, changes, own, endings, confirm)
        except ReplayAgainError as error:
            if all(one.keeps_changes or one.is_retried for one in endings):
                raise
            raise RetryLater(0, str(error)) from None  # nothing else would limit the repeats


async def _record_failures(
    workspace: Workspace,
    changes: Changes,
    own: Changes,
    endings: Sequence[Ending],
    confirm: Callable[[], None],
) -> None:
    members, undone = [], set[str]()
    retried = next((one for one in endings if one.is_retried and not one.is_model_call), None)
    if (
        retried is not None
        and not explain(workspace, [*own], endings)
        and await workspace.background.may_be_writing(
            is_only_suspect=all(o.footprint.is_untouched for o in endings)
        )
    ):
        raise ReplayAgainError(_IN_BACKGROUND.format(call=retried.call))
    shares = _Shares(workspace, own, endings) if len(endings) > 1 else None
    if not any(one.keeps_changes for one in endings):
        await workspace.switch(workspace.tree, own, keep=changes.keys() - own.keys())
        return
    for ending in endings:
        paths = None if shares is None or ending.is_success else shares.of(ending)
        if ending.keeps_changes:
            members.append(ending.member(paths if len(paths or ()) <= _MAX_LISTED_PATHS else None))
        elif paths is None:
            raise ReplayAgainError(_INSEPARABLE.format(call=ending.call))
        else:
            undone.update(paths)
    await workspace.save(changes, members, undone, confirm)


class _Shares:
    """Which step of a group has changed which path."""

    def __init__(self, workspace: Workspace, changes: Changes, endings: Sequence[Ending]) -> None:
        self._workspace, self._changes, self._endings = workspace, changes, endings
        self._writers: dict[str, list[Ending]] | None = None

    def of(self, ending: Ending) -> list[str] | None:
        """Return the paths that only this step has changed, or None if that is uncertain."""
        if ending.is_model_call:
            return []
        writers = self._writers = self._writers or self._find_writers()
        if not all(writers.values()):
            is_suspect = ending.footprint.is_opaque
            if is_suspect or not any(one.footprint.is_opaque for one in self._endings):
                return None
        own = [path for path, found in writers.items() if any(one is ending for one in found)]
        if ending.footprint.has_process and len(own) < len(writers):
            return None  # its process may have changed a file that another step has written too
        if own and any(one.footprint.has_process for one in self._endings if one is not ending):
            return None
        shared = {path for path in own if len(writers[path]) > 1}
        if not all(is_directory(self._changes[path]) for path in shared):
            return None
        return sorted(set(own) - shared)

    def _find_writers(self) -> dict[str, list[Ending]]:
        root = self._workspace.root
        return {
            path: [one for one in self._endings if one.footprint.covers(f"{root}/{path}")]
            for path in self._workspace.changed(self._changes)
        }
