"""Where a scheduled backup or a piece of the log lies in the history of its cluster.

Copies of one disk have the same series, and can reach the same terms and indexes. So each leader
draws a random *branch* ID, commits it to the log, and puts it into the names of its files. A later
leader records the index at which that branch ended. Files that name no branch have the
branch "". See docs/internals/restore.md."""

from __future__ import annotations

import re
import secrets
from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass

BRANCH_DIGITS: Final = 16
_SCHEDULED: Final = re.compile(
    rf"\d{{8}}T\d{{6}}Z-scheduled-([0-9a-f]+)(?:\.(\d{{{BRANCH_DIGITS}}}))?(\.[\d-]+)?\.\w+$"
)


def new_branch() -> str:
    """Return a branch ID. It has only digits, because it is part of a number in file names."""
    lowest = 10 ** (BRANCH_DIGITS - 1)
    return str(lowest + secrets.randbelow(9 * lowest))


def series_of(name: str) -> str:
    """Return the ID of the series to which a backup or a piece of its log belongs, or ""."""
    found = _SCHEDULED.search(name)
    return found[1] if found else ""


def branch_of(backup_name: str) -> str:
    """Return the branch that wrote a scheduled backup."""
    found = _SCHEDULED.search(backup_name)
    return (found[2] or "") if found else ""


class Position(NamedTuple):
    """The file `name`, which `branch` wrote, and whose last entry has the index `last`."""

    last: int
    branch: str
    name: str


@dataclass(frozen=True, slots=True)
class Ancestry:
    """The history that led to a branch. The header of each of its files has it.

    Attributes:
        branch: The branch itself.
        ended: The last index of each recent earlier branch.
        floor: An unknown branch counts as an earlier one up to this index, because `ended` is
            limited to the recent ones.
        replaces: In the backups of a restored cluster, how far the other clusters had got when it
            stored its first one: an index for each "SERIES.BRANCH". None if that is not recorded.
        moved_at: The index at which all nodes were found on other hosts or in other directories,
            until an operator confirms that the cluster is not a copy. Otherwise 0.
    """

    branch: str = ""
    ended: Mapping[str, int] = field(default_factory=dict)
    floor: int = 0
    replaces: Mapping[str, int] | None = None
    moved_at: int = 0

    def includes(self, file: Position) -> bool:
        """Return whether a file of the same series holds a part of this history."""
        return file.branch == self.branch or file.last <= self.ended.get(file.branch, self.floor)

    def precedes_move(self, file: Position) -> bool:
        """Return whether a file is from before an unconfirmed move, and so may belong to an
        original of which this cluster is a copy."""
        if not self.moved_at or file.branch == self.branch:
            return False
        return not file.branch or self.ended.get(file.branch, file.last) <= self.moved_at

    def continues(self, file: Position) -> bool:
        """Return whether this history supersedes one that ends with the file."""
        return self.includes(file) and not self.precedes_move(file)

    def next_floor(self, files: Sequence[Position], kept: int, *, is_complete: bool) -> int:
        """Return the lowest floor with which the last `kept` of `ended` still include this
        history's part of `files`. A higher one would hide a copy of an old disk. Unless
        `is_complete`, the series may have more files."""
        recent = list(self.ended)[-kept:]
        needed = [one.last for one in files if self.includes(one) and one.branch not in recent]
        if not is_complete:
            needed += [self.floor, *list(self.ended.values())[:-kept]]
        foreign = [one.last - 1 for one in files if not self.includes(one)]
        return max(0, min([max(needed, default=0), *foreign]))

    def to_object(self) -> dict[str, Any]:
        replaces = None if self.replaces is None else dict(self.replaces)
        ended = dict(self.ended)
        values = {"branch": self.branch, "ended": ended, "floor": self.floor, "replaces": replaces}
        return values | ({"moved_at": self.moved_at} if self.moved_at else {})


def parse_ancestry(values: object) -> Ancestry:
    """Return the result of `Ancestry.to_object` as an Ancestry. Raises ValueError."""
    if type(values) is dict:
        branch, ended = values.get("branch", ""), values.get("ended", {})
        floor, replaces = values.get("floor", 0), values.get("replaces")
        has_indexes = _are_indexes(ended) and (replaces is None or _are_indexes(replaces))
        moved_at = values.get("moved_at", 0)
        if type(branch) is str and type(floor) is int and type(moved_at) is int and has_indexes:
            return Ancestry(branch, ended, floor, replaces, moved_at)
    raise ValueError("field ancestry is invalid")


def _are_indexes(values: object) -> bool:
    return type(values) is dict and all(type(one) is int for one in values.values())
