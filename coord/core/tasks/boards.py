"""The interface through which tasks and workflows reach boards.

`coord.core.boards` registers its implementation."""

from __future__ import annotations

from collections.abc import Container
from typing import Any, Final, Protocol

from coord.common.records import NamedTuple
from coord.core.base.context import Context

BOARD_SIGNAL: Final = "$board:"  # begins the name of the signal of a watch
BOARD_CALL: Final = "board."  # begins the journal key of every call of `ctx.board`


class BoardConflict(NamedTuple):
    """Why the board of a fork cannot be reconstructed. `why` selects the message of `bad_fork`."""

    why: str
    key: str


class Boards(Protocol):
    """What boards do when runs end, resume, fork or are purged. Runs are given by their serials."""

    size: int
    """The bytes of all entries."""

    watching: dict[int, dict[str, Any]]
    """The watches by task and signal. If it is empty, the end of a task needs no call."""

    def task_ended(self, task: int) -> None:
        """Have the watches of a task removed by later log entries."""
        ...

    def keep_watches(self, task: int) -> None:
        """Undo `task_ended`."""
        ...

    def remove_watches(self, task: int) -> None:
        """Remove the watches of a task immediately."""
        ...

    def entry_bytes(self, namespace: str, workflow: int) -> int:
        """Return the bytes of a workflow's board and its history; 0 only if it has neither."""
        ...

    def total_bytes(self, namespace: str, workflow: int) -> int:
        """Return `entry_bytes` plus the bytes of the board's large values."""
        ...

    def copy_us(self, namespace: str, workflow: int) -> int:
        """Return the cost of copying a workflow's board."""
        ...

    def check_copy(
        self, ctx: Context, workflow: int, inherited: Container[str]
    ) -> BoardConflict | None:
        """Return why the writes of the other nodes cannot be undone in a fork, or None."""
        ...

    def copy(self, ctx: Context, original: int, workflow: int, inherited: Container[str]) -> None:
        """Give a fork the board of its source, without the writes of the nodes that run again."""
        ...

    def copy_current(self, ctx: Context, original: int, workflow: int) -> None:
        """Give a fork the board of its source with all writes, if `check_copy` has a conflict."""
        ...

    def workflow_purged(self, ctx: Context, namespace: str, workflow: int) -> None:
        """Drop the board of a workflow."""
        ...

    def has_dropped(self) -> bool:
        """Return whether `collect` has work."""
        ...

    def collect(self, ctx: Context, at_most: int) -> int:
        """Remove the next entries of dropped boards, and return their number."""
        ...
