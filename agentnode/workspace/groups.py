"""Steps whose outcomes are recorded together, because files changed while they overlapped."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from agentnode.base.ports import JournalWrite
from agentnode.errors import RetryLater
from agentnode.replay.calls import Call, Kind
from agentnode.replay.journal import Written
from agentnode.workspace.access import Footprint
from agentnode.workspace.recovery import is_directory
from agentnode.workspace.workspace import Workspace
from coord.client.files.commits import Member
from coord.client.files.tree import Changes, Tree

_MAX_LISTED_PATHS: Final = 1_000
_INSEPARABLE: Final = (
    "the changes of {call} cannot be taken back, because they cannot be told from those of the"
    " steps that ran at the same time. The next attempt repeats all of these steps. To retry one of"
    " them alone, run them one after another or as children"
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
    is_written: bool = False  # ahead of its changes

    @property
    def keeps_changes(self) -> bool:
        is_final = self.is_effect or not self.is_in_graph
        return bool(self.items) and (is_final or self.items[-1].key == self.key)

    @property
    def is_effect(self) -> bool:
        return self.call.kind is Kind.EFFECT

    def member(self, changed: list[str] | None = None) -> Member:
        key = self.items[-1].key
        context = self.is_in_graph, self.is_cleanup
        return Member(key, self.is_effect, key != self.key, self.is_nested, changed, *context)


async def record(workspace: Workspace, changes: Changes, endings: Sequence[Ending]) -> None:
    """Store the changes of these steps, and write their commit."""
    if not any(one.keeps_changes for one in endings):
        await workspace.roll_back()
        return
    shares = _Shares(workspace, changes, endings) if len(endings) > 1 else None
    members, undone = [], set[str]()
    for ending in endings:
        is_success = ending.items and ending.items[-1].key == ending.key
        own = None if shares is None or is_success else shares.of(ending)
        if ending.keeps_changes:
            members.append(ending.member(own if len(own or ()) <= _MAX_LISTED_PATHS else None))
        elif own is None:
            raise RetryLater(0, _INSEPARABLE.format(call=ending.call))
        else:
            undone.update(own)
    await workspace.save(changes, undone, members)


class _Shares:
    """Which step of a group has changed which path."""

    def __init__(self, workspace: Workspace, changes: Changes, endings: Sequence[Ending]) -> None:
        self._workspace, self._changes, self._endings = workspace, changes, endings
        self._writers: dict[str, list[Ending]] | None = None

    def of(self, ending: Ending) -> list[str] | None:
        """Return the paths that only this step has changed, or None if that is uncertain."""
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
