"""What a journal shows that the state of its run does not: a workspace whose path has changed, and
signals that were never read. The worker's log, `explain` and the history use the same words."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import Final

from coord.common.journal_keys import ASIDE_KEY, HINT_MARK, OBSERVED_HINT

_MAX_SHOWN: Final = 5
_APPROVAL: Final = "$approval:"  # followed by ID:NAME, this signal carries a decision


class Move(StrEnum):
    """Why the path of a workspace has changed. The values are stored."""

    BASE = "to another base"
    IN_USE = "from a path in use"
    COPIED = "from another run"

    @property
    def key(self) -> str:
        """The key under which a worker notes the first such change. Replay ignores that entry."""
        return f"{ASIDE_KEY}the workspace: moved {self} 0{HINT_MARK}{OBSERVED_HINT}"

    @property
    def explanation(self) -> str:
        """The cause and its consequence."""
        return f"because {_CAUSES[self]}, so a name that was derived from it no longer matches"

    def text(self, worker: str) -> str:
        """Say that this has happened to a run on a worker."""
        return f"its workspace's path changed on worker {worker or '(unnamed)'} {self.explanation}"


_CAUSES: Final = {
    Move.BASE: "AGENTNODE_WORKSPACE_DIR or its default differs between workers",
    Move.IN_USE: "an earlier execution was still using it",
    Move.COPIED: "the files come from a run that had another path",
}


def unread_text(counts: Mapping[str, int]) -> str:
    """Say that a run has ended with so many unread signals of each name, or return "". Apart from
    decisions, names with a "$" do not count: the cluster sends those itself, as when a child ends,
    and also to a handler that no longer waits for them."""
    names = sorted(one for one in counts if one.startswith(_APPROVAL) or not one.startswith("$"))
    shown = ", ".join(_named(name, counts[name]) for name in names[:_MAX_SHOWN])
    more = f" and {len(names) - _MAX_SHOWN} more" if len(names) > _MAX_SHOWN else ""
    return shown and f"it ended without reading {shown}{more}"


def _named(signal: str, count: int) -> str:
    if signal.startswith(_APPROVAL):
        return f"the decision on approval {signal.split(':', 2)[-1]!r}"
    return f"signal {signal!r}" if count == 1 else f"{count} signals {signal!r}"
